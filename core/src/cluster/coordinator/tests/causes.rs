//! Tests each stall cause, and that none is reported for a study that makes progress.

use super::*;
use crate::cluster::{Cause, want_of_majority};
use crate::ids::{PartitionId, TrialId};
use crate::unit::{Failure, Step};

/// Longer than any unit in these tests, and than a new leader's grace period.
const LONG: u64 = 60_000;

/// A study on `nodes` nodes that has completed a few units.
fn under_way(nodes: u64) -> (World, StudyId) {
    let mut world = World::new(nodes);
    let study = world.submit("study", 6, 4, PRIORITY);
    (0..8).for_each(|_| _ = world.step());
    (world, study)
}

impl World {
    /// Advances time while the running units only send heartbeats.
    pub(super) fn wait(&mut self, millis: u64) {
        for _ in 0..millis / 1_000 {
            self.now += 1_000;
            let running = self.coordinator.running();
            let running: Vec<_> = running.map(|(study, attempt, _)| (study, *attempt)).collect();
            for (study, attempt) in running {
                self.tell(ClusterEvent::Study { study, event: Event::UnitRunning(attempt) });
            }
            self.tell(ClusterEvent::Ticked);
        }
    }

    /// Any running attempt of the study.
    fn running(&self, study: StudyId) -> Try {
        *self.coordinator.running().find(|(id, ..)| *id == study).expect("something runs").1
    }

    fn join_as_another_class(&mut self, node: NodeId) {
        self.nodes.insert(node, Fake { boot: 1, alive: true, ..Fake::default() });
        let name = format!("node{}", node.0);
        let numerics = Digest([8; 32]);
        let room = 1 << 30;
        let held = Vec::new();
        let told = Vec::new();
        let boot = 1;
        let slots = 1;
        let draining = false;
        self.tell(ClusterEvent::NodeReported(Report {
            node,
            boot,
            name,
            slots,
            numerics,
            room,
            held,
            draining,
            told,
            capacity: None,
            device: None,
        }));
    }
}

fn names(nodes: &[u64]) -> Vec<String> {
    nodes.iter().map(|node| format!("node{node}")).collect()
}

#[test]
fn nothing_is_said_of_a_study_that_gets_on_or_that_somebody_has_paused() {
    let (mut world, study) = under_way(2);
    assert_eq!(world.coordinator.causes(study), []);
    world.wait(LONG);
    assert_ne!(world.coordinator.causes(study), []);
    world.tell(ClusterEvent::Study { study, event: Event::PauseRequested });
    assert_eq!(world.coordinator.causes(study), []);
}

#[test]
fn a_partition_without_a_readable_copy_is_named_at_once_with_those_who_had_it() {
    let (mut world, study) = under_way(3);
    world.wait(5_000);
    let listed = world.catalog.study(study).unwrap();
    let blob = listed.study.creation.manifest.partitions[2].digest;
    let mut holders: Vec<u64> = listed.placement[2].iter().map(|node| node.0).collect();
    holders.sort_unstable();
    for node in &holders {
        world.coordinator.hosts.remove_blob(NodeId(*node), &blob);
    }
    let data = vec!["partition 2".to_owned()];
    let there = names(&holders);
    let away = Vec::new();
    assert_eq!(
        world.coordinator.causes(study)[0],
        Cause::DataLost { data: data.clone(), there, away }
    );
    world.kill(NodeId(holders[0]));
    let there = names(&holders[1..]);
    let away = names(&holders[..1]);
    let causes = world.coordinator.causes(study);
    assert!(causes.contains(&Cause::DataLost { data, there, away }), "{causes:?}");
}

#[test]
fn nodes_of_another_numerics_class_are_no_help() {
    let (mut world, study) = under_way(2);
    world.join_as_another_class(NodeId(5));
    for node in 1..=2 {
        world.kill(NodeId(node));
    }
    world.wait(LONG);
    let missing = Cause::NoNodeOfClass { class: CLASS, others: 1 };
    assert_eq!(world.coordinator.causes(study), [missing]);
}

#[test]
fn data_that_fits_on_no_node_that_could_compute_it_is_named_with_both_sizes() {
    let (mut world, study) = under_way(1);
    world.join_as_another_class(NodeId(5));
    let manifest = world.catalog.study(study).unwrap().study.creation.manifest.clone();
    for blob in manifest.blobs().map(|blob| blob.digest) {
        world.nodes.get_mut(&NodeId(5)).unwrap().blobs.insert(blob);
        world.arrives(NodeId(5), blob);
    }
    world.kill(NodeId(1));
    // The validation rows are copied there too.
    world.join_with_room(NodeId(6), 130);
    world.wait(LONG);
    let stuck = Cause::NoRoomForData { data: "partition 0".to_owned(), bytes: 100, room: 30 };
    assert_eq!(world.coordinator.causes(study)[0], stuck);
}

#[test]
fn nodes_that_are_about_to_leave_take_no_units() {
    let (mut world, study) = under_way(2);
    for node in 1..=2 {
        world.tell(ClusterEvent::NodeDraining(NodeId(node)));
    }
    while world.step() {}
    world.wait(LONG);
    let leaving = Cause::NoOpenNode { draining: names(&[1, 2]), silent: Vec::new() };
    assert_eq!(world.coordinator.causes(study), [leaving]);
}

#[test]
fn a_study_whose_slots_others_have_is_told_who_they_are() {
    let mut world = World::new(1);
    let other = world.submit("other", 6, 4, 40);
    assert_eq!(world.running(other).slot.node, NodeId(1));
    let study = world.submit("study", 6, 4, PRIORITY);
    world.wait(LONG);
    let study_name = "study".to_owned();
    let others = vec![("other".to_owned(), 40)];
    let taken = Cause::NoFreeSlot { study: study_name, priority: PRIORITY, others };
    assert_eq!(world.coordinator.causes(study), [taken]);
}

#[test]
fn a_node_without_space_is_named_with_what_it_said() {
    let (mut world, study) = under_way(1);
    world.wait(LONG);
    let attempt = world.running(study);
    let event = Event::UnitFailed(attempt, Failure::StorageFull("disk full".to_owned()));
    world.tell(ClusterEvent::Study { study, event });
    let causes = world.coordinator.causes(study);
    let Some(Cause::NoSpace { nodes, said }) = causes.first() else { panic!("{causes:?}") };
    assert_eq!(*nodes, names(&[1]));
    assert!(said.contains("disk full"), "{}", said);
}

#[test]
fn a_unit_that_is_lost_again_and_again_is_told_with_its_trial() {
    let (mut world, study) = under_way(1);
    world.wait(LONG);
    let slot = world.running(study).slot;
    // Two trials take turns.
    for _ in 0..6 {
        world.nodes.get_mut(&slot.node).unwrap().orders.clear();
        world.tell(ClusterEvent::SlotLost(slot));
    }
    let lost = Cause::UnitsLost { trial: TrialId(0), losses: 3 };
    assert_eq!(world.coordinator.causes(study), [lost]);
}

#[test]
fn a_unit_that_takes_much_longer_than_others_is_told_with_its_node() {
    let (mut world, study) = under_way(1);
    let attempt = world.running(study);
    world.wait(LONG);
    let causes = world.coordinator.causes(study);
    let [Cause::SlowUnit { unit, node, millis, .. }] = &causes[..] else { panic!("{causes:?}") };
    assert_eq!((*unit, node.as_str()), (attempt.unit, "node1"));
    assert!(*millis >= LONG, "{millis}");
}

#[test]
fn validation_rows_are_data_too() {
    let (mut world, study) = under_way(1);
    world.wait(5_000);
    let listed = world.catalog.study(study).unwrap();
    let blob = listed.study.creation.manifest.validation.digest;
    world.coordinator.hosts.remove_blob(NodeId(1), &blob);
    let causes = world.coordinator.causes(study);
    let Some(Cause::DataLost { data, .. }) = causes.first() else { panic!("{causes:?}") };
    assert_eq!(*data, [Step::Validate.to_string()]);
    assert_eq!(Step::Train(PartitionId(2)).to_string(), "partition 2");
}

#[test]
fn without_a_majority_the_missing_voters_are_named() {
    let voters = |heard: &[bool]| -> Vec<(String, bool)> {
        names(&[1, 2, 3]).into_iter().zip(heard.iter().copied()).collect()
    };
    let missing = names(&[1, 3]);
    let expected = Some(Cause::NoMajority { voters: 3, missing });
    assert_eq!(want_of_majority(&voters(&[false, true, false])), expected);
    assert_eq!(want_of_majority(&voters(&[false, true, true])), None);
    assert_eq!(want_of_majority(&[]), None, "a node without a journal knows no voters");
}
