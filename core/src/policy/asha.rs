//! Asynchronous successive halving in its stopping form (Li et al., "A System for Massively
//! Parallel Hyperparameter Tuning", MLSys 2020, section 3; the stopping variant as in Syne Tune
//! and Optuna): no trial waits at a rung, and no pruned trial is revived.

use super::{Boundary, Policy};
use crate::ids::{Epoch, TrialId};
use crate::record::Decision;

/// Rungs at `min_epochs · eta^k`. At a rung a trial continues if and only if it is among the best
/// max(1, ⌊n / eta⌋) of the n trials that have reached the rung so far, itself included.
#[derive(Debug, Clone, Copy)]
pub struct Asha {
    /// The first rung, in epochs; at least 1.
    pub min_epochs: u32,
    /// The reduction factor: one trial in `eta` passes; at least 2.
    pub eta: u32,
}

impl Asha {
    /// Whether trials are compared after this epoch.
    fn is_rung(&self, epoch: Epoch) -> bool {
        let mut rung = u64::from(self.min_epochs.max(1));
        while rung < u64::from(epoch.0) {
            rung *= u64::from(self.eta.max(2));
        }
        rung == u64::from(epoch.0)
    }
}

impl Policy for Asha {
    fn has_chosen(&self, _: TrialId, done: Epoch) -> bool {
        done.0 >= self.min_epochs.max(1)
    }

    fn decide(&self, at: &Boundary<'_>) -> Option<Decision> {
        let (Some(own), Some(all)) = (at.value_of(at.trial), at.study.standings(at.epoch)) else {
            return Some(Decision::Continue);
        };
        let direction = at.study.creation.spec.objective.direction;
        let ahead = || match at.prunes_by_front() {
            true => at.rank_among(at.study.trials.iter().map(|trial| trial.id)).0,
            false => all.objectives.partition_point(|other| direction.better(*other, own)),
        };
        let places = (all.objectives.len() / self.eta.max(2) as usize).max(1);
        let passes = !self.is_rung(at.epoch) || ahead() < places;
        Some(if passes { Decision::Continue } else { Decision::Stop })
    }
}
