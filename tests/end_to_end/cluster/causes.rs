//! A blocked study reports its cause, and a command with an unknown outcome reports that.

use super::harness::{Cluster, ClusterLayout};
use super::measure::print_duration;
use super::reference::TestStudy;
use super::waiting::{DEADLINE, ensure, poll_until};
use crate::run_record::flip_byte;
use std::time::Instant;
use wallaby::wallaby_core::ids::Digest;
use wallaby::wallaby_core::record::Record;
use wallaby_actors::cluster::api_types::{NodeState, StudyPhase};

/// The digest of a partition's blob.
#[track_caller]
fn partition_digest(cluster: &Cluster, study: &str, partition: usize) -> Digest {
    let entries = cluster.query(|api, node| api.records(node, study)).unwrap();
    let Record::StudyCreated(creation) = &entries[0].record else { panic!("{:?}", entries[0]) };
    creation.manifest.partitions[partition].digest
}

/// Corrupts every replica of a blob. Returns the nodes that held one.
fn corrupt_replicas(cluster: &Cluster, blob: &Digest) -> Vec<String> {
    let digits = blob.to_string();
    let copy = |data: &std::path::Path| data.join("blobs").join(&digits[..2]).join(&digits[2..]);
    let holders = cluster.nodes().iter().filter(|node| copy(node.data()).exists());
    let holders: Vec<_> = holders.collect();
    for node in holders.iter() {
        flip_byte(&copy(node.data()), 100);
    }
    holders.into_iter().map(|node| node.name.clone()).collect()
}

#[test]
fn status_names_a_partition_whose_replicas_are_all_corrupt() {
    let mut cluster = ClusterLayout::voters(3, "delay:60").start();
    let test_study = TestStudy::default();
    cluster.submit(&test_study, &[]);
    cluster.await_units(test_study.name, 10);
    let blob = partition_digest(&cluster, test_study.name, 2);
    // Restart the nodes, because a partition cached in memory is not read again.
    for name in cluster.running_nodes().iter() {
        cluster.kill(name);
    }
    let had = corrupt_replicas(&cluster, &blob);
    assert!(had.len() >= 2, "{had:?}");
    cluster.start_all();
    let restarted = Instant::now();
    // The original data file still exists, but nodes must not read it.
    let status = poll_until("status names the partition", DEADLINE, || {
        let output = cluster.wallaby(&["status", test_study.name]).finish();
        let named = output.out.contains("no readable copy of partition 2");
        ensure(named, || format!("{}{}", output.out, output.err)).map(|()| output.out)
    });
    print_duration("status names the corrupt partition", restarted.elapsed());
    // A third node may have had a surplus copy, which it drops without being named.
    let named = had.iter().filter(|node| status.contains(*node));
    assert!(named.count() >= 2, "{had:?} had it: {status}");
    let info = cluster.study(test_study.name).unwrap();
    assert_eq!(info.causes[0].cause, "data_lost", "{info:?}");

    let fetched = cluster.wallaby(&["fetch", test_study.name, "fetched"]).finish().expect(0);
    assert!(!fetched.err.contains("no node of the cluster responds"), "{}", fetched.err);
    assert!(fetched.err.contains(&format!("blob {blob}")), "{}", fetched.err);

    let before = cluster.study(test_study.name).unwrap().units_done;
    cluster.submit(&test_study, &[]);
    cluster.await_units(test_study.name, before + 1);
    cluster.finish_and_check(&test_study);
}

#[test]
fn without_quorum_commands_report_unknown_outcome_and_status_names_missing_voters() {
    let mut cluster = ClusterLayout::voters(3, "delay:100").start();
    // Not `digits`: `resume digits` would refer to the folder of that name.
    let test_study = TestStudy { name: "steered", trials: 8, epochs: 4, ..TestStudy::default() };
    cluster.submit(&test_study, &[]);
    cluster.await_units(test_study.name, 5);
    let followers = cluster.followers();
    for name in followers.iter() {
        cluster.kill(name);
    }
    let output = cluster.wallaby(&["pause", test_study.name]).finish().expect(17);
    let output = output.expect_stderr("the outcome is unknown");
    let output = output.expect_stderr("`wallaby status steered`");
    assert_eq!(output.out, "", "nothing is claimed");
    let status = cluster.run_ok(&["status", test_study.name]);
    assert!(status.contains("only 1 of 3 voters are online"), "{status}");
    assert!(followers.iter().all(|name| status.contains(name)), "{status}");
    // Pausing is idempotent, so it does not matter whether the first request was applied.
    cluster.start(&followers[0]);
    cluster.run_ok(&["pause", test_study.name]);
    cluster.await_phase(test_study.name, StudyPhase::Paused, DEADLINE);
    cluster.start(&followers[1]);
    cluster.await_ready();
    cluster.run_ok(&["resume", test_study.name]);
    cluster.finish_and_check(&test_study);
}

#[test]
fn without_quorum_reads_warn_and_no_change_is_decided_from_them() {
    let mut cluster = ClusterLayout::voters(3, "").start();
    let test_study = TestStudy { name: "ended", trials: 2, epochs: 1, ..TestStudy::default() };
    cluster.submit(&test_study, &[]);
    cluster.await_phase(test_study.name, StudyPhase::Ended, DEADLINE);
    let (leader, followers) = (cluster.leader(), cluster.followers());
    for name in followers.iter() {
        cluster.kill(name);
        cluster.await_state(&leader, name, &[NodeState::Left]);
    }

    for command in [["trials", "ended"], ["status", "ended"], ["backup", "stale.backup"]] {
        let output = cluster.wallaby(&command).finish().expect(0);
        assert_eq!(output.err.matches("newest records may be missing").count(), 1, "{command:?}");
    }
    let waiting = [
        cluster.wallaby(&["retry", "ended"]).start(),
        cluster.wallaby(&["wait", "ended"]).start(),
        cluster.submission(&test_study, &[]).start(),
    ];
    for command in waiting {
        command.finish().expect(13).expect_stderr("no leader");
    }

    for name in followers.iter() {
        cluster.start(name);
    }
    cluster.await_ready();
    cluster.wallaby(&["retry", "ended"]).finish().expect(0).expect_stderr("no failed trial");
}

#[test]
fn fetch_waits_for_down_nodes_and_resumes_when_they_return() {
    let mut cluster =
        ClusterLayout { nodes: 4, replicas: 1, ..ClusterLayout::voters(3, "") }.start();
    let test_study = TestStudy { trials: 3, epochs: 1, ..TestStudy::default() };
    cluster.submit(&test_study, &[]);
    cluster.await_phase(test_study.name, StudyPhase::Ended, DEADLINE);
    // Each of these holds the only replica of some partitions.
    let down = [cluster.followers().remove(0), "node4".to_owned()];
    for name in down.iter() {
        cluster.kill(name);
    }
    let mut fetching = cluster.wallaby(&["fetch", test_study.name, "fetched"]).start();
    fetching.await_stderr("waits up to 60 s");
    for name in down.iter() {
        cluster.start(name);
    }
    let fetched = fetching.finish().expect(0);
    assert!(!fetched.err.contains("missing"), "{}", fetched.err);
    cluster.sandbox.wallaby(&["verify", "fetched"]).finish().expect(0);
}
