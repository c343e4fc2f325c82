//! Tests each stall cause, and that none is reported for a study that makes progress.

use super::*;
use crate::cluster::{StallCause, no_quorum_cause};
use crate::ids::{PartitionId, TrialId};
use crate::unit::{Failure, UnitStep};

/// Longer than any unit in these tests, and than a new leader's grace period.
const LONG_MILLIS: u64 = 60_000;

/// A study on `nodes` nodes that has completed a few units.
fn running_study(nodes: u64) -> (TestCluster, StudyId) {
    let mut cluster = TestCluster::new(nodes);
    let study = cluster.submit("study", 6, 4, DEFAULT_PRIORITY);
    for _ in 0..8 {
        cluster.step();
    }
    (cluster, study)
}

impl TestCluster {
    /// Advances time while the running units only send heartbeats.
    pub(super) fn wait(&mut self, millis: u64) {
        for _ in 0..millis / 1_000 {
            self.now += 1_000;
            let running = self.coordinator.running();
            let running: Vec<_> = running.map(|(study, attempt, _)| (study, *attempt)).collect();
            for (study, attempt) in running {
                self.send(ClusterEvent::Study { study, event: Event::UnitRunning(attempt) });
            }
            self.send(ClusterEvent::Ticked);
        }
    }

    /// Any running attempt of the study.
    fn running_attempt(&self, study: StudyId) -> UnitAttempt {
        *self.coordinator.running().find(|(id, ..)| *id == study).expect("something runs").1
    }

    fn join_as_another_class(&mut self, node: NodeId) {
        self.nodes.insert(node, FakeNode { incarnation: 1, alive: true, ..FakeNode::default() });
        let name = format!("node{}", node.0);
        let numerics = Digest([8; 32]);
        let free_bytes = 1 << 30;
        let held = Vec::new();
        let told = Vec::new();
        let incarnation = 1;
        let slots = 1;
        let draining = false;
        self.send(ClusterEvent::NodeReported(NodeReport {
            node,
            incarnation_number: incarnation,
            name,
            slots,
            numerics,
            free_bytes,
            held,
            draining,
            told,
            capacity: None,
            device: None,
            elapsed: None,
            labels: None,
        }));
    }
}

fn names(nodes: &[u64]) -> Vec<String> {
    nodes.iter().map(|node| format!("node{node}")).collect()
}

#[test]
fn progressing_or_paused_study_has_no_stall_cause() {
    let (mut cluster, study) = running_study(2);
    assert_eq!(cluster.coordinator.causes(study), []);
    cluster.wait(LONG_MILLIS);
    assert_ne!(cluster.coordinator.causes(study), []);
    cluster.send(ClusterEvent::Study { study, event: Event::PauseRequested });
    assert_eq!(cluster.coordinator.causes(study), []);
}

#[test]
fn lost_partition_is_reported_at_once_with_its_former_holders() {
    let (mut cluster, study) = running_study(3);
    cluster.wait(5_000);
    let listed = cluster.catalog.study(study).unwrap();
    let blob = listed.study.creation.manifest.partitions[2].digest;
    let mut holders: Vec<u64> = listed.placement[2].iter().map(|node| node.0).collect();
    holders.sort_unstable();
    for node in &holders {
        cluster.coordinator.hosts.remove_blob(NodeId(*node), &blob);
    }
    let data = vec!["partition 2".to_owned()];
    let there = names(&holders);
    let away = Vec::new();
    assert_eq!(
        cluster.coordinator.causes(study)[0],
        StallCause::DataLost { data: data.clone(), there, away }
    );
    cluster.kill(NodeId(holders[0]));
    let there = names(&holders[1..]);
    let away = names(&holders[..1]);
    let causes = cluster.coordinator.causes(study);
    assert!(causes.contains(&StallCause::DataLost { data, there, away }), "{causes:?}");
}

#[test]
fn missing_numerics_class_is_reported() {
    let (mut cluster, study) = running_study(2);
    cluster.join_as_another_class(NodeId(5));
    for node in 1..=2 {
        cluster.kill(NodeId(node));
    }
    cluster.wait(LONG_MILLIS);
    let missing = StallCause::NoNodeOfClass { class: CLASS, others: 1 };
    assert_eq!(cluster.coordinator.causes(study), [missing]);
}

#[test]
fn data_too_large_for_every_compatible_node_is_reported_with_both_sizes() {
    let (mut cluster, study) = running_study(1);
    cluster.join_as_another_class(NodeId(5));
    let manifest = cluster.catalog.study(study).unwrap().study.creation.manifest.clone();
    for blob in manifest.blobs().map(|blob| blob.digest) {
        cluster.nodes.get_mut(&NodeId(5)).unwrap().blobs.insert(blob);
        cluster.send_arrival(NodeId(5), blob);
    }
    cluster.kill(NodeId(1));
    // The validation rows are copied there too.
    cluster.join_with_free_bytes(NodeId(6), 130);
    cluster.wait(LONG_MILLIS);
    let stuck =
        StallCause::NoSpaceForData { data: "partition 0".to_owned(), bytes: 100, free_bytes: 30 };
    assert_eq!(cluster.coordinator.causes(study)[0], stuck);
}

#[test]
fn draining_nodes_are_reported_as_accepting_no_units() {
    let (mut cluster, study) = running_study(2);
    for node in 1..=2 {
        cluster.send(ClusterEvent::NodeDraining(NodeId(node)));
    }
    while cluster.step() {}
    cluster.wait(LONG_MILLIS);
    let leaving = StallCause::NoOpenNode { draining: names(&[1, 2]), silent: Vec::new() };
    assert_eq!(cluster.coordinator.causes(study), [leaving]);
}

#[test]
fn starved_study_lists_the_studies_that_occupy_the_slots() {
    let mut cluster = TestCluster::new(1);
    let other = cluster.submit("other", 6, 4, 40);
    assert_eq!(cluster.running_attempt(other).slot.node, NodeId(1));
    let study = cluster.submit("study", 6, 4, DEFAULT_PRIORITY);
    cluster.wait(LONG_MILLIS);
    let study_name = "study".to_owned();
    let others = vec![("other".to_owned(), 40)];
    let taken = StallCause::NoFreeSlot {
        waits: Default::default(),
        lacks_resources: false,
        study: study_name,
        priority: DEFAULT_PRIORITY,
        others,
    };
    assert_eq!(cluster.coordinator.causes(study), [taken]);
}

#[test]
fn full_disk_is_reported_with_the_nodes_error() {
    let (mut cluster, study) = running_study(1);
    cluster.wait(LONG_MILLIS);
    let attempt = cluster.running_attempt(study);
    let event = Event::UnitFailed(attempt, Failure::StorageFull("disk full".to_owned()));
    cluster.send(ClusterEvent::Study { study, event });
    let causes = cluster.coordinator.causes(study);
    let Some(StallCause::NoSpace { nodes, said: error }) = causes.first() else {
        panic!("{causes:?}")
    };
    assert_eq!(*nodes, names(&[1]));
    assert!(error.contains("disk full"), "{}", error);
}

#[test]
fn repeatedly_lost_unit_is_reported_with_its_trial() {
    let (mut cluster, study) = running_study(1);
    cluster.wait(LONG_MILLIS);
    let slot = cluster.running_attempt(study).slot;
    // Two trials take turns.
    for _ in 0..6 {
        cluster.nodes.get_mut(&slot.node).unwrap().assigned.clear();
        cluster.send(ClusterEvent::SlotLost(slot));
    }
    let lost = StallCause::UnitsLost { trial: TrialId(0), losses: 3 };
    assert_eq!(cluster.coordinator.causes(study), [lost]);
}

#[test]
fn slow_unit_is_reported_with_its_node() {
    let (mut cluster, study) = running_study(1);
    let attempt = cluster.running_attempt(study);
    cluster.wait(LONG_MILLIS);
    let causes = cluster.coordinator.causes(study);
    let [StallCause::SlowUnit { unit, node, millis, .. }] = &causes[..] else {
        panic!("{causes:?}")
    };
    assert_eq!((*unit, node.as_str()), (attempt.unit, "node1"));
    assert!(*millis >= LONG_MILLIS, "{millis}");
}

#[test]
fn lost_validation_rows_are_reported_as_lost_data() {
    let (mut cluster, study) = running_study(1);
    cluster.wait(5_000);
    let listed = cluster.catalog.study(study).unwrap();
    let blob = listed.study.creation.manifest.validation.digest;
    cluster.coordinator.hosts.remove_blob(NodeId(1), &blob);
    let causes = cluster.coordinator.causes(study);
    let Some(StallCause::DataLost { data, .. }) = causes.first() else { panic!("{causes:?}") };
    assert_eq!(*data, [UnitStep::Validate.to_string()]);
    assert_eq!(UnitStep::Train(PartitionId(2)).to_string(), "partition 2");
}

#[test]
fn missing_voters_are_reported_without_a_quorum() {
    let voters = |reachable: &[bool]| -> Vec<(String, bool)> {
        names(&[1, 2, 3]).into_iter().zip(reachable.iter().copied()).collect()
    };
    let missing = names(&[1, 3]);
    let expected = Some(StallCause::NoMajority { voters: 3, missing });
    assert_eq!(no_quorum_cause(&voters(&[false, true, false])), expected);
    assert_eq!(no_quorum_cause(&voters(&[false, true, true])), None);
    assert_eq!(no_quorum_cause(&[]), None, "a node without a journal knows no voters");
}
