//! Early stopping: prunes a trial that has not improved for a while, regardless of other trials.

use super::{Boundary, Policy};
use crate::ids::{Epoch, TrialId};
use crate::record::Decision;
use crate::study::Study;
use std::collections::BTreeSet;

/// Stops a trial whose best epoch is too long ago; otherwise delegates to another policy.
pub struct Patience {
    /// The number of epochs without improvement after which a trial stops.
    pub epochs: u32,
    /// The policy for trials that are still improving.
    pub policy: Box<dyn Policy>,
}

impl Policy for Patience {
    fn has_chosen(&self, trial: TrialId, done: Epoch) -> bool {
        self.policy.has_chosen(trial, done)
    }

    fn decidable(&self, study: &Study, trials: u32, waiting: &BTreeSet<TrialId>) -> Vec<TrialId> {
        self.policy.decidable(study, trials, waiting)
    }

    fn decide(&self, at: &Boundary<'_>) -> Option<Decision> {
        let trial = at.study.trial(at.trial);
        let first_epoch = trial.map_or(Epoch(0), |trial| trial.start_epoch());
        let best = trial.and_then(|trial| trial.peak).map_or(first_epoch, |best| best.epoch);
        let since = at.epoch.0.saturating_sub(best.0);
        if since >= self.epochs { Some(Decision::Stop) } else { self.policy.decide(at) }
    }
}
