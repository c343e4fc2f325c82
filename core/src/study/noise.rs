//! The best trial's lead over the runner-up, and the noise that a study without repeats shows.

use super::Study;
use crate::ids::TrialId;
use crate::statistics::{deviation, mean};
use crate::trial::Trial;

/// The fewest epochs from which fluctuation is estimated.
const EPOCHS_MIN: usize = 4;

/// Where noise was seen.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NoiseSource {
    /// Between trials with the same configuration.
    Seeds,
    /// Between late epochs of the two trials.
    Epochs,
}

/// How far the best trial is ahead of the best one with another configuration.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Lead {
    pub runner_up: TrialId,
    /// The difference of their values.
    pub margin: f64,
    /// The largest standard deviation of the objective that the study shows, if it shows any.
    pub noise: Option<(f64, NoiseSource)>,
}

impl Study {
    /// The best trial's lead. `None` without a runner-up, and if repeats have chosen the winner.
    pub fn lead(&self) -> Option<Lead> {
        let (id, best) = self.best().filter(|_| self.winner.is_none())?;
        let leader = self.trial(id)?;
        let second = self.ranking().into_iter().find(|trial| trial.config != leader.config)?;
        let other = second.best.filter(|other| other.is_provisional == best.is_provisional)?;
        let epochs = self.fluctuation(leader).max(self.fluctuation(second));
        let seeds = self.seed_noise([id, second.id]);
        let noise = if seeds > epochs {
            (seeds, NoiseSource::Seeds)
        } else {
            (epochs, NoiseSource::Epochs)
        };
        Some(Lead {
            runner_up: second.id,
            margin: (best.value - other.value).abs(),
            noise: Some(noise).filter(|(deviation, _)| *deviation > 0.0),
        })
    }

    /// The largest standard deviation over seeds of the configurations of `leaders`, and of the best one
    /// that has had several. Poor configurations are often much noisier.
    fn seed_noise(&self, leaders: [TrialId; 2]) -> f64 {
        let groups = self.groups(self.trials.len());
        let best = groups.iter().find(|group| group.values.len() > 1);
        let own = groups.iter().filter(|group| leaders.iter().any(|id| group.trials.contains(id)));
        own.chain(best).map(|group| deviation(&group.values)).fold(0.0, f64::max)
    }

    /// The standard deviation of the objective around its trend in the second half of training. Noise
    /// makes consecutive changes alternate in sign, and the mean of their products is minus its
    /// variance. A trend only lowers the estimate.
    fn fluctuation(&self, trial: &Trial) -> f64 {
        let metric = &self.creation.spec.objective.metric;
        let values = trial.results.iter().filter_map(|result| result.metrics.get(metric).copied());
        let values: Vec<f64> = values.collect();
        let Some(latest_start) = values.len().checked_sub(EPOCHS_MIN) else { return 0.0 };
        let late = &values[latest_start.min(values.len() / 2)..];
        let products: Vec<f64> =
            late.windows(3).map(|three| (three[1] - three[0]) * (three[2] - three[1])).collect();
        libm::sqrt((-mean(&products)).max(0.0))
    }
}
