//! Disaster recovery: restoring a backup, and forced recovery from the last surviving voter.

use super::harness::{Cluster, Layout};
use super::reference::Plot;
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
    pub(crate) fn conclude_study(&mut self, plot: &Plot) {
        self.submit(plot, &[]);
        self.conclude(plot);
    }
}

#[test]
fn a_backup_of_a_busy_cluster_becomes_another_cluster_that_ends_the_same() {
    for more in [&[][..], &["--checkpoints"]] {
        let kept = tempfile::tempdir().unwrap();
        let plot = Plot::default();
        let file = kept.path().join("cluster.tar");
        let file = file.to_str().unwrap();
        let cluster = Layout::voters(3, "delay:100").start();
        cluster.submit(&plot, &[]);
        cluster.await_units(plot.name, 15);
        cluster.said(&[&["backup", file], more].concat());
        let again = cluster.wallaby(&["backup", file]).finish().expect(2);
        again.complains("already exists");
        drop(cluster);

        let mut cluster = Layout { nodes: 2, ..Layout::voters(1, "delay:100") }.set_up();
        cluster.sandbox.write("cluster.id", "00000000000000ab\n");
        let config = configuration("node1");
        let restore = ["restore", file, "--config", &config];
        let restored = cluster.sandbox.wallaby(&restore).finish().expect(0);
        assert!(restored.out.contains("1 studies"), "{restored:?}");
        let restored = restored.complains("is not in the backup");
        assert_eq!(restored.err.contains("had not ended restart"), more.is_empty(), "{restored:?}");
        let again = cluster.sandbox.wallaby(&restore).finish().expect(FOLDER_UNUSABLE);
        again.complains("expected an empty or new folder");
        cluster.start_all();
        cluster.await_phase(plot.name, StudyPhase::Ended, DEADLINE);
        let entries = cluster.ask(|api, node| api.records(node, plot.name)).unwrap();
        assert!(!entries.iter().any(|entry| matches!(entry.record, Record::StudyPaused { .. })));
        cluster.conclude(&plot);
    }
}

#[test]
fn a_damaged_backup_is_refused_and_leaves_no_node_behind() {
    let mut cluster = Layout::voters(1, "").start();
    let plot = Plot { trials: 1, epochs: 1, ..Plot::default() };
    cluster.submit(&plot, &[]);
    cluster.said(&["backup", "whole.tar"]);
    cluster.stop_all();
    cluster.wipe("node1");
    let whole = fs::read(cluster.sandbox.path("whole.tar")).unwrap();
    let mut flipped = whole.clone();
    let middle = flipped.len() / 2;
    flipped[middle] ^= 1;
    let config = configuration("node1");
    for bytes in [&flipped[..], &whole[..whole.len() / 2], &whole[..0], b"no backup"] {
        cluster.sandbox.write("damaged.tar", bytes);
        let restore = ["restore", "damaged.tar", "--config", &config];
        let refused = cluster.sandbox.wallaby(&restore).finish();
        assert!(refused.code().is_some_and(|code| code > 0), "{refused:?}");
        assert!(!cluster.node("node1").data().join("node.json").exists());
    }
    cluster.sandbox.wallaby(&["restore", "whole.tar", "--config", &config]).finish().expect(0);
    cluster.start_all();
    cluster.conclude(&plot);
}

#[test]
fn a_cluster_that_has_a_leader_is_not_split_by_a_recovery() {
    let mut cluster = Layout::voters(3, "").start();
    cluster.await_voters(&["node1", "node2", "node3"]);
    let away = cluster.followers().remove(0);
    cluster.kill(&away);
    let config = configuration(&away);
    let recover = ["recover", "--config", &config, "--lose-newest-records"];
    let refused = cluster.sandbox.wallaby(&recover).finish().expect(FOLDER_UNUSABLE);
    refused.complains("no recovery is needed");
    cluster.start(&away);
    cluster.await_ready();
    assert_eq!(cluster.await_voters(&["node1", "node2", "node3"]).len(), 3);
}

#[test]
fn the_last_voter_that_is_left_goes_on_alone_and_new_ones_join_it() {
    let mut cluster = Layout::voters(3, "delay:100").start();
    let plot = Plot::default();
    cluster.submit(&plot, &[]);
    cluster.await_units(plot.name, 15);
    let config = configuration("node2");
    let recover = ["recover", "--config", &config];
    let accepted = [&recover[..], &["--lose-newest-records"]].concat();
    let early = cluster.sandbox.wallaby(&accepted).finish().expect(FOLDER_UNUSABLE);
    early.complains("in use by another process");
    for name in ["node1", "node2", "node3"].iter() {
        cluster.kill(name);
    }
    for name in ["node1", "node3"].iter() {
        cluster.wipe(name);
    }

    let shown = cluster.sandbox.wallaby(&recover).finish().expect(0);
    shown.complains("nothing is changed yet");
    let done = cluster.sandbox.wallaby(&accepted).finish().expect(0);
    assert!(done.out.contains("node2 is the only voter now"), "{done:?}");
    // After a second recovery the other nodes could not find the new cluster.
    let again = cluster.sandbox.wallaby(&accepted).finish().expect(FOLDER_UNUSABLE);
    again.complains("is already the only voter: start it");
    cluster.start("node2");
    cluster.await_ready();
    for name in ["node1", "node3"].iter() {
        cluster.start(name);
    }
    cluster.await_ready();
    // Resubmitting uploads the partitions that only the other two nodes held.
    cluster.conclude_study(&plot);
}
