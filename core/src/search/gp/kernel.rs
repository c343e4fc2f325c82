//! A Matérn 5/2 kernel with a length scale for each parameter (ARD).
//!
//! Numeric parameters use their distance in the unit cube, after rounding discrete values
//! (Garrido-Merchán & Hernández-Lobato, "Dealing with categorical and integer-valued variables in
//! Bayesian optimization with Gaussian processes", 2020). Two different categories are 1 apart. A
//! parameter that is active in only one of two points is also 1 apart, and 0 if it is inactive in
//! both. To make this a metric, conditional parameters are embedded on an arc, with inactive values
//! at its centre
//! (Swersky et al., "Raiders of the lost architecture", 2014).

use super::training_data::TrainingData;
use crate::space::{Domain, Space};

/// How the kernel measures distance along one dimension of the search space.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Axis {
    /// A numeric parameter that is always active.
    Numeric,
    /// A conditional numeric parameter, embedded on an arc.
    Arc,
    /// Unordered categories, all equally far apart.
    Categorical,
}

impl Axis {
    /// One axis for each coordinate of the training data.
    pub(super) fn of(space: &Space, data: &TrainingData) -> Vec<Self> {
        let ended = &data.infeasibility.points;
        let axis = |(at, (name, domain)): (usize, (&String, &Domain))| {
            let is_ever_inactive =
                || ended.iter().chain(&data.pending).any(|point| point[at].is_nan());
            match domain.is_ordered() {
                false => Axis::Categorical,
                true if space.conditions.contains_key(name) || is_ever_inactive() => Axis::Arc,
                true => Axis::Numeric,
            }
        };
        let epochs = data.has_epochs.then_some(Axis::Numeric);
        space.domains.iter().enumerate().map(axis).chain(epochs).collect()
    }

    /// The squared distance.
    pub(super) fn squared_distance(self, a: f64, b: f64) -> f64 {
        match self {
            _ if a == b => 0.0,
            Axis::Numeric => (a - b) * (a - b),
            _ if a.is_nan() && b.is_nan() => 0.0,
            Axis::Arc if !a.is_nan() && !b.is_nan() => {
                let half = libm::sin(0.5 * (a - b));
                4.0 * half * half
            }
            _ => 1.0,
        }
    }

    /// The derivative of the squared distance with respect to `a`.
    pub(super) fn squared_distance_derivative(self, a: f64, b: f64) -> f64 {
        match self {
            Axis::Numeric => 2.0 * (a - b),
            Axis::Arc if !a.is_nan() && !b.is_nan() => 2.0 * libm::sin(a - b),
            _ => 0.0,
        }
    }
}

/// The Matérn 5/2 kernel at a squared scaled distance, and its derivative with respect to that.
pub(super) fn matern(squared_distance: f64) -> (f64, f64) {
    let r = libm::sqrt(5.0 * squared_distance);
    let decay = libm::exp(-r);
    ((1.0 + r + r * r / 3.0) * decay, -5.0 / 6.0 * (1.0 + r) * decay)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_inactive_value_is_equally_far_from_all_others() {
        for axis in [Axis::Arc, Axis::Categorical] {
            assert_eq!(axis.squared_distance(f64::NAN, f64::NAN), 0.0);
            assert_eq!(axis.squared_distance(0.2, f64::NAN), 1.0);
            assert_eq!(axis.squared_distance(f64::NAN, 0.9), 1.0);
        }
        assert_eq!(Axis::Categorical.squared_distance(0.25, 0.75), 1.0);
    }

    #[test]
    fn the_kernel_decreases_with_distance() {
        assert_eq!(matern(0.0).0, 1.0);
        let covariances: Vec<f64> = (0..50).map(|far| matern(f64::from(far)).0).collect();
        assert!(covariances.is_sorted_by(|a, b| a > b));
        let up = matern(0.7 + 1e-6).0;
        let down = matern(0.7 - 1e-6).0;
        assert!(((up - down) / 2e-6 - matern(0.7).1).abs() < 1e-6);
    }
}
