//! `budget.trial_timeout`: a limit on the time that one trial's units take together.

use super::{Command, Engine, Try};
use crate::ids::{Moment, TrialId};
use crate::unit::{Failure, Step};

/// A stop command may be lost, so it is repeated.
const REPEAT_MILLIS: u64 = 5_000;

impl Engine {
    fn millis_left(&self, trial: TrialId) -> Option<u64> {
        let limit = self.study.creation.spec.budget.trial_timeout_seconds?.saturating_mul(1000);
        Some(limit.saturating_sub(self.study.trial(trial)?.compute_millis))
    }

    /// Sets the timeout of a unit that has started. Validation is never interrupted, so that a
    /// trained epoch is recorded.
    pub(super) fn watch_timeout(&mut self, attempt: &Try) {
        if let (Step::Train(_), Some(left)) =
            (attempt.unit.step, self.millis_left(attempt.unit.trial))
        {
            self.timeouts.set(attempt.slot, Moment(self.now.0.saturating_add(left)));
        }
    }

    pub(super) fn stop_overdue_units(&mut self) {
        while let Some(slot) = self.timeouts.pop_due(self.now) {
            let Some(running) = self.running.get(slot).copied() else { continue };
            // The limit may have been raised since.
            if self.timeout(running.attempt.unit.trial, running.started).is_some() {
                self.commands.push_back(Command::StopUnit(running.attempt));
            }
            self.timeouts.set(slot, Moment(self.now.0 + REPEAT_MILLIS));
        }
    }

    /// The failure of a trial that is out of time, counting a unit that has run since `started`.
    pub(super) fn timeout(&self, trial: TrialId, started: Moment) -> Option<Failure> {
        let seconds = self.study.creation.spec.budget.trial_timeout_seconds?;
        let is_overdue = self.now.millis_since(started) >= self.millis_left(trial)?;
        is_overdue.then(|| Failure::timeout(seconds))
    }
}
