//! Backup attempts (speculative execution): a unit that takes much longer than others starts again
//! on a second node. The first result counts, and the other attempt is cancelled. The race also
//! distinguishes a slow node from an expensive trial.

use super::costs::UnitKind;
use super::running::Assignment;
use super::{Command, Engine, Event, UnitAttempt};
use crate::deadlines::Deadlines;
use crate::hop;
use crate::ids::{NodeId, SlotId, Timestamp, TrialId};
use crate::unit::{Failure, UnitOutput};
use std::collections::{BTreeMap, BTreeSet};

/// A unit is overdue after this many times its expected duration, and not before this many
/// milliseconds. Each backup that does not win doubles both for that node.
const OVERDUE_FACTOR: f64 = 2.0;
const OVERDUE_MILLIS_MIN: f64 = 1_000.0;
const BACKOFF_DOUBLINGS_MAX: u32 = 10;

/// How many holders are considered for a backup.
const HOLDERS_MAX: usize = 64;

/// The units that are monitored for straggling, and the running backups.
#[derive(Debug, Default)]
pub(super) struct Backups {
    /// When units will be overdue.
    pub(super) due: Deadlines<SlotId>,
    /// Units for which no expected duration is known yet.
    unwatched: BTreeSet<SlotId>,
    overdue: BTreeSet<SlotId>,
    /// For each trial with a backup, the slot of the original.
    origins: BTreeMap<TrialId, SlotId>,
    lost_races: BTreeMap<NodeId, u32>,
}

impl Backups {
    /// Stops monitoring a slot whose unit has ended.
    pub(super) fn forget(&mut self, slot: SlotId) {
        self.due.remove(&slot);
        self.unwatched.remove(&slot);
        self.overdue.remove(&slot);
    }
}

impl Engine {
    /// Sets the time at which the unit of a slot gets a backup.
    pub(super) fn watch_unit(&mut self, slot: SlotId) {
        self.backups.forget(slot);
        let input = self.running.get(slot).and_then(|assignment| assignment.attempt.input);
        if input.is_none_or(|state| self.knows_copy(slot.node, &state)) {
            self.running.mark_loaded(slot, self.now);
        }
        let spec = &self.study.creation.spec;
        let may_race = |assignment: &&Assignment| {
            // A program's validation only reads what its epoch has reported.
            let is_trivial =
                spec.workload().keeps_slots() && assignment.kind == UnitKind::Validation;
            let has_backup = self.running.backup_of(assignment.attempt.unit.trial).is_some();
            // A snapshot ends a unit at any time, so no duration is expected of it.
            let trial = &self.study.trials[assignment.attempt.unit.trial.0 as usize];
            spec.speculates()
                && !(trial.is_at_snapshot() || self.saves_on_stop(trial))
                && self.view.len() > 1
                && !(self.is_suspect(assignment.attempt.unit.trial) || is_trivial || has_backup)
        };
        let Some(unit) = self.running.get(slot).filter(may_race) else { return };
        let Some(loaded) = unit.loaded else { return };
        let Some(expected) = self.costs.expected_elsewhere(&unit.attempt, unit.kind) else {
            self.backups.unwatched.insert(slot);
            return;
        };
        let expected = expected * f64::from(unit.length);
        let lost_races = self.backups.lost_races.get(&slot.node).copied().unwrap_or(0);
        // A backup that replays earlier epochs costs more.
        let expected = if self.replays(&unit.attempt) { 2.0 * expected } else { expected };
        let timeout = match self.exclusions.is_slow(slot.node) && lost_races == 0 {
            true => 0.0,
            false => {
                (OVERDUE_FACTOR * (expected + self.costs.delay())).max(OVERDUE_MILLIS_MIN)
                    * f64::from(1 << lost_races)
            }
        };
        let due = Timestamp(loaded.0.saturating_add(timeout as u64));
        if due <= self.now {
            self.backups.overdue.insert(slot);
        } else {
            self.backups.due.set(slot, due);
        }
    }

    pub(super) fn watch_units_on(&mut self, node: NodeId) {
        for slot in self.running.slots_of(node) {
            self.watch_unit(slot);
        }
    }

    /// Called when a unit has finished, which gives the others a duration to be compared with.
    pub(super) fn watch_unwatched_units(&mut self) {
        for slot in self.backups.unwatched.clone() {
            self.watch_unit(slot);
        }
    }

    /// Starts backups of overdue units on idle slots.
    pub(super) fn start_backups(&mut self) {
        for origin in self.backups.overdue.clone() {
            if self.slots_held() >= self.bounds.units_max {
                return;
            }
            let Some(original) = self.running.get(origin).map(|assignment| assignment.attempt)
            else {
                continue;
            };
            let trial = original.unit.trial;
            let step = original.unit.step;
            let holders = self.view.holders(step).take(HOLDERS_MAX).filter(|node| {
                *node != origin.node
                    && !self.costs.is_slow(*node)
                    && !self.study.health.is_in_doubt(*node)
            });
            let idle = holders.filter_map(|node| self.planner.idle_slot(node)).next();
            let Some(slot) = idle else { continue };
            // An adopted unit may be running although the records before it are not durable yet.
            if !self.can_load(trial) || self.active_trials.is_waiting(trial) {
                continue;
            }
            // Newer measurements may show that it is not overdue.
            self.watch_unit(origin);
            if self.backups.overdue.remove(&origin) {
                self.backups.origins.insert(trial, origin);
                self.planner.occupy(slot, self.costs.millis_on(trial, slot.node), self.now);
                self.launch(hop::Assignment { slot, trial, step }, UnitKind::Cold);
            }
        }
    }

    /// Cancels the backups that have lost, and notes which units have become overdue.
    pub(super) fn review_backups(&mut self) {
        for (trial, origin) in self.backups.origins.clone() {
            let backup = self.running.backup_of(trial).map(|assignment| assignment.attempt);
            if backup.is_some_and(|backup| self.accepts_units() && self.is_racing(&backup, origin))
            {
                continue;
            }
            if let Some(backup) = backup {
                self.cancel(backup);
            }
            self.backups.origins.remove(&trial);
            let lost_races = self.backups.lost_races.entry(origin.node).or_default();
            *lost_races = (*lost_races + 1).min(BACKOFF_DOUBLINGS_MAX);
            self.watch_units_on(origin.node);
        }
        while let Some(slot) = self.backups.due.pop_due(self.now) {
            self.watch_unit(slot);
        }
    }

    /// The attempt that a backup can still beat.
    fn original_of(&self, backup: &UnitAttempt) -> Option<Assignment> {
        let original = self.running.get(self.running.slot_of(backup.unit.trial)?).copied();
        original.filter(|assignment| {
            (assignment.attempt.unit, assignment.attempt.input) == (backup.unit, backup.input)
        })
    }

    /// A backup that must replay earlier epochs runs on after the original has finished the unit. It
    /// might otherwise lose every race, however slow the original's node is.
    fn is_racing(&self, backup: &UnitAttempt, origin: SlotId) -> bool {
        let trial = backup.unit.trial;
        let stays =
            self.running.slot_of(trial) == Some(origin) || self.residents.on(origin) == Some(trial);
        self.original_of(backup).is_some() || (stays && self.replays(backup))
    }

    fn replays(&self, attempt: &UnitAttempt) -> bool {
        let trial = self.study.trial(attempt.unit.trial);
        self.study.creation.spec.workload().keeps_slots()
            && attempt.input.is_some()
            && trial.is_some_and(|trial| !trial.resumable)
    }

    pub(super) fn is_backup(&self, attempt: &UnitAttempt) -> bool {
        self.running
            .backup_of(attempt.unit.trial)
            .is_some_and(|assignment| assignment.attempt == *attempt)
    }

    /// Handles a backup's result. Returns whether it has won and replaced the original.
    pub(super) fn backup_finished(&mut self, backup: &UnitAttempt, output: &UnitOutput) -> bool {
        let id = backup.unit.trial;
        let origin = self.backups.origins[&id];
        let trial = &self.study.trials[id.0 as usize];
        let epochs = trial.last_epoch().0.saturating_sub(trial.start_epoch().0).max(1);
        let epoch_millis = trial.compute_millis as f64 / f64::from(epochs);
        let replayed = |epochs: u32| epoch_millis * f64::from(epochs);
        let own_epochs = backup.unit.epoch.0.saturating_sub(trial.start_epoch().0);
        let is_valid = self.failure_in(backup, output).is_none();
        let Some(original) = self.original_of(backup).filter(|_| is_valid) else {
            if is_valid {
                let millis = replayed(own_epochs);
                self.costs.observe_race(origin.node, millis, output.millis as f64, epoch_millis);
            }
            self.cancel(*backup);
            return false;
        };
        // The original is unfinished, and is assumed to be halfway.
        let elapsed = self.now.millis_since(original.loaded.unwrap_or(self.now)) as f64;
        let replay_millis = if self.replays(backup) { replayed(own_epochs - 1) } else { 0.0 };
        let usual = self.costs.expected_elsewhere(&original.attempt, original.kind).unwrap_or(0.0);
        let delay = self.costs.delay();
        let backup_millis = (output.millis as f64).max(usual) + delay;
        self.costs.observe_race(
            origin.node,
            replay_millis + 2.0 * elapsed,
            backup_millis,
            elapsed / f64::from(original.length),
        );
        self.backups.lost_races.remove(&origin.node);
        self.cancel(original.attempt);
        self.promote_backup(&original.attempt)
    }

    /// Ignores a backup's failure unless it is a node fault: the original will report any other
    /// error itself.
    pub(super) fn backup_failed(&mut self, backup: &UnitAttempt, failure: Failure) {
        self.reclaim_slot(backup.slot);
        if matches!(
            failure,
            Failure::StorageFull(_) | Failure::StorageBroken(_) | Failure::DataUnusable(_)
        ) {
            self.fail(backup, failure);
        }
    }

    /// Replaces a lost attempt with its backup. Returns false if there is none.
    pub(super) fn promote_backup(&mut self, lost: &UnitAttempt) -> bool {
        let trial = lost.unit.trial;
        let backup = self.running.backup_of(trial).map(|assignment| assignment.attempt);
        let Some(backup) =
            backup.filter(|candidate| (candidate.unit, candidate.input) == (lost.unit, lost.input))
        else {
            return false;
        };
        self.running.promote(trial);
        self.backups.origins.remove(&trial);
        self.watch_timeout(&backup);
        self.watch_unit(backup.slot);
        true
    }

    /// Frees the slot of an attempt whose result will not count, and stops it.
    pub(super) fn cancel(&mut self, attempt: UnitAttempt) {
        self.reclaim_slot(attempt.slot);
        self.outbox.audit(|auditor| auditor.observe_event(&Event::SlotLost(attempt.slot)));
        self.outbox.push(Command::StopUnit(attempt));
    }
}
