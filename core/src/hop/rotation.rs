//! The `rotation` order. A trial has one next step and waits for one node that can run it: the node
//! that has its checkpoint, if it can stay there, else the primary holder, unless that is
//! much busier than another holder.
//!
//! Another holder steals the trial only if waiting would cost more than the detour, or if its slot
//! has been idle for longer than the rotation ever leaves a slot idle. A node that joins mid-study
//! is no trial's home, and would otherwise never be visited. When studies compete, an idle slot
//! steals at once, so that this study does not lose its share.

use super::ready::QueuedTrial;
use super::{COMPARED_MAX, Candidate, Planner, Situation, Steal};
use crate::ids::{NodeId, PartitionId, SlotId, Timestamp, TrialId};
use crate::membership::ClusterView;
use crate::unit::UnitStep;
use std::collections::BTreeMap;

/// A detour is taken if the expected wait exceeds this many times the unit's own duration on the
/// other node. Taking any idle holder at once costs 1.03 to 1.15 of the makespan.
const DETOUR_FACTOR: f64 = 2.0;

/// A slot that has been idle for this many times a trial's unit steals it from a busy node. A lower
/// value costs hops and time with equal trials on equal nodes, which never leave a slot idle this
/// long.
const IDLE_FACTOR: f64 = 1.0;

/// The minimum idle time before stealing: gaps between shorter units are noise.
pub(super) const IDLE_MILLIS_MIN: f64 = 100.0;

/// Beside a shorter unit, a hop costs more than the waiting that it may prevent.
const LONG_UNIT_MILLIS: f64 = 1000.0;

impl Planner {
    /// Whether a trial takes its next step, of `cost` milliseconds, on the node that has its checkpoint.
    ///
    /// In a shuffled cycle it leaves a mere replica to the trial that comes for the node's own
    /// partition. If it stayed, that one would wait while the primary holder is idle.
    pub(crate) fn stays(
        &self,
        view: &ClusterView,
        node: NodeId,
        step: UnitStep,
        cost: f64,
    ) -> bool {
        let is_visited = |held: &BTreeMap<PartitionId, u32>| {
            held.len() < self.partitions as usize && held.values().any(|rank| *rank == 0)
        };
        let makes_way = || {
            self.ready.turns.is_some()
                && cost >= LONG_UNIT_MILLIS
                && step != UnitStep::Validate
                && view.holders(step).next() != Some(node)
                && view.node(node).is_some_and(|it| is_visited(&it.offer.partitions))
        };
        view.serves(node, step) && !makes_way()
    }

    /// The node in whose queue a trial waits.
    pub(super) fn home_in_rotation(
        &self,
        candidate: &Candidate,
        situation: &Situation<'_>,
    ) -> Option<NodeId> {
        let view = situation.view;
        let step = candidate.steps[0];
        if let Some(place) =
            candidate.place.filter(|place| self.stays(view, *place, step, candidate.cost))
        {
            return Some(place);
        }
        let first = view.holders(step).next()?;
        let wait = self.wait_at(first, situation);
        // It has to hop anyway, so spread the load over the holders.
        let holders = view.holders_len(step).max(1) as u32;
        let others = view.holders_from(step, candidate.trial.0 % holders).take(COMPARED_MAX);
        let others = others.filter(|node| *node != first).filter_map(|node| {
            let other_wait = self.wait_at(node, situation);
            (wait > other_wait + DETOUR_FACTOR * situation.cost_on(candidate, node))
                .then_some((other_wait, node))
        });
        let least = others.min_by(|(a, _), (b, _)| a.total_cmp(b));
        Some(least.map_or(first, |(_, node)| node))
    }

    /// The trial that an idle slot steals: the one with the longest expected wait.
    pub(super) fn steal_in_rotation(&self, slot: SlotId, situation: &Situation<'_>) -> Steal {
        let node = situation.view.node(slot.node);
        let (Some(node), Some(since)) = (node, self.slots.idle_since(slot)) else {
            return Steal::Nothing(None);
        };
        let idle = situation.now.millis_since(since) as f64;
        let mut until: Option<Timestamp> = None;
        let mut best: Option<(f64, TrialId)> = None;
        let steps = self.ready.steps_in_demand(&node.offer);
        let last = |step| self.ready.last(step, situation.deferred_too).take(COMPARED_MAX);
        for waiting in steps.flat_map(last).take(COMPARED_MAX * COMPARED_MAX) {
            let cost = situation.cost_on(&waiting.candidate, slot.node);
            let idle_timeout = (IDLE_FACTOR * cost).max(IDLE_MILLIS_MIN);
            let wait = self.wait_of(waiting, situation);
            if situation.contended || wait > DETOUR_FACTOR * cost || idle > idle_timeout {
                if best.is_none_or(|(longest, _)| wait > longest) {
                    best = Some((wait, waiting.candidate.trial));
                }
            } else {
                let deadline = Timestamp(since.0 + idle_timeout as u64 + 1);
                until = Some(until.map_or(deadline, |until| until.min(deadline)));
            }
        }
        best.map_or(Steal::Nothing(until), |(_, trial)| Steal::Trial(trial, slot))
    }

    /// How long a trial would wait if all others in its queue went first.
    fn wait_of(&self, waiting: &QueuedTrial, situation: &Situation<'_>) -> f64 {
        let Some(home) = waiting.home else { return 0.0 };
        let slots = situation.view.node(home).map_or(1, |node| node.offer.slots.max(1));
        let own = situation.cost_on(&waiting.candidate, home) / f64::from(slots);
        (self.wait_at(home, situation) - own).max(0.0)
    }
}
