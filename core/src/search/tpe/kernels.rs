//! The kernels of all points along one coordinate.

use crate::random::Random;
use crate::space::Domain;
use std::f64::consts::{FRAC_1_SQRT_2, TAU};

/// The bandwidth for a single point, before the minimum from spacing applies.
const WIDTH: f64 = 0.03;
/// The minimum bandwidth, as a fraction of the distance between evenly spaced points.
const SPACING_SHARE: f64 = 0.3;
/// How often a sample outside the unit interval is redrawn.
const DRAWS_MAX: u32 = 32;
/// Truncation is ignored at a bound that is more than this many times √2 standard deviations away.
const FAR: f64 = 3.0;

/// One kernel for each point; uniform if the parameter is inactive in that point.
pub(super) enum Kernels {
    /// Normal distributions truncated to [0, 1], with a shared bandwidth.
    Normal { width: f64, kernels: Vec<Kernel> },
    /// A categorical kernel over `count` values: the point's own value or, with probability `any`,
    /// a uniform one.
    Values { count: f64, any: f64, own: Vec<f64> },
}

/// A truncated normal kernel. Its log density at x is `height` − ((x − `middle`) × `slope`)².
pub(super) struct Kernel {
    middle: f64,
    slope: f64,
    height: f64,
}

impl Kernels {
    /// The kernels for these coordinates, NaN where the parameter is inactive, in a space of
    /// `dimensions` dimensions.
    pub(super) fn new(domain: &Domain, own: Vec<f64>, dimensions: usize, widening: f64) -> Self {
        let known = own.iter().filter(|at| !at.is_nan()).count().max(1) as f64;
        let count = domain.values_len().map(|count| count as f64);
        if let (false, Some(count)) = (domain.is_ordered(), count) {
            return Self::Values { count, any: 1.0 / (known + 1.0), own };
        }
        // Scott's rule for the exponent.
        let width = WIDTH * libm::pow(known, -1.0 / (dimensions as f64 + 4.0));
        let width = widening * width.max(SPACING_SHARE / (known + 1.0));
        // The neighbours of a discrete value always stay within reach.
        let width = width.max(count.map_or(0.0, |count| 0.5 / count));
        let slope = FRAC_1_SQRT_2 / width;
        let height = -libm::log(width * libm::sqrt(TAU));
        let kernels = own.iter().map(|at| Kernel::new(*at, slope, height)).collect();
        Self::Normal { width, kernels }
    }

    /// Adds the logarithm of each kernel's density at `at`.
    pub(super) fn add_logs(&self, at: f64, logs: &mut [f64]) {
        match self {
            Self::Normal { kernels, .. } => {
                for (log, kernel) in logs.iter_mut().zip(kernels) {
                    let distance = (at - kernel.middle) * kernel.slope;
                    *log += kernel.height - distance * distance;
                }
            }
            Self::Values { count, any, own } => {
                let same = libm::log((1.0 - any) * count + any);
                let other = libm::log(*any);
                for (log, own) in logs.iter_mut().zip(own).filter(|(_, own)| !own.is_nan()) {
                    *log += if (own - at).abs() * count < 0.5 { same } else { other };
                }
            }
        }
    }

    /// Samples from a point's kernel; uniformly if there is no such point.
    pub(super) fn draw(&self, point: usize, dice: &mut Random) -> f64 {
        let own = match self {
            Self::Normal { width, kernels } => {
                let kernel = kernels.get(point).filter(|kernel| kernel.slope > 0.0);
                kernel.map(|kernel| drawn_near(kernel.middle, *width, dice))
            }
            Self::Values { any, own, .. } => {
                own.get(point).copied().filter(|own| !own.is_nan() && !dice.chance(*any))
            }
        };
        own.unwrap_or_else(|| dice.real())
    }
}

impl Kernel {
    fn new(middle: f64, slope: f64, height: f64) -> Self {
        if middle.is_nan() {
            return Self { middle: 0.0, slope: 0.0, height: 0.0 };
        }
        let left = middle * slope;
        let right = (1.0 - middle) * slope;
        if left.min(right) > FAR {
            return Self { middle, slope, height };
        }
        let part = |end: f64| if end > FAR { 1.0 } else { libm::erf(end) };
        let inside = (part(left) + part(right)) / 2.0;
        Self { middle, slope, height: height - libm::log(inside) }
    }
}

fn drawn_near(middle: f64, width: f64, dice: &mut Random) -> f64 {
    let mut draws = (0..DRAWS_MAX).map(|_| middle + width * dice.normal());
    draws.find(|at| (0.0..=1.0).contains(at)).unwrap_or(middle)
}
