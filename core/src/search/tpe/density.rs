//! A Parzen estimator: a kernel density estimate over the unit cube.

use super::kernels::Kernels;
use super::split::Weighted;
use crate::random::Random;
use crate::space::{Point, Space};

/// The weight of the uniform prior, in trials.
const ANYWHERE: f64 = 1.0;
/// Kernels whose log density is this far below the highest are skipped.
const FAINT: f64 = 30.0;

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
        let weights = points.iter().map(|(_, weight)| *weight).chain([ANYWHERE]).collect();
        Self { weights, axes }
    }

    /// The logarithm of the density at each of these points.
    pub(super) fn logs_at(&self, points: &[Point]) -> Vec<f64> {
        let mut logs = vec![vec![0.0; self.weights.len()]; points.len()];
        for (at, axis) in self.axes.iter().enumerate() {
            for (point, logs) in
                points.iter().zip(&mut logs).filter(|(point, _)| !point[at].is_nan())
            {
                axis.add_logs(point[at], logs);
            }
        }
        logs.iter().map(|logs| self.log_of_sum(logs)).collect()
    }

    fn log_of_sum(&self, logs: &[f64]) -> f64 {
        let most = logs.iter().copied().fold(0.0, f64::max);
        let near = logs.iter().zip(&self.weights).filter(|(log, _)| **log > most - FAINT);
        let sum: f64 = near.map(|(log, weight)| weight * libm::exp(log - most)).sum();
        most + libm::log(sum / self.weights.iter().sum::<f64>())
    }

    /// Samples a point.
    pub(super) fn draw(&self, dice: &mut Random) -> Point {
        let mut left = dice.real() * self.weights.iter().sum::<f64>();
        let is_reached = |weight: &f64| {
            left -= weight;
            left < 0.0
        };
        let kernel = self.weights.iter().position(is_reached).unwrap_or(self.weights.len() - 1);
        self.axes.iter().map(|axis| axis.draw(kernel, dice)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::space::{Domain, Scale};

    fn space() -> Space {
        let float = Domain::Float { low: 0.0, high: 1.0, scale: Scale::Linear, points: None };
        let words = Domain::Choice(vec!["x".into(), "y".into(), "z".into()]);
        Space::from([("a", float), ("b", words)])
    }

    #[test]
    fn the_whole_density_is_one() {
        let points: [&[f64]; 4] =
            [&[0.01, 0.5], &[0.4, f64::NAN], &[f64::NAN, 0.5], &[0.97, 1.0 / 6.0]];
        let weighted = points.into_iter().zip([1.0, 0.2, 3.0, 1.0]).collect();
        let density = Density::new(&space(), &weighted, 1.0);
        let cells = (0..3000)
            .map(|at| vec![(f64::from(at / 3) + 0.5) / 1000.0, (f64::from(at % 3) + 0.5) / 3.0]);
        let logs = density.logs_at(&cells.collect::<Vec<Point>>());
        let whole = logs.into_iter().map(libm::exp).sum::<f64>() / 3000.0;
        assert!((whole - 1.0).abs() < 1e-3, "{whole}");
        // Also when the second parameter is inactive.
        let line = (0..1000).map(|at| vec![(f64::from(at) + 0.5) / 1000.0, f64::NAN]);
        let logs = density.logs_at(&line.collect::<Vec<Point>>());
        let whole = logs.into_iter().map(libm::exp).sum::<f64>() / 1000.0;
        assert!((whole - 1.0).abs() < 1e-3, "{whole}");
    }

    #[test]
    fn points_are_drawn_where_it_is_high() {
        let points: [&[f64]; 1] = [&[0.3, 0.5]];
        let density = Density::new(&space(), &points.map(|point| (point, 1.0)).to_vec(), 0.1);
        let mut dice = Random::new(1);
        let drawn: Vec<Point> = (0..1000).map(|_| density.draw(&mut dice)).collect();
        assert!(drawn.iter().flatten().all(|at| (0.0..=1.0).contains(at)));
        let near = drawn.iter().filter(|point| (point[0] - 0.3).abs() < 0.05).count();
        assert!((500..650).contains(&near), "half of them come from anywhere: {near}");
    }
}
