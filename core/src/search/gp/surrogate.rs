//! The GP as a regression model of a study's results over the whole space, for analysis.

use super::fit::{Hyperparameters, Prior};
use super::kernel::Axis;
use super::model::GaussianProcess;
use super::training_data::{Observations, TrainingData};
use crate::space::{Point, Space};

/// The range of the GP's outputs, on which its fixed warp is linear to half a percent. A fitted warp
/// models the best region well, but the variance comes from the others.
const OUTPUT_RANGE: f64 = 0.01;

/// A GP that predicts costs in their own units.
pub(in crate::search) struct Surrogate {
    model: GaussianProcess,
    lowest: f64,
    /// The cost of one unit of output.
    scale: f64,
}

impl Surrogate {
    /// Fits finite costs. Its hyperparameters are chosen on the first results.
    pub(in crate::search) fn fit(space: &Space, results: &[(&Point, f64)]) -> Self {
        let costs = || results.iter().map(|result| result.1);
        let lowest = costs().fold(f64::INFINITY, f64::min);
        let range = costs().fold(lowest, f64::max) - lowest;
        let scale = if range > 0.0 { range / OUTPUT_RANGE } else { 1.0 };
        let mut observations = Observations::default();
        for (point, cost) in results {
            observations.push((*point).clone(), (cost - lowest) / scale);
        }
        let data = TrainingData { infeasibility: observations, ..TrainingData::default() };
        let (axes, observations) = (Axis::of(space, &data), &data.infeasibility);
        let fitted = Hyperparameters::fit(&axes, observations, false, Prior::SMOOTH);
        Self { model: GaussianProcess::new(&axes, &fitted, observations), lowest, scale }
    }

    /// The posterior mean.
    pub(in crate::search) fn predict(&self, point: &[f64]) -> f64 {
        self.lowest + self.scale * self.model.mean_at(point)
    }
}
