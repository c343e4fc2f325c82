//! The expected hypervolume improvement (EHVI) of two objectives, in closed form (Emmerich et al.,
//! "A multicriteria generalization of Bayesian global optimization", 2016).
//!
//! The area that the Pareto front does not dominate is cut into strips. The objectives' models are
//! independent, so a point's expected gain in a strip is a product of expected improvements.

use super::model::{GaussianProcess, Posterior};
use super::warp::Warp;
use crate::search::linear::add_scaled;
use crate::space::Point;
use std::f64::consts::{SQRT_2, TAU};

/// The reference point is at least at this normalised cost, of which the median result has 1.
const REFERENCE_MIN: f64 = 1.5;

/// How far the reference point lies beyond the ends of the front, so that those count too.
const REFERENCE_MARGIN: f64 = 1.1;

/// Keeps the logarithm finite.
const EHVI_MIN: f64 = 1e-300;

/// A value, and its derivatives with respect to a posterior's mean and standard deviation.
type Differentiated = [f64; 3];

/// EHVI over a fixed front, in the objectives' own scales.
pub(super) struct HypervolumeImprovement {
    models: [(GaussianProcess, Warp); 2],
    /// The upper corner of each strip, by increasing first cost. A strip starts where the one before ends.
    corners: Vec<[f64; 2]>,
}

impl HypervolumeImprovement {
    /// The front is that of the models' predictions at `incumbents`.
    pub(super) fn new(
        models: [(GaussianProcess, Warp); 2],
        incumbents: impl Iterator<Item = Point>,
    ) -> Self {
        let predict = |point: Point| {
            models.each_ref().map(|(model, warp)| warp.invert(model.mean_at(&point)))
        };
        let corners = corners(incumbents.map(predict).collect());
        Self { models, corners }
    }

    pub(super) fn log_value_at(&self, point: &[f64]) -> f64 {
        libm::log(self.evaluate(point)[0][0].max(EHVI_MIN))
    }

    pub(super) fn log_value_and_gradient_at(&self, point: &[f64]) -> (f64, Vec<f64>) {
        let by_objective = self.evaluate(point);
        let value = by_objective[0][0].max(EHVI_MIN);
        let mut gradient = vec![0.0; point.len()];
        for ((model, _), [_, d_mean, d_sigma]) in self.models.iter().zip(by_objective) {
            let term = model.gradient_at(point, |_| (d_mean / value, d_sigma / value));
            add_scaled(&mut gradient, 1.0, &term);
        }
        (libm::log(value), gradient)
    }

    /// EHVI, differentiated by the posterior of each objective.
    fn evaluate(&self, point: &[f64]) -> [Differentiated; 2] {
        let [first, second] =
            self.models.each_ref().map(|(model, warp)| (model.predict(point), *warp));
        let mut sums = [[0.0; 3]; 2];
        let mut before = [0.0; 3];
        for corner in &self.corners {
            let through = improvement_below(corner[0], first.0, first.1);
            let width: Differentiated = std::array::from_fn(|index| through[index] - before[index]);
            let height = improvement_below(corner[1], second.0, second.1);
            add_scaled(&mut sums[0], height[0], &width);
            add_scaled(&mut sums[1], width[0], &height);
            before = through;
        }
        sums
    }
}

/// The strips' corners for the front of these costs.
fn corners(mut costs: Vec<[f64; 2]>) -> Vec<[f64; 2]> {
    costs.sort_by(|a, b| a[0].total_cmp(&b[0]).then(a[1].total_cmp(&b[1])));
    costs.dedup_by(|later, kept| later[1] >= kept[1]);
    let reference = |objective: usize| {
        REFERENCE_MARGIN * costs.iter().map(|cost| cost[objective]).fold(REFERENCE_MIN, f64::max)
    };
    let rights = costs.iter().map(|cost| cost[0]).chain([reference(0)]);
    let tops = [reference(1)].into_iter().chain(costs.iter().map(|cost| cost[1]));
    rights.zip(tops).map(<[f64; 2]>::from).collect()
}

/// The expected improvement of an unwarped cost below `limit`. The warped cost is normal, so this one
/// is a shifted log-normal.
fn improvement_below(limit: f64, posterior: Posterior, warp: Warp) -> Differentiated {
    let Posterior { mean, sigma } = posterior;
    let shifted_limit = 1.0 + warp.strength() * limit;
    if shifted_limit <= 0.0 {
        return [0.0; 3];
    }
    let cdf = |z: f64| 0.5 * libm::erfc(-z / SQRT_2);
    let z = (libm::log(shifted_limit) - mean) / sigma;
    let partial_mean = libm::exp(mean + 0.5 * sigma * sigma + libm::log(cdf(z - sigma)));
    let density = libm::exp(-0.5 * z * z) / libm::sqrt(TAU);
    let value = (shifted_limit * cdf(z) - partial_mean).max(0.0);
    [value, -partial_mean, shifted_limit * density - sigma * partial_mean]
        .map(|term| term / warp.strength())
}

#[cfg(test)]
mod tests {
    use super::super::fit::Hyperparameters;
    use super::super::kernel::Axis;
    use super::super::training_data::Observations;
    use super::*;
    use crate::random::Random;
    use crate::search::pareto::hypervolume;

    const FRONT: [[f64; 2]; 3] = [[0.0, 2.0], [0.5, 0.6], [1.5, 0.0]];

    fn improvement() -> HypervolumeImprovement {
        let points = vec![vec![0.1], vec![0.5], vec![0.9]];
        let settings = Hyperparameters::prior_mode(1);
        let model = |objective: usize| {
            let outputs = FRONT.iter().map(|cost| cost[objective]).collect();
            let observations = Observations { points: points.clone(), outputs };
            (GaussianProcess::new(&[Axis::Numeric], &settings, &observations), settings.warp)
        };
        HypervolumeImprovement::new([model(0), model(1)], points.iter().cloned())
    }

    #[test]
    fn the_closed_form_matches_sampling() {
        let improvement = improvement();
        let front = FRONT.map(Vec::from);
        let reference = [1.5 * REFERENCE_MARGIN, 2.0 * REFERENCE_MARGIN];
        let mut rng = Random::new(1);
        let mut gain = || {
            let sample = improvement.models.iter().map(|(model, warp)| {
                let Posterior { mean, sigma } = model.predict(&[0.3]);
                warp.invert(mean + sigma * rng.normal())
            });
            let with_sample = [front.as_slice(), &[sample.collect()]].concat();
            hypervolume(&with_sample, &reference) - hypervolume(&front, &reference)
        };
        let sampled = (0..20_000).map(|_| gain()).sum::<f64>() / 20_000.0;
        let exact = libm::exp(improvement.log_value_at(&[0.3]));
        assert!((sampled / exact - 1.0).abs() < 0.03, "{sampled} {exact}");
    }

    #[test]
    fn the_gradient_matches_finite_differences() {
        let improvement = improvement();
        let (_, gradient) = improvement.log_value_and_gradient_at(&[0.37]);
        let numeric = (improvement.log_value_at(&[0.37 + 1e-6])
            - improvement.log_value_at(&[0.37 - 1e-6]))
            / 2e-6;
        assert!((gradient[0] - numeric).abs() < 1e-4 * numeric.abs(), "{gradient:?} {numeric}");
    }
}
