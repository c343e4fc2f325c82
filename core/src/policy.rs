//! Policies (pruners) decide at each epoch boundary whether a trial continues. A policy is a pure
//! function of the study's validated epochs; it never sees a metric of an unfinished epoch.
//! Deterministic policies depend on a fixed set of results, and wait until the decision is certain.

mod asha;
mod auto;
mod explore;
mod front;
mod halving;
mod median;
mod patience;
mod population;
pub(crate) mod promotion;
mod quotas;

use crate::ids::{Epoch, TrialId};
use crate::record::Decision;
use crate::spec::{PolicyKind, Search};
use crate::study::Study;
use crate::study::standings::Standing;
use crate::trial::Trial;
use std::collections::BTreeSet;

pub use asha::Asha;
pub use auto::Auto;
pub(crate) use front::front_order;
pub use halving::{Bracket, Halving};
pub use median::Median;
pub use patience::Patience;
pub use population::{Population, Successor};
pub use promotion::{default_width, rungs_of};
pub(crate) use quotas::survivors_min;

/// How many trials can be proposed while one trial trains to its first rung. With more slots, the
/// study waits.
pub(crate) const PROPOSALS_PER_RUNG: u64 = 4;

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
    /// A trial's objective at this epoch, if it has reached it. Repeats and clones compete with no trial.
    pub fn value_of(&self, trial: TrialId) -> Option<f64> {
        Some(self.standing_of(trial)?.objective)
    }

    fn standing_of(&self, trial: TrialId) -> Option<Standing> {
        self.study.trial(trial).filter(|trial| trial.origin.is_none())?.standing_at(self.epoch)
    }

    /// Whether a trial may still report a result for this epoch.
    pub fn is_open(&self, trial: TrialId) -> bool {
        let is_out = |trial: &Trial| trial.end.is_some() || trial.origin.is_some();
        !self.study.trial(trial).is_some_and(is_out)
            && trial.0 < self.trials
            && self.value_of(trial).is_none()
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

    /// The trials among `waiting` for which [`Policy::decide`] may have an answer. A policy whose
    /// decisions share much of their work can rule out the others at once.
    fn decidable(&self, _study: &Study, _trials: u32, waiting: &BTreeSet<TrialId>) -> Vec<TrialId> {
        waiting.iter().copied().collect()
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
        PolicyKind::Hyperband { min_epochs, eta, epochs, trials } => {
            Box::new(Halving::hyperband(min_epochs, eta, epochs).scaled_to(trials))
        }
        PolicyKind::Auto { min_epochs, .. } => Box::new(promotion::PauseAtRungs { min_epochs }),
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

/// The decision of `policy`, unless the trial is exempt from it. A user's own limit overrides it, and a
/// repeat is only stopped for lack of progress.
pub(crate) fn decide(policy: &dyn Policy, at: &Boundary<'_>) -> Option<Decision> {
    let trial = at.study.trial(at.trial)?;
    match (trial.own_epochs, trial.repeat_of(), at.study.creation.spec.search.patience) {
        (None, None, _) => policy.decide(at),
        (None, Some(_), Some(epochs)) => Patience { epochs, policy: Box::new(Never) }.decide(at),
        _ => Some(Decision::Continue),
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
