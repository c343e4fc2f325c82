//! Regression tests for bugs that the cluster simulation found.

use super::*;
use crate::cluster::message::NodeReport;
use crate::program::ProgramOutput;
use crate::unit::Failure;

/// A study on `nodes` nodes that has completed a few units.
fn running_study(nodes: u64) -> (TestCluster, StudyId) {
    let mut cluster = TestCluster::new(nodes);
    let study = cluster.submit("study", 4, 4, DEFAULT_PRIORITY);
    for _ in 0..10 {
        cluster.step();
    }
    (cluster, study)
}

fn report(cluster: &TestCluster, id: NodeId, incarnation: u64, name: &str) -> ClusterEvent {
    let held = cluster
        .nodes
        .get(&id)
        .map(|node| node.blobs.iter().map(|blob| (*blob, Stamp(0))).collect());
    ClusterEvent::NodeReported(NodeReport {
        node: id,
        incarnation_number: incarnation,
        name: name.to_owned(),
        slots: 1,
        numerics: CLASS,
        free_bytes: 1 << 30,
        held: held.unwrap_or_default(),
        draining: false,
        told: Vec::new(),
        capacity: None,
        device: None,
        elapsed: None,
        labels: None,
    })
}

/// Ticks for `seconds`, and returns the nodes that the coordinator asked for a report.
fn tick_collecting_report_requests(cluster: &mut TestCluster, seconds: u64) -> Vec<NodeId> {
    let mut requested = Vec::new();
    for _ in 0..seconds {
        cluster.now += 1000;
        cluster.coordinator.handle(Timestamp(cluster.now), ClusterEvent::Ticked);
        while let Some(command) = cluster.coordinator.poll() {
            match command {
                ClusterCommand::Ask { node } => requested.push(node),
                ClusterCommand::Release { node, blob, .. } => {
                    cluster.nodes.get_mut(&node).unwrap().blobs.remove(&blob);
                }
                _ => {}
            }
        }
    }
    requested
}

/// Regression: a release command was lost with its session, and the node kept the blob until the
/// next leader.
#[test]
fn lost_release_is_detected_and_repeated() {
    let (mut cluster, _) = running_study(2);
    cluster.finish();
    assert!(cluster.coordinator.collected() > 0);
    let stale = Digest::of(b"removed by an order that was lost");
    let node = NodeId(1);
    cluster.send_arrival(node, stale);
    tick_collecting_report_requests(&mut cluster, 70);
    assert!(!cluster.coordinator.holders(&stale).contains(&node), "it is ordered to go");
    cluster.nodes.get_mut(&node).unwrap().blobs.insert(stale);
    assert!(
        tick_collecting_report_requests(&mut cluster, 120).contains(&node),
        "its node is asked what it has"
    );
    let incarnation = cluster.nodes[&node].incarnation;
    let event = report(&cluster, node, incarnation, "node1");
    cluster.send(event);
    tick_collecting_report_requests(&mut cluster, 70);
    assert!(!cluster.nodes[&node].blobs.contains(&stale));
}

/// A report may predate a release command that is in flight.
#[test]
fn stale_report_does_not_resurrect_a_released_blob() {
    let (mut cluster, _) = running_study(2);
    cluster.finish();
    let node = NodeId(1);
    let stale = Digest::of(b"stale");
    cluster.send_arrival(node, stale);
    tick_collecting_report_requests(&mut cluster, 66);
    assert!(!cluster.coordinator.holders(&stale).contains(&node));
    cluster.nodes.get_mut(&node).unwrap().blobs.insert(stale);
    let incarnation = cluster.nodes[&node].incarnation;
    let event = report(&cluster, node, incarnation, "node1");
    cluster.send(event);
    assert!(!cluster.coordinator.holders(&stale).contains(&node));
}

/// Regression: nodes repeat their last result, and messages arrive late or twice. The coordinator
/// believed that a node still held a released checkpoint, and released it again forever.
#[test]
fn duplicate_arrival_does_not_resurrect_a_released_checkpoint() {
    let (mut cluster, _) = running_study(2);
    let node = NodeId(1);
    let state = Digest::of(b"made by a unit that counts no more");
    let arrival = cluster.arrival(node, state);
    cluster.send(arrival.clone());
    assert_eq!(cluster.coordinator.holders(&state), [node]);
    cluster.coordinator.release(state);
    cluster.send(arrival.clone());
    assert!(cluster.coordinator.holders(&state).is_empty());
    cluster.send(ClusterEvent::NodeLeft {
        node,
        incarnation_number: cluster.nodes[&node].incarnation,
    });
    let back = report(&cluster, node, cluster.nodes[&node].incarnation, "node1");
    cluster.send(back);
    cluster.send(arrival);
    assert!(
        cluster.coordinator.holders(&state).is_empty(),
        "nor when the same incarnation returns"
    );
}

/// Regression: a checkpoint was released, and recomputed on the same node after a rollback. The
/// late release command then removed the trial's only checkpoint without the leader knowing.
#[test]
fn release_spares_a_blob_with_a_newer_stamp() {
    let (mut cluster, _) = running_study(2);
    let node = NodeId(1);
    let state = Digest::of(b"let go, and made again");
    let first = cluster.arrival(node, state);
    let ClusterEvent::Arrived { stamp: old, .. } = first else { unreachable!() };
    cluster.send(first);
    let now = Timestamp(cluster.now);
    cluster.coordinator.handle(now, ClusterEvent::Ticked);
    cluster.coordinator.release(state);
    let mut commands = std::iter::from_fn(|| cluster.coordinator.poll());
    let released_stamp = commands.find_map(|command| match command {
        ClusterCommand::Release { blob, stamp, .. } if blob == state => Some(stamp),
        _ => None,
    });
    assert_eq!(released_stamp, Some(old), "the command has the stamp that the leader knew");
    cluster.send_arrival(node, state);
    assert_eq!(cluster.coordinator.holders(&state), [node], "a newer arrival is accepted");
}

/// Regression: gossip tracks nodes by name, so it never reported the end of the old incarnation.
/// The old id kept its slots forever, and every unit sent there was lost when its lease expired.
#[test]
fn node_returning_with_a_new_id_ends_its_earlier_incarnation() {
    let (mut cluster, _) = running_study(3);
    let incarnation = cluster.nodes[&NodeId(2)].incarnation;
    cluster.nodes.insert(
        NodeId(1001),
        FakeNode { incarnation: incarnation + 1, alive: true, ..FakeNode::default() },
    );
    let event = report(&cluster, NodeId(1001), incarnation + 1, "node2");
    cluster.nodes.get_mut(&NodeId(2)).unwrap().assigned.clear();
    cluster.send(event);
    assert!(!cluster.coordinator.hosts.contains(NodeId(2)));
    assert!(cluster.coordinator.is_idle(NodeId(2)), "what it ran is lost");
    cluster.finish();
}

/// Regression: a network partition between two nodes failed trials, because each failed checkpoint
/// fetch counted as a loss.
#[test]
fn unfetchable_checkpoint_fails_no_trial_while_another_node_holds_it() {
    let (mut cluster, study) = running_study(3);
    let commits = cluster.catalog.study(study).unwrap().study.commits;
    let running = cluster.coordinator.running().find(|(_, a, _)| a.input.is_some());
    let attempt = *running.expect("some trial is past its first unit").1;
    let node = attempt.slot.node;
    let state = attempt.input.unwrap();
    let other = NodeId(node.0 % 3 + 1);
    cluster.nodes.get_mut(&node).unwrap().assigned.clear();
    cluster.nodes.get_mut(&other).unwrap().blobs.insert(state);
    cluster.send_arrival(other, state);
    cluster.coordinator.hosts.remove_blob(node, &state);
    let failure = Failure::StateUnusable { state, detail: "no way".to_owned() };
    let event = Event::UnitFailed(attempt, failure);
    cluster.send(ClusterEvent::Study { study, event });
    let known = &cluster.catalog.study(study).unwrap().study;
    let trial = known.trial(attempt.unit.trial).unwrap();
    assert_eq!((trial.failures(), known.commits), (0, commits), "nothing is counted");
    assert_eq!(trial.newest().map(|newest| newest.state), Some(state), "nor rolled back");
    cluster.finish();
}

#[test]
fn a_copy_that_a_unit_could_not_read_is_no_longer_a_replica() {
    let (mut cluster, study) = running_study(3);
    let running = cluster.coordinator.running().find(|(_, a, _)| a.input.is_some());
    let attempt = *running.expect("some trial is past its first unit").1;
    let (node, state) = (attempt.slot.node, attempt.input.unwrap());
    let other = NodeId(node.0 % 3 + 1);
    cluster.send_arrival(node, state);
    cluster.send_arrival(other, state);
    let failure = Failure::StateUnusable { state, detail: "bad hash".to_owned() };
    let event = ClusterEvent::Study { study, event: Event::UnitFailed(attempt, failure) };
    cluster.coordinator.handle(Timestamp(cluster.now), event);
    let engine = cluster.coordinator.studies.engine(study).unwrap();
    assert!(!engine.knows_copy(node, &state));
    assert!(engine.knows_copy(other, &state));
}

/// Regression: the arrival of data cleared a node's suspicion.
#[test]
fn a_suspected_node_stays_suspected_when_data_arrives() {
    let (mut cluster, study) = running_study(2);
    let node = NodeId(2);
    cluster.send(ClusterEvent::NodeSuspected(node));
    let data = cluster.coordinator.studies.get(study).unwrap().manifest().partitions[0].digest;
    cluster.send_arrival(node, data);
    let engine = cluster.coordinator.studies.engine(study).unwrap();
    assert!(!engine.view().node(node).unwrap().takes_units());
    cluster.send(ClusterEvent::NodeTrusted(node));
    let engine = cluster.coordinator.studies.engine(study).unwrap();
    assert!(engine.view().node(node).unwrap().takes_units());
}

/// Regression: a slot ran one study's unit while another study's was queued behind it. A new leader
/// adopted both, so the slot had two running units.
#[test]
fn new_leader_adopts_only_one_unit_per_slot() {
    let mut cluster = TestCluster::new(1);
    let low = cluster.submit("low", 3, 2, DEFAULT_PRIORITY);
    let high = cluster.submit("high", 3, 2, DEFAULT_PRIORITY);
    let mut attempts = BTreeMap::new();
    while attempts.len() < 2 {
        let running = cluster.coordinator.running().map(|(id, attempt, _)| (id, *attempt)).next();
        attempts.extend(running);
        cluster.step();
    }
    let now = Timestamp(cluster.now);
    cluster.coordinator = Coordinator::new(&cluster.catalog, Term(9), CLASS, 2, now);
    cluster.apply_commands();
    cluster.join(NodeId(1));
    for (study, attempt) in [(low, attempts[&low]), (high, attempts[&high])] {
        cluster.send(ClusterEvent::Study { study, event: Event::UnitRunning(attempt) });
    }
    assert!(cluster.coordinator.running().count() <= 1);
}

/// Regression: draining ignored the validation rows, and counted copies on other draining nodes.
/// Both holders left, and the study stalled forever.
#[test]
fn node_is_not_drained_while_only_draining_nodes_hold_the_validation_rows() {
    let mut cluster = TestCluster::new(3);
    let mut creation = creation(4, 1, 2);
    creation.spec.name = "study".to_owned();
    let manifest = creation.manifest.clone();
    cluster.send_arrival(NodeId(1), manifest.validation.digest);
    let placement = vec![vec![NodeId(3)]; 2];
    for partition in &manifest.partitions {
        cluster.send_arrival(NodeId(3), partition.digest);
    }
    let creation = Box::new(creation);
    let priority = DEFAULT_PRIORITY;
    let now = Timestamp(cluster.now);
    cluster.coordinator.handle(now, ClusterEvent::Created { creation, placement, priority });
    cluster.coordinator.handle(now, ClusterEvent::NodeDraining(NodeId(1)));
    assert!(!cluster.coordinator.is_drained(NodeId(1)));
    cluster.coordinator.handle(now, ClusterEvent::NodeDraining(NodeId(2)));
    let blob = manifest.validation.digest;
    let arrived = cluster.arrival(NodeId(2), blob);
    cluster.coordinator.handle(now, arrived);
    assert!(!cluster.coordinator.is_drained(NodeId(1)), "the other one leaves too");
    let arrived = cluster.arrival(NodeId(3), blob);
    cluster.coordinator.handle(now, arrived);
    assert!(cluster.coordinator.is_drained(NodeId(1)));
}

/// Regression: a node that had received an upload was allowed to leave before the study was
/// submitted.
#[test]
fn node_is_not_drained_while_it_holds_the_only_copy_of_an_upload() {
    let mut cluster = TestCluster::new(3);
    let blob = Digest::of(b"brought for a study to come");
    cluster.send(ClusterEvent::Reserved(vec![blob]));
    cluster.send_arrival(NodeId(1), blob);
    cluster.send(ClusterEvent::NodeDraining(NodeId(1)));
    assert!(!cluster.coordinator.is_drained(NodeId(1)));
    cluster.send_arrival(NodeId(2), blob);
    assert!(cluster.coordinator.is_drained(NodeId(1)));
}

/// Regression: a node missed a unit and its cancellation, and kept repeating the result before them.
/// Its checkpoint had been released, which hid that a process still waited there.
#[test]
fn a_waiting_process_is_stopped_after_its_checkpoint_was_released() {
    let mut cluster = TestCluster::new(1);
    let study = cluster.submit("study", 1, 1, DEFAULT_PRIORITY);
    let attempt = cluster.nodes[&NodeId(1)].assigned[0].1.attempt;
    cluster.finish();
    let mut output = unit_output(attempt.unit, Some(Digest::of(b"released")));
    output.program = Some(Box::new(ProgramOutput { holds_slot: true, ..ProgramOutput::default() }));
    let event = ClusterEvent::Study { study, event: Event::UnitFinished(attempt, output) };
    cluster.coordinator.handle(Timestamp(cluster.now), event);
    let mut commands = std::iter::from_fn(|| cluster.coordinator.poll());
    assert!(commands.any(|command| command == ClusterCommand::Stop { study, attempt }));
}

/// Regression: a queued trial started although the last copy of its checkpoint was corrupt.
#[test]
fn a_queued_trial_rolls_back_when_its_last_copy_is_corrupt() {
    let (mut cluster, study) = running_study(2);
    cluster.kill(NodeId(2));
    let survivor = NodeId(1);
    let running: Vec<_> = cluster.coordinator.running().map(|(_, a, _)| a.unit.trial).collect();
    let trials = cluster.catalog.study(study).unwrap().study.active();
    let queued = trials.filter(|t| !running.contains(&t.id)).filter_map(|t| t.newest());
    let blob =
        queued.filter(|newest| newest.node != survivor).last().expect("one was copied").state;
    cluster.nodes.get_mut(&survivor).unwrap().blobs.remove(&blob);
    cluster.send(ClusterEvent::Corrupt { node: survivor, blob });
    cluster.finish();
    assert_eq!(cluster.last_checkpoints(study), baseline_checkpoints(4, 4));
}

/// Regression: a trial failed on a broken node while its data was still on the way to a healthy one.
#[test]
fn an_error_waits_for_a_second_opinion_while_data_is_being_copied() {
    assert_error_waits_for_data(0);
}

#[test]
fn an_error_waits_for_a_second_opinion_while_data_is_queued_behind_other_copies() {
    assert_error_waits_for_data(4);
}

fn assert_error_waits_for_data(earlier_copies: u8) {
    let mut cluster = TestCluster::new(2);
    let first = cluster.coordinator.plan(&[100])[0][0];
    let second = NodeId(3 - first.0);
    cluster.nodes.get_mut(&second).unwrap().is_far = true;
    for byte in 0..earlier_copies {
        let now = Timestamp(cluster.now);
        cluster.coordinator.copies.mark_in_flight(second, Digest([240 + byte; 32]), now);
    }
    let study = cluster.submit("study", 1, 1, DEFAULT_PRIORITY);
    let (_, start) = cluster.nodes.get_mut(&first).unwrap().assigned.remove(0);
    let event = Event::UnitFailed(start.attempt, Failure::Refused("no such module".to_owned()));
    cluster.send(ClusterEvent::Study { study, event });
    for _ in 0..30 {
        assert!(!cluster.step(), "it is not tried again on the same node");
    }
    let data = cluster.coordinator.studies.get(study).unwrap().manifest().partitions[0].digest;
    cluster.nodes.get_mut(&second).unwrap().blobs.insert(data);
    cluster.send_arrival(second, data);
    assert_eq!(cluster.nodes[&second].assigned.len(), 1);
}

/// Regression: the notice of a copy overtook the node's first report, and the copy stayed for good.
#[test]
fn a_node_is_asked_once_more_after_its_first_report() {
    let mut cluster = TestCluster::new(1);
    assert_eq!(tick_collecting_report_requests(&mut cluster, 61), [NodeId(1)]);
    let node = &cluster.nodes[&NodeId(1)];
    cluster.send(report(&cluster, NodeId(1), node.incarnation, "node1"));
    assert_eq!(tick_collecting_report_requests(&mut cluster, 200), []);
}
