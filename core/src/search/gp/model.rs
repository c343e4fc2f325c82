//! The GP posterior for fixed hyperparameters: its mean and standard deviation at a point.

use super::fit::Hyperparameters;
use super::kernel::{Axis, matern};
use super::training_data::Observations;
use crate::search::linear::{LowerTriangular, add_scaled, dot};
use crate::space::Point;

/// The GP, conditioned on measured and pending points.
pub(super) struct GaussianProcess {
    axes: Vec<Axis>,
    weights: Vec<f64>,
    noise: f64,
    points: Vec<Point>,
    cholesky: LowerTriangular,
    /// K⁻¹ (y - mean). Shorter than `points`: pending points are assumed to yield the posterior
    /// mean, so they do not change it.
    alpha: Vec<f64>,
    mean: f64,
    signal_std: f64,
}

/// The posterior at a point.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(in crate::search) struct Posterior {
    pub(in crate::search) mean: f64,
    pub(in crate::search) sigma: f64,
}

impl GaussianProcess {
    /// Conditions on the observations. Points that are numerically indistinguishable from others
    /// are left out.
    pub(super) fn new(
        axes: &[Axis],
        hyperparameters: &Hyperparameters,
        observations: &Observations,
    ) -> Self {
        let mut model = Self {
            axes: axes.to_vec(),
            weights: hyperparameters.weights.clone(),
            noise: hyperparameters.noise,
            points: Vec::new(),
            cholesky: LowerTriangular::default(),
            alpha: Vec::new(),
            mean: 0.0,
            signal_std: 1.0,
        };
        let mut centred = Vec::new();
        for (point, output) in observations.points.iter().zip(&observations.outputs) {
            if model.add(point) {
                centred.push(hyperparameters.warp.apply(*output));
            }
        }
        let factor = &model.cholesky;
        let ones = factor.solve_transposed(factor.solve(&vec![1.0; centred.len()]));
        model.mean = dot(&ones, &centred) / ones.iter().sum::<f64>();
        for output in centred.iter_mut() {
            *output -= model.mean;
        }
        model.alpha = factor.solve_transposed(factor.solve(&centred));
        let quadratic_form = dot(&centred, &model.alpha).max(1e-12);
        model.signal_std = libm::sqrt(quadratic_form / centred.len() as f64);
        model
    }

    /// Conditions on a point without an output, which only lowers the variance. Returns false if it
    /// is numerically indistinguishable from others.
    pub(super) fn add(&mut self, point: &Point) -> bool {
        let mut row: Vec<f64> =
            self.squared_distances(point).map(|square| matern(square).0).collect();
        row.push(1.0 + self.noise);
        let is_new = self.cholesky.extend(&row).is_some();
        if is_new {
            self.points.push(point.clone());
        }
        is_new
    }

    fn squared_distances<'a>(&'a self, point: &'a [f64]) -> impl Iterator<Item = f64> + 'a {
        self.points.iter().map(move |other| {
            let axes = self.axes.iter().zip(&self.weights).zip(point.iter().zip(other));
            axes.map(|((axis, weight), (a, b))| weight * axis.squared_distance(*a, *b)).sum()
        })
    }

    /// The posterior mean alone, which is cheaper.
    pub(super) fn mean_at(&self, point: &[f64]) -> f64 {
        let covariances: Vec<f64> =
            self.squared_distances(point).map(|square| matern(square).0).collect();
        self.mean + self.mean_offset(&covariances)
    }

    pub(super) fn predict(&self, point: &[f64]) -> Posterior {
        let covariances: Vec<f64> =
            self.squared_distances(point).map(|square| matern(square).0).collect();
        let whitened = self.cholesky.solve(&covariances);
        self.posterior(&covariances, &whitened)
    }

    fn posterior(&self, covariances: &[f64], whitened: &[f64]) -> Posterior {
        let variance = (1.0 - dot(whitened, whitened)).max(1e-14);
        Posterior {
            mean: self.mean + self.mean_offset(covariances),
            sigma: self.signal_std * libm::sqrt(variance),
        }
    }

    fn mean_offset(&self, covariances: &[f64]) -> f64 {
        dot(&covariances[..self.alpha.len()], &self.alpha)
    }

    /// The gradient at `point` of a function of the posterior. `derivatives` returns that function's
    /// derivatives with respect to the mean and the standard deviation.
    pub(super) fn gradient_at(
        &self,
        point: &[f64],
        derivatives: impl FnOnce(Posterior) -> (f64, f64),
    ) -> Vec<f64> {
        let (covariances, kernel_derivatives): (Vec<f64>, Vec<f64>) =
            self.squared_distances(point).map(matern).unzip();
        let whitened = self.cholesky.solve(&covariances);
        let posterior = self.posterior(&covariances, &whitened);
        let (d_mean, d_sigma) = derivatives(posterior);
        let mut coefficients = self.cholesky.solve_transposed(whitened);
        // The variance is 1 - kᵀ K⁻¹ k.
        let scale = -d_sigma * self.signal_std * self.signal_std / posterior.sigma;
        for share in coefficients.iter_mut() {
            *share *= scale;
        }
        add_scaled(&mut coefficients, d_mean, &self.alpha);
        let mut gradient = vec![0.0; point.len()];
        for ((other, coefficient), kernel_derivative) in
            self.points.iter().zip(coefficients).zip(kernel_derivatives)
        {
            for at in 0..point.len() {
                gradient[at] += coefficient
                    * kernel_derivative
                    * self.weights[at]
                    * self.axes[at].squared_distance_derivative(point[at], other[at]);
            }
        }
        gradient
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn model() -> GaussianProcess {
        let points = vec![vec![0.1, 0.2], vec![0.5, f64::NAN], vec![0.9, 0.7], vec![0.9, 0.7]];
        let observations = Observations { points, outputs: vec![0.0, 1.0, 3.0, 3.0] };
        GaussianProcess::new(
            &[Axis::Numeric, Axis::Arc],
            &Hyperparameters::prior_mode(2),
            &observations,
        )
    }

    #[test]
    fn the_posterior_interpolates_observations() {
        let model = model();
        let there = model.predict(&[0.1, 0.2]);
        let elsewhere = model.predict(&[0.1, 0.9]);
        assert!((there.mean - 0.0).abs() < 0.01, "{there:?}");
        assert!(there.sigma < 0.1 * elsewhere.sigma, "{there:?} {elsewhere:?}");
    }

    #[test]
    fn a_pending_point_lowers_the_variance_and_keeps_the_mean() {
        let mut model = model();
        let place = [0.3, 0.4];
        let before = model.predict(&place);
        assert!(model.add(&place.to_vec()));
        let after = model.predict(&place);
        assert_eq!(after.mean, before.mean);
        assert!(after.sigma < 0.1 * before.sigma);
    }

    #[test]
    fn the_posterior_gradient_matches_finite_differences() {
        let model = model();
        let value = |expected: Posterior| 2.0 * expected.mean - 3.0 * expected.sigma;
        let gradient = model.gradient_at(&[0.3, 0.4], |_| (2.0, -3.0));
        for axis in 0..2 {
            let moved = |by: f64| {
                let mut shifted = [0.3, 0.4];
                shifted[axis] += by;
                value(model.predict(&shifted))
            };
            let numeric = (moved(1e-5) - moved(-1e-5)) / 2e-5;
            assert!(
                (gradient[axis] - numeric).abs() < 1e-4,
                "{axis}: {} {numeric}",
                gradient[axis]
            );
        }
    }
}
