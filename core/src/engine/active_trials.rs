//! The active trials: the queue position of each, and what it still waits for.

use crate::deadlines::Deadlines;
use crate::hop;
use crate::ids::{NodeId, Seq, Timestamp, TrialId};
use std::collections::{BTreeMap, BTreeSet};

/// When an active trial may run next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Readiness {
    /// Order in which trials became ready.
    since: u64,
    /// The record that must be durable first.
    after: Seq,
    /// The node that produced its newest checkpoint, if no live node has that.
    missing_from: Option<NodeId>,
}

/// All trials that have not ended, whether they run or not.
#[derive(Debug, Default)]
pub(super) struct ActiveTrials {
    trials: BTreeMap<TrialId, Readiness>,
    /// Trials that wait for a record to become durable.
    pending: BTreeSet<(Seq, TrialId)>,
    /// Trials that wait for a policy decision.
    undecided: BTreeSet<TrialId>,
    /// When trials whose newest checkpoint is unavailable roll back to an older one.
    missing: Deadlines<(NodeId, TrialId)>,
    last_ticket: u64,
}

impl ActiveTrials {
    /// Queues the trial once the record `after` is durable. Nodes fail for many reasons, so a unit
    /// that was lost once is retried first. A trial whose unit keeps failing goes last: if it
    /// crashes its node, the others make progress before it is retried.
    pub(super) fn insert(&mut self, trial: TrialId, failures: u32, after: Seq) {
        self.last_ticket += 1;
        let since = match u64::from(failures) {
            0 => self.last_ticket,
            1 => hop::URGENT,
            more => self.last_ticket + (more - 1) * hop::DEFERRED,
        };
        self.remove(trial);
        self.trials.insert(trial, Readiness { since, after, missing_from: None });
        self.pending.insert((after, trial));
    }

    /// The trial waits for a policy: it needs no slot.
    pub(super) fn hold(&mut self, trial: TrialId) {
        self.remove(trial);
        let never = Readiness { since: self.last_ticket, after: Seq(u64::MAX), missing_from: None };
        self.trials.insert(trial, never);
        self.undecided.insert(trial);
    }

    /// The trials that wait for a policy.
    pub(super) fn undecided(&self) -> &BTreeSet<TrialId> {
        &self.undecided
    }

    /// Whether the trial waits for a policy, or for a record to become durable.
    pub(super) fn is_waiting(&self, trial: TrialId) -> bool {
        let is_pending = |readiness: &Readiness| self.pending.contains(&(readiness.after, trial));
        self.undecided.contains(&trial) || self.trials.get(&trial).is_some_and(is_pending)
    }

    /// Whether a trial waits only for a record to become durable.
    pub(super) fn has_pending(&self) -> bool {
        !self.pending.is_empty()
    }

    /// How many trials need a slot, or will as soon as a record is durable.
    pub(super) fn runnable_len(&self) -> usize {
        self.trials.len() - self.undecided.len()
    }

    /// The trial has ended.
    pub(super) fn remove(&mut self, trial: TrialId) {
        self.mark_found(trial);
        self.undecided.remove(&trial);
        if let Some(readiness) = self.trials.remove(&trial) {
            self.pending.remove(&(readiness.after, trial));
        }
    }

    /// Makes all trials wait for the record `after`, keeping their queue positions.
    pub(super) fn all_wait_for(&mut self, after: Seq) {
        let runnable = self.trials.iter_mut().filter(|(trial, _)| !self.undecided.contains(trial));
        self.pending = runnable
            .map(|(trial, readiness)| {
                (readiness.after, readiness.missing_from) = (after, None);
                (after, *trial)
            })
            .collect();
        self.missing.clear();
    }

    /// The next trial whose record is durable.
    pub(super) fn pop_ready(&mut self, is_durable: impl Fn(Seq) -> bool) -> Option<TrialId> {
        let (seq, trial) = self.pending.first().copied().filter(|(seq, _)| is_durable(*seq))?;
        self.pending.remove(&(seq, trial));
        Some(trial)
    }

    /// The trial's queue position.
    pub(super) fn queue_position(&self, trial: TrialId) -> Option<u64> {
        self.trials.get(&trial).map(|readiness| readiness.since)
    }

    pub(super) fn trials(&self) -> impl Iterator<Item = TrialId> {
        self.trials.keys().copied()
    }

    pub(super) fn len(&self) -> usize {
        self.trials.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.trials.is_empty()
    }

    /// Notes that no live node has the trial's newest checkpoint, which `producer` produced.
    pub(super) fn mark_missing(&mut self, producer: NodeId, trial: TrialId, until: Timestamp) {
        if let Some(readiness) = self.trials.get_mut(&trial) {
            readiness.missing_from = Some(producer);
            self.missing.set((producer, trial), until);
        }
    }

    /// Marks the trial's checkpoint as available. Returns whether it was missing.
    pub(super) fn mark_found(&mut self, trial: TrialId) -> bool {
        let producer =
            self.trials.get_mut(&trial).and_then(|readiness| readiness.missing_from.take());
        producer.is_some_and(|producer| self.missing.remove(&(producer, trial)).is_some())
    }

    /// The trials whose newest checkpoint no live node has.
    pub(super) fn missing(&self) -> impl Iterator<Item = TrialId> {
        self.missing.keys().map(|(_, trial)| *trial)
    }

    /// The trials whose missing checkpoints this node produced.
    pub(super) fn missing_of(&self, producer: NodeId) -> Vec<TrialId> {
        let all = self.missing.between((producer, TrialId(0)), (producer, TrialId(u32::MAX)));
        all.map(|(_, trial)| *trial).collect()
    }

    /// Resets all deadlines for missing checkpoints, because no node could have supplied them so
    /// far.
    pub(super) fn extend_missing_deadlines(&mut self, until: Timestamp) {
        let all: Vec<(NodeId, TrialId)> = self.missing.keys().copied().collect();
        for key in all {
            self.missing.set(key, until);
        }
    }

    /// Removes and returns a trial whose wait for its checkpoint has timed out.
    pub(super) fn pop_missing(&mut self, now: Timestamp) -> Option<TrialId> {
        self.missing.pop_due(now).map(|(_, trial)| trial)
    }

    /// When the next wait for a checkpoint times out.
    pub(super) fn next_missing(&self) -> Option<Timestamp> {
        self.missing.next()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ready(queue: &mut ActiveTrials, durable: u64) -> Vec<u32> {
        let next = || queue.pop_ready(|seq| seq.0 <= durable).map(|trial| trial.0);
        std::iter::from_fn(next).collect()
    }

    #[test]
    fn trials_are_queued_when_their_records_are_durable() {
        let mut queue = ActiveTrials::default();
        for (trial, after) in [(0, 5), (1, 3), (2, 4), (1, 6)] {
            queue.insert(TrialId(trial), 0, Seq(after));
        }
        assert_eq!((ready(&mut queue, 3), ready(&mut queue, 5)), (vec![], vec![2, 0]));
        queue.remove(TrialId(1));
        assert!(ready(&mut queue, 9).is_empty());
        queue.all_wait_for(Seq(10));
        assert_eq!((ready(&mut queue, 9), ready(&mut queue, 10)), (vec![], vec![0, 2]));
    }

    #[test]
    fn a_unit_lost_once_goes_first_and_one_that_keeps_failing_last() {
        let mut queue = ActiveTrials::default();
        for failures in 0..4 {
            queue.insert(TrialId(failures), failures, Seq(0));
        }
        let since: Vec<u64> =
            (0..4).filter_map(|trial| queue.queue_position(TrialId(trial))).collect();
        assert_eq!(since, [1, hop::URGENT, 3 + hop::DEFERRED, 4 + 2 * hop::DEFERRED]);
    }

    #[test]
    fn a_trial_waits_for_its_checkpoint_for_a_while() {
        let mut queue = ActiveTrials::default();
        let producer = NodeId(7);
        for trial in 0..3 {
            queue.insert(TrialId(trial), 0, Seq(0));
        }
        for trial in 0..3 {
            queue.mark_missing(producer, TrialId(trial), Timestamp(50 + u64::from(trial)));
        }
        assert_eq!(queue.missing_of(producer), [0, 1, 2].map(TrialId));
        assert!(queue.mark_found(TrialId(0)) && !queue.mark_found(TrialId(0)));
        queue.remove(TrialId(1));
        assert_eq!(
            (queue.next_missing(), queue.pop_missing(Timestamp(51))),
            (Some(Timestamp(52)), None)
        );
        assert_eq!(queue.pop_missing(Timestamp(52)), Some(TrialId(2)));
    }
}
