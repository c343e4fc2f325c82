//! Pruning with several objectives: trials are ranked by Pareto front, then by crowding distance.

use super::Boundary;
use crate::ids::TrialId;
use crate::search::pareto::{crowding, dominates, fronts};
use crate::spec::Objective;

/// The indices of `costs`, best first: by Pareto front, and within a front by descending crowding
/// distance.
pub(crate) fn front_order(costs: &[Vec<f64>]) -> Vec<usize> {
    let mut order = Vec::with_capacity(costs.len());
    for mut front in fronts(costs, &vec![0.0; costs.len()], costs.len()) {
        front.sort_unstable();
        let members: Vec<Vec<f64>> = front.iter().map(|index| costs[*index].clone()).collect();
        let mut ranked: Vec<(usize, f64)> = front.into_iter().zip(crowding(&members)).collect();
        ranked.sort_by(|(_, a), (_, b)| b.total_cmp(a));
        order.extend(ranked.into_iter().map(|(index, _)| index));
    }
    order
}

impl Boundary<'_> {
    /// Whether trials are compared in all objectives.
    pub(super) fn prunes_by_front(&self) -> bool {
        !self.study.creation.spec.others.is_empty()
    }

    /// How many of `trials` rank before this one at the epoch, and how many have reached it.
    pub(super) fn rank_among(&self, trials: impl Iterator<Item = TrialId>) -> (usize, usize) {
        let (ids, costs): (Vec<TrialId>, Vec<Vec<f64>>) =
            trials.filter_map(|trial| Some((trial, self.costs_of(trial)?))).unzip();
        let rank = front_order(&costs).into_iter().position(|index| ids[index] == self.trial);
        (rank.unwrap_or(ids.len()), ids.len())
    }

    /// Whether one of `trials` is at least as good in every objective, and better in one.
    pub(super) fn is_dominated(&self, trials: impl Iterator<Item = TrialId>) -> bool {
        let Some(own) = self.costs_of(self.trial) else { return false };
        let mut others = trials.filter_map(|trial| self.costs_of(trial));
        others.any(|other| dominates(&other, &own))
    }

    /// A trial's costs at this epoch. An infeasible result is the worst in every objective.
    pub(super) fn costs_of(&self, trial: TrialId) -> Option<Vec<f64>> {
        let is_usable = self.value_of(trial)?.is_finite();
        let trial = self.study.trial(trial)?;
        let result = trial.results.get((self.epoch.0 - trial.start_epoch().0 - 1) as usize)?;
        let cost = |objective: &Objective| {
            let value = result.metrics.get(&objective.metric).filter(|_| is_usable);
            value.map_or(f64::MAX, |value| objective.direction.cost(*value))
        };
        Some(self.study.creation.spec.objectives().map(cost).collect())
    }
}
