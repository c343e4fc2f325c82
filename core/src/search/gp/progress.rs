//! Which settings bring a trial on fastest: a Gaussian process of the progress that others made
//! (Parker-Holder et al., "Provably efficient online hyperparameter optimization with population-based
//! bandits", 2020). Progress depends on the settings, on how far training has come, and on how good a
//! trial was before.

use super::fit::{Prior, Settings};
use super::kernel::Axis;
use super::known::{Knowledge, Known};
use super::model::Model;
use super::outputs::outputs;
use crate::ids::Epoch;
use crate::space::{Point, Space};

/// So many of the newest stretches are looked at.
const STRETCHES_MAX: usize = 120;
/// How many deviations above what is expected count.
const BOLDNESS: f64 = 1.0;

/// Stretches of training: with which settings, from where, and what came of them.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    settings: Vec<Point>,
    from: Vec<Standpoint>,
    changes: Vec<f64>,
}

/// How far a trial has come.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Standpoint {
    pub(crate) epoch: Epoch,
    /// Less is better.
    pub(crate) cost: f64,
}

impl Progress {
    /// With these settings the cost changed by so much an epoch.
    pub(crate) fn add(&mut self, settings: &[f64], from: Standpoint, change: f64) {
        self.settings.push(settings.to_vec());
        self.from.push(from);
        self.changes.push(change);
    }

    /// Which of `candidates` may bring a trial on fastest from here, while others go on from here with
    /// the settings `under_way`. `None` if too little is known.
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

    /// Settings with two more coordinates: the epoch, and the place of the cost among all others.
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
