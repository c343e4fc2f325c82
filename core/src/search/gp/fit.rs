//! Fits the GP's hyperparameters by maximum a posteriori estimation: ARD length scales, noise and
//! output warping.

use super::kernel::{Axis, matern};
use super::lbfgs::{Lbfgs, ValueAndGradient};
use super::training_data::Observations;
use super::warp::Warp;
use crate::search::linear::{LowerTriangular, add_scaled, dot};

/// The GP's hyperparameters.
#[derive(Debug, Clone)]
pub(super) struct Hyperparameters {
    /// The inverse square of the length scale of each parameter.
    pub(super) weights: Vec<f64>,
    /// The noise variance, relative to the signal variance.
    pub(super) noise: f64,
    /// The output warping.
    pub(super) warp: Warp,
}

/// The training data and prior, prepared for evaluating the marginal likelihood.
struct Fit<'a> {
    /// For each parameter, the squared distance of each pair of points.
    squared_distances: Vec<Vec<f64>>,
    outputs: &'a [f64],
    /// The prior mean of the log length scale.
    prior_mean: f64,
    prior_std: f64,
}

/// A normal prior on the log length scale.
#[derive(Debug, Clone, Copy)]
pub(super) struct Prior {
    /// Added to [`default_log_length_scale`].
    shift: f64,
    std: f64,
}

impl Prior {
    /// The prior of Hvarfner et al.
    pub(super) const WIDE: Self = Self { shift: 0.0, std: 1.732_050_807_568_877_2 };
    /// With few results, the wide one explains noise by short length scales, or ignores parameters.
    pub(super) const SMOOTH: Self = Self { shift: 0.7, std: 0.7 };
}

/// The prior mean and standard deviation of the log noise.
const LOG_NOISE_PRIOR: (f64, f64) = (-8.0, 3.0);
/// The prior standard deviation of the log warp strength, whose mean is 0.
const WARP_PRIOR_STD: f64 = 2.0;
/// The most trials used for fitting: each evaluation is cubic in their number.
const TRIALS_MAX: usize = 64;
/// The most evaluations of the likelihood.
const EVALUATIONS: usize = 30;

impl Hyperparameters {
    /// The prior's mode for a function with this many parameters.
    pub(super) fn prior_mode(parameters: usize) -> Self {
        let weight = libm::exp(-2.0 * default_log_length_scale(parameters));
        Self {
            weights: vec![weight; parameters],
            noise: libm::exp(LOG_NOISE_PRIOR.0),
            warp: Warp::new(0.0),
        }
    }

    /// The MAP estimate for this data. The output warping is fitted only if `is_warped`.
    pub(super) fn fit(
        axes: &[Axis],
        observations: &Observations,
        is_warped: bool,
        prior: Prior,
    ) -> Self {
        let len = axes.len();
        if observations.is_flat() {
            return Self::prior_mode(len);
        }
        let fit = Fit::new(axes, observations, prior);
        let mut start = vec![fit.prior_mean; len];
        start.extend([LOG_NOISE_PRIOR.0, 0.0]);
        let mut bounds = vec![(-5.0, 8.0); len];
        bounds.extend([(-23.0, 3.0), if is_warped { (-4.0, 12.0) } else { (0.0, 0.0) }]);
        let search = Lbfgs {
            bounds: &bounds,
            initial_step: 0.05,
            evaluations: EVALUATIONS,
            tolerance: 1e-3,
        };
        let (optimum, _) = search.minimise(start, |theta| fit.negative_log_posterior(theta));
        Self {
            weights: optimum[..len].iter().map(|log| libm::exp(-2.0 * log)).collect(),
            noise: libm::exp(optimum[len]),
            warp: Warp::new(optimum[len + 1]),
        }
    }
}

/// The default log length scale. It grows with the number of parameters, as distances do (Hvarfner
/// et al., "Vanilla Bayesian optimization performs great in high
/// dimensions", 2024: the mode of their prior).
fn default_log_length_scale(parameters: usize) -> f64 {
    std::f64::consts::SQRT_2 + 0.5 * libm::log(parameters.max(1) as f64) - 3.0
}

impl<'a> Fit<'a> {
    fn new(axes: &[Axis], observations: &'a Observations, prior: Prior) -> Self {
        let outputs = &observations.outputs[..observations.outputs.len().min(TRIALS_MAX)];
        let points = &observations.points[..outputs.len()];
        let squares = |(at, axis): (usize, &Axis)| {
            let row = |row: usize| {
                (0..=row)
                    .map(move |other| axis.squared_distance(points[row][at], points[other][at]))
            };
            (0..points.len()).flat_map(row).collect()
        };
        let squares = axes.iter().enumerate().map(squares).collect();
        Self {
            squared_distances: squares,
            outputs,
            prior_mean: default_log_length_scale(axes.len()) + prior.shift,
            prior_std: prior.std,
        }
    }
}

impl Fit<'_> {
    /// The negative log posterior (marginal likelihood and priors) up to a constant, and its
    /// gradient. `theta` holds the logarithms of the length scales, the noise and the warp
    /// strength. The GP's mean and signal variance are set to their maximum-likelihood values.
    fn negative_log_posterior(&self, theta: &[f64]) -> ValueAndGradient {
        self.try_negative_log_posterior(theta)
            .unwrap_or_else(|| (f64::INFINITY, vec![0.0; theta.len()]))
    }

    fn try_negative_log_posterior(&self, theta: &[f64]) -> Option<ValueAndGradient> {
        let (scales, rest) = theta.split_at(self.squared_distances.len());
        let noise = libm::exp(rest[0]);
        let warp = Warp::new(rest[1]);
        let len = self.outputs.len();
        let weights: Vec<f64> = scales.iter().map(|scale| libm::exp(-2.0 * scale)).collect();
        let mut distances = vec![0.0; len * (len + 1) / 2];
        for (weight, squares) in weights.iter().zip(&self.squared_distances) {
            add_scaled(&mut distances, *weight, squares);
        }
        let mut kernel_derivatives = vec![0.0; distances.len()];
        let mut cells = distances;
        for (cell, gradient) in cells.iter_mut().zip(&mut kernel_derivatives) {
            (*cell, *gradient) = matern(*cell);
        }
        for at in 0..len {
            cells[(at + 1) * (at + 2) / 2 - 1] = 1.0 + noise;
        }
        let cholesky = LowerTriangular::new(len, cells).cholesky()?;

        let warped: Vec<f64> = self.outputs.iter().map(|output| warp.apply(*output)).collect();
        let ones = cholesky.solve_transposed(cholesky.solve(&vec![1.0; len]));
        let mean = dot(&ones, &warped) / ones.iter().sum::<f64>();
        let centred: Vec<f64> = warped.iter().map(|value| value - mean).collect();
        let alpha = cholesky.solve_transposed(cholesky.solve(&centred));
        let quadratic_form = dot(&centred, &alpha) + 1e-12;
        let count = len as f64;

        let half_log_determinant: f64 = cholesky.diagonal().map(libm::log).sum();
        let log_jacobian: f64 =
            self.outputs.iter().map(|output| warp.log_jacobian(*output).0).sum();
        let mut cost =
            0.5 * count * libm::log(quadratic_form) + half_log_determinant - log_jacobian;

        // The derivative with respect to each kernel matrix entry; both triangles count.
        let mut d_kernel = cholesky.inverse().cells().to_vec();
        let precision = count / quadratic_form;
        let mut at = 0;
        let mut d_noise = 0.0;
        for row in 0..len {
            let part = &mut d_kernel[at..=at + row];
            add_scaled(part, -precision * alpha[row], &alpha);
            d_noise += 0.5 * part[row];
            part[row] = 0.0;
            at += row + 1;
        }
        for (cell, gradient) in d_kernel.iter_mut().zip(&kernel_derivatives) {
            *cell *= gradient;
        }
        let mut gradient: Vec<f64> = self
            .squared_distances
            .iter()
            .zip(&weights)
            .map(|(squares, weight)| -2.0 * weight * dot(&d_kernel, squares))
            .collect();
        gradient.push(d_noise * noise);
        let d_warp = |(output, alpha): (&f64, &f64)| {
            precision * alpha * warp.d_log_strength(*output) - warp.log_jacobian(*output).1
        };
        gradient.push(self.outputs.iter().zip(&alpha).map(d_warp).sum());

        let mut prior = |index: usize, prior_mean: f64, prior_std: f64| {
            let z = (theta[index] - prior_mean) / prior_std;
            cost += 0.5 * z * z;
            gradient[index] += z / prior_std;
        };
        for at in 0..scales.len() {
            prior(at, self.prior_mean, self.prior_std);
        }
        prior(scales.len(), LOG_NOISE_PRIOR.0, LOG_NOISE_PRIOR.1);
        prior(scales.len() + 1, 0.0, WARP_PRIOR_STD);
        Some((cost, gradient))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::random::Random;

    fn sample_observations() -> Observations {
        let mut rng = Random::new(3);
        let points: Vec<Vec<f64>> = (0..25).map(|_| vec![rng.uniform(), rng.uniform()]).collect();
        let outputs = points.iter().map(|at| 3.0 * (at[0] - 0.4) * (at[0] - 0.4)).collect();
        Observations { points, outputs }
    }

    #[test]
    fn the_gradient_matches_finite_differences() {
        let observations = sample_observations();
        let fit = Fit::new(&[Axis::Numeric, Axis::Numeric], &observations, Prior::SMOOTH);
        let at = [-0.7, 0.2, -5.0, 0.5];
        let (_, gradient) = fit.negative_log_posterior(&at);
        for axis in 0..at.len() {
            let moved = |by: f64| {
                let mut shifted = at;
                shifted[axis] += by;
                fit.negative_log_posterior(&shifted).0
            };
            let numeric = (moved(1e-5) - moved(-1e-5)) / 2e-5;
            assert!(
                (gradient[axis] - numeric).abs() < 1e-3 * numeric.abs().max(1.0),
                "{axis}: {numeric}"
            );
        }
    }

    #[test]
    fn an_irrelevant_parameter_gets_a_longer_length_scale() {
        let settings = Hyperparameters::fit(
            &[Axis::Numeric, Axis::Numeric],
            &sample_observations(),
            true,
            Prior::WIDE,
        );
        assert!(settings.weights[0] > 3.0 * settings.weights[1], "{:?}", settings.weights);
    }
}
