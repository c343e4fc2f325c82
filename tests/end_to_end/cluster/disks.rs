//! A node whose disk is full.

use super::harness::ClusterLayout;
use super::reference::TestStudy;
use crate::small_disk::SmallDisk;
use wallaby_actors::cluster::api_types::NodeState;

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
