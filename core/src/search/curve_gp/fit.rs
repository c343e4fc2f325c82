//! Fits the curve model's hyperparameters: a few Rprop steps up their log posterior, from the medians of
//! their log-normal priors.

use super::model::{Hyperparameters, JITTER, Levels, Metric, PRIOR_TREND};
use super::{FITTED_MAX, Observation, observations};
use crate::search::linear::{LowerTriangular, add_scaled};
use crate::space::Space;

/// The median length scale is this times the square root of the number of hyperparameters.
const LENGTH: f64 = 0.21;
/// The standard deviation of its logarithm.
const LENGTH_DEVIATION: f64 = 1.1;
/// The medians of the other hyperparameters, in the order of [`hyperparameters`].
const MEDIANS: [f64; 5] = [1.2, 1.3, 0.5, 1.5, 0.05];
const DEVIATION: f64 = 0.5;

const STEPS: usize = 8;
const FIRST_STEP: f64 = 0.25;

/// The data of a fit. It changes only when the observations have grown by half, or an older one arrives.
#[derive(Debug, PartialEq)]
pub(super) struct Sample {
    dimensions: usize,
    levels: Levels,
    /// The trial and level of each observation.
    rows: Vec<(usize, usize)>,
    residuals: Vec<f64>,
    /// The squared distances along each axis, for each cell of the lower triangle.
    squares: Vec<f64>,
}

impl Sample {
    pub(super) fn of(space: &Space, points: &[&[f64]], all: &[Observation]) -> Self {
        let newest = all.iter().map(|it| it.sequence).max().unwrap_or(0);
        let sizes = std::iter::successors(Some(0), |size| Some(size + size / 2 + 1));
        let limit = sizes.take_while(|size| *size <= newest).last().unwrap_or(0);
        let older: Vec<_> = all.iter().filter(|it| it.sequence <= limit).copied().collect();
        let scored = observations::normal_scores(&older);
        let selected = observations::select(observations::by_trial(&scored), FITTED_MAX);
        let metric = Metric::of(space);
        let mut squares = Vec::new();
        for (row, a) in selected.iter().enumerate() {
            for b in &selected[..=row] {
                squares.extend(metric.squares(points[a.trial], points[b.trial]));
            }
        }
        let mut levels = Levels::default();
        Self {
            dimensions: space.len(),
            rows: selected.iter().map(|it| (it.trial, levels.index_of(it.progress))).collect(),
            residuals: selected.iter().map(|it| it.value - PRIOR_TREND * it.progress).collect(),
            levels,
            squares,
        }
    }

    pub(super) fn fit(&self) -> Hyperparameters {
        let length = (LENGTH * libm::sqrt(self.dimensions as f64), LENGTH_DEVIATION);
        let priors = std::iter::repeat_n(length, self.dimensions);
        let priors = priors.chain(MEDIANS.map(|median| (median, DEVIATION)));
        let priors: Vec<_> = priors.map(|(median, spread)| (libm::log(median), spread)).collect();
        let mut logs: Vec<f64> = priors.iter().map(|(mean, _)| *mean).collect();
        let mut steps = vec![0.0; logs.len()];
        for _ in 0..STEPS {
            let Some((_, gradient)) = self.log_likelihood(&logs) else { break };
            for (at, (mean, spread)) in priors.iter().enumerate() {
                let gradient = gradient[at] - (logs[at] - mean) / (spread * spread);
                let size = match steps[at] * gradient {
                    0.0 => FIRST_STEP,
                    agreement => f64::abs(steps[at]) * if agreement > 0.0 { 1.2 } else { 0.5 },
                };
                steps[at] = if gradient == 0.0 { 0.0 } else { size.copysign(gradient) };
                logs[at] += steps[at];
            }
        }
        hyperparameters(&logs)
    }

    /// The rows and squared distances of each cell of the lower triangle.
    fn cells(&self) -> impl Iterator<Item = ((usize, usize), &[f64])> {
        let pairs = (0..self.rows.len()).flat_map(|a| (0..=a).map(move |b| (a, b)));
        pairs.zip(self.squares.chunks(self.dimensions))
    }

    /// The log marginal likelihood, and its gradient with respect to `logs`.
    fn log_likelihood(&self, logs: &[f64]) -> Option<(f64, Vec<f64>)> {
        let kernel = hyperparameters(logs);
        let terms: Vec<_> =
            self.levels.0.iter().map(|at| self.levels.terms(&kernel, *at)).collect();
        let terms_of = |a: usize, b: usize| &terms[self.rows[a].1][self.rows[b].1];
        let is_one_trial = |a: usize, b: usize| self.rows[a].0 == self.rows[b].0;
        let configs: Vec<_> =
            self.cells().map(|(_, squares)| kernel.between_configs(squares)).collect();
        let matrix = self.cells().zip(&configs).map(|(((a, b), _), (configs, _))| {
            let noise = if a == b { kernel.noise_variance + JITTER } else { 0.0 };
            kernel.covariance(*configs, terms_of(a, b), is_one_trial(a, b)) + noise
        });
        let factor = LowerTriangular::new(self.rows.len(), matrix.collect()).cholesky()?;
        let solved = factor.solve(&self.residuals);
        let value = -solved
            .iter()
            .zip(factor.diagonal())
            .map(|(x, d)| x * x / 2.0 + libm::log(d))
            .sum::<f64>();
        let weights = factor.solve_transposed(solved);
        let inverse = factor.inverse();
        let (mut lengths, mut others) = (vec![0.0; self.dimensions], [0.0; MEDIANS.len()]);
        for ((((a, b), squares), (configs, derivative)), inverse) in
            self.cells().zip(configs).zip(inverse.cells())
        {
            let weight = (weights[a] * weights[b] - inverse) * if a == b { 0.5 } else { 1.0 };
            let terms = terms_of(a, b);
            add_scaled(&mut lengths, weight * derivative * terms.config.0, squares);
            others[0] += weight * 2.0 * configs * terms.config.0;
            others[1] += weight * configs * terms.config.1;
            if is_one_trial(a, b) {
                others[2] += weight * 2.0 * kernel.trial_variance * terms.trial.0;
                others[3] += weight * kernel.trial_variance * terms.trial.1;
            }
            if a == b {
                others[4] += weight * 2.0 * kernel.noise_variance;
            }
        }
        let lengths =
            lengths.iter().zip(&kernel.precisions).map(|(sum, precision)| sum * precision);
        Some((value, lengths.chain(others).collect()))
    }
}

/// `logs` has the logarithms of the length scales, and then of five standard deviations and lengths.
fn hyperparameters(logs: &[f64]) -> Hyperparameters {
    let (lengths, others) = logs.split_at(logs.len() - MEDIANS.len());
    Hyperparameters {
        precisions: lengths.iter().map(|log| libm::exp(-2.0 * log)).collect(),
        config_variance: libm::exp(2.0 * others[0]),
        config_length: libm::exp(others[1]),
        trial_variance: libm::exp(2.0 * others[2]),
        trial_length: libm::exp(others[3]),
        noise_variance: libm::exp(2.0 * others[4]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::random::Random;
    use crate::space::{Domain, Scale};

    /// Curves that depend on a category and on one of two numbers. The other is often inactive.
    fn sample() -> Sample {
        let number = Domain::Float { low: 0.0, high: 1.0, scale: Scale::Linear, points: None };
        let kind = Domain::Choice(vec!["a".into(), "b".into()]);
        let space = Space::from([("a", number.clone()), ("b", number), ("c", kind)]);
        let mut rng = Random::new(1);
        let mut point = || {
            let unused = if rng.bernoulli(0.3) { f64::NAN } else { rng.uniform() };
            [rng.uniform(), unused, rng.pick(&[0.25, 0.75])]
        };
        let points: Vec<[f64; 3]> = (0..30).map(|_| point()).collect();
        let curve = |(trial, point): (usize, &[f64; 3])| {
            let level = (point[0] - 0.4).abs() + point[2] / 2.0;
            [0.0, 0.5].map(|progress| Observation {
                trial,
                progress,
                value: level - progress / 4.0,
                weight: 1.0,
                sequence: 0,
            })
        };
        let observations: Vec<_> = points.iter().enumerate().flat_map(curve).collect();
        Sample::of(&space, &points.iter().map(|it| &it[..]).collect::<Vec<_>>(), &observations)
    }

    #[test]
    fn the_gradient_matches_finite_differences() {
        let (sample, logs) = (sample(), [-1.0, 0.2, -0.4, 0.1, 0.3, -0.7, 0.4, -2.0]);
        let (_, gradient) = sample.log_likelihood(&logs).unwrap();
        for (at, gradient) in gradient.into_iter().enumerate() {
            let shifted = |step: f64| {
                let mut logs = logs;
                logs[at] += step;
                sample.log_likelihood(&logs).unwrap().0
            };
            let numeric = (shifted(1e-5) - shifted(-1e-5)) / 2e-5;
            assert!((gradient - numeric).abs() < 1e-4, "{at}: {gradient} {numeric}");
        }
    }

    #[test]
    fn a_hyperparameter_without_effect_gets_a_long_scale() {
        let precisions = sample().fit().precisions;
        assert!(precisions[0].min(precisions[2]) > 10.0 * precisions[1], "{precisions:?}");
    }
}
