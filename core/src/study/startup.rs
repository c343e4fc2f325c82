//! How long the processes of a study with legs take to start, and its epochs without that.

use super::Study;
use super::view::CURVE_EPOCHS_MIN;
use crate::trial::Trial;

/// The mean duration of these trials' epochs, in milliseconds.
fn epoch_millis<'a>(trials: impl Iterator<Item = &'a Trial>, startup: f64) -> f64 {
    let (mut millis, mut epochs) = (0.0, 0);
    for trial in trials {
        millis += (trial.compute_millis as f64 - startup).max(0.0);
        epochs += trial.last_epoch().0;
    }
    (millis / f64::from(epochs.max(1))).max(1.0)
}

impl Study {
    fn timed_trials(&self) -> impl Iterator<Item = &Trial> {
        self.trials.iter().filter(|it| it.first_millis.is_some() && self.legs.of(it.id).is_some())
    }

    /// By how much a first epoch is longer than a later one: the median over the trials that have had several.
    fn startup_millis(&self) -> f64 {
        let startup = |trial: &Trial| {
            let (first, total) = (trial.first_millis? as f64, trial.compute_millis as f64);
            let later = trial.last_epoch().0.checked_sub(1)?;
            (later >= CURVE_EPOCHS_MIN - 1).then(|| first - (total - first) / f64::from(later))
        };
        let mut startups: Vec<f64> = self.timed_trials().filter_map(startup).collect();
        startups.sort_by(f64::total_cmp);
        startups.get(startups.len() / 2).map_or(0.0, |it| it.max(0.0))
    }

    /// How many epochs of mean duration it takes to start a process.
    pub(crate) fn startup_epochs(&self) -> f64 {
        let startup = self.startup_millis();
        // Epochs that take next to no time would make it arbitrarily large.
        let most = self.timed_trials().map(|it| it.last_epoch().0.saturating_sub(1)).max();
        (startup / epoch_millis(self.timed_trials(), startup)).min(most.unwrap_or(0).into())
    }

    /// The share of its compute that went into starting processes, if `auto` could not allow for that.
    pub fn unplanned_startup_share(&self) -> Option<f64> {
        self.width().filter(|_| self.has_legs() && self.creation.spec.workload().keeps_slots())?;
        let startup = self.legs.starts() as f64 * self.startup_epochs();
        Some(startup / (startup + self.epochs_trained().max(1) as f64))
    }
}
