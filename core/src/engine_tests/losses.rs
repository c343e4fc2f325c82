//! Lost nodes, slots, trainers and checkpoints.

use super::*;

/// Two nodes of one slot: the first has partition 0, the second partition 1.
fn two_nodes() -> [Offer; 2] {
    [offer(1, [0]), offer(1, [1])]
}

/// A single trial after `units` units on two nodes, and its next attempt.
fn after(units: usize) -> (Leader, UnitAttempt) {
    let (mut leader, attempts) = Leader::with_nodes(creation(1, 3, 2), two_nodes());
    let attempt = leader.advance(attempts[0], units, 0.5);
    (leader, attempt)
}

#[test]
fn units_of_a_lost_node_are_reassigned() {
    let nodes = [offer(1, [0]), Offer { partitions: [(PARTITION_0, 1)].into(), ..offer(1, []) }];
    let (mut leader, attempts) = Leader::with_nodes(creation(1, 1, 1), nodes);
    let commands = leader.send(left(1, 1));
    assert_eq!(commands, [append(3, 0, [failed(attempts[0], Failure::TrainerLost)])]);
    assert_eq!(leader.persist(), [closing(start_fresh(slot(2, 0), train(0, 1, 0), fence(1, 2)))]);
}

const PARTITION_0: crate::ids::PartitionId = crate::ids::PartitionId(0);

#[test]
fn a_unit_lost_with_its_node_goes_before_waiting_trials() {
    let both = |rank| Offer { partitions: [(PARTITION_0, rank)].into(), ..offer(1, []) };
    let (mut leader, attempts) = Leader::with_nodes(creation(6, 1, 1), [both(0), both(1)]);
    let [lost, other] = attempts[..] else { panic!("both nodes run something: {attempts:?}") };
    assert_eq!(leader.settle(left(1, 1)), [], "the other node is busy");
    let next = leader.complete(other, 0.5);
    assert_eq!(next.iter().map(|attempt| attempt.unit).collect::<Vec<_>>(), [lost.unit]);
}

#[test]
fn a_new_replica_holder_takes_work_immediately() {
    let both = |rank| Offer { partitions: [(PARTITION_0, rank)].into(), ..offer(1, []) };
    let (mut leader, attempts) = Leader::with_nodes(creation(4, 1, 1), [both(0)]);
    assert_eq!(attempts.len(), 1);
    let next = leader.settle(joined(2, 1, both(1)));
    assert_eq!(next.iter().map(|attempt| attempt.slot).collect::<Vec<_>>(), [slot(2, 0)]);
}

#[test]
fn only_one_suspect_trial_runs_at_a_time() {
    let (mut leader, _) = Leader::with_nodes(creation(2, 1, 1), [offer(2, [0])]);
    let mut lose = |index| leader.settle(Event::SlotLost(slot(1, index)));
    assert_eq!([lose(0).len(), lose(1).len()], [1, 1], "one loss may have any cause");
    let suspect = lose(0)[0];
    assert_eq!(lose(1), [], "the other one waits");
    let next: Vec<TrialId> =
        leader.complete(suspect, 0.5).iter().map(|attempt| attempt.unit.trial).collect();
    assert_eq!(next.len(), 2, "{next:?}");
}

#[test]
fn a_departure_of_another_incarnation_is_ignored() {
    let (mut leader, attempt) = after(0);
    assert_eq!(leader.send(left(1, 0)), []);
    assert_eq!(leader.send(left(1, 2)), []);
    assert_eq!(leader.engine.running().copied().collect::<Vec<_>>(), [attempt]);
}

#[test]
fn a_node_that_rejoins_as_a_new_incarnation_has_lost_its_units() {
    let (mut leader, attempt) = after(0);
    let commands = leader.send(joined(1, 2, offer(1, [0])));
    assert_eq!(commands, [append(3, 0, [failed(attempt, Failure::TrainerLost)])]);
    assert_eq!(leader.persist(), [start_fresh(slot(1, 0), train(0, 1, 0), fence(1, 2))]);
    assert_eq!(leader.send(joined(1, 1, offer(0, []))), [], "a report of its earlier incarnation");
}

#[test]
fn a_node_that_updates_its_offer_keeps_its_units_and_starts_new_ones() {
    let (mut leader, attempts) = Leader::with_nodes(creation(2, 1, 1), [offer(1, [0])]);
    let second = closing(start_fresh(slot(1, 1), train(1, 1, 0), fence(1, 2)));
    assert_eq!(leader.send(joined(1, 1, offer(2, [0]))), [second]);
    assert!(leader.engine.running().any(|attempt| *attempt == attempts[0]));
}

#[test]
fn a_node_that_offers_fewer_slots_loses_the_units_on_the_others() {
    let (mut leader, attempts) = Leader::with_nodes(creation(2, 1, 1), [offer(2, [0])]);
    let commands = leader.send(joined(1, 1, offer(1, [0])));
    assert_eq!(commands, [append(4, 0, [failed(attempts[1], Failure::TrainerLost)])]);
    assert_eq!(leader.persist(), []);
}

#[test]
fn a_lost_slot_loses_its_unit_and_accepts_units_again() {
    let (mut leader, attempt) = after(0);
    let commands = leader.send(Event::SlotLost(slot(1, 0)));
    assert_eq!(commands, [append(3, 0, [failed(attempt, Failure::TrainerLost)])]);
    assert_eq!(leader.persist(), [start_fresh(slot(1, 0), train(0, 1, 0), fence(1, 2))]);
    assert_eq!(leader.send(Event::SlotLost(slot(2, 0))), [], "it was idle");
}

#[test]
fn a_unit_continues_when_its_source_node_is_lost() {
    let (mut leader, attempt) = after(1);
    assert_eq!(attempt.slot, slot(2, 0));
    assert_eq!(leader.send(left(1, 1)), []);
    assert_eq!(appended(&leader.finish(attempt, 0.5)).len(), 1);
}

#[test]
fn a_lost_node_costs_only_the_unit_in_flight_if_its_input_survives() {
    let (mut leader, attempt) = after(1);
    let commands = leader.send(left(2, 1));
    assert_eq!(commands, [append(4, 0, [failed(attempt, Failure::TrainerLost)])]);
    assert_eq!(leader.persist(), [], "no other node has partition 1");
    let again = closing(start_from(slot(2, 0), train(0, 1, 1), fence(1, 3), state(0, 1, 1), 1));
    assert_eq!(leader.send(joined(2, 2, offer(1, [1]))), [again]);
}

#[test]
fn a_trial_rolls_back_to_a_mid_epoch_checkpoint_on_a_live_node() {
    let (mut leader, validation) = after(2);
    assert_eq!(validation.slot, slot(2, 0), "validated where it is");
    let commands = leader.send(left(2, 1));
    let lost = failed(validation, Failure::TrainerLost);
    assert_eq!(commands, [append(5, 0, [lost, rolled_back(0, 1, 1)])]);
    assert_eq!(leader.persist(), [], "partition 1 is gone with the node");
    let again = closing(start_from(slot(2, 0), train(0, 1, 1), fence(1, 4), state(0, 1, 1), 1));
    assert_eq!(leader.send(joined(2, 2, offer(1, [1]))), [again]);
}

#[test]
fn a_trial_rolls_back_to_the_boundary_of_its_epoch() {
    let (mut leader, attempt) = after(4);
    assert_eq!((attempt.slot, attempt.unit), (slot(2, 0), train(0, 2, 1)));
    leader.send(Event::SlotLost(slot(2, 0)));
    let records = appended(&leader.send(left(1, 1)));
    assert_eq!(records, [rolled_back(0, 2, 0)], "the state after epoch 1 is on node 2");
}

#[test]
fn a_trial_rolls_back_over_the_boundary_into_the_epoch_before() {
    let (mut leader, attempt) = after(3);
    assert_eq!((attempt.slot, attempt.unit), (slot(1, 0), train(0, 2, 0)));
    leader.send(Event::SlotLost(slot(1, 0)));
    let records = appended(&leader.send(left(2, 1)));
    assert_eq!(records, [rolled_back(0, 1, 1)], "the state before the last partition");
    assert_eq!(leader.engine.study().trials[0].results, []);
}

#[test]
fn a_trial_without_a_surviving_checkpoint_restarts() {
    let (mut leader, _) = after(1);
    assert_eq!(leader.send(left(1, 1)), []);
    let records = appended(&leader.send(left(2, 1)));
    assert_eq!(records[1..], [], "the next node may bring the checkpoint");
    leader.persist();
    leader.send(joined(3, 1, offer(1, [0])));
    let records = appended(&leader.wait(STALL_MILLIS_MAX).send(Event::Ticked));
    assert_eq!(records, [rolled_back(0, 1, 0)]);
    let again = start_fresh(slot(3, 0), train(0, 1, 0), fence(1, 3));
    assert_eq!(leader.persist(), [again]);
}

#[test]
fn a_copy_on_another_node_saves_a_checkpoint() {
    let (mut leader, attempt) = after(1);
    let state = state(0, 1, 1);
    assert_eq!(leader.send(Event::StateStored { node: NodeId(2), state }), []);
    leader.send(Event::SlotLost(slot(2, 0)));
    let records = appended(&leader.send(left(1, 1)));
    assert_eq!(records, [], "node 2 has a copy");
    let again = closing(start_from(slot(2, 0), attempt.unit, fence(1, 3), state, 2));
    assert_eq!(leader.persist(), [again]);
}

#[test]
fn copies_on_a_lost_node_are_lost() {
    let (mut leader, _) = after(1);
    let state = state(0, 1, 1);
    leader.send(Event::StateStored { node: NodeId(2), state });
    leader.send(left(2, 1));
    leader.send(joined(2, 2, offer(1, [])));
    assert_eq!(appended(&leader.send(left(1, 1))), [rolled_back(0, 1, 0)]);
}

#[test]
fn copies_on_unknown_nodes_or_of_unknown_checkpoints_are_ignored() {
    let (mut leader, _) = after(1);
    leader.send(Event::StateStored { node: NodeId(9), state: state(0, 1, 1) });
    leader.send(Event::StateStored { node: NodeId(2), state: state(5, 5, 5) });
    let copies = &leader.engine.checkpoints.copies;
    let holders: Vec<NodeId> = copies.values().flatten().copied().collect();
    assert_eq!((copies.len(), holders), (1, vec![NodeId(1)]), "only who made it");
}

#[test]
fn an_unusable_checkpoint_rolls_its_trial_back_to_the_one_before() {
    let (mut leader, validation) = after(2);
    let newest = state(0, 1, 2);
    let failure = Failure::StateUnusable { state: newest, detail: "bad hash".to_owned() };
    let commands = leader.send(Event::UnitFailed(validation, failure.clone()));
    assert_eq!(commands, [append(5, 0, [failed(validation, failure), rolled_back(0, 1, 1)])]);
    let again = closing(start_from(slot(2, 0), train(0, 1, 1), fence(1, 4), state(0, 1, 1), 1));
    assert_eq!(leader.persist(), [again]);
}

#[test]
fn a_report_about_an_unrelated_checkpoint_costs_only_the_attempt() {
    // In the middle of an epoch, before its validation, and at the start of the next one.
    for (units, epoch, visited) in [(1, 1, 1), (2, 1, 2), (3, 2, 0)] {
        let (mut leader, attempt) = after(units);
        let failure = Failure::StateUnusable { state: state(9, 9, 9), detail: "gone".to_owned() };
        let records = appended(&leader.send(Event::UnitFailed(attempt, failure.clone())));
        assert_eq!(records, [failed(attempt, failure), rolled_back(0, epoch, visited)]);
        let again = only(&leader.persist());
        assert_eq!((again.unit, again.input), (attempt.unit, attempt.input));
    }
}

/// The number of losses that fails a trial in a single-node cluster.
const LOSSES: u64 = 16;

#[test]
fn a_unit_that_always_crashes_its_node_fails_its_trial() {
    // The node comes back with the checkpoint.
    let (mut leader, attempts) = Leader::with_nodes(creation(1, 1, 2), [offer(1, [0, 1])]);
    let mut attempt = leader.advance(attempts[0], 1, 0.5);
    for incarnation in 1..LOSSES {
        let records = appended(&leader.send(left(1, incarnation)));
        assert_eq!(records, [failed(attempt, Failure::TrainerLost)]);
        attempt = leader.settle(joined(1, incarnation + 1, offer(1, [0, 1])))[0];
        assert_eq!(attempt.unit, train(0, 1, 1));
    }
    let records = appended(&leader.send(left(1, LOSSES)));
    assert_eq!(records[1], ended(0, TrialEnd::Failed(Failure::TrainerLost)));
}

/// A single trial on four single-slot nodes, all of which hold its partition.
fn on_four_nodes(node_failures: Option<u32>) -> (Leader, UnitAttempt) {
    let holder = |rank| Offer { partitions: [(PARTITION_0, rank)].into(), ..offer(1, []) };
    let mut study = creation(1, 1, 1);
    study.spec.budget.node_failures = node_failures;
    let (leader, attempts) = Leader::with_nodes(study, (0..4).map(holder));
    (leader, attempts[0])
}

/// Restarts a node, and returns the running attempts.
fn restart(leader: &mut Leader, node: NodeId) -> Vec<UnitAttempt> {
    let member = leader.engine.view().node(node).expect("it is there").clone();
    leader.settle(left(node.0, member.incarnation_number));
    leader.settle(joined(node.0, member.incarnation_number + 1, member.offer));
    leader.engine.running().copied().collect()
}

#[test]
fn the_budget_sets_how_many_crashes_fail_a_trial() {
    let (mut leader, mut attempt) = on_four_nodes(Some(40));
    let mut crashes = 1;
    while let [next] = restart(&mut leader, attempt.slot.node)[..] {
        attempt = next;
        crashes += 1;
    }
    assert_eq!(crashes, 40);
    let end = leader.engine.study().trials[0].end.clone();
    assert_eq!(end, Some(TrialEnd::Failed(Failure::TrainerLost)));
}

#[test]
fn crashes_of_the_whole_cluster_count_like_those_of_a_single_node() {
    let (mut leader, mut attempt) = on_four_nodes(None);
    let crashes = (1..=2 * LOSSES).find(|_| {
        let (mut successor, _) = leader.successor();
        for (node, member) in leader.engine.view().nodes() {
            successor.send(joined(node.0, member.incarnation_number + 1, member.offer.clone()));
        }
        let restarted = successor.settle(Event::UnitFailed(attempt, Failure::TrainerLost));
        attempt = restarted.first().copied().unwrap_or(attempt);
        leader = successor;
        leader.engine.study().trials[0].end.is_some()
    });
    assert_eq!(crashes, Some(LOSSES));
}

#[test]
fn a_checkpoint_that_repeatedly_cannot_be_fetched_fails_its_trial() {
    let (mut leader, mut hop) = after(1);
    let unusable = Failure::StateUnusable { state: state(0, 1, 1), detail: "timed out".to_owned() };
    for _ in 1..UNUSABLE_MAX {
        let again = leader.settle(Event::UnitFailed(hop, unusable.clone()))[0];
        hop = leader.advance(again, 1, 0.5);
    }
    let records = appended(&leader.send(Event::UnitFailed(hop, unusable.clone())));
    assert_eq!(records[1], ended(0, TrialEnd::Failed(unusable)));
}

#[test]
fn a_corrupt_partition_is_served_by_another_holder() {
    let second = Offer { partitions: [(PARTITION_0, 1)].into(), ..offer(1, []) };
    let nodes = [offer(1, [0]), second];
    let (mut leader, attempts) = Leader::with_nodes(creation(1, 1, 1), nodes);
    let corrupt = Failure::DataUnusable("bad hash".to_owned());
    let commands = leader.send(Event::UnitFailed(attempts[0], corrupt));
    assert_eq!(commands, [closing(start_fresh(slot(2, 0), train(0, 1, 0), fence(1, 2)))]);
    assert!(!leader.engine.view().holds(NodeId(1), UnitStep::Train(PARTITION_0)));
}

#[test]
fn a_silent_trainer_loses_its_unit_when_the_lease_expires() {
    let (mut leader, attempt) = after(0);
    assert_eq!(leader.wait(LEASE_MILLIS_MAX).send(Event::Ticked), []);
    let commands = leader.wait(1).send(Event::Ticked);
    let lost = failed(attempt, Failure::TrainerLost);
    assert_eq!(commands, [append(3, LEASE_MILLIS_MAX + 1, [lost])]);
    let again = leader.persist();
    assert_eq!(again, [start_fresh(slot(1, 0), train(0, 1, 0), fence(1, 2))]);
    assert_eq!(leader.finish(attempt, 0.5), [], "too late");
}

#[test]
fn heartbeats_renew_the_lease() {
    let (mut leader, attempt) = after(0);
    for _ in 0..5 {
        leader.wait(LEASE_MILLIS_MAX);
        assert_eq!(leader.send(Event::UnitRunning(attempt)), []);
        assert_eq!(leader.send(Event::Ticked), []);
    }
    let other = UnitAttempt { fence: fence(1, 7), ..attempt };
    leader.wait(LEASE_MILLIS_MAX + 1).send(Event::UnitRunning(other));
    assert_eq!(appended(&leader.send(Event::Ticked)).len(), 1, "that was another try");
}

#[test]
fn a_suspected_node_finishes_its_unit_and_gets_no_other_until_it_is_trusted() {
    let (mut leader, attempts) = Leader::with_nodes(creation(2, 1, 1), [offer(1, [0])]);
    assert_eq!(leader.send(Event::NodeSuspected(NodeId(1))), []);
    let commands = leader.finish(attempts[0], 0.5);
    assert_eq!((appended(&commands).len(), started(&commands).len()), (1, 0));
    assert_eq!(leader.persist(), []);
    let next = closing(start_fresh(slot(1, 0), train(1, 1, 0), fence(1, 2)));
    assert_eq!(leader.send(Event::NodeTrusted(NodeId(1))), [next]);
}

#[test]
fn a_draining_node_finishes_its_unit_and_gets_no_other_even_if_it_is_trusted_again() {
    let (mut leader, attempts) = Leader::with_nodes(creation(2, 1, 1), [offer(1, [0])]);
    assert_eq!(leader.send(Event::NodeDraining(NodeId(1))), []);
    assert_eq!(leader.complete(attempts[0], 0.5), []);
    leader.send(Event::NodeSuspected(NodeId(1)));
    assert_eq!(leader.send(Event::NodeTrusted(NodeId(1))), []);
    assert_eq!(leader.settle(left(1, 1)), []);
    assert_eq!(leader.settle(joined(1, 2, offer(1, [0]))).len(), 1);
}
