//! The bandit of PB2: a Gaussian process models how fast trials improve with given hyperparameters
//! (Parker-Holder et al., "Provably efficient online hyperparameter optimization with population-based
//! bandits", 2020). Improvement depends on the hyperparameters, the epoch, and the trial's cost at
//! the start.

use super::fit::{Hyperparameters, Prior};
use super::kernel::Axis;
use super::model::GaussianProcess;
use super::outputs::normalise;
use super::training_data::{Observations, TrainingData};
use crate::ids::Epoch;
use crate::space::{Point, Space};

/// The most training intervals used, newest first.
const INTERVALS_MAX: usize = 120;
/// The exploration weight of the confidence bound, in standard deviations.
const UCB_KAPPA: f64 = 1.0;

/// Observed training intervals: their hyperparameters, starting state and change in cost.
#[derive(Debug, Default)]
pub(crate) struct Pb2Bandit {
    settings: Vec<Point>,
    from: Vec<IntervalStart>,
    changes: Vec<f64>,
}

/// A trial's state at the start of an interval.
#[derive(Debug, Clone, Copy)]
pub(crate) struct IntervalStart {
    pub(crate) epoch: Epoch,
    /// Lower is better.
    pub(crate) cost: f64,
}

impl Pb2Bandit {
    /// Adds an interval in which the cost changed by `change` for each epoch.
    pub(crate) fn add(&mut self, settings: &[f64], from: IntervalStart, change: f64) {
        self.settings.push(settings.to_vec());
        self.from.push(from);
        self.changes.push(change);
    }

    /// The index of the candidate with the best confidence bound from this start, given that other
    /// trials start there with the hyperparameters `pending`. `None` if there is too little data.
    pub(crate) fn most_promising(
        &self,
        space: &Space,
        candidates: &[Point],
        from: IntervalStart,
        pending: &[Point],
    ) -> Option<usize> {
        let newest = self.changes.len().saturating_sub(INTERVALS_MAX)..self.changes.len();
        let points =
            newest.clone().rev().map(|at| self.model_input(&self.settings[at], self.from[at]));
        let mut changes = normalise(&self.changes[newest]);
        changes.reverse();
        let observations = Observations { points: points.collect(), outputs: changes };
        if observations.points.len() < 2 || observations.is_flat() {
            return None;
        }
        let axes = axes(space, &observations);
        let mut model = GaussianProcess::new(
            &axes,
            &Hyperparameters::fit(&axes, &observations, true, Prior::WIDE),
            &observations,
        );
        for point in pending {
            model.add(&self.model_input(point, from));
        }
        let lower_bound = |point: &Point| {
            let expected = model.predict(&self.model_input(point, from));
            expected.mean - UCB_KAPPA * expected.sigma
        };
        let bounds: Vec<f64> = candidates.iter().map(lower_bound).collect();
        (0..bounds.len()).min_by(|a, b| bounds[*a].total_cmp(&bounds[*b]))
    }

    /// The GP's input: the hyperparameters, the epoch, and the quantile of the starting cost.
    fn model_input(&self, settings: &[f64], from: IntervalStart) -> Point {
        let last = self.from.iter().map(|start| start.epoch.0).max().unwrap_or(1).max(1);
        let better = self.from.iter().filter(|start| start.cost < from.cost).count();
        let mut input = settings.to_vec();
        input.push(f64::from(from.epoch.0) / f64::from(last));
        input.push(better as f64 / self.from.len().max(1) as f64);
        input
    }
}

fn axes(space: &Space, observations: &Observations) -> Vec<Axis> {
    let faults = Observations { points: observations.points.clone(), outputs: Vec::new() };
    let mut axes =
        Axis::of(space, &TrainingData { infeasibility: faults, ..TrainingData::default() });
    axes.extend([Axis::Numeric, Axis::Numeric]);
    axes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::space::{Domain, Scale};

    #[test]
    fn hyperparameters_that_improved_other_trials_are_preferred() {
        let rate = Domain::Float { low: 0.0, high: 1.0, scale: Scale::Linear, points: None };
        let space = Space::from([("rate", rate)]);
        let mut progress = Pb2Bandit::default();
        let from = |epoch, cost| IntervalStart { epoch: Epoch(epoch), cost };
        let candidates: Vec<Point> = (0..=10).map(|at| vec![f64::from(at) / 10.0]).collect();
        assert_eq!(progress.most_promising(&space, &candidates, from(1, 1.0), &[]), None);
        for at in 0..12 {
            let rate = f64::from(at) / 11.0;
            let change = (rate - 0.7) * (rate - 0.7) - 0.2;
            progress.add(&[rate], from(1 + at % 3, f64::from(at % 5)), change);
        }
        let best = progress.most_promising(&space, &candidates, from(3, 2.0), &[]).unwrap();
        assert!((6..=8).contains(&best), "{best}");
    }
}
