//! Keeps a trial and the study from ending while the best model has a single copy. The coordinator decides
//! when it has enough.

use super::{Engine, UnitAttempt};
use crate::ids::{Digest, Timestamp};
use crate::unit::{UnitOutput, UnitStep};

/// What the end of the study waits for.
#[derive(Debug, Default)]
pub(super) struct BestCopy {
    /// Without a coordinator, nothing is copied.
    is_required: bool,
    awaited: Option<Digest>,
    confirmed: Option<Digest>,
}

impl Engine {
    /// From now on, the study ends only after [`Self::confirm_best_copies`].
    pub(crate) fn require_best_copies(&mut self) {
        self.best_copy.is_required = true;
    }

    /// The best checkpoint, if the study would have ended but for its copies.
    pub(crate) fn best_awaiting_copies(&self) -> Option<Digest> {
        self.best_copy.awaited
    }

    pub(crate) fn confirm_best_copies(&mut self) {
        self.best_copy.confirmed = self.best_copy.awaited.take();
    }

    /// Called when the study is about to end.
    pub(super) fn must_await_best_copies(&mut self) -> bool {
        let BestCopy { is_required, confirmed, .. } = self.best_copy;
        self.best_copy.awaited =
            self.study.stored_best().filter(|best| is_required && confirmed != Some(*best));
        self.best_copy.awaited.is_some()
    }

    /// The checkpoint that is the study's best after this result, if the result ends that trial. An ended
    /// trial cannot roll back, so nothing could replace that checkpoint.
    pub(crate) fn best_at_stake(
        &self,
        attempt: &UnitAttempt,
        output: &UnitOutput,
    ) -> Option<Digest> {
        let trial = self.study.trial(attempt.unit.trial)?;
        let program = output.program.as_deref();
        let metrics = match attempt.unit.step {
            UnitStep::Validate => Some(&output.metrics),
            UnitStep::Train(_) => program.and_then(|it| it.reported.as_ref()),
        };
        let is_last_epoch = metrics.is_some()
            && attempt.unit.epoch.0 >= self.study.epochs_of(trial)
            && program.is_none_or(|it| it.awaits_exit.is_none());
        let ends_trial = is_last_epoch || program.is_some_and(|it| it.exit.is_some());
        if !ends_trial
            || !self.accepts_units()
            || self.running_on(attempt.slot) != Some(attempt)
            || self.failure_in(attempt, output).is_some()
        {
            return None;
        }
        let (objective, best) = (&self.study.creation.spec.objective, self.study.best());
        let improves = |value: &f64| {
            best.is_none_or(|(_, best)| objective.direction.better(*value, best.value))
        };
        match metrics.and_then(|it| it.get(&objective.metric)).is_some_and(improves) {
            true => Some(output.state),
            false => best.filter(|(id, _)| *id == trial.id).map(|(_, best)| best.state),
        }
    }

    /// Keeps the slot for a unit that has finished, and whose result is held back.
    pub(crate) fn hold_result(&mut self, attempt: &UnitAttempt, now: Timestamp) {
        self.running.renew_lease(attempt.slot, now);
        self.backups.forget(attempt.slot);
    }
}
