//! Tests that a drain leaves every blob with its replicas, and that it ends if no node can take them.

use super::*;
use crate::cluster::event_log::{EventKind, LeaveReason};

const OLD: NodeId = NodeId(1);
const NEW: NodeId = NodeId(3);

fn wait(cluster: &mut TestCluster, seconds: u64) {
    for _ in 0..seconds * 4 {
        cluster.now += 250;
        cluster.send(ClusterEvent::Ticked);
    }
}

/// Two nodes with a study that is paused after its first results, or has ended. Returns the blobs
/// that both of them hold.
fn replicated_study(has_ended: bool) -> (TestCluster, StudyId, BTreeSet<Digest>) {
    let mut cluster = TestCluster::new(2);
    let study = cluster.submit("study", 6, 4, DEFAULT_PRIORITY);
    if has_ended {
        cluster.finish();
    } else {
        while cluster.catalog.study(study).unwrap().study.best().is_none() {
            cluster.step();
        }
        cluster.send(ClusterEvent::Study { study, event: Event::PauseRequested });
        while cluster.step() {}
    }
    wait(&mut cluster, 1);
    let listed = &cluster.catalog.study(study).unwrap().study;
    let data = listed.creation.manifest.blobs().map(|blob| blob.digest);
    let running = listed.trials.iter().filter(|trial| trial.end.is_none());
    let newest = running.filter_map(|trial| Some(trial.newest()?.state));
    let blobs: BTreeSet<Digest> = data.chain(newest).chain(listed.stored_best()).collect();
    assert!(blobs.iter().all(|blob| cluster.coordinator.holders(blob).len() == 2));
    (cluster, study, blobs)
}

#[test]
fn a_draining_node_stays_until_its_replicas_are_replaced() {
    for has_ended in [false, true] {
        let (mut cluster, _, blobs) = replicated_study(has_ended);
        cluster.nodes.entry(NEW).or_default().is_far = true;
        cluster.join(NEW);
        cluster.send(ClusterEvent::NodeDraining(OLD));
        wait(&mut cluster, 5);
        assert!(!cluster.coordinator.is_drained(OLD));
        let problems = &cluster.coordinator.node_problems()[&OLD];
        assert!(problems[0].starts_with("stays until it has handed over"), "{problems:?}");

        cluster.nodes.get_mut(&NEW).unwrap().is_far = false;
        cluster.join(NEW);
        wait(&mut cluster, 2);
        assert!(cluster.coordinator.is_drained(OLD));
        for blob in blobs {
            assert!(cluster.nodes[&NEW].blobs.contains(&blob), "{blob}, ended: {has_ended}");
        }
    }
}

#[test]
fn a_drain_makes_no_more_replicas_than_it_removes() {
    for has_ended in [false, true] {
        let (mut cluster, study, blobs) = replicated_study(has_ended);
        (3..=5).for_each(|id| cluster.join(NodeId(id)));
        cluster.send(ClusterEvent::NodeDraining(OLD));
        wait(&mut cluster, 2);
        assert!(cluster.coordinator.is_drained(OLD));
        let listed = cluster.catalog.study(study).unwrap();
        let manifest = &listed.study.creation.manifest;
        for blob in blobs.iter().filter(|blob| **blob != manifest.validation.digest) {
            let holders = cluster.coordinator.holders(blob);
            // A running study also rebalances its partitions onto the new nodes.
            let is_rebalanced = !has_ended && manifest.blobs().any(|it| it.digest == *blob);
            assert!(holders.len() == 3 || is_rebalanced && holders.len() > 3, "{holders:?}");
        }
    }
}

#[test]
fn a_replica_goes_to_another_node_if_the_first_cannot_take_it() {
    for (has_ended, full) in [(false, 3), (false, 4), (true, 3), (true, 4)] {
        let (mut cluster, _, blobs) = replicated_study(has_ended);
        cluster.nodes.entry(NodeId(full)).or_default().is_full = true;
        (3..=4).for_each(|id| cluster.join(NodeId(id)));
        cluster.send(ClusterEvent::NodeDraining(OLD));
        wait(&mut cluster, 5);
        assert!(cluster.coordinator.is_drained(OLD));
        assert!(blobs.is_subset(&cluster.nodes[&NodeId(7 - full)].blobs));
    }
}

#[test]
fn a_drain_gives_up_a_replica_that_no_node_takes_after_several_attempts() {
    for has_ended in [false, true] {
        let (mut cluster, ..) = replicated_study(has_ended);
        cluster.nodes.entry(NEW).or_default().is_full = true;
        cluster.join(NEW);
        cluster.send(ClusterEvent::NodeDraining(OLD));
        wait(&mut cluster, 2);
        assert!(!cluster.coordinator.is_drained(OLD));
        wait(&mut cluster, 5);
        assert!(cluster.coordinator.is_drained(OLD));
    }
}

#[test]
fn a_shutdown_of_all_nodes_waits_for_no_replica() {
    for has_ended in [false, true] {
        let (mut cluster, ..) = replicated_study(has_ended);
        cluster.nodes.entry(NEW).or_default().is_far = true;
        cluster.join(NEW);
        (1..=3).for_each(|id| cluster.send(ClusterEvent::NodeDraining(NodeId(id))));
        assert!((1..=3).all(|id| cluster.coordinator.may_leave(NodeId(id))));
    }
}

#[test]
fn only_a_node_that_announces_its_handover_is_logged_as_drained() {
    use LeaveReason::{Drained, Ended};
    for reasons in [&[Ended][..], &[Drained, Ended]] {
        let (mut cluster, ..) = replicated_study(true);
        cluster.join(NEW);
        cluster.send(ClusterEvent::NodeDraining(OLD));
        wait(&mut cluster, 2);
        assert!(cluster.coordinator.is_drained(OLD));
        let left = |why| EventKind::NodeLeft {
            node: OLD,
            incarnation_number: 1,
            name: "node1".to_owned(),
            why,
        };
        for why in reasons {
            cluster.send(ClusterEvent::Happened(left(*why), None));
        }
        let events = cluster.catalog.event_log().entries_from(0).map(|entry| entry.what.clone());
        let departures: Vec<_> = events.filter(|it| it.kind() == "node-left").collect();
        assert_eq!(departures, [left(reasons[0])]);
    }
}
