//! The planner: priorities one by one, and properties of every plan.

#[path = "hop_tests/properties.rs"]
mod properties;

use super::*;
use crate::membership::{NodeStatus, Offer};
use crate::testing::{offer, slot};

/// Single-slot nodes, each the primary holder of the given partitions.
fn view(holdings: &[&[u32]]) -> ClusterView {
    let mut view = ClusterView::default();
    for (node, partitions) in (1..).zip(holdings) {
        view.join(NodeId(node), 1, offer(1, partitions.iter().copied()));
    }
    view
}

/// Single-slot nodes, each holding the given (partition, rank) pairs.
fn ranked_view(holdings: &[&[(u32, u32)]]) -> ClusterView {
    let mut view = ClusterView::default();
    for (node, held) in (1..).zip(holdings) {
        let partitions = held.iter().map(|(partition, rank)| (PartitionId(*partition), *rank));
        let partitions = partitions.collect();
        let validation = true;
        view.join(NodeId(node), 1, Offer { slots: 1, partitions, validation });
    }
    view
}

/// A trial without a checkpoint that needs this partition. Its queue position follows its id.
fn candidate(trial: u32, partition: u32) -> Candidate {
    let steps = vec![UnitStep::Train(PartitionId(partition))];
    let since = URGENT + 1 + u64::from(trial);
    let trial = TrialId(trial);
    let place = None;
    let copies = BTreeSet::new();
    let chosen = false;
    let cost = 100.0;
    let remaining = 1000.0;
    Candidate { trial, steps, place, copies, since, chosen, cost, remaining }
}

fn at(place: u64, candidate: Candidate) -> Candidate {
    Candidate { place: Some(NodeId(place)), ..candidate }
}

/// A trial in the `free` order with these unvisited partitions and this much remaining work.
fn free(trial: u32, open: &[u32], remaining: f64) -> Candidate {
    let steps = open.iter().map(|p| UnitStep::Train(PartitionId(*p))).collect();
    Candidate { steps, remaining, ..candidate(trial, 0) }
}

/// The time at which all plans of these tests are made.
const NOW: Timestamp = Timestamp(1_000_000);

/// The input of a planning step.
struct Problem<'a> {
    view: &'a ClusterView,
    /// Busy slots, with their remaining milliseconds.
    busy: &'a [(SlotId, f64)],
    /// Idle slots, with their idle milliseconds. The others have just become idle.
    idle: &'a [(SlotId, f64)],
    slowness: BTreeMap<NodeId, f64>,
    candidates: Vec<Candidate>,
}

impl Problem<'_> {
    /// Everything that the planner assigns at once.
    fn solve(self, order: PartitionOrder) -> Vec<Assignment> {
        let view = self.view;
        let slowness = &self.slowness;
        let now = |now| Situation { view, slowness, now, contended: false, deferred_too: true };
        let mut planner = Planner::new(order, 4);
        for (slot, millis) in self.busy {
            planner.occupy(*slot, *millis, NOW);
        }
        for (slot, millis) in self.idle {
            let since = now(Timestamp(NOW.0 - *millis as u64));
            planner.release(*slot, &since);
        }
        for (node, _) in view.nodes() {
            planner.node_changed(node, NOW, &now(NOW));
        }
        for candidate in self.candidates {
            planner.add(candidate);
        }
        std::iter::from_fn(|| planner.next(&now(NOW))).collect()
    }
}

/// The plan as (node, slot, trial, partition), given busy slots and their remaining milliseconds.
fn planned(
    order: PartitionOrder,
    view: &ClusterView,
    busy: &[(SlotId, f64)],
    candidates: Vec<Candidate>,
) -> Vec<(u64, u32, u32, u32)> {
    planned_after(order, view, busy, &[], candidates)
}

/// The same, also given idle slots and their idle milliseconds.
fn planned_after(
    order: PartitionOrder,
    view: &ClusterView,
    busy: &[(SlotId, f64)],
    idle: &[(SlotId, f64)],
    candidates: Vec<Candidate>,
) -> Vec<(u64, u32, u32, u32)> {
    let plan = Problem { view, busy, idle, slowness: BTreeMap::new(), candidates }.solve(order);
    let row = |a: Assignment| match a.step {
        UnitStep::Train(partition) => (a.slot.node.0, a.slot.index, a.trial.0, partition.0),
        UnitStep::Validate => (a.slot.node.0, a.slot.index, a.trial.0, u32::MAX),
    };
    plan.into_iter().map(row).collect()
}

fn rotation(view: &ClusterView, candidates: Vec<Candidate>) -> Vec<(u64, u32, u32, u32)> {
    planned(PartitionOrder::Rotation, view, &[], candidates)
}

#[test]
fn the_rotation_is_a_cycle_that_starts_at_the_trial_modulo_the_partitions() {
    let order = |trial, partitions| {
        rotation_order(TrialId(trial), partitions).map(|p| p.0).collect::<Vec<_>>()
    };
    assert_eq!(order(0, 4), [0, 1, 2, 3]);
    assert_eq!(order(2, 4), [2, 3, 0, 1]);
    assert_eq!(order(7, 4), [3, 0, 1, 2]);
    assert_eq!(order(9, 1), [0]);
    assert!(order(9, 0).is_empty());
}

#[test]
fn open_steps_are_one_in_rotation_and_all_unvisited_in_free() {
    let train = |partition| UnitStep::Train(PartitionId(partition));
    let visited = [PartitionId(2)];
    let steps = |order, visited| open_steps(order, TrialId(6), visited, 4);
    assert_eq!(steps(PartitionOrder::Rotation, &visited), [train(3)]);
    assert_eq!(steps(PartitionOrder::Free, &visited), [train(3), train(0), train(1)]);
    let all = [0, 1, 2, 3].map(PartitionId);
    for order in [PartitionOrder::Rotation, PartitionOrder::Free] {
        assert_eq!(steps(order, &all), [UnitStep::Validate]);
    }
}

#[test]
fn one_trial_one_slot_and_one_partition_make_one_assignment() {
    for order in [PartitionOrder::Rotation, PartitionOrder::Free] {
        let plan = planned(order, &view(&[&[0]]), &[], vec![candidate(0, 0)]);
        assert_eq!(plan, [(1, 0, 0, 0)]);
    }
}

#[test]
fn nothing_is_planned_without_idle_slots_or_without_trials() {
    let busy = [(slot(1, 0), 10.0)];
    for order in [PartitionOrder::Rotation, PartitionOrder::Free] {
        assert_eq!(planned(order, &view(&[&[0]]), &busy, vec![candidate(0, 0)]), []);
        assert_eq!(planned(order, &view(&[&[0]]), &[], vec![]), []);
        assert_eq!(planned(order, &ClusterView::default(), &[], vec![candidate(0, 0)]), []);
    }
}

#[test]
fn a_trial_that_must_hop_does_not_starve() {
    let view = view(&[&[0, 1], &[2, 3]]);
    let hopping = |since| Candidate { since, ..at(2, candidate(0, 0)) };
    let staying = |trial, since| Candidate { since, ..at(1, candidate(trial, 1)) };
    let plan = |since| rotation(&view, vec![hopping(since), staying(1, 50), staying(2, 51)]);
    assert_eq!(plan(45), [(1, 0, 1, 1)], "a trial that stays goes first");
    assert_eq!(plan(30), [(1, 0, 0, 0)], "but not in every round");
}

#[test]
fn fewer_trials_than_slots_leave_slots_idle() {
    let view = view(&[&[0], &[1], &[2]]);
    assert_eq!(rotation(&view, vec![candidate(5, 2)]), [(3, 0, 5, 2)]);
    let free_plan = planned(PartitionOrder::Free, &view, &[], vec![free(5, &[2, 0, 1], 1.0)]);
    assert_eq!(free_plan, [(3, 0, 5, 2)], "the first in its rotation");
}

#[test]
fn fewer_partitions_than_slots_fill_all_slots_of_the_holders() {
    let mut view = ClusterView::default();
    view.join(NodeId(1), 1, offer(3, [0]));
    view.join(NodeId(2), 1, offer(3, []));
    let candidates: Vec<Candidate> = (0..5).map(|trial| candidate(trial, 0)).collect();
    assert_eq!(rotation(&view, candidates), [(1, 0, 0, 0), (1, 1, 1, 0), (1, 2, 2, 0)]);
}

#[test]
fn a_trial_that_need_not_hop_goes_before_one_that_has_waited_longer() {
    let view = view(&[&[0], &[1]]);
    let candidates = vec![at(2, candidate(0, 0)), at(1, candidate(7, 0))];
    assert_eq!(rotation(&view, candidates), [(1, 0, 7, 0)]);
}

#[test]
fn of_trials_that_hop_the_one_that_has_waited_longest_goes_first() {
    let view = view(&[&[0], &[1]]);
    let since = |since, trial| Candidate { since, ..at(2, candidate(trial, 0)) };
    assert_eq!(rotation(&view, vec![since(8, 1), since(7, 2), since(9, 0)]), [(1, 0, 2, 0)]);
}

#[test]
fn of_trials_that_have_waited_equally_long_the_lower_number_goes_first() {
    let view = view(&[&[0], &[1]]);
    let since = |trial| Candidate { since: 7, ..at(2, candidate(trial, 0)) };
    assert_eq!(rotation(&view, vec![since(3), since(1), since(2)]), [(1, 0, 1, 0)]);
}

#[test]
fn a_new_trial_waits_its_turn_like_one_that_need_not_hop() {
    let view = view(&[&[0], &[1]]);
    let waiting = Candidate { since: 4, ..at(1, candidate(2, 0)) };
    let new = Candidate { since: 5, ..candidate(1, 0) };
    assert_eq!(rotation(&view, vec![new, waiting]), [(1, 0, 2, 0)]);
}

/// Node 1 is the first holder of partition 0, node 2 the second, node 3 the third.
fn replicated() -> ClusterView {
    let mut view = ClusterView::default();
    for (node, rank) in [(1, 0), (2, 1), (3, 2)] {
        let partitions = [(PartitionId(0), rank)].into();
        view.join(NodeId(node), 1, Offer { slots: 1, partitions, validation: true });
    }
    view
}

#[test]
fn the_first_holder_serves_until_it_is_gone_draining_suspected_or_full() {
    let mut view = replicated();
    assert_eq!(rotation(&view, vec![candidate(0, 0)]), [(1, 0, 0, 0)]);
    for standing in [NodeStatus::Draining, NodeStatus::Suspected, NodeStatus::Full] {
        view.set_status(NodeId(1), standing);
        assert_eq!(rotation(&view, vec![candidate(0, 0)]), [(2, 0, 0, 0)]);
    }
    view.leave(NodeId(2), 1);
    assert_eq!(rotation(&view, vec![candidate(0, 0)]), [(3, 0, 0, 0)]);
    view.leave(NodeId(3), 1);
    assert_eq!(rotation(&view, vec![candidate(0, 0)]), []);
}

#[test]
fn a_trial_stays_where_it_is_if_that_node_holds_its_partition() {
    let view = replicated();
    assert_eq!(rotation(&view, vec![at(3, candidate(0, 0))]), [(3, 0, 0, 0)]);
}

#[test]
fn a_detour_is_taken_only_if_the_wait_is_worth_it() {
    let view = replicated();
    let plan = |wait| {
        let busy = [(slot(1, 0), wait)];
        planned(PartitionOrder::Rotation, &view, &busy, vec![candidate(0, 0)])
    };
    assert_eq!(plan(100.0), []);
    assert_eq!(plan(200.0), [], "twice its own duration is not yet too long");
    assert_eq!(plan(201.0), [(2, 0, 0, 0)]);
}

#[test]
fn a_detour_to_a_slow_node_must_be_worth_its_slowness() {
    let view = replicated();
    let busy = [(slot(1, 0), 500.0), (slot(3, 0), 500.0)];
    let plan = |slowness: f64| {
        let slowness = [(NodeId(2), slowness)].into();
        let candidates = vec![candidate(0, 0)];
        Problem { view: &view, busy: &busy, idle: &[], slowness, candidates }
            .solve(PartitionOrder::Rotation)
    };
    assert_eq!(plan(3.0), []);
    assert_eq!(plan(2.0).len(), 1);
}

#[test]
fn trials_ahead_in_the_queue_count_towards_the_wait() {
    let view = replicated();
    let queue = |len: u32| rotation(&view, (0..len).map(|trial| candidate(trial, 0)).collect());
    assert_eq!(queue(3), [(1, 0, 0, 0)], "the third waits for two: not more than twice its own");
    assert_eq!(queue(4), [(1, 0, 0, 0), (2, 0, 3, 0)]);
    assert_eq!(queue(5), [(1, 0, 0, 0), (2, 0, 3, 0), (3, 0, 4, 0)]);
}

#[test]
fn a_long_idle_slot_steals_from_the_busiest_node() {
    let view = ranked_view(&[&[(0, 0)], &[(1, 0)], &[(0, 1), (1, 1)]]);
    let busy = [(slot(1, 0), 40.0), (slot(2, 0), 60.0)];
    let candidates = || vec![candidate(0, 0), candidate(1, 1)];
    let after = |millis| {
        planned_after(PartitionOrder::Rotation, &view, &busy, &[(slot(3, 0), millis)], candidates())
    };
    assert_eq!(after(100.0), [], "a trial's unit: that may be a gap in the rotation");
    assert_eq!(after(101.0), [(3, 0, 1, 1)], "trial 1 would wait longer");
}

#[test]
fn a_lost_unit_is_retried_first_in_both_orders() {
    let view = view(&[&[0], &[1]]);
    let lost = Candidate { since: URGENT, ..at(2, candidate(5, 0)) };
    let stays = Candidate { since: 1, ..at(1, candidate(1, 0)) };
    assert_eq!(rotation(&view, vec![stays, lost]), [(1, 0, 5, 0)]);
    let lost = Candidate { since: URGENT, ..free(5, &[0], 10.0) };
    let stays = Candidate { since: 1, ..free(1, &[0], 90.0) };
    assert_eq!(planned(PartitionOrder::Free, &view, &[], vec![stays, lost]), [(1, 0, 5, 0)]);
}

#[test]
fn a_promoted_trial_goes_before_those_that_have_waited_longer() {
    let view = view(&[&[0]]);
    let chosen = Candidate { since: 9, chosen: true, ..at(1, candidate(5, 0)) };
    let waits = Candidate { since: 1, ..at(1, candidate(1, 0)) };
    assert_eq!(rotation(&view, vec![waits.clone(), chosen.clone()]), [(1, 0, 5, 0)]);
    assert_eq!(planned(PartitionOrder::Free, &view, &[], vec![waits, chosen]), [(1, 0, 5, 0)]);
}

#[test]
fn a_trial_whose_checkpoint_has_not_arrived_lets_others_go_first() {
    let view = view(&[&[0], &[1]]);
    let on_its_way = Candidate { since: 1, ..at(2, candidate(1, 0)) };
    let arrived = Candidate { since: 2, copies: [NodeId(1)].into(), ..at(2, candidate(2, 0)) };
    assert_eq!(rotation(&view, vec![on_its_way.clone(), arrived]), [(1, 0, 2, 0)]);
    assert_eq!(rotation(&view, vec![on_its_way]), [(1, 0, 1, 0)], "but does not wait for them");
}

#[test]
fn a_deferred_trial_does_not_make_others_count_as_starved() {
    let view = view(&[&[0], &[1]]);
    let deferred = Candidate { since: DEFERRED + 9, ..candidate(7, 0) };
    let hops = Candidate { since: 1, ..at(2, candidate(1, 0)) };
    let stays = Candidate { since: 2, ..at(1, candidate(2, 0)) };
    let all = vec![deferred.clone(), hops.clone(), stays];
    assert_eq!(rotation(&view, all), [(1, 0, 2, 0)]);
    assert_eq!(rotation(&view, vec![deferred, hops]), [(1, 0, 1, 0)], "and goes behind all");
}

#[test]
fn in_free_order_the_longest_remaining_work_goes_first() {
    let view = view(&[&[0]]);
    let candidates = vec![free(0, &[0], 10.0), free(1, &[0], 30.0), free(2, &[0], 20.0)];
    assert_eq!(planned(PartitionOrder::Free, &view, &[], candidates), [(1, 0, 1, 0)]);
}

#[test]
fn in_free_order_equal_work_goes_by_waiting_then_by_number() {
    let view = view(&[&[0]]);
    let since = |trial, since| Candidate { since, ..free(trial, &[0], 10.0) };
    let by_waiting = vec![since(0, 3), since(2, 1), since(1, 2)];
    assert_eq!(planned(PartitionOrder::Free, &view, &[], by_waiting), [(1, 0, 2, 0)]);
    let by_number = vec![since(2, 1), since(1, 1)];
    assert_eq!(planned(PartitionOrder::Free, &view, &[], by_number), [(1, 0, 1, 0)]);
}

#[test]
fn in_free_order_a_trial_prefers_its_place_then_its_rotation() {
    let view = view(&[&[0], &[1], &[2]]);
    let plan = |candidate, busy: &[(SlotId, f64)]| {
        planned(PartitionOrder::Free, &view, busy, vec![candidate])
    };
    let open = [2, 0, 1];
    assert_eq!(plan(at(2, free(0, &open, 1.0)), &[]), [(2, 0, 0, 1)], "no hop before a hop");
    assert_eq!(plan(free(0, &open, 1.0), &[]), [(3, 0, 0, 2)]);
    let elsewhere = at(2, free(0, &open, 1.0));
    let busy = [(slot(2, 0), 1.0)];
    assert_eq!(plan(elsewhere, &busy), [(3, 0, 0, 2)], "its place is busy");
    let done_here = at(2, free(0, &[2, 0], 1.0));
    assert_eq!(plan(done_here, &[]), [(3, 0, 0, 2)], "its place has nothing left for it");
}

#[test]
fn validation_runs_where_the_trial_is() {
    let view = view(&[&[0], &[1]]);
    for order in [PartitionOrder::Rotation, PartitionOrder::Free] {
        let validate = Candidate { steps: vec![UnitStep::Validate], ..at(2, candidate(0, 0)) };
        assert_eq!(planned(order, &view, &[], vec![validate]), [(2, 0, 0, u32::MAX)]);
    }
}

/// Three nodes with one partition each. Trial 5 has run on node 1 for `elapsed` of 100
/// milliseconds, and goes to node 2 next. Returns the assignment of another trial that becomes
/// ready now.
fn beside_an_arrival(elapsed: u64, other: Candidate) -> Option<Assignment> {
    let view = view(&[&[0], &[1], &[2]]);
    let slowness = BTreeMap::new();
    let now = |now| Situation {
        view: &view,
        slowness: &slowness,
        now: Timestamp(now),
        contended: false,
        deferred_too: true,
    };
    let mut planner = Planner::new(PartitionOrder::Free, 3);
    for node in [1, 2, 3].iter() {
        planner.node_changed(NodeId(*node), Timestamp(0), &now(0));
    }
    planner.occupy(slot(3, 0), 900.0, Timestamp(0));
    planner.add(free(5, &[0, 1], 9.0));
    assert_eq!(planner.next(&now(0)).map(|assignment| assignment.slot), Some(slot(1, 0)));
    planner.add(other);
    planner.next(&now(elapsed))
}

#[test]
fn a_slot_is_reserved_for_a_trial_that_is_about_to_arrive() {
    assert_eq!(beside_an_arrival(90, free(0, &[0, 1], 9.0)), None, "worth the wait");
    assert!(beside_an_arrival(50, free(0, &[0, 1], 9.0)).is_some(), "too long");
    assert!(beside_an_arrival(90, free(0, &[1, 0], 9.0)).is_some(), "the cycle sends this one now");
}

#[test]
fn wake_at_reports_the_idle_timeout_of_a_waiting_slot() {
    let view = ranked_view(&[&[(0, 0)], &[(0, 1)]]);
    let slowness = BTreeMap::new();
    let now = |now| Situation {
        view: &view,
        slowness: &slowness,
        now: Timestamp(now),
        contended: false,
        deferred_too: true,
    };
    let mut planner = Planner::new(PartitionOrder::Rotation, 1);
    planner.occupy(slot(1, 0), 150.0, Timestamp(1000));
    planner.node_changed(NodeId(2), Timestamp(1000), &now(1000));
    assert_eq!((planner.next(&now(1000)), planner.wake_at()), (None, None), "nothing to do");
    planner.add(candidate(0, 0));
    assert_eq!((planner.next(&now(1020)), planner.wake_at()), (None, Some(Timestamp(1101))));
    assert_eq!((planner.next(&now(1100)), planner.wake_at()), (None, Some(Timestamp(1101))));
    assert_eq!(planner.next(&now(1101)).map(|assignment| assignment.slot), Some(slot(2, 0)));
    assert_eq!((planner.next(&now(1101)), planner.wake_at()), (None, None));
}

#[test]
fn deferred_trials_start_only_when_allowed() {
    let view = view(&[&[0]]);
    let slowness = BTreeMap::new();
    let now = |deferred_too| Situation {
        view: &view,
        slowness: &slowness,
        now: NOW,
        contended: false,
        deferred_too,
    };
    let mut planner = Planner::new(PartitionOrder::Rotation, 1);
    planner.node_changed(NodeId(1), NOW, &now(false));
    planner.add(Candidate { since: DEFERRED + 9, ..candidate(7, 0) });
    assert_eq!(planner.next(&now(false)), None);
    assert_eq!(planner.next(&now(true)).map(|assignment| assignment.trial), Some(TrialId(7)));
}
