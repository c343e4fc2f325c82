//! A fault-free cluster repeats no work, and the garbage left by lost nodes is collected.

use super::evidence::Tolerances;
use super::harness::{ClusterLayout, SECRET};
use super::reference::TestStudy;
use crate::debug_log::{SCHEDULER_STEPS, SUPERVISOR_STEPS, assert_logged};
use std::time::Duration;

#[test]
fn fault_free_cluster_passes_all_checks_and_repeats_nothing() {
    let mut cluster = ClusterLayout::voters(3, "").start();
    let test_study = TestStudy::default();
    cluster.submit(&test_study, &[]);
    let tolerances = Tolerances { garbage_max: 6, ..Tolerances::default() };
    let checked = cluster.finish_and_check_with(&[&test_study], &tolerances);
    assert_eq!((checked.repeated, checked.failures), (0, 0), "nothing was done twice: {checked:?}");
}

#[test]
fn a_node_logs_events_and_commands_at_debug_level_and_never_its_secret() {
    let mut cluster = ClusterLayout::voters(1, "").set_up();
    cluster.set_variable("WALLABY_LOG", "wallaby=debug");
    cluster.start_all();
    let test_study = TestStudy { trials: 2, epochs: 1, ..TestStudy::default() };
    cluster.submit(&test_study, &[]);
    cluster.finish_and_check(&test_study);
    let log = cluster.node("node1").full_log();
    assert_logged(&log, "node1", &SCHEDULER_STEPS);
    assert_logged(&log, "node1", &SUPERVISOR_STEPS);
    assert!(!log.contains(cluster.sandbox.read(SECRET).trim()));
}

#[test]
#[ignore = "takes two minutes"]
fn garbage_of_a_killed_node_is_collected() {
    let mut cluster = ClusterLayout::voters(3, "delay:100").start();
    let test_study = TestStudy::default();
    cluster.submit(&test_study, &[]);
    cluster.await_units(test_study.name, 20);
    let victim = cluster.followers().remove(0);
    cluster.kill(&victim);
    cluster.await_units(test_study.name, 40);
    cluster.start(&victim);
    let tidying = Duration::from_secs(120);
    let tolerances = Tolerances {
        garbage_max: 0,
        cleanup_timeout: tidying,
        copies: Some(1),
        ..Tolerances::default()
    };
    cluster.finish_and_check_with(&[&test_study], &tolerances);
}
