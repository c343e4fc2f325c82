//! The running units: their slots, start times and leases.

use super::costs::UnitKind;
use super::event::UnitAttempt;
use crate::deadlines::Deadlines;
use crate::ids::{NodeId, SlotId, Timestamp, TrialId};
use std::collections::{BTreeMap, BTreeSet};

/// How long a trainer may be silent about a unit before the unit is reclaimed. Catches what gossip
/// cannot see: a partition between two nodes, or a lost start command.
pub(crate) const LEASE_MILLIS_MAX: u64 = 15_000;

/// A running unit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Assignment {
    pub(super) attempt: UnitAttempt,
    pub(super) started: Timestamp,
    /// Since when its node has had the input checkpoint. Transfer time does not count as slowness.
    pub(super) loaded: Option<Timestamp>,
    pub(super) kind: UnitKind,
    /// Its unit has failed more than once in a row: it may crash its node.
    pub(super) suspect: bool,
    /// A stop command has been issued for it.
    pub(super) stopped: bool,
    /// The most partitions that it trains on.
    pub(super) length: u32,
    /// It has been asked to end after its current partition.
    is_shortened: bool,
}

/// All running units, at most one for each slot. A trial has at most one, and a backup.
#[derive(Debug, Default)]
pub(super) struct RunningUnits {
    slots: BTreeMap<SlotId, Assignment>,
    trials: BTreeMap<TrialId, SlotId>,
    backups: BTreeMap<TrialId, SlotId>,
    leases: Deadlines<SlotId>,
    /// When units exceed `budget.trial_timeout`.
    pub(super) timeouts: Deadlines<SlotId>,
    suspects: usize,
    /// Slots that have started or finished a unit since the coordinator last polled.
    changed: BTreeSet<SlotId>,
}

impl RunningUnits {
    /// A second attempt of a trial is its backup.
    pub(super) fn insert(
        &mut self,
        attempt: UnitAttempt,
        kind: UnitKind,
        suspect: bool,
        now: Timestamp,
    ) {
        let slot = attempt.slot;
        let trial = attempt.unit.trial;
        self.slots.insert(
            slot,
            Assignment {
                attempt,
                started: now,
                loaded: None,
                kind,
                suspect,
                stopped: false,
                length: 1,
                is_shortened: false,
            },
        );
        let is_backup = self.trials.contains_key(&trial);
        if is_backup { &mut self.backups } else { &mut self.trials }.insert(trial, slot);
        self.suspects += usize::from(suspect);
        self.changed.insert(slot);
        self.renew_lease(slot, now);
    }

    pub(super) fn remove(&mut self, slot: SlotId) -> Option<Assignment> {
        let assignment = self.slots.remove(&slot)?;
        let trial = assignment.attempt.unit.trial;
        let is_backup = self.backups.get(&trial) == Some(&slot);
        if is_backup { &mut self.backups } else { &mut self.trials }.remove(&trial);
        self.leases.remove(&slot);
        self.timeouts.remove(&slot);
        self.suspects -= usize::from(assignment.suspect);
        self.changed.insert(slot);
        Some(assignment)
    }

    pub(super) fn set_length(&mut self, slot: SlotId, length: u32) {
        self.slots.entry(slot).and_modify(|assignment| assignment.length = length);
    }

    /// Marks the long units on one node, or on all, as shortened. Returns those that were not before.
    pub(super) fn shorten(&mut self, node: Option<NodeId>) -> Vec<UnitAttempt> {
        let long = self.slots.values_mut().filter(|it| {
            it.length > 1 && !it.stopped && node.is_none_or(|node| node == it.attempt.slot.node)
        });
        long.filter_map(|it| (!std::mem::replace(&mut it.is_shortened, true)).then_some(it.attempt))
            .collect()
    }

    pub(super) fn backdate(&mut self, slot: SlotId, started: Timestamp) {
        if let Some(assignment) = self.slots.get_mut(&slot) {
            assignment.started = assignment.started.min(started);
        }
    }

    pub(super) fn mark_loaded(&mut self, slot: SlotId, now: Timestamp) {
        if let Some(assignment) = self.slots.get_mut(&slot) {
            assignment.loaded.get_or_insert(now);
        }
    }

    pub(super) fn backup_of(&self, trial: TrialId) -> Option<&Assignment> {
        self.get(*self.backups.get(&trial)?)
    }

    /// The backup becomes the trial's attempt.
    pub(super) fn promote(&mut self, trial: TrialId) {
        self.trials.extend(self.backups.remove_entry(&trial));
    }

    /// Marks all units as stopped, and returns those that were not marked yet.
    pub(super) fn stop_all(&mut self) -> Vec<UnitAttempt> {
        let mut newly_stopped = Vec::new();
        for assignment in self.slots.values_mut() {
            if !assignment.stopped {
                assignment.stopped = true;
                newly_stopped.push(assignment.attempt);
            }
        }
        newly_stopped
    }

    /// Renews a slot's lease after a heartbeat from its trainer.
    pub(super) fn renew_lease(&mut self, slot: SlotId, now: Timestamp) {
        self.leases.set(slot, Timestamp(now.0 + LEASE_MILLIS_MAX + 1));
    }

    /// Removes and returns a slot whose lease has expired.
    pub(super) fn pop_expired(&mut self, now: Timestamp) -> Option<SlotId> {
        self.leases.pop_due(now)
    }

    /// When the next lease or timeout expires.
    pub(super) fn next_expiry(&self) -> Option<Timestamp> {
        self.leases.next().into_iter().chain(self.timeouts.next()).min()
    }

    pub(super) fn get(&self, slot: SlotId) -> Option<&Assignment> {
        self.slots.get(&slot)
    }

    /// Where a trial runs.
    pub(super) fn slot_of(&self, trial: TrialId) -> Option<SlotId> {
        self.trials.get(&trial).copied()
    }

    /// The busy slots of a node.
    pub(super) fn slots_of(&self, node: NodeId) -> Vec<SlotId> {
        let first = SlotId { node, index: 0 };
        let last = SlotId { node, index: u32::MAX };
        self.slots.range(first..=last).map(|(slot, _)| *slot).collect()
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &Assignment> {
        self.slots.values()
    }

    pub(super) fn len(&self) -> usize {
        self.slots.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    /// Whether a suspect unit, one that may crash its node, is running.
    pub(super) fn has_suspect(&self) -> bool {
        self.suspects > 0
    }

    pub(super) fn mark_changed(&mut self, slot: SlotId) {
        self.changed.insert(slot);
    }

    pub(super) fn take_changed(&mut self) -> BTreeSet<SlotId> {
        std::mem::take(&mut self.changed)
    }
}
