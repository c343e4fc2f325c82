//! Unreplicated data, and garbage collection of data that is no longer needed.

use super::evidence::blobs_of;
use super::harness::ClusterLayout;
use super::measure::print_duration;
use super::reference::TestStudy;
use super::waiting::{DEADLINE, ensure, poll_until};
use std::time::Instant;
use wallaby::wallaby_core::record::{Pause, Record};
use wallaby_actors::cluster::api_types::StudyPhase;

#[test]
fn study_pauses_while_the_only_holder_of_a_partition_is_down() {
    let mut cluster = ClusterLayout { replicas: 1, ..ClusterLayout::voters(3, "delay:60") }.start();
    let test_study = TestStudy::default();
    cluster.submit(&test_study, &[]);
    // Remove the source, so that the nodes cannot read the partition from it again.
    std::fs::remove_dir_all(cluster.sandbox.path("digits")).unwrap();
    cluster.await_units(test_study.name, 10);
    let victim = cluster.followers().remove(0);
    let killed = Instant::now();
    cluster.kill(&victim);
    let paused = cluster.await_phase(test_study.name, StudyPhase::Paused, DEADLINE);
    print_duration("the study pauses", killed.elapsed());
    let cause = paused.cause.unwrap();
    assert!(cause.starts_with("no live node holds partition"), "{cause}");
    let status = cluster.run_ok(&["status", test_study.name]);
    assert!(status.contains("no live node holds partition"), "{status}");
    let restarted = Instant::now();
    cluster.start(&victim);
    cluster.await_units(test_study.name, paused.units_done + 1);
    print_duration("the study goes on", restarted.elapsed());
    cluster.await_phase(test_study.name, StudyPhase::Ended, DEADLINE);
    let entries = cluster.query(|api, node| api.records(node, test_study.name)).unwrap();
    cluster.finish_and_check(&test_study);

    // Units in flight on other nodes may commit during the pause, but none may start.
    let position =
        |predicate: fn(&Record) -> bool| entries.iter().position(|entry| predicate(&entry.record));
    let lost =
        |record: &Record| matches!(record, Record::StudyPaused { cause: Pause::DataLost(_) });
    let from = position(lost).unwrap();
    let to = position(|r| matches!(r, Record::StudyResumed)).unwrap();
    assert!(from < to, "it pauses, then it goes on: records {from} and {to}");
    for entry in &entries[from..to] {
        if let Record::UnitCommitted(commit) = &entry.record {
            assert!(commit.started <= entries[from].at, "{} began in the pause", commit.unit);
        }
    }
}

#[test]
fn resubmitting_restores_data_lost_with_its_only_holder() {
    let mut cluster = ClusterLayout { replicas: 1, ..ClusterLayout::voters(3, "delay:60") }.start();
    let test_study = TestStudy::default();
    cluster.submit(&test_study, &[]);
    std::fs::remove_dir_all(cluster.sandbox.path("digits")).unwrap();
    cluster.await_units(test_study.name, 10);
    let victim = cluster.followers().remove(0);
    cluster.kill(&victim);
    cluster.wipe(&victim);
    let paused = cluster.await_phase(test_study.name, StudyPhase::Paused, DEADLINE);
    let resubmitted = Instant::now();
    cluster.submit(&test_study, &[]);
    cluster.await_units(test_study.name, paused.units_done + 1);
    print_duration("the study goes on", resubmitted.elapsed());
    cluster.finish_and_check(&test_study);
}

#[test]
fn a_deleted_study_leaves_no_blob_on_any_node_and_frees_its_name() {
    let cluster = ClusterLayout::voters(3, "").start();
    let test_study = TestStudy { trials: 3, epochs: 1, partitions: 3, ..TestStudy::default() };
    cluster.submit(&test_study, &["--set", "model.hidden=[8]"]);
    cluster.await_phase(test_study.name, StudyPhase::Ended, DEADLINE);
    cluster.run_ok(&["delete", test_study.name]);
    assert_eq!(cluster.study(test_study.name).unwrap().phase, StudyPhase::Ended, "only told of");
    cluster.run_ok(&["delete", test_study.name, "--yes"]);
    assert_eq!(cluster.run_ok(&["status", "--json"]).trim(), "[]");
    cluster
        .wallaby(&["status", test_study.name])
        .finish()
        .expect(2)
        .expect_stderr("there is no study");
    poll_until("no blob is left", DEADLINE, || {
        let blobs: Vec<_> = cluster.nodes().iter().map(|node| blobs_of(node).len()).collect();
        ensure(blobs == [0, 0, 0], || format!("{blobs:?}"))
    });
    // The name can be reused for a different study.
    cluster.submit(&test_study, &["--set", "model.hidden=[9]"]);
    cluster.await_phase(test_study.name, StudyPhase::Ended, DEADLINE);
}
