//! The bandit of PB2: a Gaussian process models how fast trials improve with given hyperparameters
//! (Parker-Holder et al., "Provably efficient online hyperparameter optimization with population-based
//! bandits", 2020). Improvement depends on the hyperparameters, the epoch, and the trial's cost at
//! the start.

use super::fit::{Prior, Settings};
use super::kernel::Axis;
use super::known::{Knowledge, Known};
use super::model::Model;
use super::outputs::outputs;
use crate::ids::Epoch;
use crate::space::{Point, Space};

/// The most training intervals used, newest first.
const STRETCHES_MAX: usize = 120;
/// The exploration weight of the confidence bound, in standard deviations.
const BOLDNESS: f64 = 1.0;

/// Observed training intervals: their hyperparameters, starting state and change in cost.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    settings: Vec<Point>,
    from: Vec<Standpoint>,
    changes: Vec<f64>,
}

/// A trial's state at the start of an interval.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Standpoint {
    pub(crate) epoch: Epoch,
    /// Lower is better.
    pub(crate) cost: f64,
}

impl Progress {
    /// Adds an interval in which the cost changed by `change` for each epoch.
    pub(crate) fn add(&mut self, settings: &[f64], from: Standpoint, change: f64) {
        self.settings.push(settings.to_vec());
        self.from.push(from);
        self.changes.push(change);
    }

    /// The index of the candidate with the best confidence bound from this start, given that other
    /// trials start there with the hyperparameters `under_way`. `None` if there is too little data.
    pub(crate) fn most_promising(
        &self,
        space: &Space,
        candidates: &[Point],
        from: Standpoint,
        under_way: &[Point],
    ) -> Option<usize> {
        let newest = self.changes.len().saturating_sub(STRETCHES_MAX)..self.changes.len();
        let points = newest.clone().rev().map(|at| self.place(&self.settings[at], self.from[at]));
        let mut changes = outputs(&self.changes[newest]);
        changes.reverse();
        let known = Known { points: points.collect(), outputs: changes };
        if known.points.len() < 2 || known.is_flat() {
            return None;
        }
        let axes = axes(space, &known);
        let mut model =
            Model::new(&axes, &Settings::learned(&axes, &known, true, Prior::WIDE), &known);
        for point in under_way {
            model.add(&self.place(point, from));
        }
        let hope = |point: &Point| {
            let expected = model.at(&self.place(point, from));
            expected.mean - BOLDNESS * expected.deviation
        };
        let hopes: Vec<f64> = candidates.iter().map(hope).collect();
        (0..hopes.len()).min_by(|a, b| hopes[*a].total_cmp(&hopes[*b]))
    }

    /// The GP's input: the hyperparameters, the epoch, and the quantile of the starting cost.
    fn place(&self, settings: &[f64], from: Standpoint) -> Point {
        let last = self.from.iter().map(|it| it.epoch.0).max().unwrap_or(1).max(1);
        let better = self.from.iter().filter(|it| it.cost < from.cost).count();
        let mut place = settings.to_vec();
        place.push(f64::from(from.epoch.0) / f64::from(last));
        place.push(better as f64 / self.from.len().max(1) as f64);
        place
    }
}

fn axes(space: &Space, known: &Known) -> Vec<Axis> {
    let faults = Known { points: known.points.clone(), outputs: Vec::new() };
    let mut axes = Axis::of(space, &Knowledge { faults, ..Knowledge::default() });
    axes.extend([Axis::Line, Axis::Line]);
    axes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::space::{Domain, Scale};

    #[test]
    fn settings_that_brought_others_on_are_preferred() {
        let rate = Domain::Float { low: 0.0, high: 1.0, scale: Scale::Linear, points: None };
        let space = Space::from([("rate", rate)]);
        let mut progress = Progress::default();
        let from = |epoch, cost| Standpoint { epoch: Epoch(epoch), cost };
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
