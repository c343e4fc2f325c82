//! An error may be the node's fault, such as a missing package. Before it is charged to the trial,
//! the unit is retried on another node.

use super::Engine;
use crate::deadlines::Deadlines;
use crate::hop::Assignment;
use crate::ids::{NodeId, Timestamp, TrialId};
use crate::membership::NodeStatus;
use crate::unit::{Failure, Unit};
use std::collections::BTreeSet;

/// How long a failed unit waits for a second holder of its data to report, in milliseconds.
/// The time during which data is being copied does not count.
const HOLDER_WAIT_MILLIS: u64 = 10_000;

/// The trials whose errors are to be confirmed.
#[derive(Debug, Default)]
pub(super) struct Confirmations {
    /// Those that can start. They bypass the planner, and take the first slot that suits them.
    pub(super) ready: BTreeSet<TrialId>,
    /// Those that wait for a second holder.
    pub(super) held: Deadlines<TrialId>,
}

impl Engine {
    /// The unit of a trial that has failed with an error, and the nodes on which it has.
    fn errors_of(&self, trial: TrialId) -> Option<(Unit, &BTreeSet<NodeId>)> {
        let trial = self.study.trial(trial)?;
        let (unit, nodes) = trial.failed_on.as_ref()?;
        // After a rollback, other units come first.
        let is_next = self.study.rejection_reason(trial, unit).is_none()
            && self.study.open_steps(trial).contains(&unit.step);
        is_next.then_some((*unit, nodes))
    }

    /// The nodes that could give a second opinion on a unit, now or soon.
    fn witnesses(&self, unit: Unit) -> impl Iterator<Item = NodeId> {
        let eligible = self.view.nodes().filter(move |(id, node)| {
            matches!(node.standing, NodeStatus::Alive | NodeStatus::Suspected)
                && node.offer.slots > 0
                && node.offer.rank(unit.step).is_some()
                && !self.study.health.is_quarantined(*id)
        });
        eligible.map(|(id, _)| id)
    }

    /// Whether the trial's next attempt must avoid the nodes on which it has failed.
    pub(super) fn needs_witness(&self, trial: TrialId) -> bool {
        self.errors_of(trial).is_some_and(|(unit, failed)| {
            let is_held = self.confirmations.held.get(&trial).is_some_and(|end| end > self.now);
            is_held || self.witnesses(unit).any(|node| !failed.contains(&node))
        })
    }

    /// Whether an error waits for confirmation on this node, and all others that could give it are
    /// slow too.
    pub(super) fn awaits_slow_witness(&self, slow: NodeId) -> bool {
        let mut errors = self.confirmations.ready.iter().filter_map(|trial| self.errors_of(*trial));
        errors.any(|(unit, failed)| {
            let left = || self.witnesses(unit).filter(|node| !failed.contains(node));
            left().any(|node| node == slow) && left().all(|node| self.costs.is_slow(node))
        })
    }

    /// Whether an error that was just recorded is the trial's fault rather than the node's.
    pub(super) fn confirm(&mut self, trial: TrialId, failure: &Failure) -> bool {
        let Some((unit, failed)) = self.errors_of(trial) else { return true };
        let health = &self.study.health;
        if failed.len() > 1
            && (failure.is_nan_or_timeout() && !health.any_has_done(unit)
                || failed.iter().any(|node| health.has_done(*node, unit))
                || health.fails_everywhere(self.witnesses(unit), unit))
        {
            return true;
        }
        if self.needs_witness(trial) || failed.iter().all(|node| health.is_broken_for(*node, unit))
        {
            return false;
        }
        // After an election or a submission, the other holders may not have reported yet.
        let expected = self.checkpoints.expected_nodes.unwrap_or(1);
        let is_first = self.study.trial(trial).is_some_and(|trial| trial.failures() == 1);
        let waits = is_first && expected > 1 && self.view.holders_len(unit.step) < 2;
        if waits {
            self.confirmations.held.set(trial, Timestamp(self.now.0 + HOLDER_WAIT_MILLIS));
        }
        !waits
    }

    /// Whether a failed unit waits for a second holder of its data.
    pub(crate) fn awaits_holder(&self) -> bool {
        self.confirmations.held.next().is_some()
    }

    /// Restarts those waits, because data is on its way to a node.
    pub(crate) fn extend_holder_waits(&mut self, now: Timestamp) {
        for trial in self.confirmations.held.keys().copied().collect::<Vec<_>>() {
            self.confirmations.held.set(trial, Timestamp(now.0 + HOLDER_WAIT_MILLIS));
        }
    }

    /// Starts the units whose errors are to be confirmed, on nodes that have worked if there are any.
    pub(super) fn start_confirmations(&mut self) {
        for id in self.confirmations.ready.clone() {
            let errors = self.errors_of(id).filter(|_| self.needs_witness(id) && self.can_load(id));
            let Some((unit, failed)) = errors else {
                self.confirmations.ready.remove(&id);
                self.queue_trial(id);
                continue;
            };
            let nodes = self.witnesses(unit).filter(|node| !failed.contains(node));
            let mut nodes: Vec<NodeId> = nodes.collect();
            nodes.sort_by_key(|node| !self.study.health.has_done(*node, unit));
            let idle =
                |engine: &Self| nodes.iter().find_map(|node| engine.planner.idle_slot(*node));
            if idle(self).is_none() || self.slots_held() >= self.bounds.units_max {
                // With a bound of zero, the coordinator is only delivering an event.
                if self.bounds.units_max == 0
                    || !self.park_for(id, |slot| nodes.contains(&slot.node))
                {
                    continue;
                }
            }
            if let Some(slot) = idle(self)
                && self.slots_held() < self.bounds.units_max
            {
                self.confirmations.ready.remove(&id);
                self.planner.occupy(slot, self.costs.millis_on(id, slot.node), self.now);
                self.start(Assignment { slot, trial: id, step: unit.step });
            }
        }
    }
}
