//! What is left of a study's time budget. It follows from the records alone, as of the last one, so
//! the decisions that use it can be replayed.

use super::Study;
use crate::record::TrialEnd;
use crate::trial::Trial;

impl Trial {
    /// The mean duration of its epochs, at least 1, once it has finished one.
    pub(crate) fn epoch_millis(&self) -> Option<f64> {
        let epochs = self.results.len();
        (epochs > 0).then(|| (self.compute_millis as f64 / epochs as f64).max(1.0))
    }
}

impl Study {
    /// The milliseconds until the nearer time budget ends, and their share of it.
    pub(crate) fn time_left(&self) -> Option<(f64, f64)> {
        let budget = &self.creation.spec.budget;
        let left = |seconds: u64, spent: u64, rate: f64| {
            let total = seconds.max(1) as f64 * 1e3;
            let left = (total - spent as f64).max(0.0);
            (left / rate, left / total)
        };
        let busy_slots = (self.compute_millis as f64 / self.active_millis.max(1) as f64).max(1.0);
        let wall_clock = budget.wall_clock_seconds.map(|it| left(it, self.active_millis, 1.0));
        let compute = budget.compute_seconds.map(|it| left(it, self.compute_millis, busy_slots));
        wall_clock.into_iter().chain(compute).min_by(|a, b| a.0.total_cmp(&b.0))
    }

    /// The time left, in units of what the best trial needs for its best result, or of the whole
    /// budget if that is less. `None` without a time budget or a result.
    pub(crate) fn trainings_left(&self) -> Option<f64> {
        let (millis_left, share_left) = self.time_left()?;
        let (id, best) = self.best_single()?;
        let trial = self.trial(id)?;
        let has_peaked =
            trial.end == Some(TrialEnd::Completed) || trial.last_epoch().0 / 2 >= best.epoch.0;
        let epochs = if has_peaked { best.epoch.0.max(1) } else { self.epochs_of(trial) };
        Some(share_left.max(millis_left / (f64::from(epochs) * trial.epoch_millis()?)))
    }
}
