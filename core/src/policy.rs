//! Policies (pruners) decide at each epoch boundary whether a trial continues. A policy is a pure
//! function of the study's validated epochs; it never sees a metric of an unfinished epoch.
//! Deterministic policies depend on a fixed set of results, and wait until the decision is certain.

mod asha;
mod explore;
mod front;
mod halving;
mod median;
mod patience;
mod population;

use crate::ids::{Epoch, TrialId};
use crate::record::Decision;
use crate::spec::{PolicyKind, Search};
use crate::study::Study;

pub use asha::Asha;
pub use halving::{Bracket, Halving};
pub use median::Median;
pub use patience::Patience;
pub use population::{Population, Successor};

/// A trial that has just validated an epoch.
#[derive(Debug, Clone, Copy)]
pub struct Boundary<'a> {
    /// The study, which holds that result.
    pub study: &'a Study,
    pub trial: TrialId,
    pub epoch: Epoch,
    /// The expected total number of trials.
    pub trials: u32,
}

impl Boundary<'_> {
    /// A trial's objective at this epoch, if it has reached it.
    pub fn value_of(&self, trial: TrialId) -> Option<f64> {
        Some(self.study.trial(trial)?.standing_at(self.epoch)?.objective)
    }

    /// Whether a trial may still report a result for this epoch.
    pub fn is_open(&self, trial: TrialId) -> bool {
        let ended = self.study.trial(trial).is_some_and(|trial| trial.end.is_some());
        !ended && trial.0 < self.trials && self.value_of(trial).is_none()
    }
}

/// Decides at epoch boundaries.
pub trait Policy: Send + Sync {
    /// The decision for the trial; `None` while a result that it depends on is missing.
    fn decide(&self, at: &Boundary<'_>) -> Option<Decision>;

    /// Whether a trial that has validated `done` has been promoted. Promoted trials are scheduled
    /// first: their results are worth most, and they have the most work left.
    fn has_chosen(&self, _trial: TrialId, _done: Epoch) -> bool {
        false
    }
}

/// The policy of a search.
pub fn policy(search: &Search) -> Box<dyn Policy> {
    let inputs = search.inputs;
    let policy: Box<dyn Policy> = match search.policy {
        PolicyKind::None => Box::new(Never),
        PolicyKind::Median { grace_epochs, min_trials } => {
            Box::new(Median { grace_epochs, min_trials, inputs })
        }
        PolicyKind::Halving { min_epochs, eta, cohort } => {
            Box::new(Halving::of_cohorts(min_epochs, eta, cohort))
        }
        PolicyKind::Hyperband { min_epochs, eta, epochs } => {
            Box::new(Halving::hyperband(min_epochs, eta, epochs))
        }
        PolicyKind::Asha { min_epochs, eta } => Box::new(Asha { min_epochs, eta }),
        PolicyKind::Population { size, interval, explore } => {
            Box::new(Population { size, interval, explore })
        }
    };
    match search.patience {
        Some(epochs) => Box::new(Patience { epochs, policy }),
        None => policy,
    }
}

/// Never prunes.
struct Never;

impl Policy for Never {
    fn decide(&self, _: &Boundary<'_>) -> Option<Decision> {
        Some(Decision::Continue)
    }
}

#[cfg(test)]
#[path = "policy_tests.rs"]
mod tests;
