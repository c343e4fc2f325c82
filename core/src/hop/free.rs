//! The `free` order: the trial with the most work left goes first, to any idle node that holds one
//! of its open partitions.
//!
//! When trials are scarce, that rule alone takes 1.12 times the optimal makespan for equal trials,
//! because it breaks up the rotation in which no trial waits for another. In that case trials
//! follow the cycle first, and an idle slot is reserved for a trial that is about to arrive.

use super::{COMPARED_MAX, Candidate, Planner, Situation, Steal, rotation_order};
use crate::ids::{NodeId, PartitionId, SlotId, Timestamp, TrialId};
use crate::membership::{ClusterView, Offer};
use crate::unit::UnitStep;
use std::collections::{BTreeMap, BTreeSet};

/// A slot waits for an arriving trial for at most this fraction of the trial's unit. From 0.15 to
/// 0.4, equal trials gain the same; above that, studies on uneven nodes get slower.
const RESERVATION_FRACTION: f64 = 0.2;

/// Trials are scarce if there are fewer than this many for each slot. With more, there is nearly
/// always another one to fill an idle slot.
const SCARCE_TRIALS_PER_SLOT: usize = 2;

impl Planner {
    pub(super) fn trials_are_scarce(&self, view: &ClusterView) -> bool {
        self.ready.len() + self.slots.busy_len() < SCARCE_TRIALS_PER_SLOT * view.slots_len()
    }

    /// A trial's home when trials are scarce: preferably the node that has its checkpoint, else an
    /// idle holder of its next partition in the cycle.
    pub(super) fn home_in_free_order(
        &self,
        candidate: &Candidate,
        situation: &Situation<'_>,
    ) -> Option<NodeId> {
        let view = situation.view;
        let serves = |node: &NodeId| candidate.steps.iter().any(|step| view.serves(*node, *step));
        let has_idle_slot = |node: &NodeId| self.slots.idle_at(*node) > self.ready.queue_len(*node);
        let cycle = || view.holders(candidate.steps[0]).take(COMPARED_MAX);
        let stays = candidate.place.filter(serves);
        stays
            .filter(has_idle_slot)
            .or_else(|| cycle().find(has_idle_slot))
            .or(stays)
            .or_else(|| cycle().next())
    }

    /// The highest-priority trial that this slot could run.
    pub(super) fn steal_in_free_order(&self, slot: SlotId, situation: &Situation<'_>) -> Steal {
        let view = situation.view;
        let Some(node) = view.node(slot.node) else { return Steal::Nothing(None) };
        if self.trials_are_scarce(view)
            && let Some(until) = self.arrivals.reserved_until(&node.offer, slot.node, situation)
        {
            return Steal::Nothing(Some(until));
        }
        let steps = self.ready.steps_in_demand(&node.offer);
        let Some(waiting) = self.ready.first_for(steps, situation.deferred_too) else {
            return Steal::Nothing(None);
        };
        // Avoid an unnecessary hop.
        let candidate = &waiting.candidate;
        let serves = |node: &NodeId| candidate.steps.iter().any(|step| view.serves(*node, *step));
        let local_slot =
            candidate.place.filter(serves).and_then(|node| self.slots.first_idle(node));
        Steal::Trial(candidate.trial, local_slot.unwrap_or(slot))
    }
}

/// A running trial that will be ready soon.
#[derive(Debug, Clone, Copy)]
struct Arrival {
    /// Its next step in the cycle.
    step: UnitStep,
    at: Timestamp,
    /// Expected duration of its next unit in milliseconds, on a node of ordinary speed.
    cost: f64,
}

/// The expected next steps and arrival times of running trials.
#[derive(Debug, Default)]
pub(super) struct Arrivals {
    trials: BTreeMap<TrialId, Arrival>,
    steps: BTreeMap<UnitStep, BTreeSet<(Timestamp, TrialId)>>,
}

impl Arrivals {
    /// Notes that a trial starts `step`, which is expected to take `millis`.
    pub(super) fn expect(
        &mut self,
        candidate: &Candidate,
        step: UnitStep,
        partitions: u32,
        millis: f64,
        now: Timestamp,
    ) {
        let trial = candidate.trial;
        let at = Timestamp(now.0 + millis as u64);
        let Some(step) = next_in_cycle(candidate, step, partitions) else { return };
        self.steps.entry(step).or_default().insert((at, trial));
        self.trials.insert(trial, Arrival { step, at, cost: candidate.cost });
    }

    pub(super) fn remove(&mut self, trial: TrialId) {
        let Some(arrival) = self.trials.remove(&trial) else { return };
        if let Some(expected) = self.steps.get_mut(&arrival.step) {
            expected.remove(&(arrival.at, trial));
            if expected.is_empty() {
                self.steps.remove(&arrival.step);
            }
        }
    }

    /// Until when an idle slot of `node` is reserved for a trial that is about to arrive, if at
    /// all.
    fn reserved_until(
        &self,
        held: &Offer,
        node: NodeId,
        situation: &Situation<'_>,
    ) -> Option<Timestamp> {
        let steps = self.steps.iter().filter(|(step, _)| held.rank(**step).is_some());
        let soon = steps.flat_map(|(_, expected)| expected.iter().take(COMPARED_MAX));
        let until = soon.filter_map(|(at, trial)| {
            let window = (RESERVATION_FRACTION
                * self.trials[trial].cost
                * situation.slowness_of(node)) as u64;
            let near = at.0.abs_diff(situation.now.0) <= window;
            near.then_some(Timestamp(at.0 + window + 1))
        });
        until.max()
    }
}

/// The step that follows `step` in the trial's cycle.
fn next_in_cycle(candidate: &Candidate, step: UnitStep, partitions: u32) -> Option<UnitStep> {
    let index = candidate.steps.iter().position(|open| *open == step)?;
    let first = |order: &mut dyn Iterator<Item = PartitionId>| order.next().map(UnitStep::Train);
    match step {
        UnitStep::Validate => first(&mut rotation_order(candidate.trial, partitions)),
        UnitStep::Train(_) if candidate.steps.len() == 1 => None,
        UnitStep::Train(_) => candidate.steps.iter().cycle().nth(index + 1).copied(),
    }
}
