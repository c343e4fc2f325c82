//! A Parzen estimator: a kernel density estimate over the unit cube.

use super::kernels::Kernels;
use super::split::Weighted;
use crate::random::Random;
use crate::space::{Point, Space};

/// The weight of the uniform prior, in trials.
const PRIOR_WEIGHT: f64 = 1.0;
/// Kernels whose log density is this far below the highest are skipped.
const LOG_CUTOFF: f64 = 30.0;

/// A mixture of one kernel for each point and a uniform prior. Each kernel is a product over the
/// coordinates, and is uniform in those that are inactive in its point. So trials in one branch of
/// a conditional space say nothing about another's parameters, while all trials together show which
/// branch is good.
pub(super) struct Density {
    /// The mixture weights; the last is the prior's.
    weights: Vec<f64>,
    axes: Vec<Kernels>,
}

impl Density {
    /// Needs at least one point. `widening` multiplies the bandwidths.
    pub(super) fn new(space: &Space, points: &Weighted<'_>, widening: f64) -> Self {
        let axis = |(at, domain)| {
            let coordinates = points.iter().map(|(point, _)| point[at]).collect();
            Kernels::new(domain, coordinates, space.len(), widening)
        };
        let axes = space.domains.values().enumerate().map(axis).collect();
        let weights = points.iter().map(|(_, weight)| *weight).chain([PRIOR_WEIGHT]).collect();
        Self { weights, axes }
    }

    /// The logarithm of the density at each of these points.
    pub(super) fn log_densities(&self, points: &[Point]) -> Vec<f64> {
        let mut logs = vec![vec![0.0; self.weights.len()]; points.len()];
        for (at, axis) in self.axes.iter().enumerate() {
            for (point, logs) in
                points.iter().zip(&mut logs).filter(|(point, _)| !point[at].is_nan())
            {
                axis.add_log_densities(point[at], logs);
            }
        }
        logs.iter().map(|logs| self.log_sum_exp(logs)).collect()
    }

    fn log_sum_exp(&self, logs: &[f64]) -> f64 {
        let max = logs.iter().copied().fold(0.0, f64::max);
        let near = logs.iter().zip(&self.weights).filter(|(log, _)| **log > max - LOG_CUTOFF);
        let sum: f64 = near.map(|(log, weight)| weight * libm::exp(log - max)).sum();
        max + libm::log(sum / self.weights.iter().sum::<f64>())
    }

    /// Samples a point.
    pub(super) fn draw(&self, rng: &mut Random) -> Point {
        let mut remaining = rng.uniform() * self.weights.iter().sum::<f64>();
        let is_reached = |weight: &f64| {
            remaining -= weight;
            remaining < 0.0
        };
        let kernel = self.weights.iter().position(is_reached).unwrap_or(self.weights.len() - 1);
        self.axes.iter().map(|axis| axis.draw(kernel, rng)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::space::{Domain, Scale};

    fn space() -> Space {
        let float = Domain::Float { low: 0.0, high: 1.0, scale: Scale::Linear, points: None };
        let categories = Domain::Choice(vec!["x".into(), "y".into(), "z".into()]);
        Space::from([("a", float), ("b", categories)])
    }

    #[test]
    fn the_density_integrates_to_one() {
        let points: [&[f64]; 4] =
            [&[0.01, 0.5], &[0.4, f64::NAN], &[f64::NAN, 0.5], &[0.97, 1.0 / 6.0]];
        let weighted = points.into_iter().zip([1.0, 0.2, 3.0, 1.0]).collect();
        let density = Density::new(&space(), &weighted, 1.0);
        let cells = (0..3000)
            .map(|at| vec![(f64::from(at / 3) + 0.5) / 1000.0, (f64::from(at % 3) + 0.5) / 3.0]);
        let logs = density.log_densities(&cells.collect::<Vec<Point>>());
        let whole = logs.into_iter().map(libm::exp).sum::<f64>() / 3000.0;
        assert!((whole - 1.0).abs() < 1e-3, "{whole}");
        // Also when the second parameter is inactive.
        let line = (0..1000).map(|at| vec![(f64::from(at) + 0.5) / 1000.0, f64::NAN]);
        let logs = density.log_densities(&line.collect::<Vec<Point>>());
        let whole = logs.into_iter().map(libm::exp).sum::<f64>() / 1000.0;
        assert!((whole - 1.0).abs() < 1e-3, "{whole}");
    }

    #[test]
    fn samples_concentrate_where_the_density_is_high() {
        let points: [&[f64]; 1] = [&[0.3, 0.5]];
        let density = Density::new(&space(), &points.map(|point| (point, 1.0)).to_vec(), 0.1);
        let mut rng = Random::new(1);
        let drawn: Vec<Point> = (0..1000).map(|_| density.draw(&mut rng)).collect();
        assert!(drawn.iter().flatten().all(|at| (0.0..=1.0).contains(at)));
        let near = drawn.iter().filter(|point| (point[0] - 0.3).abs() < 0.05).count();
        assert!((500..650).contains(&near), "half of them come from anywhere: {near}");
    }
}
