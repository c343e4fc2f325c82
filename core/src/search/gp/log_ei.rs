//! The LogEI acquisition function. Its gradient stays usable where expected improvement underflows
//! (Ament et al., "Unexpected improvements to
//! expected improvement for Bayesian optimization", 2023).

use super::model::Posterior;
use std::f64::consts::{PI, SQRT_2};

/// LogEI: the log expected improvement below `best`, and its derivatives with respect to the mean
/// and standard deviation.
pub(in crate::search) fn log_ei(best: f64, posterior: Posterior) -> (f64, (f64, f64)) {
    let Posterior { mean, sigma } = posterior;
    let z = (best - mean) / sigma;
    let (log_h, d_log_h) = log_h(z);
    (log_h + libm::log(sigma), (-d_log_h / sigma, (1.0 - d_log_h * z) / sigma))
}

/// log h(z) with h(z) = φ(z) + z Φ(z), and its derivative.
fn log_h(z: f64) -> (f64, f64) {
    let log_density = -0.5 * z * z - 0.5 * libm::log(2.0 * PI);
    if z > 0.0 {
        let cdf = 0.5 * libm::erfc(-z / SQRT_2);
        let h = libm::exp(log_density) + z * cdf;
        return (libm::log(h), cdf / h);
    }
    let (ratio, complement) = mills_ratio(-z);
    (log_density + libm::log(complement), ratio / complement)
}

/// For t ≥ 0: Mills' ratio (1 - Φ(t)) / φ(t), and 1 - t times it.
fn mills_ratio(t: f64) -> (f64, f64) {
    if t > 25.0 {
        let square = 1.0 / (t * t);
        let complement = square * (1.0 - square * (3.0 - 15.0 * square));
        return ((1.0 - complement) / t, complement);
    }
    let ratio = libm::sqrt(PI / 2.0) * libm::exp(0.5 * t * t) * libm::erfc(t / SQRT_2);
    (ratio, 1.0 - t * ratio)
}

/// log Φ(z), the log CDF of the standard normal distribution, and its derivative.
pub(super) fn log_normal_cdf(z: f64) -> (f64, f64) {
    let log_density = -0.5 * z * z - 0.5 * libm::log(2.0 * PI);
    if z > 0.0 {
        let cdf = 0.5 * libm::erfc(-z / SQRT_2);
        return (libm::log(cdf), libm::exp(log_density) / cdf);
    }
    let (ratio, _) = mills_ratio(-z);
    (log_density + libm::log(ratio), 1.0 / ratio)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_ei_matches_reference_values() {
        // φ(0) = 0.398942…, φ(1) + Φ(1) = 1.083315…, φ(-2) - 2 Φ(-2) = 0.008490…
        for (z, h) in [(0.0, 0.398_942_280_4), (1.0, 1.083_315_470_6), (-2.0, 0.008_490_702_6)] {
            let expected = Posterior { mean: -3.0 * z, sigma: 3.0 };
            let (log, _) = log_ei(0.0, expected);
            assert!((libm::exp(log) / (3.0 * h) - 1.0).abs() < 1e-6, "{z}");
        }
    }

    #[test]
    fn derivatives_match_finite_differences_in_the_tails() {
        for function in [log_h, log_normal_cdf] {
            for z in [-1e6, -300.0, -25.01, -24.99, -3.0, -0.1, 0.1, 3.0, 8.0] {
                let step = 1e-5 * f64::max(1.0, -z);
                let up = function(z + step).0;
                let down = function(z - step).0;
                let gradient = function(z).1;
                let numeric = (up - down) / (2.0 * step);
                assert!(
                    (gradient - numeric).abs() < 1e-4 * gradient.abs() + 1e-9,
                    "{z}: {gradient} {numeric}"
                );
            }
        }
    }
}
