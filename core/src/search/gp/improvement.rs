//! The LogEI acquisition function. Its gradient stays usable where expected improvement underflows
//! (Ament et al., "Unexpected improvements to
//! expected improvement for Bayesian optimization", 2023).

use super::model::Expected;
use std::f64::consts::{PI, SQRT_2};

/// LogEI: the log expected improvement below `best`, and its derivatives with respect to the mean
/// and standard deviation.
pub(super) fn log_improvement(best: f64, expected: Expected) -> (f64, (f64, f64)) {
    let Expected { mean, deviation } = expected;
    let depth = (best - mean) / deviation;
    let (log, share) = log_gain(depth);
    (log + libm::log(deviation), (-share / deviation, (1.0 - share * depth) / deviation))
}

/// log h(z) with h(z) = φ(z) + z Φ(z), and its derivative.
fn log_gain(z: f64) -> (f64, f64) {
    let log_density = -0.5 * z * z - 0.5 * libm::log(2.0 * PI);
    if z > 0.0 {
        let below = 0.5 * libm::erfc(-z / SQRT_2);
        let gain = libm::exp(log_density) + z * below;
        return (libm::log(gain), below / gain);
    }
    let (tail, rest) = tail(-z);
    (log_density + libm::log(rest), tail / rest)
}

/// For t ≥ 0: Mills' ratio (1 - Φ(t)) / φ(t), and 1 - t times it.
fn tail(t: f64) -> (f64, f64) {
    if t > 25.0 {
        let square = 1.0 / (t * t);
        let rest = square * (1.0 - square * (3.0 - 15.0 * square));
        return ((1.0 - rest) / t, rest);
    }
    let ratio = libm::sqrt(PI / 2.0) * libm::exp(0.5 * t * t) * libm::erfc(t / SQRT_2);
    (ratio, 1.0 - t * ratio)
}

/// log Φ(z), the log CDF of the standard normal distribution, and its derivative.
pub(super) fn log_probability(z: f64) -> (f64, f64) {
    let log_density = -0.5 * z * z - 0.5 * libm::log(2.0 * PI);
    if z > 0.0 {
        let below = 0.5 * libm::erfc(-z / SQRT_2);
        return (libm::log(below), libm::exp(log_density) / below);
    }
    let (tail, _) = tail(-z);
    (log_density + libm::log(tail), 1.0 / tail)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_logarithm_is_that_of_the_expected_improvement() {
        // φ(0) = 0.398942…, φ(1) + Φ(1) = 1.083315…, φ(-2) - 2 Φ(-2) = 0.008490…
        for (depth, gain) in
            [(0.0, 0.398_942_280_4), (1.0, 1.083_315_470_6), (-2.0, 0.008_490_702_6)]
        {
            let expected = Expected { mean: -3.0 * depth, deviation: 3.0 };
            let (log, _) = log_improvement(0.0, expected);
            assert!((libm::exp(log) / (3.0 * gain) - 1.0).abs() < 1e-6, "{depth}");
        }
    }

    #[test]
    fn slopes_are_those_of_the_functions_however_far_away() {
        for function in [log_gain, log_probability] {
            for z in [-1e6, -300.0, -25.01, -24.99, -3.0, -0.1, 0.1, 3.0, 8.0] {
                let step = 1e-5 * f64::max(1.0, -z);
                let up = function(z + step).0;
                let down = function(z - step).0;
                let slope = function(z).1;
                let found = (up - down) / (2.0 * step);
                assert!((slope - found).abs() < 1e-4 * slope.abs() + 1e-9, "{z}: {slope} {found}");
            }
        }
    }
}
