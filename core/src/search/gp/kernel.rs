//! A Matérn 5/2 kernel with a length scale for each parameter (ARD).
//!
//! Numeric parameters use their distance in the unit cube, after rounding discrete values
//! (Garrido-Merchán & Hernández-Lobato, "Dealing with categorical and integer-valued variables in
//! Bayesian optimization with Gaussian processes", 2020). Two different categories are 1 apart. A
//! parameter that is active in only one of two points is also 1 apart, and 0 if it is inactive in
//! both. To make this a metric, conditional parameters are embedded on an arc, with inactive values
//! at its centre
//! (Swersky et al., "Raiders of the lost architecture", 2014).

use super::known::Knowledge;
use crate::space::{Domain, Space};

/// The distance measure of one parameter.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Axis {
    /// A numeric parameter that is always active.
    Line,
    /// A conditional numeric parameter, embedded on an arc.
    Arc,
    /// Unordered categories, all equally far apart.
    Names,
}

impl Axis {
    /// One axis for each coordinate of the training data.
    pub(super) fn of(space: &Space, knowledge: &Knowledge) -> Vec<Self> {
        let ended = &knowledge.faults.points;
        let axis = |(at, (name, domain)): (usize, (&String, &Domain))| {
            let is_lacked =
                || ended.iter().chain(&knowledge.pending).any(|point| point[at].is_nan());
            match domain.is_ordered() {
                false => Axis::Names,
                true if space.conditions.contains_key(name) || is_lacked() => Axis::Arc,
                true => Axis::Line,
            }
        };
        let epochs = knowledge.has_epochs.then_some(Axis::Line);
        space.domains.iter().enumerate().map(axis).chain(epochs).collect()
    }

    /// The squared distance.
    pub(super) fn square(self, a: f64, b: f64) -> f64 {
        match self {
            _ if a == b => 0.0,
            Axis::Line => (a - b) * (a - b),
            _ if a.is_nan() && b.is_nan() => 0.0,
            Axis::Arc if !a.is_nan() && !b.is_nan() => {
                let half = libm::sin(0.5 * (a - b));
                4.0 * half * half
            }
            _ => 1.0,
        }
    }

    /// The derivative of the squared distance with respect to `a`.
    pub(super) fn slope(self, a: f64, b: f64) -> f64 {
        match self {
            Axis::Line => 2.0 * (a - b),
            Axis::Arc if !a.is_nan() && !b.is_nan() => 2.0 * libm::sin(a - b),
            _ => 0.0,
        }
    }
}

/// The Matérn 5/2 kernel at a squared scaled distance, and its derivative with respect to that.
pub(super) fn matern(square: f64) -> (f64, f64) {
    let far = libm::sqrt(5.0 * square);
    let fall = libm::exp(-far);
    ((1.0 + far + far * far / 3.0) * fall, -5.0 / 6.0 * (1.0 + far) * fall)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_not_there_is_equally_far_from_everything() {
        for axis in [Axis::Arc, Axis::Names] {
            assert_eq!(axis.square(f64::NAN, f64::NAN), 0.0);
            assert_eq!(axis.square(0.2, f64::NAN), 1.0);
            assert_eq!(axis.square(f64::NAN, 0.9), 1.0);
        }
        assert_eq!(Axis::Names.square(0.25, 0.75), 1.0);
    }

    #[test]
    fn points_are_less_alike_the_further_they_are_apart() {
        assert_eq!(matern(0.0).0, 1.0);
        let alike: Vec<f64> = (0..50).map(|far| matern(f64::from(far)).0).collect();
        assert!(alike.is_sorted_by(|a, b| a > b));
        let up = matern(0.7 + 1e-6).0;
        let down = matern(0.7 - 1e-6).0;
        assert!(((up - down) / 2e-6 - matern(0.7).1).abs() < 1e-6);
    }
}
