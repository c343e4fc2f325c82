//! `budget.trial_timeout`: a limit on the time that one trial's units take together.

use super::{Command, Engine, UnitAttempt};
use crate::ids::{Timestamp, TrialId};
use crate::unit::{Failure, UnitStep};

/// A stop command may be lost, so it is repeated.
const REPEAT_MILLIS: u64 = 5_000;

impl Engine {
    fn millis_left(&self, trial: TrialId) -> Option<u64> {
        let limit = self.study.creation.spec.budget.trial_timeout_seconds?.saturating_mul(1000);
        Some(limit.saturating_sub(self.study.trial(trial)?.compute_millis))
    }

    /// Sets the timeout of a unit that has started. Validation is never interrupted, so that a
    /// trained epoch is recorded.
    pub(super) fn watch_timeout(&mut self, attempt: &UnitAttempt) {
        if let (UnitStep::Train(_), Some(remaining)) =
            (attempt.unit.step, self.millis_left(attempt.unit.trial))
        {
            let started = self.running.get(attempt.slot).map_or(self.now, |unit| unit.started);
            let due = Timestamp(started.0.saturating_add(remaining));
            self.running.timeouts.set(attempt.slot, due.max(self.now));
        }
    }

    pub(super) fn stop_overdue_units(&mut self) {
        while let Some(slot) = self.running.timeouts.pop_due(self.now) {
            let Some(running) = self.running.get(slot).copied() else { continue };
            // The limit may have been raised since.
            if self.timeout(running.attempt.unit.trial, running.started).is_some() {
                self.outbox.push(Command::StopUnit(running.attempt));
            }
            self.running.timeouts.set(slot, Timestamp(self.now.0 + REPEAT_MILLIS));
        }
    }

    /// The failure of a trial that is out of time, counting a unit that has run since `started`.
    pub(super) fn timeout(&self, trial: TrialId, started: Timestamp) -> Option<Failure> {
        let seconds = self.study.creation.spec.budget.trial_timeout_seconds?;
        let is_overdue = self.now.millis_since(started) >= self.millis_left(trial)?;
        is_overdue.then(|| Failure::timeout(seconds))
    }
}
