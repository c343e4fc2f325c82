//! The kernels of all points along one coordinate.

use crate::random::Random;
use crate::space::Domain;
use std::f64::consts::{FRAC_1_SQRT_2, TAU};

/// The bandwidth for a single point, before the minimum from spacing applies.
const BASE_BANDWIDTH: f64 = 0.03;
/// The minimum bandwidth, as a fraction of the distance between evenly spaced points.
const SPACING_SHARE: f64 = 0.3;
/// How often a sample outside the unit interval is redrawn.
const DRAWS_MAX: u32 = 32;
/// Truncation is ignored at a bound that is more than this many times √2 standard deviations away.
const TRUNCATION_CUTOFF: f64 = 3.0;

/// One kernel for each point; uniform if the parameter is inactive in that point.
pub(super) enum Kernels {
    /// Normal distributions truncated to [0, 1], with a shared bandwidth.
    Normal { width: f64, kernels: Vec<Kernel> },
    /// A categorical kernel over `count` values: the point's own value or, with probability `any`,
    /// a uniform one.
    Categorical { count: f64, any: f64, own: Vec<f64> },
}

/// A truncated normal kernel. Its log density at x is `log_peak` − ((x − `mean`) × `inverse_scale`)².
pub(super) struct Kernel {
    mean: f64,
    inverse_scale: f64,
    log_peak: f64,
}

impl Kernels {
    /// The kernels for these coordinates, NaN where the parameter is inactive, in a space of
    /// `dimensions` dimensions.
    pub(super) fn new(domain: &Domain, own: Vec<f64>, dimensions: usize, widening: f64) -> Self {
        let active = own.iter().filter(|at| !at.is_nan()).count().max(1) as f64;
        let count = domain.values_len().map(|count| count as f64);
        if let (false, Some(count)) = (domain.is_ordered(), count) {
            return Self::Categorical { count, any: 1.0 / (active + 1.0), own };
        }
        // Scott's rule for the exponent.
        let width = BASE_BANDWIDTH * libm::pow(active, -1.0 / (dimensions as f64 + 4.0));
        let width = widening * width.max(SPACING_SHARE / (active + 1.0));
        // The neighbours of a discrete value always stay within reach.
        let width = width.max(count.map_or(0.0, |count| 0.5 / count));
        let inverse_scale = FRAC_1_SQRT_2 / width;
        let log_peak = -libm::log(width * libm::sqrt(TAU));
        let kernels = own.iter().map(|at| Kernel::new(*at, inverse_scale, log_peak)).collect();
        Self::Normal { width, kernels }
    }

    /// Adds the logarithm of each kernel's density at `at`.
    pub(super) fn add_log_densities(&self, at: f64, logs: &mut [f64]) {
        match self {
            Self::Normal { kernels, .. } => {
                for (log, kernel) in logs.iter_mut().zip(kernels) {
                    let distance = (at - kernel.mean) * kernel.inverse_scale;
                    *log += kernel.log_peak - distance * distance;
                }
            }
            Self::Categorical { count, any, own } => {
                let same = libm::log((1.0 - any) * count + any);
                let other = libm::log(*any);
                for (log, own) in logs.iter_mut().zip(own).filter(|(_, own)| !own.is_nan()) {
                    *log += if (own - at).abs() * count < 0.5 { same } else { other };
                }
            }
        }
    }

    /// Samples from a point's kernel; uniformly if there is no such point.
    pub(super) fn draw(&self, point: usize, rng: &mut Random) -> f64 {
        let own = match self {
            Self::Normal { width, kernels } => {
                let kernel = kernels.get(point).filter(|kernel| kernel.inverse_scale > 0.0);
                kernel.map(|kernel| sample_truncated_normal(kernel.mean, *width, rng))
            }
            Self::Categorical { any, own, .. } => {
                own.get(point).copied().filter(|own| !own.is_nan() && !rng.bernoulli(*any))
            }
        };
        own.unwrap_or_else(|| rng.uniform())
    }
}

impl Kernel {
    fn new(mean: f64, inverse_scale: f64, log_peak: f64) -> Self {
        if mean.is_nan() {
            return Self { mean: 0.0, inverse_scale: 0.0, log_peak: 0.0 };
        }
        let left = mean * inverse_scale;
        let right = (1.0 - mean) * inverse_scale;
        if left.min(right) > TRUNCATION_CUTOFF {
            return Self { mean, inverse_scale, log_peak };
        }
        let part = |end: f64| if end > TRUNCATION_CUTOFF { 1.0 } else { libm::erf(end) };
        let inside = (part(left) + part(right)) / 2.0;
        Self { mean, inverse_scale, log_peak: log_peak - libm::log(inside) }
    }
}

fn sample_truncated_normal(mean: f64, width: f64, rng: &mut Random) -> f64 {
    let mut draws = (0..DRAWS_MAX).map(|_| mean + width * rng.normal());
    draws.find(|at| (0.0..=1.0).contains(at)).unwrap_or(mean)
}
