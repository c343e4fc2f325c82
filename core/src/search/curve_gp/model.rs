//! The Gaussian process over configuration and progress. Its covariance is the sum of
//!
//! - a curve that all trials share;
//! - a Matérn 5/2 kernel over configurations, with a length scale for each hyperparameter, times a
//!   Matérn 3/2 kernel over progress;
//! - within one trial, another Matérn 3/2 kernel over progress, for what the configuration does not explain;
//! - noise.

use super::Observation;
use crate::search::gp::Posterior;
use crate::search::linear::{LowerTriangular, dot};
use crate::space::Space;

/// The prior mean of the normal scores is this times the progress.
pub(super) const PRIOR_TREND: f64 = -0.7;
/// Keeps the covariance matrix positive definite.
pub(super) const JITTER: f64 = 1e-4;
/// The squared distance between two categories, and between an active and an inactive hyperparameter.
const MISMATCH: f64 = 0.25;

/// The kernel's hyperparameters.
#[derive(Debug, Clone)]
pub(super) struct Hyperparameters {
    /// The inverse squares of the length scales.
    pub(super) precisions: Vec<f64>,
    /// The variance that configurations explain, and its length scale over progress.
    pub(super) config_variance: f64,
    pub(super) config_length: f64,
    /// The same for a trial's own deviation.
    pub(super) trial_variance: f64,
    pub(super) trial_length: f64,
    pub(super) noise_variance: f64,
}

/// The kernels over progress, for one pair of values.
#[derive(Debug, Clone, Copy)]
pub(super) struct ProgressTerms {
    pub(super) shared: f64,
    /// Each is a correlation, and its derivative with respect to the logarithm of its length scale.
    pub(super) config: (f64, f64),
    pub(super) trial: (f64, f64),
}

impl Hyperparameters {
    /// The covariance of two configurations with these squared distances along each axis, and minus twice
    /// its derivative with respect to their scaled sum.
    pub(super) fn between_configs(&self, squares: &[f64]) -> (f64, f64) {
        let r = libm::sqrt(5.0 * dot(squares, &self.precisions));
        let decay = self.config_variance * libm::exp(-r);
        ((1.0 + r + r * r / 3.0) * decay, 5.0 / 3.0 * (1.0 + r) * decay)
    }

    pub(super) fn between_progress(&self, a: f64, b: f64) -> ProgressTerms {
        let distance = (a - b).abs();
        let matern = |length: f64| {
            let r = libm::sqrt(3.0) * distance / length;
            let decay = libm::exp(-r);
            ((1.0 + r) * decay, r * r * decay)
        };
        ProgressTerms {
            shared: 1.0 + 0.25 * a * b + 0.1 * libm::exp(-2.0 * distance * distance),
            config: matern(self.config_length),
            trial: matern(self.trial_length),
        }
    }

    /// The covariance of two observations, without noise.
    pub(super) fn covariance(
        &self,
        configs: f64,
        terms: &ProgressTerms,
        is_one_trial: bool,
    ) -> f64 {
        let own = if is_one_trial { self.trial_variance * terms.trial.0 } else { 0.0 };
        terms.shared + configs * terms.config.0 + own
    }
}

/// Measures distances between points of a space.
#[derive(Debug, Clone)]
pub(super) struct Metric {
    is_ordered: Vec<bool>,
}

impl Metric {
    pub(super) fn of(space: &Space) -> Self {
        Self { is_ordered: space.domains.values().map(|domain| domain.is_ordered()).collect() }
    }

    /// The squared distance along each axis. An inactive number lies beside the middle of its range, so
    /// that the distance is Euclidean.
    pub(super) fn squares(&self, a: &[f64], b: &[f64]) -> impl Iterator<Item = f64> {
        self.is_ordered.iter().zip(a).zip(b).map(|((is_ordered, a), b)| {
            let square = (a - b) * (a - b);
            match (*is_ordered, square.is_nan()) {
                (true, false) => square,
                _ if a == b || a.is_nan() && b.is_nan() => 0.0,
                (true, true) => MISMATCH + (a.max(*b) - 0.5) * (a.max(*b) - 0.5),
                (false, _) => MISMATCH,
            }
        })
    }
}

/// The distinct values of progress among some observations.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Levels(pub(super) Vec<f64>);

impl Levels {
    /// The index of a value, which is added if it is new.
    pub(super) fn index_of(&mut self, progress: f64) -> usize {
        self.0.iter().position(|level| *level == progress).unwrap_or_else(|| {
            self.0.push(progress);
            self.0.len() - 1
        })
    }

    /// The terms between `progress` and each level.
    pub(super) fn terms(&self, kernel: &Hyperparameters, progress: f64) -> Vec<ProgressTerms> {
        self.0.iter().map(|level| kernel.between_progress(progress, *level)).collect()
    }
}

/// The posterior process.
pub(super) struct CurveModel<'a> {
    kernel: Hyperparameters,
    metric: Metric,
    points: Vec<&'a [f64]>,
    levels: Levels,
    /// The trial and level of each row of the factor: observations, then running trials.
    rows: Vec<(usize, usize)>,
    factor: LowerTriangular,
    /// The weights of the observations in the posterior mean.
    weights: Vec<f64>,
}

impl<'a> CurveModel<'a> {
    /// Conditions on the observations. A running trial is assumed to reach the posterior mean at its next
    /// progress, which only lowers the variance around it.
    pub(super) fn new(
        space: &Space,
        kernel: &Hyperparameters,
        points: Vec<&'a [f64]>,
        observations: &[Observation],
        running: impl Iterator<Item = (usize, f64)>,
    ) -> Self {
        let mut levels = Levels::default();
        let observed = observations.iter().map(|it| (it.trial, it.progress));
        let inputs: Vec<_> =
            observed.chain(running).map(|(trial, at)| (trial, levels.index_of(at))).collect();
        let terms: Vec<_> = levels.0.iter().map(|at| levels.terms(kernel, *at)).collect();
        let mut model = Self {
            kernel: kernel.clone(),
            metric: Metric::of(space),
            points,
            levels,
            rows: Vec::new(),
            factor: LowerTriangular::default(),
            weights: Vec::new(),
        };
        let mut residuals = Vec::new();
        let (observed, running) = inputs.split_at(observations.len());
        for (input, observation) in observed.iter().zip(observations) {
            if model.extend(*input, &terms[input.1]) {
                residuals.push(observation.value - PRIOR_TREND * observation.progress);
            }
        }
        model.weights = model.factor.solve_transposed(model.factor.solve(&residuals));
        for input in running {
            model.extend(*input, &terms[input.1]);
        }
        model
    }

    /// Adds a row to the factor; false if rounding prevents that.
    fn extend(&mut self, (trial, level): (usize, usize), terms: &[ProgressTerms]) -> bool {
        let mut row = self.covariances(self.points[trial], Some(trial), terms);
        let own = self.kernel.covariance(self.kernel.config_variance, &terms[level], true);
        row.push(own + self.kernel.noise_variance + JITTER);
        self.factor.extend(&row).map(|()| self.rows.push((trial, level))).is_some()
    }

    fn covariances(
        &self,
        point: &[f64],
        trial: Option<usize>,
        terms: &[ProgressTerms],
    ) -> Vec<f64> {
        let mut covariances = Vec::with_capacity(self.rows.len() + 1);
        let mut squares = Vec::with_capacity(point.len());
        for curve in self.rows.chunk_by(|a, b| a.0 == b.0) {
            squares.clear();
            squares.extend(self.metric.squares(point, self.points[curve[0].0]));
            let (configs, _) = self.kernel.between_configs(&squares);
            covariances.extend(curve.iter().map(|(other, level)| {
                self.kernel.covariance(configs, &terms[*level], Some(*other) == trial)
            }));
        }
        covariances
    }

    fn mean_of(&self, covariances: &[f64], progress: f64) -> f64 {
        PRIOR_TREND * progress + dot(&covariances[..self.weights.len()], &self.weights)
    }

    /// The expected score of an existing trial.
    pub(super) fn mean(&self, trial: usize, progress: f64) -> f64 {
        let terms = self.levels.terms(&self.kernel, progress);
        self.mean_of(&self.covariances(self.points[trial], Some(trial), &terms), progress)
    }

    /// The score of a new trial.
    pub(super) fn posterior(&self, point: &[f64], progress: f64) -> Posterior {
        let covariances = self.covariances(point, None, &self.levels.terms(&self.kernel, progress));
        let solved = self.factor.solve(&covariances);
        let terms = self.kernel.between_progress(progress, progress);
        let prior = self.kernel.covariance(self.kernel.config_variance, &terms, true);
        let sigma = libm::sqrt((prior - dot(&solved, &solved)).max(JITTER));
        Posterior { mean: self.mean_of(&covariances, progress), sigma }
    }
}
