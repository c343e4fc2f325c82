//! Tests when blobs are replicated, and how missing replicas are counted.

use super::*;
use crate::cluster::coordinator::replication::Replication;
use crate::unit::{Failure, UnitStep};

#[test]
fn checkpoint_is_replicated_as_soon_as_it_is_committed() {
    let mut cluster = TestCluster::new(3);
    let study = cluster.submit("study", 4, 4, DEFAULT_PRIORITY);
    for units in 1..=6 {
        // No tick occurs, because some node always has work.
        assert!(cluster.step());
        let study = &cluster.catalog.study(study).unwrap().study;
        assert_eq!(study.commits, units);
        for checkpoint in study.trials.iter().filter_map(|trial| trial.newest()) {
            let holders = cluster.coordinator.holders(&checkpoint.state);
            assert!(holders.len() >= 2, "after {units} units: {holders:?}");
        }
    }
}

#[test]
fn the_best_checkpoint_goes_to_its_next_hop_and_to_no_third_node() {
    let mut cluster = TestCluster::new(4);
    let id = cluster.submit("study", 1, 8, DEFAULT_PRIORITY);
    let mut compared = 0;
    while !cluster.ended() {
        cluster.step();
        let study = cluster.coordinator.studies.get(id).unwrap();
        let (Some((_, best)), all) = (study.study().best(), study.states_to_copy()) else {
            continue;
        };
        let homes: Vec<_> =
            all.iter().filter(|it| it.state == best.state).map(|it| it.home).collect();
        if homes.len() > 1 && homes[0].is_some() {
            assert_eq!(homes.last(), homes.first());
            compared += 1;
        }
    }
    assert!(compared > 0);
}

#[test]
fn a_copy_that_one_node_cannot_take_goes_to_another() {
    for full in (1..=4).map(NodeId) {
        let mut cluster = TestCluster::new(4);
        let id = cluster.submit("study", 4, 4, DEFAULT_PRIORITY);
        cluster.nodes.get_mut(&full).unwrap().is_full = true;
        while !cluster.ended() {
            cluster.step();
            for _ in 0..2 {
                cluster.wait(1_000);
            }
            let study = &cluster.catalog.study(id).unwrap().study;
            let unfinished = study.trials.iter().filter(|_| !cluster.ended());
            let newest =
                unfinished.filter_map(|trial| trial.newest()).map(|checkpoint| checkpoint.state);
            for state in newest.chain(study.best().map(|(_, best)| best.state)) {
                let holders = cluster.coordinator.holders(&state);
                assert!(holders.len() >= 2, "{full} is full: {state} is on {holders:?}");
            }
        }
    }
}

#[test]
fn missing_replicas_are_counted() {
    let mut alone = TestCluster::new(1);
    let study = alone.submit("study", 1, 2, DEFAULT_PRIORITY);
    assert_eq!(alone.coordinator.missing_replicas(study), 0, "there is no other node");
    let mut cluster = TestCluster::new(3);
    let study = cluster.submit("study", 4, 4, DEFAULT_PRIORITY);
    assert_eq!(cluster.coordinator.missing_replicas(study), 0, "all copies were made at once");
    cluster.kill(NodeId(2));
    assert!(cluster.coordinator.missing_replicas(study) > 0, "its copies may be lost");
    assert_eq!(cluster.coordinator.missing_replicas(StudyId(7)), 0);
    // Only one node had free space when the study was submitted.
    let mut cluster = TestCluster::new(3);
    let mut creation = creation(1, 1, 2);
    creation.spec.name = "study".to_owned();
    for blob in creation.manifest.blobs() {
        cluster.send_arrival(NodeId(3), blob.digest);
    }
    let placement = vec![vec![NodeId(3)]; 2];
    let priority = DEFAULT_PRIORITY;
    let created = ClusterEvent::Created { creation: Box::new(creation), placement, priority };
    cluster.coordinator.handle(Timestamp(cluster.now), created);
    assert_eq!(cluster.coordinator.missing_replicas(StudyId(0)), 3);
}

#[test]
fn reuploaded_data_is_replicated_to_its_holders() {
    let mut cluster = TestCluster::new(3);
    let study = cluster.submit("study", 4, 4, DEFAULT_PRIORITY);
    let listed = cluster.catalog.study(study).unwrap();
    let blob = listed.study.creation.manifest.partitions[2].digest;
    let placed: BTreeSet<NodeId> = listed.placement[2].iter().copied().collect();
    for node in &placed {
        cluster.nodes.get_mut(node).unwrap().blobs.remove(&blob);
        cluster.coordinator.hosts.remove_blob(*node, &blob);
    }
    // Copies are needed, but there is no source.
    for _ in 0..4 {
        cluster.wait(1_000);
    }
    assert_eq!(cluster.coordinator.holders(&blob), []);
    let receiver = (1..=3).map(NodeId).find(|node| !placed.contains(node)).expect("two have it");
    cluster.nodes.get_mut(&receiver).unwrap().blobs.insert(blob);
    cluster.send_arrival(receiver, blob);
    let holders: BTreeSet<NodeId> = cluster.coordinator.holders(&blob).into_iter().collect();
    assert!(holders.is_superset(&placed), "{holders:?}, placed on {placed:?}");
}

#[test]
fn unreadable_data_is_refetched_at_once() {
    let mut cluster = TestCluster::new(3);
    let study = cluster.submit("study", 4, 4, DEFAULT_PRIORITY);
    let attempt = *cluster.coordinator.running().next().expect("something runs").1;
    let UnitStep::Train(partition) = attempt.unit.step else { panic!("{attempt:?}") };
    let manifest = &cluster.catalog.study(study).unwrap().study.creation.manifest;
    let node = attempt.slot.node;
    let blob = manifest.partitions[partition.0 as usize].digest;
    let before = cluster.copies;
    let failure = Failure::DataUnusable("it is corrupt".to_owned());
    let event = Event::UnitFailed(attempt, failure);
    cluster.nodes.get_mut(&node).unwrap().assigned.clear();
    cluster.send(ClusterEvent::Study { study, event });
    assert!(cluster.copies > before);
    assert!(cluster.coordinator.holders(&blob).contains(&node));
}

#[test]
fn failed_copies_back_off_exponentially_until_the_blob_arrives_again() {
    let mut copies = Replication::default();
    let node = NodeId(1);
    let blob = Digest([1; 32]);
    let fail = |copies: &mut Replication| {
        copies.mark_in_flight(node, blob, Timestamp(0));
        copies.record_failure(node, blob, Timestamp(0));
        copies.next_deadline()
    };
    let waits: Vec<Option<Timestamp>> = (0..9).map(|_| fail(&mut copies)).collect();
    let seconds = [1, 2, 4, 8, 16, 32, 64, 64, 64];
    assert_eq!(waits, seconds.map(|wait| Some(Timestamp(wait * 1_000))));
    copies.forget_failures(&blob);
    assert_eq!(copies.next_deadline(), None);
    assert_eq!(fail(&mut copies), Some(Timestamp(1_000)));
}
