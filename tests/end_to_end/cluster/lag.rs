//! `search.lag` on a cluster: idle slots are reported, with advice that fills them.

use super::harness::{Cluster, ClusterLayout};
use super::reference::TestStudy;
use super::waiting::{DEADLINE, ensure, poll_until};
use std::collections::BTreeSet;

const STUDY: TestStudy = TestStudy { name: "digits", trials: 40, epochs: 1, partitions: 1 };

/// Twelve slots, whose units outlast the test.
fn cluster() -> Cluster {
    ClusterLayout { slots: 4, ..ClusterLayout::voters(3, "delay:600000") }.start()
}

fn submit(cluster: &Cluster, more: &[&str]) -> String {
    STUDY.write(&cluster.sandbox);
    let arguments = STUDY.arguments();
    let arguments = arguments.iter().map(String::as_str).chain(more.iter().copied());
    let all: Vec<&str> = std::iter::once("submit").chain(arguments).collect();
    cluster.wallaby(&all).finish().expect(0).err
}

fn await_running(cluster: &Cluster, units: usize) {
    poll_until(&format!("{units} units run on all nodes"), DEADLINE, || {
        let running = cluster.running(STUDY.name)?;
        let nodes: BTreeSet<&str> = running.iter().map(|unit| unit.node.as_str()).collect();
        ensure(running.len() >= units && nodes.len() == 3, || format!("{running:?}"))
    });
}

#[test]
fn idle_slots_are_explained_and_the_advice_uses_them() {
    let cluster = cluster();
    let advice = "search.lag lets 4 trials run at once on 12 slots";
    let output = submit(&cluster, &["--set", "search.sampler=gp"]);
    assert!(
        output.contains(advice) && output.contains("wallaby extend --lag 16 digits"),
        "{output}"
    );
    assert!(output.contains("will leave its 12 slots idle for about"), "{output}");
    assert!(cluster.run_ok(&["status"]).contains(advice));
    let rejected = cluster.wallaby(&["extend", "digits", "--lag", "4000000000"]).finish().expect(2);
    rejected.expect_stderr("expected an integer from 0 to 1000000");
    cluster.run_ok(&["extend", "digits", "--lag", "16"]);
    // More than the initial design. Some new trials queue at the nodes that are busy with it.
    await_running(&cluster, 9);
    assert!(!cluster.run_ok(&["status", "digits"]).contains("search.lag"));
}

#[test]
fn lag_set_to_slots_fills_all_slots() {
    let cluster = cluster();
    let settings = ["--set", "search.sampler=gp", "--set", "search.lag=slots"];
    let output = submit(&cluster, &settings);
    assert!(!output.contains("search.lag"), "{output}");
    await_running(&cluster, 12);
    assert_eq!(cluster.study(STUDY.name).unwrap().lag_limit, Some(17));
    submit(&cluster, &settings);
}
