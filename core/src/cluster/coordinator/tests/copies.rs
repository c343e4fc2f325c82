//! Tests when blobs are replicated, and how missing replicas are counted.

use super::*;
use crate::cluster::coordinator::copies::Copies;
use crate::unit::{Failure, Step};

#[test]
fn a_checkpoint_is_copied_as_soon_as_it_counts() {
    let mut world = World::new(3);
    let study = world.submit("study", 4, 4, PRIORITY);
    for units in 1..=6 {
        // No tick occurs, because some node always has work.
        assert!(world.step());
        let study = &world.catalog.study(study).unwrap().study;
        assert_eq!(study.commits, units);
        for checkpoint in study.trials.iter().filter_map(|trial| trial.newest()) {
            let holders = world.coordinator.holders(&checkpoint.state);
            assert!(holders.len() >= 2, "after {units} units: {holders:?}");
        }
    }
}

#[test]
fn a_copy_that_one_node_cannot_take_goes_to_another() {
    for full in (1..=4).map(NodeId) {
        let mut world = World::new(4);
        let id = world.submit("study", 4, 4, PRIORITY);
        world.nodes.get_mut(&full).unwrap().is_full = true;
        while !world.ended() {
            world.step();
            for _ in 0..2 {
                world.wait(1_000);
            }
            let study = &world.catalog.study(id).unwrap().study;
            let unfinished = study.trials.iter().filter(|_| !world.ended());
            let newest = unfinished.filter_map(|trial| trial.newest()).map(|it| it.state);
            for state in newest.chain(study.best().map(|(_, best)| best.state)) {
                let holders = world.coordinator.holders(&state);
                assert!(holders.len() >= 2, "{full} is full: {state} is on {holders:?}");
            }
        }
    }
}

#[test]
fn what_lacks_copies_is_told_until_it_has_them() {
    let mut alone = World::new(1);
    let study = alone.submit("study", 1, 2, PRIORITY);
    assert_eq!(alone.coordinator.data_lacking(study), 0, "there is no other node");
    let mut world = World::new(3);
    let study = world.submit("study", 4, 4, PRIORITY);
    assert_eq!(world.coordinator.data_lacking(study), 0, "all copies were made at once");
    world.kill(NodeId(2));
    assert!(world.coordinator.data_lacking(study) > 0, "its copies may be lost");
    assert_eq!(world.coordinator.data_lacking(StudyId(7)), 0);
    // Only one node had free space when the study was submitted.
    let mut world = World::new(3);
    let mut creation = creation(1, 1, 2);
    creation.spec.name = "study".to_owned();
    for blob in creation.manifest.blobs() {
        world.arrives(NodeId(3), blob.digest);
    }
    let placement = vec![vec![NodeId(3)]; 2];
    let priority = PRIORITY;
    let created = ClusterEvent::Created { creation: Box::new(creation), placement, priority };
    world.coordinator.handle(Moment(world.now), created);
    assert_eq!(world.coordinator.data_lacking(StudyId(0)), 3);
}

#[test]
fn data_of_which_every_copy_was_lost_goes_from_its_submitter_to_where_it_should_be() {
    let mut world = World::new(3);
    let study = world.submit("study", 4, 4, PRIORITY);
    let listed = world.catalog.study(study).unwrap();
    let blob = listed.study.creation.manifest.partitions[2].digest;
    let placed: BTreeSet<NodeId> = listed.placement[2].iter().copied().collect();
    for node in &placed {
        world.nodes.get_mut(node).unwrap().blobs.remove(&blob);
        world.coordinator.hosts.remove_blob(*node, &blob);
    }
    // Copies are needed, but there is no source.
    for _ in 0..4 {
        world.wait(1_000);
    }
    assert_eq!(world.coordinator.holders(&blob), []);
    let taker = (1..=3).map(NodeId).find(|node| !placed.contains(node)).expect("two have it");
    world.nodes.get_mut(&taker).unwrap().blobs.insert(blob);
    world.arrives(taker, blob);
    let holders: BTreeSet<NodeId> = world.coordinator.holders(&blob).into_iter().collect();
    assert!(holders.is_superset(&placed), "{holders:?}, placed on {placed:?}");
}

#[test]
fn data_that_a_node_cannot_read_is_brought_there_again_at_once() {
    let mut world = World::new(3);
    let study = world.submit("study", 4, 4, PRIORITY);
    let attempt = *world.coordinator.running().next().expect("something runs").1;
    let Step::Train(partition) = attempt.unit.step else { panic!("{attempt:?}") };
    let manifest = &world.catalog.study(study).unwrap().study.creation.manifest;
    let node = attempt.slot.node;
    let blob = manifest.partitions[partition.0 as usize].digest;
    let before = world.copies;
    let failure = Failure::DataUnusable("it is corrupt".to_owned());
    let event = Event::UnitFailed(attempt, failure);
    world.nodes.get_mut(&node).unwrap().orders.clear();
    world.tell(ClusterEvent::Study { study, event });
    assert!(world.copies > before);
    assert!(world.coordinator.holders(&blob).contains(&node));
}

#[test]
fn a_copy_that_fails_again_and_again_is_tried_less_and_less_often_until_its_blob_comes_anew() {
    let mut copies = Copies::default();
    let node = NodeId(1);
    let blob = Digest([1; 32]);
    let fail = |copies: &mut Copies| {
        copies.under_way(node, blob, Moment(0));
        copies.missed(node, blob, Moment(0));
        copies.next()
    };
    let waits: Vec<Option<Moment>> = (0..9).map(|_| fail(&mut copies)).collect();
    let seconds = [1, 2, 4, 8, 16, 32, 64, 64, 64];
    assert_eq!(waits, seconds.map(|wait| Some(Moment(wait * 1_000))));
    copies.forget_failures(&blob);
    assert_eq!(copies.next(), None);
    assert_eq!(fail(&mut copies), Some(Moment(1_000)));
}
