//! Disaster recovery: restoring a backup, and forced recovery from the last surviving voter.

use super::harness::{Cluster, ClusterLayout};
use super::reference::TestStudy;
use super::waiting::DEADLINE;
use std::fs;
use wallaby::wallaby_core::record::Record;
use wallaby_actors::cluster::api_types::StudyPhase;

/// The exit code for an unusable folder.
const FOLDER_UNUSABLE: i32 = 6;

fn configuration(name: &str) -> String {
    format!("{name}/node.toml")
}

impl Cluster {
    /// Submits a study unless it exists, and asserts that it ends like a single-process run.
    #[track_caller]
    pub(crate) fn submit_and_check(&mut self, test_study: &TestStudy) {
        self.submit(test_study, &[]);
        self.finish_and_check(test_study);
    }
}

#[test]
fn backup_of_busy_cluster_restores_to_the_same_result() {
    for flags in [&[][..], &["--checkpoints"]] {
        let folder = tempfile::tempdir().unwrap();
        let test_study = TestStudy::default();
        let file = folder.path().join("cluster.tar");
        let file = file.to_str().unwrap();
        let cluster = ClusterLayout::voters(3, "delay:100").start();
        cluster.submit(&test_study, &[]);
        cluster.await_units(test_study.name, 15);
        cluster.run_ok(&[&["backup", file], flags].concat());
        let again = cluster.wallaby(&["backup", file]).finish().expect(2);
        again.expect_stderr("already exists");
        drop(cluster);

        let mut cluster =
            ClusterLayout { nodes: 2, ..ClusterLayout::voters(1, "delay:100") }.set_up();
        cluster.sandbox.write("cluster.id", "00000000000000ab\n");
        let config = configuration("node1");
        let restore = ["restore", file, "--config", &config];
        let restored = cluster.sandbox.wallaby(&restore).finish().expect(0);
        assert!(restored.out.contains("1 study and"), "{restored:?}");
        let restored = restored.expect_stderr("is not in the backup");
        assert_eq!(
            restored.err.contains("had not ended restart"),
            flags.is_empty(),
            "{restored:?}"
        );
        let again = cluster.sandbox.wallaby(&restore).finish().expect(FOLDER_UNUSABLE);
        again.expect_stderr("expected an empty or new folder");
        cluster.start_all();
        cluster.await_phase(test_study.name, StudyPhase::Ended, DEADLINE);
        let entries = cluster.query(|api, node| api.records(node, test_study.name)).unwrap();
        assert!(!entries.iter().any(|entry| matches!(entry.record, Record::StudyPaused { .. })));
        cluster.finish_and_check(&test_study);
    }
}

#[test]
fn corrupt_backup_is_rejected_and_leaves_no_node_state() {
    let mut cluster = ClusterLayout::voters(1, "").start();
    let test_study = TestStudy { trials: 1, epochs: 1, ..TestStudy::default() };
    cluster.submit(&test_study, &[]);
    cluster.run_ok(&["backup", "whole.tar"]);
    cluster.stop_all();
    cluster.wipe("node1");
    let intact = fs::read(cluster.sandbox.path("whole.tar")).unwrap();
    let mut flipped = intact.clone();
    let middle = flipped.len() / 2;
    flipped[middle] ^= 1;
    let config = configuration("node1");
    for bytes in [&flipped[..], &intact[..intact.len() / 2], &intact[..0], b"no backup"] {
        cluster.sandbox.write("corrupt.tar", bytes);
        let restore = ["restore", "corrupt.tar", "--config", &config];
        let rejected = cluster.sandbox.wallaby(&restore).finish();
        assert!(rejected.code().is_some_and(|code| code > 0), "{rejected:?}");
        assert!(!cluster.node("node1").data().join("node.json").exists());
    }
    cluster.sandbox.wallaby(&["restore", "whole.tar", "--config", &config]).finish().expect(0);
    cluster.start_all();
    cluster.finish_and_check(&test_study);
}

#[test]
fn forced_recovery_is_rejected_while_there_is_a_leader() {
    let mut cluster = ClusterLayout::voters(3, "").start();
    cluster.await_voters(&["node1", "node2", "node3"]);
    let victim = cluster.followers().remove(0);
    cluster.kill(&victim);
    let config = configuration(&victim);
    let recover = ["recover", "--config", &config, "--lose-newest-records"];
    let rejected = cluster.sandbox.wallaby(&recover).finish().expect(FOLDER_UNUSABLE);
    rejected.expect_stderr("no recovery is needed");
    cluster.start(&victim);
    cluster.await_ready();
    assert_eq!(cluster.await_voters(&["node1", "node2", "node3"]).len(), 3);
}

#[test]
fn last_surviving_voter_recovers_alone_and_new_nodes_join() {
    let mut cluster = ClusterLayout::voters(3, "delay:100").start();
    let test_study = TestStudy::default();
    cluster.submit(&test_study, &[]);
    cluster.await_units(test_study.name, 15);
    let config = configuration("node2");
    let recover = ["recover", "--config", &config];
    let accepted = [&recover[..], &["--lose-newest-records"]].concat();
    let early = cluster.sandbox.wallaby(&accepted).finish().expect(FOLDER_UNUSABLE);
    early.expect_stderr("in use by another process");
    for name in ["node1", "node2", "node3"].iter() {
        cluster.kill(name);
    }
    for name in ["node1", "node3"].iter() {
        cluster.wipe(name);
    }

    let shown = cluster.sandbox.wallaby(&recover).finish().expect(0);
    shown.expect_stderr("nothing is changed yet");
    let done = cluster.sandbox.wallaby(&accepted).finish().expect(0);
    assert!(done.out.contains("node2 is the only voter now"), "{done:?}");
    // After a second recovery the other nodes could not find the new cluster.
    let again = cluster.sandbox.wallaby(&accepted).finish().expect(FOLDER_UNUSABLE);
    again.expect_stderr("is already the only voter: start it");
    cluster.start("node2");
    cluster.await_ready();
    for name in ["node1", "node3"].iter() {
        cluster.start(name);
    }
    cluster.await_ready();
    // Resubmitting uploads the partitions that only the other two nodes held.
    cluster.submit_and_check(&test_study);
}

#[test]
fn voters_that_missed_two_recoveries_follow_the_latest() {
    let mut cluster = ClusterLayout::voters(3, "").start();
    let names = ["node1", "node2", "node3"];
    cluster.await_voters(&names);
    for name in ["node1", "node3"] {
        cluster.kill(name);
    }
    let config = configuration("node2");
    for user in ["first", "second"] {
        cluster.kill("node2");
        let recover = ["recover", "--config", &config, "--lose-newest-records"];
        cluster.sandbox.wallaby(&recover).finish().expect(0);
        cluster.start("node2");
        cluster.await_ready();
        // A cluster that has recorded nothing cannot be recovered again.
        cluster.run_ok(&["user", "add", user]);
    }
    for name in ["node1", "node3"] {
        cluster.start(name);
    }
    assert_eq!(cluster.await_voters(&names).len(), 3);
    let users = cluster.run_ok(&["user", "list"]);
    assert!(users.contains("second"), "{users}");
}
