//! The median stopping rule (Golovin et al., "Google Vizier", KDD 2017, section 3.2.2), with the running
//! mean of the trial itself instead of its best value. A define-by-run study uses Optuna's variant.

use super::{Boundary, Policy};
use crate::ids::TrialId;
use crate::record::Decision;
use crate::spec::Inputs;
use crate::study::standings::sorted_index;

/// Stops a trial whose running mean of the objective is worse than the median of other trials'
/// running means at the same epoch. With several objectives: one that is dominated, and in the worse
/// half by fronts.
#[derive(Debug, Clone, Copy)]
pub struct Median {
    /// No decision before this epoch.
    pub grace_epochs: u32,
    /// No decision before this many other trials have reached the epoch.
    pub min_trials: u32,
    /// Which trials it is compared with: all that have reported, or all that were proposed before
    /// it.
    pub inputs: Inputs,
}

impl Policy for Median {
    fn decide(&self, at: &Boundary<'_>) -> Option<Decision> {
        if at.epoch.0 < self.grace_epochs {
            return Some(Decision::Continue);
        }
        let objective = &at.study.creation.spec.objective;
        let mean = |trial: TrialId| Some(at.standing_of(trial)?.mean);
        let Some(own) = mean(at.trial) else { return Some(Decision::Continue) };
        let is_by_best = at.study.creation.spec.dynamic().is_some();
        let is_named = matches!(self.inputs, Inputs::Named { .. });
        let others = (0..at.trial.0).map(TrialId);
        if is_named && others.clone().any(|other| at.is_open(other)) {
            let is_by_mean = !at.prunes_by_front() && !is_by_best;
            return is_by_mean.then(|| self.certain_decision(at, own)).flatten();
        }
        if at.prunes_by_front() {
            let end = if is_named { at.trial.0 + 1 } else { at.study.trials.len() as u32 };
            let (ahead, all) = at.rank_among((0..end).map(TrialId));
            let is_behind = all > self.min_trials as usize && 2 * ahead >= all;
            let stops = is_behind && at.is_dominated((0..end).map(TrialId));
            return Some(if stops { Decision::Stop } else { Decision::Continue });
        }
        if is_by_best {
            let end = if is_named { at.trial.0 } else { at.study.trials.len() as u32 };
            return Some(self.decide_by_best(at, (0..end).map(TrialId)));
        }
        let median = match self.inputs {
            Inputs::Named { .. } => {
                let mut means: Vec<f64> = others.filter_map(mean).collect();
                means.sort_by(|a, b| objective.direction.compare(*a, *b));
                self.median(means.len(), |place| means[place])
            }
            Inputs::Arrived => {
                let all = &at.study.standings(at.epoch)?.means;
                let place = sorted_index(own, all, objective.direction);
                self.median(all.len() - 1, |other| all[other + usize::from(other >= place)])
            }
        };
        let is_worse = median.is_some_and(|median| objective.direction.better(median, own));
        Some(if is_worse { Decision::Stop } else { Decision::Continue })
    }
}

impl Median {
    /// The decision, if it is the same whatever the missing results of earlier trials are.
    fn certain_decision(&self, at: &Boundary<'_>, own: f64) -> Option<Decision> {
        let direction = at.study.creation.spec.objective.direction;
        let others = || (0..at.trial.0).map(TrialId);
        let open = others().filter(|other| at.is_open(*other)).count();
        let means = || others().filter_map(|other| Some(at.standing_of(other)?.mean));
        let (known, ahead) =
            (means().count(), means().filter(|it| direction.better(*it, own)).count());
        let enough = self.min_trials as usize;
        if known + open < enough || 2 * (ahead + open) < known + open {
            Some(Decision::Continue)
        } else {
            (known >= enough && 2 * ahead > known + open).then_some(Decision::Stop)
        }
    }

    /// Stops a trial whose best value so far is worse than the median of the others' at this epoch.
    fn decide_by_best(&self, at: &Boundary<'_>, trials: impl Iterator<Item = TrialId>) -> Decision {
        let direction = at.study.creation.spec.objective.direction;
        let others = trials.filter(|trial| *trial != at.trial);
        let mut values: Vec<f64> = others.filter_map(|trial| at.value_of(trial)).collect();
        values.sort_by(f64::total_cmp);
        let own = at.study.trial(at.trial).into_iter().flat_map(|trial| &trial.results);
        let mut own = own.filter_map(|result| Some(result.standing?.objective));
        match self.median(values.len(), |place| values[place]) {
            Some(median) if own.all(|value| direction.better(median, value)) => Decision::Stop,
            _ => Decision::Continue,
        }
    }

    /// The median of `len` sorted values; `None` if there are too few.
    fn median(&self, len: usize, value_at: impl Fn(usize) -> f64) -> Option<f64> {
        let enough = len >= self.min_trials.max(1) as usize;
        enough.then(|| value_at((len - 1) / 2).midpoint(value_at(len / 2)))
    }
}
