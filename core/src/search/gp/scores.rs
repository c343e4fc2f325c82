//! The acquisition function: LogEI plus the log probability of feasibility.

use super::fit::{Prior, Settings};
use super::improvement::{log_improvement, log_probability};
use super::kernel::Axis;
use super::known::{Knowledge, Known};
use super::model::{Expected, Model};
use crate::search::linear::add;
use crate::space::Point;

/// The feasibility threshold: halfway between feasible trials, 0, and the lowest infeasibility,
/// 0.5.
const USABLE_MAX: f64 = 0.25;
/// The fewest results to fit a model to.
const RESULTS_MIN: usize = 2;

/// A failed trial counts as a result at this quantile of the costs. Otherwise a trend that leads into
/// divergence promises more there than any probability of failure outweighs.
const FAILED_QUANTILE: f64 = 0.8;
/// The minimum noise of the feasibility model, which would otherwise overshoot at the boundary.
const FAULT_NOISE: f64 = 0.1;

/// Constrained LogEI: the logarithm of the expected improvement times the probability of
/// feasibility.
pub(super) struct Scores {
    /// The cost model, and the incumbent: the lowest posterior mean at a feasible or pending point.
    objective: Option<(Model, f64)>,
    /// The infeasibility model, and the threshold above which a point is infeasible.
    faults: Option<(Model, f64)>,
}

impl Scores {
    /// Fits the models; `None` if the data is uninformative.
    pub(super) fn new(axes: &[Axis], knowledge: &Knowledge) -> Option<Self> {
        let objective = objective(axes, knowledge);
        let faults = faults(axes, knowledge);
        (objective.is_some() || faults.is_some()).then_some(Self { objective, faults })
    }

    /// Switches to pure exploration: feasible points score higher the more uncertain they are.
    pub(super) fn by_distance(self, axes: &[Axis], knowledge: &Knowledge) -> Self {
        let points = knowledge.faults.points.iter().chain(&knowledge.pending).cloned();
        let points: Vec<Point> = points.collect();
        let known = Known { outputs: vec![0.0; points.len()], points };
        let model = Model::new(axes, &Settings::usual(axes.len()), &known);
        Self { objective: Some((model, 0.0)), ..self }
    }

    pub(super) fn at(&self, point: &[f64]) -> f64 {
        let gain =
            self.objective.as_ref().map(|(model, best)| log_improvement(*best, model.at(point)).0);
        let usable =
            self.faults.as_ref().map(|(model, limit)| log_usable(*limit, model.at(point)).0);
        gain.unwrap_or_default() + usable.unwrap_or_default()
    }

    /// The acquisition value and its gradient.
    pub(super) fn slope_at(&self, point: &[f64]) -> (f64, Vec<f64>) {
        let mut score = 0.0;
        let mut slope = vec![0.0; point.len()];
        let mut take = |(value, slope): (f64, (f64, f64))| {
            score += value;
            slope
        };
        if let Some((model, best)) = &self.objective {
            let more = model.slope_at(point, |at| take(log_improvement(*best, at)));
            add(&mut slope, 1.0, &more);
        }
        if let Some((model, limit)) = &self.faults {
            let more = model.slope_at(point, |at| take(log_usable(*limit, at)));
            add(&mut slope, 1.0, &more);
        }
        (score, slope)
    }
}

fn prior(knowledge: &Knowledge) -> Prior {
    if knowledge.is_legacy { Prior::WIDE } else { Prior::SMOOTH }
}

fn objective(axes: &[Axis], knowledge: &Knowledge) -> Option<(Model, f64)> {
    let costs = &knowledge.costs;
    if costs.points.len() < RESULTS_MIN || !knowledge.usable.contains(&true) {
        return None;
    }
    let mut known = costs.clone();
    let mut failed = knowledge.failed.as_slice();
    if !knowledge.is_legacy {
        let mut sorted = costs.outputs.clone();
        sorted.sort_by(f64::total_cmp);
        // At least 1, the median, also where most results tie for the best.
        let poor = sorted[((sorted.len() - 1) as f64 * FAILED_QUANTILE) as usize].max(1.0);
        for point in std::mem::take(&mut failed).iter() {
            known.push(point.clone(), poor);
        }
    }
    let mut model =
        Model::new(axes, &Settings::learned(axes, &known, true, prior(knowledge)), &known);
    for point in failed.iter().chain(&knowledge.pending) {
        model.add(point);
    }
    let measured = costs.points.iter().zip(&knowledge.usable).filter(|(_, is_usable)| **is_usable);
    let points = measured.map(|(point, _)| point).chain(&knowledge.pending);
    let expected = |point: &Point| {
        let mut point = point.clone();
        if knowledge.has_epochs {
            // Predict at full fidelity.
            point.pop();
            point.push(1.0);
        }
        model.mean_at(&point)
    };
    let best = points.map(expected).fold(f64::INFINITY, f64::min);
    Some((model, best))
}

fn faults(axes: &[Axis], knowledge: &Knowledge) -> Option<(Model, f64)> {
    let faults = &knowledge.faults;
    if faults.points.len() < RESULTS_MIN || faults.is_flat() {
        return None;
    }
    let mut settings = Settings::learned(axes, faults, false, prior(knowledge));
    if !knowledge.is_legacy && !knowledge.failed.is_empty() {
        settings.noise = settings.noise.max(FAULT_NOISE);
    }
    Some((Model::new(axes, &settings, faults), settings.warp.bend(USABLE_MAX)))
}

/// The log probability that the output is below `limit`, and its derivatives with respect to the
/// mean and standard deviation.
fn log_usable(limit: f64, expected: Expected) -> (f64, (f64, f64)) {
    let deviation = expected.deviation.max(1e-6);
    let depth = (limit - expected.mean) / deviation;
    let (log, slope) = log_probability(depth);
    (log, (-slope / deviation, -slope * depth / deviation))
}
