//! A fault-free cluster repeats no work, and the garbage left by lost nodes is collected.

use super::evidence::Allowed;
use super::harness::{Layout, SECRET};
use super::reference::Plot;
use crate::debug_log::{SCHEDULER_STEPS, SUPERVISOR_STEPS, assert_logged};
use std::time::Duration;

#[test]
fn three_nodes_that_nobody_hurts_pass_every_check_and_do_nothing_twice() {
    let mut cluster = Layout::voters(3, "").start();
    let plot = Plot::default();
    cluster.submit(&plot, &[]);
    let allowed = Allowed { garbage_max: 6, ..Allowed::default() };
    let checked = cluster.conclude_allowing(&[&plot], &allowed);
    assert_eq!((checked.repeated, checked.failures), (0, 0), "nothing was done twice: {checked:?}");
}

#[test]
fn a_node_logs_events_and_commands_at_debug_level_and_never_its_secret() {
    let mut cluster = Layout::voters(1, "").set_up();
    cluster.set_variable("WALLABY_LOG", "wallaby=debug");
    cluster.start_all();
    let plot = Plot { trials: 2, epochs: 1, ..Plot::default() };
    cluster.submit(&plot, &[]);
    cluster.conclude(&plot);
    let log = cluster.node("node1").full_log();
    assert_logged(&log, "node1", &SCHEDULER_STEPS);
    assert_logged(&log, "node1", &SUPERVISOR_STEPS);
    assert!(!log.contains(cluster.sandbox.read(SECRET).trim()));
}

#[test]
#[ignore = "takes two minutes"]
fn what_a_killed_node_leaves_behind_is_collected() {
    let mut cluster = Layout::voters(3, "delay:100").start();
    let plot = Plot::default();
    cluster.submit(&plot, &[]);
    cluster.await_units(plot.name, 20);
    let victim = cluster.followers().remove(0);
    cluster.kill(&victim);
    cluster.await_units(plot.name, 40);
    cluster.start(&victim);
    let tidying = Duration::from_secs(120);
    let allowed = Allowed { garbage_max: 0, tidying, copies: Some(1), ..Allowed::default() };
    cluster.conclude_allowing(&[&plot], &allowed);
}
