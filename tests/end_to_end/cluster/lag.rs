//! `search.lag` on a cluster: idle slots are reported, with advice that fills them.

use super::harness::{Cluster, Layout};
use super::reference::Plot;
use super::waiting::{DEADLINE, await_some, holds};
use std::collections::BTreeSet;

const PLOT: Plot = Plot { name: "digits", trials: 40, epochs: 1, partitions: 1 };

/// Twelve slots, whose units outlast the test.
fn cluster() -> Cluster {
    Layout { slots: 4, ..Layout::voters(3, "delay:600000") }.start()
}

fn submit(cluster: &Cluster, more: &[&str]) -> String {
    PLOT.write(&cluster.sandbox);
    let arguments = PLOT.arguments();
    let arguments = arguments.iter().map(String::as_str).chain(more.iter().copied());
    let all: Vec<&str> = std::iter::once("submit").chain(arguments).collect();
    cluster.wallaby(&all).finish().expect(0).err
}

fn await_running(cluster: &Cluster, units: usize) {
    await_some(&format!("{units} units run on all nodes"), DEADLINE, || {
        let running = cluster.running(PLOT.name)?;
        let nodes: BTreeSet<&str> = running.iter().map(|unit| unit.node.as_str()).collect();
        holds(running.len() >= units && nodes.len() == 3, || format!("{running:?}"))
    });
}

#[test]
fn idle_slots_are_explained_and_the_advice_uses_them() {
    let cluster = cluster();
    let advice = "search.lag lets 4 trials run at once on 12 slots";
    let said = submit(&cluster, &["--set", "search.sampler=gp"]);
    assert!(said.contains(advice) && said.contains("wallaby extend --lag 16 digits"), "{said}");
    assert!(cluster.said(&["status"]).contains(advice));
    let refused = cluster.wallaby(&["extend", "digits", "--lag", "4000000000"]).finish().expect(2);
    refused.complains("expected an integer from 0 to 1000000");
    cluster.said(&["extend", "digits", "--lag", "16"]);
    // More than the initial design. Some new trials queue at the nodes that are busy with it.
    await_running(&cluster, 9);
    assert!(!cluster.said(&["status", "digits"]).contains("search.lag"));
}

#[test]
fn a_lag_that_is_left_to_the_slots_fills_them() {
    let cluster = cluster();
    let settings = ["--set", "search.sampler=gp", "--set", "search.lag=slots"];
    let said = submit(&cluster, &settings);
    assert!(!said.contains("search.lag"), "{said}");
    await_running(&cluster, 12);
    assert_eq!(cluster.study(PLOT.name).unwrap().lag_limit, Some(17));
    submit(&cluster, &settings);
}
