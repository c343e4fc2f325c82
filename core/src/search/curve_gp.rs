//! Bayesian optimisation on learning curves. One Gaussian process over configuration and epoch (cf.
//! Swersky et al., "Freeze-thaw Bayesian optimization", 2014) learns from every rung that a trial
//! reaches. It ranks candidates that are drawn around the best trials, by their expected improvement.

mod fit;
mod model;
mod observations;

pub(crate) use observations::Observation;

use super::gp::log_ei;
use super::seen::ProposedPoints;
use super::{Ask, History, LinearModel, Sampler};
use crate::random::Random;
use crate::space::{Domain, Point, Space};
use crate::value::Config;
use model::{CurveModel, Hyperparameters};

/// The size of the initial design if its trials cost only their first rung.
const DESIGN: usize = 20;
/// With more hyperparameters, the observations do not determine the length scales.
const PARAMETERS_MAX: usize = 32;

/// The most observations that the model is conditioned on, and that its hyperparameters are fitted to.
const CONDITIONED_MAX: usize = 112;
const FITTED_MAX: usize = 64;
/// The most running trials that it is conditioned on.
const RUNNING_MAX: usize = 64;

const CANDIDATES: usize = 64;
/// The most draws for each candidate, in case some are duplicates or violate constraints.
const DRAWS_PER_CANDIDATE: usize = 8;
/// Candidates are drawn around the best trial in this many, and around at least `PARENTS_MIN`.
const PARENT_DIVISOR: usize = 8;
const PARENTS_MIN: usize = 3;
/// The standard deviation of such a draw, as a share of each range.
const SPREAD: f64 = 0.3;
/// The probability that it keeps a category.
const KEEP_CATEGORY: f64 = 0.6;

/// Candidates are compared at this progress at the latest. Few trials get further, so the model knows
/// little about how configurations differ there.
const TARGET_PROGRESS: f64 = 0.85;
/// A candidate must improve on this many of the best trials at that same progress. Compared with their final
/// results, every candidate would be far behind, and only its uncertainty would count.
const LEADERS: usize = 8;
/// Under a deadline, the score is the expected improvement divided by this power of the training time.
const COST_EXPONENT: f64 = 0.25;

/// What a proposal knows of the trials' curves.
#[derive(Debug, Clone, Default)]
pub(crate) struct Curves {
    /// In the order of the trials, and of each trial's epochs.
    pub(crate) observations: Vec<Observation>,
    /// The index in the history of each running trial, and the progress at its next result.
    pub(crate) running: Vec<(usize, f64)>,
    pub(crate) scale: ProgressScale,
    pub(crate) deadline: Option<Deadline>,
    /// Most trials end at their first rung, so the initial design is cheap.
    pub(crate) is_multi_fidelity: bool,
}

/// The time that is left for a new trial.
#[derive(Debug, Clone)]
pub(crate) struct Deadline {
    pub(crate) millis_left: f64,
    /// Predicts the logarithm of a configuration's milliseconds per epoch.
    pub(crate) epoch_time: LinearModel,
}

/// Maps epochs to progress, which is logarithmic: 0 at the first rung and 1 at the end of training.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct ProgressScale {
    pub(crate) first: f64,
    pub(crate) last: f64,
}

impl ProgressScale {
    /// Rounded, so that the model has few distinct values to compare.
    pub(crate) fn at(self, epoch: f64) -> f64 {
        let progress = libm::log(epoch / self.first) / libm::log(self.last / self.first);
        if epoch >= self.last { 1.0 } else { libm::round(progress.max(0.0) * 24.0) / 24.0 }
    }
}

/// Builds the sampler of each proposal. Its only state is a cache of the last fit.
#[derive(Debug, Default)]
pub(crate) struct CurveGp {
    last_fit: Option<(fit::Sample, Hyperparameters)>,
}

impl CurveGp {
    /// Whether it suits a space.
    pub(crate) fn suits(space: &Space) -> bool {
        (1..=PARAMETERS_MAX).contains(&space.len())
    }

    /// The sampler for these curves, whose trials are those of `history`.
    pub(crate) fn sampler<'a>(
        &mut self,
        space: &Space,
        history: &'a History,
        curves: &'a Curves,
    ) -> CurveSampler<'a> {
        let points: Vec<&[f64]> = history.all().map(|(point, _)| point).collect();
        let mut sampler =
            CurveSampler { curves, model: None, parents: Vec::new(), incumbent: f64::INFINITY };
        let is_in_design =
            history.is_in_initial_design() || curves.is_multi_fidelity && points.len() < DESIGN;
        if is_in_design || curves.observations.len() < PARENTS_MIN {
            return sampler;
        }
        let sample = fit::Sample::of(space, &points, &curves.observations);
        self.last_fit.take_if(|(fitted, _)| *fitted != sample);
        let (_, hyperparameters) = self.last_fit.get_or_insert_with(|| {
            let hyperparameters = sample.fit();
            (sample, hyperparameters)
        });
        let scored = observations::normal_scores(&curves.observations);
        let ranked = observations::by_trial(&scored);
        let parents = ranked.iter().take((ranked.len() / PARENT_DIVISOR).max(PARENTS_MIN));
        sampler.parents = parents.map(|curve| points[curve[0].trial]).collect();
        let leaders: Vec<usize> = ranked.iter().take(LEADERS).map(|curve| curve[0].trial).collect();
        let selected = observations::select(ranked, CONDITIONED_MAX);
        let running = curves.running.iter().rev().take(RUNNING_MAX).copied();
        let model = CurveModel::new(space, hyperparameters, points, &selected, running);
        let expected = leaders.into_iter().map(|trial| model.mean(trial, TARGET_PROGRESS));
        sampler.incumbent = expected.fold(f64::INFINITY, f64::min);
        sampler.model = Some(model);
        sampler
    }
}

/// The model of one proposal.
pub(crate) struct CurveSampler<'a> {
    curves: &'a Curves,
    /// `None` in the initial design.
    model: Option<CurveModel<'a>>,
    parents: Vec<&'a [f64]>,
    /// The best expected score of an existing trial at the target progress.
    incumbent: f64,
}

impl CurveSampler<'_> {
    fn acquisition(&self, model: &CurveModel<'_>, point: &[f64]) -> f64 {
        let scale = self.curves.scale;
        let (mut progress, mut log_cost) = (TARGET_PROGRESS, 0.0);
        if let Some(deadline) = &self.curves.deadline {
            let millis = libm::exp(deadline.epoch_time.at(point));
            let epochs = libm::floor(deadline.millis_left / millis).clamp(1.0, scale.last);
            (progress, log_cost) = (progress.min(scale.at(epochs)), libm::log(epochs * millis));
        }
        log_ei(self.incumbent, model.posterior(point, progress)).0 - COST_EXPONENT * log_cost
    }
}

impl Sampler for CurveSampler<'_> {
    fn propose(&self, ask: &Ask<'_>) -> Option<Config> {
        let seen = ProposedPoints::of(ask.history);
        let Some(model) = &self.model else { return seen.fresh_or_repeat(ask) };
        let mut rng = ask.rng("curve");
        let draws = (0..CANDIDATES * DRAWS_PER_CANDIDATE).map(|_| {
            let parent = rng.pick(&self.parents);
            let axes = ask.space.domains.values().zip(parent);
            axes.map(|(domain, centre)| draw_near(domain, *centre, &mut rng)).collect::<Point>()
        });
        let candidates = draws.map(|point| (ask.snapped(&point), point));
        let candidates =
            candidates.filter(|(snapped, point)| !seen.has(snapped) && ask.permits(point));
        let scored = candidates
            .take(CANDIDATES)
            .map(|(snapped, point)| (self.acquisition(model, &snapped), point));
        match scored.max_by(|a, b| a.0.total_cmp(&b.0)) {
            Some((_, point)) => Some(ask.space.config_at(&point)),
            None => seen.fresh_or_repeat(ask),
        }
    }

    fn learns(&self) -> bool {
        true
    }
}

/// A truncated normal draw, or a uniform one for another category or a parameter that was inactive.
fn draw_near(domain: &Domain, centre: f64, rng: &mut Random) -> f64 {
    if centre.is_nan() {
        return rng.uniform();
    }
    if !domain.is_ordered() {
        return if rng.bernoulli(KEEP_CATEGORY) { centre } else { rng.uniform() };
    }
    loop {
        let unit = centre + SPREAD * rng.normal();
        if (0.0..1.0).contains(&unit) {
            return unit;
        }
    }
}
