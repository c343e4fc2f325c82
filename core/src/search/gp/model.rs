//! The GP posterior for fixed hyperparameters: its mean and standard deviation at a point.

use super::fit::Settings;
use super::kernel::{Axis, matern};
use super::known::Known;
use crate::search::linear::{Triangle, add, dot};
use crate::space::Point;

/// The GP, conditioned on measured and pending points.
pub(super) struct Model {
    axes: Vec<Axis>,
    weights: Vec<f64>,
    noise: f64,
    points: Vec<Point>,
    factor: Triangle,
    /// K⁻¹ (y - mean). Shorter than `points`: pending points are assumed to yield the posterior
    /// mean, so they do not change it.
    solved: Vec<f64>,
    mean: f64,
    deviation: f64,
}

/// The posterior at a point.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Expected {
    pub(super) mean: f64,
    pub(super) deviation: f64,
}

impl Model {
    /// Conditions on the observations. Points that are numerically indistinguishable from others
    /// are left out.
    pub(super) fn new(axes: &[Axis], settings: &Settings, known: &Known) -> Self {
        let mut model = Self {
            axes: axes.to_vec(),
            weights: settings.weights.clone(),
            noise: settings.noise,
            points: Vec::new(),
            factor: Triangle::default(),
            solved: Vec::new(),
            mean: 0.0,
            deviation: 1.0,
        };
        let mut centred = Vec::new();
        for (point, output) in known.points.iter().zip(&known.outputs) {
            if model.add(point) {
                centred.push(settings.warp.bend(*output));
            }
        }
        let factor = &model.factor;
        let ones = factor.solve_transposed(factor.solve(&vec![1.0; centred.len()]));
        model.mean = dot(&ones, &centred) / ones.iter().sum::<f64>();
        for output in centred.iter_mut() {
            *output -= model.mean;
        }
        model.solved = factor.solve_transposed(factor.solve(&centred));
        let square = dot(&centred, &model.solved).max(1e-12);
        model.deviation = libm::sqrt(square / centred.len() as f64);
        model
    }

    /// Conditions on a point without an output, which only lowers the variance. Returns false if it
    /// is numerically indistinguishable from others.
    pub(super) fn add(&mut self, point: &Point) -> bool {
        let mut row: Vec<f64> = self.squares(point).map(|square| matern(square).0).collect();
        row.push(1.0 + self.noise);
        let is_new = self.factor.extend(&row).is_some();
        if is_new {
            self.points.push(point.clone());
        }
        is_new
    }

    fn squares<'a>(&'a self, point: &'a [f64]) -> impl Iterator<Item = f64> + 'a {
        self.points.iter().map(move |other| {
            let axes = self.axes.iter().zip(&self.weights).zip(point.iter().zip(other));
            axes.map(|((axis, weight), (a, b))| weight * axis.square(*a, *b)).sum()
        })
    }

    /// The posterior mean alone, which is cheaper.
    pub(super) fn mean_at(&self, point: &[f64]) -> f64 {
        let alike: Vec<f64> = self.squares(point).map(|square| matern(square).0).collect();
        self.mean + self.above_mean(&alike)
    }

    pub(super) fn at(&self, point: &[f64]) -> Expected {
        let alike: Vec<f64> = self.squares(point).map(|square| matern(square).0).collect();
        let known = self.factor.solve(&alike);
        self.expected(&alike, &known)
    }

    fn expected(&self, alike: &[f64], known: &[f64]) -> Expected {
        let rest = (1.0 - dot(known, known)).max(1e-14);
        Expected {
            mean: self.mean + self.above_mean(alike),
            deviation: self.deviation * libm::sqrt(rest),
        }
    }

    fn above_mean(&self, alike: &[f64]) -> f64 {
        dot(&alike[..self.solved.len()], &self.solved)
    }

    /// The gradient at `point` of a function of the posterior. `by` returns that function's
    /// derivatives with respect to the mean and the standard deviation.
    pub(super) fn slope_at(
        &self,
        point: &[f64],
        by: impl FnOnce(Expected) -> (f64, f64),
    ) -> Vec<f64> {
        let (alike, falls): (Vec<f64>, Vec<f64>) = self.squares(point).map(matern).unzip();
        let known = self.factor.solve(&alike);
        let expected = self.expected(&alike, &known);
        let (by_mean, by_deviation) = by(expected);
        let mut shares = self.factor.solve_transposed(known);
        // The variance is 1 - kᵀ K⁻¹ k.
        let per = -by_deviation * self.deviation * self.deviation / expected.deviation;
        for share in shares.iter_mut() {
            *share *= per;
        }
        add(&mut shares, by_mean, &self.solved);
        let mut slope = vec![0.0; point.len()];
        for ((other, share), fall) in self.points.iter().zip(shares).zip(falls) {
            for at in 0..point.len() {
                slope[at] +=
                    share * fall * self.weights[at] * self.axes[at].slope(point[at], other[at]);
            }
        }
        slope
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn model() -> Model {
        let points = vec![vec![0.1, 0.2], vec![0.5, f64::NAN], vec![0.9, 0.7], vec![0.9, 0.7]];
        let known = Known { points, outputs: vec![0.0, 1.0, 3.0, 3.0] };
        Model::new(&[Axis::Line, Axis::Arc], &Settings::usual(2), &known)
    }

    #[test]
    fn what_was_measured_is_expected_and_sure() {
        let model = model();
        let there = model.at(&[0.1, 0.2]);
        let elsewhere = model.at(&[0.1, 0.9]);
        assert!((there.mean - 0.0).abs() < 0.01, "{there:?}");
        assert!(there.deviation < 0.1 * elsewhere.deviation, "{there:?} {elsewhere:?}");
    }

    #[test]
    fn what_is_under_way_makes_sure_and_changes_no_expectation() {
        let mut model = model();
        let place = [0.3, 0.4];
        let before = model.at(&place);
        assert!(model.add(&place.to_vec()));
        let after = model.at(&place);
        assert_eq!(after.mean, before.mean);
        assert!(after.deviation < 0.1 * before.deviation);
    }

    #[test]
    fn slopes_are_those_of_what_is_expected() {
        let model = model();
        let value = |expected: Expected| 2.0 * expected.mean - 3.0 * expected.deviation;
        let slope = model.slope_at(&[0.3, 0.4], |_| (2.0, -3.0));
        for axis in 0..2 {
            let moved = |by: f64| {
                let mut there = [0.3, 0.4];
                there[axis] += by;
                value(model.at(&there))
            };
            let found = (moved(1e-5) - moved(-1e-5)) / 2e-5;
            assert!((slope[axis] - found).abs() < 1e-4, "{axis}: {} {found}", slope[axis]);
        }
    }
}
