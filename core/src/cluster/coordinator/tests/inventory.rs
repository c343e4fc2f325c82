//! Tests that a study keeps its blobs through drains, losses and corruption, and waits for space.

use super::*;
use crate::cluster::event_log::EventKind;
use crate::program::{Exit, ProgramOutput};
use crate::record::Pause;

fn wait(cluster: &mut TestCluster, seconds: u64) {
    for _ in 0..seconds {
        cluster.now += 1_000;
        cluster.send(ClusterEvent::Ticked);
    }
}

fn ended_study(nodes: u64) -> (TestCluster, StudyId) {
    let mut cluster = TestCluster::new(nodes);
    let study = cluster.submit("study", 12, 4, DEFAULT_PRIORITY);
    cluster.finish();
    wait(&mut cluster, 1);
    (cluster, study)
}

fn inventory(cluster: &TestCluster, study: StudyId) -> BTreeSet<Digest> {
    cluster.catalog.study(study).unwrap().study.blobs()
}

fn stored(cluster: &TestCluster) -> BTreeSet<Digest> {
    cluster.nodes.values().flat_map(|node| &node.blobs).copied().collect()
}

#[test]
fn drained_nodes_hand_over_all_of_an_ended_study() {
    let (mut cluster, study) = ended_study(2);
    cluster.join(NodeId(3));
    cluster.join(NodeId(4));
    for old in [NodeId(1), NodeId(2)] {
        cluster.send(ClusterEvent::NodeDraining(old));
        wait(&mut cluster, 2);
        assert!(cluster.coordinator.is_drained(old));
        cluster.kill(old);
        cluster.nodes.remove(&old);
    }
    assert_eq!(stored(&cluster), inventory(&cluster, study));
    wait(&mut cluster, 200);
    assert_eq!(stored(&cluster), inventory(&cluster, study));
    assert_eq!(cluster.coordinator.intact_copies(study), Some(2));

    let mut budget = cluster.catalog.study(study).unwrap().study.creation.spec.budget;
    budget.trials = Some(14);
    cluster.send(ClusterEvent::Study { study, event: Event::BudgetRequested(budget) });
    cluster.finish();
    assert_eq!(cluster.last_checkpoints(study), baseline_checkpoints(14, 4));
}

#[test]
fn a_draining_node_stays_until_the_copies_that_stay_are_verified() {
    let (mut cluster, study) = ended_study(2);
    // Node 2 has lost everything, and neither it nor the leader has noticed.
    let lost = std::mem::take(&mut cluster.nodes.get_mut(&NodeId(2)).unwrap().blobs);
    cluster.coordinator.handle(Timestamp(cluster.now), ClusterEvent::NodeDraining(NodeId(1)));
    let mut checked = BTreeSet::new();
    while let Some(command) = cluster.coordinator.poll() {
        assert!(!cluster.coordinator.is_drained(NodeId(1)));
        if let ClusterCommand::Copy { node, blob, .. } = command {
            checked.insert(blob);
            let arrival = cluster.arrival(node, blob);
            cluster.coordinator.handle(Timestamp(cluster.now), arrival);
        }
    }
    assert!(cluster.coordinator.is_drained(NodeId(1)));
    let leaving = &cluster.nodes[&NodeId(1)].blobs & &inventory(&cluster, study);
    assert!(!leaving.is_disjoint(&lost));
    assert_eq!(checked, leaving);
}

#[test]
fn a_draining_node_stays_and_says_why_while_no_other_has_space() {
    let (mut cluster, _) = ended_study(1);
    cluster.nodes.entry(NodeId(2)).or_default().is_full = true;
    cluster.join(NodeId(2));
    cluster.send(ClusterEvent::NodeDraining(NodeId(1)));
    wait(&mut cluster, 100);
    assert!(!cluster.coordinator.is_drained(NodeId(1)));
    let problems = &cluster.coordinator.node_problems()[&NodeId(1)];
    assert!(problems[0].contains("of study, which no other node can take"), "{problems:?}");

    cluster.join(NodeId(3));
    wait(&mut cluster, 2);
    assert!(cluster.coordinator.is_drained(NodeId(1)));
}

#[test]
fn a_draining_node_stays_until_the_removal_of_its_study_is_durable() {
    let (mut cluster, study) = ended_study(1);
    cluster.nodes.entry(NodeId(2)).or_default().is_full = true;
    cluster.join(NodeId(2));
    cluster.send(ClusterEvent::NodeDraining(NodeId(1)));
    cluster.coordinator.handle(Timestamp(cluster.now), ClusterEvent::Removed(study));
    assert!(!cluster.coordinator.may_leave(NodeId(1)));
    cluster.apply_commands();
    let later = ClusterEvent::UserSet { name: "removed".to_owned(), user: None };
    cluster.coordinator.handle(Timestamp(cluster.now), later);
    assert!(!cluster.coordinator.is_durable());
    assert!(cluster.coordinator.may_leave(NodeId(1)), "later decisions are not waited for");
}

#[test]
fn an_ended_study_gets_new_replicas_after_a_loss_but_not_after_a_restart() {
    let (mut cluster, study) = ended_study(3);
    let partitions = &cluster.catalog.study(study).unwrap().study.creation.manifest.partitions;
    let partitions: Vec<Digest> = partitions.iter().map(|blob| blob.digest).collect();
    let holders = |cluster: &TestCluster| -> Vec<Vec<NodeId>> {
        partitions.iter().map(|blob| cluster.coordinator.holders(blob)).collect()
    };
    let before = holders(&cluster);
    cluster.kill(NodeId(1));
    wait(&mut cluster, 5);
    assert_eq!(cluster.coordinator.intact_copies(study), Some(1));
    cluster.join(NodeId(1));
    wait(&mut cluster, 20);
    assert_eq!(holders(&cluster), before);

    cluster.kill(NodeId(1));
    wait(&mut cluster, 20);
    assert_eq!(cluster.coordinator.intact_copies(study), Some(2));
}

#[test]
fn a_corrupt_copy_is_logged_and_replaced() {
    let (mut cluster, study) = ended_study(3);
    let ended = &cluster.catalog.study(study).unwrap().study;
    for blob in [ended.best().unwrap().1.state, ended.creation.manifest.partitions[0].digest] {
        let [node, ..] = cluster.coordinator.holders(&blob)[..] else { panic!("no holder") };
        cluster.nodes.get_mut(&node).unwrap().blobs.remove(&blob);
        cluster.send(ClusterEvent::Corrupt { node, blob });
        wait(&mut cluster, 1);
        assert_eq!(cluster.nodes.values().filter(|node| node.blobs.contains(&blob)).count(), 2);
    }
    let events = cluster.catalog.event_log().entries_from(0);
    let logged = events.filter(|entry| matches!(entry.what, EventKind::CopyCorrupt { .. }));
    assert_eq!(logged.count(), 2);
}

#[test]
fn a_result_whose_checkpoint_was_just_released_is_computed_again() {
    let mut cluster = TestCluster::new(1);
    let study = cluster.submit("study", 1, 4, DEFAULT_PRIORITY);
    let node = NodeId(1);
    let (_, start) = cluster.nodes.get_mut(&node).unwrap().assigned.remove(0);
    let output = unit_output(start.attempt.unit, start.attempt.input);
    // Another study has computed the same checkpoint, and releases it.
    let arrival = cluster.arrival(node, output.state);
    cluster.send(arrival.clone());
    cluster.coordinator.release(output.state);
    cluster.send(arrival);
    cluster.send(ClusterEvent::Study { study, event: Event::UnitFinished(start.attempt, output) });
    assert_eq!(cluster.catalog.study(study).unwrap().study.commits, 0);
    cluster.finish();
    assert_eq!(cluster.last_checkpoints(study), baseline_checkpoints(1, 4));
}

#[test]
fn a_study_paused_by_a_full_disk_resumes_once_there_is_space_unless_a_user_paused_it() {
    for is_paused_by_user in [false, true] {
        let mut cluster = TestCluster::new(1);
        let study = cluster.submit("study", 2, 2, DEFAULT_PRIORITY);
        let node = NodeId(1);
        let phase =
            |cluster: &TestCluster| cluster.catalog.study(study).unwrap().study.phase.clone();
        let (_, start) = cluster.nodes.get_mut(&node).unwrap().assigned.remove(0);
        let event = Event::UnitFailed(start.attempt, Failure::StorageFull("no space".to_owned()));
        cluster.send(ClusterEvent::Study { study, event });
        cluster.join_with_free_bytes(node, 0);
        wait(&mut cluster, 100);
        assert!(matches!(phase(&cluster), Phase::Paused(Pause::StorageFull(_))));
        if is_paused_by_user {
            cluster.send(ClusterEvent::Study { study, event: Event::PauseRequested });
        }
        cluster.join(node);
        wait(&mut cluster, 6);
        assert_eq!(phase(&cluster) == Phase::Running, !is_paused_by_user);
    }
}

#[test]
fn a_live_node_without_work_has_a_reason() {
    let mut cluster = TestCluster::new(2);
    cluster.submit("study", 4, 4, DEFAULT_PRIORITY);
    cluster.nodes.entry(NodeId(3)).or_default().class = Some(Digest([9; 32]));
    cluster.join(NodeId(3));
    let reason = "gets no units of study: it has another device or numerics class".to_owned();
    assert_eq!(cluster.coordinator.node_problems(), [(NodeId(3), vec![reason])].into());
}

#[test]
fn a_voter_may_leave_only_if_the_others_are_a_quorum() {
    let voters = [1, 2, 3].map(NodeId);
    assert_eq!(check_quorum_without(NodeId(1), &voters, |_| true), Ok(()));
    assert_eq!(check_quorum_without(NodeId(1), &voters, |node| node.0 != 2), Err(1));
    assert_eq!(check_quorum_without(NodeId(4), &voters, |_| false), Ok(()));
}

#[test]
fn what_a_top_trial_saves_after_its_last_report_gets_a_second_copy() {
    let mut cluster = TestCluster::new(3);
    // The scans that follow a change of the members would make the copy too.
    wait(&mut cluster, 200);
    let mut creation = creation(3, 2, 1);
    creation.spec.keep = Some(3);
    let study = cluster.create(creation, DEFAULT_PRIORITY);
    wait(&mut cluster, 2);
    // Each trial trains, validates and exits.
    let deadline = cluster.now + 20_000;
    while !cluster.ended() && cluster.now < deadline {
        cluster.step_with(|start, output| {
            if start.attempt.unit.epoch.0 == 2 {
                let exit = Some(Exit { early: true, returned: None, pruned: None });
                output.program = Some(Box::new(ProgramOutput { exit, ..ProgramOutput::default() }));
            }
        });
    }
    assert!(cluster.ended());
    assert_eq!(cluster.coordinator.intact_copies(study), Some(2));
}
