//! The acquisition function: LogEI or log EHVI, plus the log probability of feasibility.

use super::fit::{Hyperparameters, Prior};
use super::hypervolume::HypervolumeImprovement;
use super::kernel::Axis;
use super::log_ei::{log_ei, log_normal_cdf};
use super::model::{GaussianProcess, Posterior};
use super::training_data::{Observations, TrainingData};
use super::warp::Warp;
use crate::search::LinearModel;
use crate::search::linear::add_scaled;
use crate::space::Point;

/// The feasibility threshold: halfway between feasible trials, 0, and the lowest infeasibility,
/// 0.5.
const FEASIBLE_MAX: f64 = 0.25;
/// The fewest results to fit a model to.
const RESULTS_MIN: usize = 2;

/// A failed trial counts as a result at this quantile of the costs. Otherwise a trend that leads into
/// divergence promises more there than any probability of failure outweighs.
const FAILED_QUANTILE: f64 = 0.8;
/// The minimum noise of the feasibility model, which would otherwise overshoot at the boundary.
const FEASIBILITY_NOISE_MIN: f64 = 0.1;

/// Constrained LogEI: the logarithm of the expected improvement times the probability of
/// feasibility.
pub(super) struct Acquisition {
    /// The cost model, and the incumbent: the lowest posterior mean at a feasible or pending point.
    objective: Option<(GaussianProcess, f64)>,
    /// Takes the place of `objective` for two objectives.
    hypervolume: Option<HypervolumeImprovement>,
    /// The infeasibility model, and the threshold above which a point is infeasible.
    feasibility: Option<(GaussianProcess, f64)>,
    pub(super) bonus: Option<LinearModel>,
}

impl Acquisition {
    /// Fits the models; `None` if the data is uninformative.
    pub(super) fn new(axes: &[Axis], data: &TrainingData) -> Option<Self> {
        let has_results = data.costs.points.len() >= RESULTS_MIN && data.feasible.contains(&true);
        let (objective, hypervolume) = match &data.objectives {
            _ if !has_results => (None, None),
            None => (Some(fit_objective(axes, data)), None),
            Some(objectives) => (None, Some(fit_hypervolume(axes, data, objectives))),
        };
        let feasibility = fit_feasibility(axes, data);
        (has_results || feasibility.is_some()).then_some(Self {
            objective,
            hypervolume,
            feasibility,
            bonus: None,
        })
    }

    /// Switches to pure exploration: feasible points score higher the more uncertain they are.
    pub(super) fn into_exploration(self, axes: &[Axis], data: &TrainingData) -> Self {
        let points = data.infeasibility.points.iter().chain(&data.pending).cloned();
        let points: Vec<Point> = points.collect();
        let observations = Observations { outputs: vec![0.0; points.len()], points };
        let model =
            GaussianProcess::new(axes, &Hyperparameters::prior_mode(axes.len()), &observations);
        Self { objective: Some((model, 0.0)), hypervolume: None, ..self }
    }

    pub(super) fn value_at(&self, point: &[f64]) -> f64 {
        let improvement =
            self.objective.as_ref().map(|(model, best)| log_ei(*best, model.predict(point)).0);
        let improvement =
            improvement.or_else(|| Some(self.hypervolume.as_ref()?.log_value_at(point)));
        let log_feasible = self
            .feasibility
            .as_ref()
            .map(|(model, limit)| log_probability_below(*limit, model.predict(point)).0);
        let score = improvement.unwrap_or_default() + log_feasible.unwrap_or_default();
        self.bonus.as_ref().map_or(score, |bonus| score + bonus.at(point))
    }

    /// The acquisition value and its gradient.
    pub(super) fn value_and_gradient_at(&self, point: &[f64]) -> (f64, Vec<f64>) {
        let (mut score, mut gradient) = match &self.hypervolume {
            Some(hypervolume) => hypervolume.log_value_and_gradient_at(point),
            None => (0.0, vec![0.0; point.len()]),
        };
        let mut take = |(value, gradient): (f64, (f64, f64))| {
            score += value;
            gradient
        };
        if let Some((model, best)) = &self.objective {
            let term = model.gradient_at(point, |posterior| take(log_ei(*best, posterior)));
            add_scaled(&mut gradient, 1.0, &term);
        }
        if let Some((model, limit)) = &self.feasibility {
            let term = model
                .gradient_at(point, |posterior| take(log_probability_below(*limit, posterior)));
            add_scaled(&mut gradient, 1.0, &term);
        }
        if let Some(bonus) = &self.bonus {
            score += bonus.at(point);
            bonus.add_gradient(&mut gradient);
        }
        (score, gradient)
    }
}

/// A model of `outputs`, one for each measured point, and its output warping.
fn fit_costs(axes: &[Axis], data: &TrainingData, outputs: &[f64]) -> (GaussianProcess, Warp) {
    let mut observations =
        Observations { points: data.costs.points.clone(), outputs: outputs.to_vec() };
    let mut sorted = outputs.to_vec();
    sorted.sort_by(f64::total_cmp);
    // At least 1, the median, also where most results tie for the best.
    let poor = sorted[((sorted.len() - 1) as f64 * FAILED_QUANTILE) as usize].max(1.0);
    for point in &data.failed {
        observations.push(point.clone(), poor);
    }
    let settings = Hyperparameters::fit(axes, &observations, true, Prior::SMOOTH);
    let mut model = GaussianProcess::new(axes, &settings, &observations);
    for point in &data.pending {
        model.add(point);
    }
    (model, settings.warp)
}

/// The feasible and the pending points, at full fidelity.
fn incumbents(data: &TrainingData) -> impl Iterator<Item = Point> {
    let feasible =
        data.costs.points.iter().zip(&data.feasible).filter(|(_, is_usable)| **is_usable);
    feasible.map(|(point, _)| point).chain(&data.pending).map(|point| {
        let mut point = point.clone();
        if data.has_epochs {
            point.pop();
            point.push(1.0);
        }
        point
    })
}

fn fit_objective(axes: &[Axis], data: &TrainingData) -> (GaussianProcess, f64) {
    let (model, _) = fit_costs(axes, data, &data.costs.outputs);
    let best = incumbents(data).map(|point| model.mean_at(&point)).fold(f64::INFINITY, f64::min);
    (model, best)
}

fn fit_hypervolume(
    axes: &[Axis],
    data: &TrainingData,
    objectives: &[Vec<f64>; 2],
) -> HypervolumeImprovement {
    let models = objectives.each_ref().map(|outputs| fit_costs(axes, data, outputs));
    HypervolumeImprovement::new(models, incumbents(data))
}

fn fit_feasibility(axes: &[Axis], data: &TrainingData) -> Option<(GaussianProcess, f64)> {
    let faults = &data.infeasibility;
    if faults.points.len() < RESULTS_MIN || faults.is_flat() {
        return None;
    }
    let mut settings = Hyperparameters::fit(axes, faults, false, Prior::SMOOTH);
    if !data.failed.is_empty() {
        settings.noise = settings.noise.max(FEASIBILITY_NOISE_MIN);
    }
    Some((GaussianProcess::new(axes, &settings, faults), settings.warp.apply(FEASIBLE_MAX)))
}

/// The log probability that the output is below `limit`, and its derivatives with respect to the
/// mean and standard deviation.
fn log_probability_below(limit: f64, posterior: Posterior) -> (f64, (f64, f64)) {
    let sigma = posterior.sigma.max(1e-6);
    let z = (limit - posterior.mean) / sigma;
    let (log, gradient) = log_normal_cdf(z);
    (log, (-gradient / sigma, -gradient * z / sigma))
}
