//! A node whose disk is full.

use super::harness::ClusterLayout;
use super::reference::TestStudy;
use super::waiting::{DEADLINE, poll_until};
use crate::small_disk::SmallDisk;
use wallaby_actors::cluster::api_types::{NodeState, StudyPhase};

/// Enough space for a node's partitions and one or two checkpoints.
const KILOBYTES: u32 = 900;

#[test]
fn trainer_with_full_disk_is_excluded_and_the_study_continues() {
    let folder = tempfile::tempdir().unwrap();
    let Some(disk) = SmallDisk::mount(folder.path(), KILOBYTES) else { return };
    let mut cluster = ClusterLayout { nodes: 4, ..ClusterLayout::voters(3, "delay:150") }.set_up();
    cluster.node_mut("node4").move_data(folder.path());
    cluster.start_all();
    let test_study = TestStudy::default();
    cluster.submit(&test_study, &[]);
    cluster.await_state("node1", "node4", &[NodeState::Full]);
    let checked = cluster.finish_and_check(&test_study);
    assert_eq!((checked.repeated, checked.failures), (0, 0), "no trial is to blame: {checked:?}");
    drop(cluster);
    drop(disk);
}

#[test]
fn last_message_of_a_voter_names_its_full_disk() {
    let folder = tempfile::tempdir().unwrap();
    let Some(disk) = SmallDisk::mount(folder.path(), 16_000) else { return };
    let mut cluster = ClusterLayout::voters(1, "").set_up();
    cluster.node_mut("node1").move_data(folder.path());
    cluster.start_all();
    let test_study = TestStudy { trials: 1, epochs: 1, ..TestStudy::default() };
    cluster.submit(&test_study, &[]);
    cluster.await_phase(test_study.name, StudyPhase::Ended, DEADLINE);
    // Each record takes several pages, so the journal's free ones soon run out.
    let note = "\u{1f998}".repeat(9_000);
    let mut fillers = (0..).map(|number| folder.path().join(format!("filler{number}")));
    poll_until("the node exits", DEADLINE, || {
        // The node may have freed space since.
        std::fs::write(fillers.next().unwrap(), vec![1; 16_000 << 10]).unwrap_err();
        cluster.wallaby(&["label", test_study.name, "--note", &note]).finish();
        cluster.node_mut("node1").try_wait().ok_or("it still runs".to_owned())
    });
    let log = cluster.node("node1").current_log();
    let last = log.lines().rfind(|line| line.starts_with("wallaby:"));
    assert!(last.is_some_and(|line| line.contains("no space left for journal")), "{log}");
    drop(cluster);
    drop(disk);
}
