//! Feature scaling, and the statistics of the training rows that it needs. Values are centred in 64
//! bits before they are rounded to 32, which preserves small differences.

use crate::spec::ScalingKind;
use rand_chacha::ChaCha8Rng;
use rand_core::{Rng, SeedableRng};
use serde::{Deserialize, Serialize};

/// The size of the reservoir sample that quantiles are estimated from.
const SAMPLE_MAX: usize = 20_000;

/// The number of quantile intervals.
const QUANTILES: usize = 100;

/// How the numbers of a column become inputs of a model.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "scaling", rename_all = "lowercase")]
pub enum Scale {
    /// `(number - mean) / deviation`.
    Deviation {
        /// The mean of the training rows.
        mean: f64,
        /// Their standard deviation, above 0.
        deviation: f64,
    },
    /// `(number - low) / (high - low)`.
    Range {
        /// The smallest number of the training rows.
        low: f64,
        /// The largest, above `low`.
        high: f64,
    },
    /// `(sign(number) × ln(1 + |number|) - mean) / deviation`.
    Logarithm {
        /// The mean of these logarithms.
        mean: f64,
        /// Their standard deviation, above 0.
        deviation: f64,
    },
    /// The number's quantile, interpolated linearly between `knots` and mapped to -1.7 to 1.7.
    Quantiles {
        /// The quantiles of the training rows, ascending.
        knots: Vec<f64>,
    },
    /// No scaling.
    None,
}

impl Scale {
    /// Whether a value is anywhere near the training data; true if that is not recorded.
    pub(crate) fn is_plausible(&self, number: f64) -> bool {
        match self {
            Scale::None => true,
            Scale::Quantiles { knots } => {
                knots.first().zip(knots.last()).is_none_or(|(low, high)| {
                    Scale::Range { low: *low, high: *high }.is_plausible(number)
                })
            }
            Scale::Range { .. } => self.scale(number).abs() < 3.0,
            _ => self.scale(number).abs() < 10.0,
        }
    }

    /// Whether training probably had values of this size or more.
    pub(crate) fn reaches(&self, size: f64) -> bool {
        let edge = match self {
            Scale::None => return true,
            Scale::Range { .. } => 1.0,
            Scale::Quantiles { .. } => 1.73,
            _ => 10.0,
        };
        self.scale(size) <= edge
    }

    /// Scales a number. The result is always finite.
    pub fn scale(&self, number: f64) -> f32 {
        match self {
            Scale::Deviation { mean, deviation } => standardized(number, *mean, *deviation),
            // Halves, since the distance of two finite numbers may be infinite.
            Scale::Range { low, high } => {
                standardized(number / 2.0, low / 2.0, high / 2.0 - low / 2.0)
            }
            Scale::Logarithm { mean, deviation } => {
                standardized(signed_log1p(number), *mean, *deviation)
            }
            Scale::Quantiles { knots } => quantile_transform(number, knots),
            Scale::None => standardized(number, 0.0, 1.0),
        }
    }
}

/// The z-score of `value`, clamped to the range of an `f32`.
pub(crate) fn standardized(value: f64, mean: f64, std_dev: f64) -> f32 {
    let limit = f64::from(f32::MAX);
    // The distance of two finite numbers may be infinite; the quotient is cut off either way.
    ((value - mean) / std_dev).clamp(-limit, limit) as f32
}

/// `sign(x) × ln(1 + |x|)`.
fn signed_log1p(number: f64) -> f64 {
    number.signum() * libm::log1p(number.abs())
}

/// The quantile transform. A uniform distribution from `-√3` to `√3` has mean 0 and variance 1.
fn quantile_transform(number: f64, knots: &[f64]) -> f32 {
    let last = knots.len() - 1;
    // Ties get the middle rank.
    let low = knots.partition_point(|knot| *knot < number);
    let high = knots.partition_point(|knot| *knot <= number);
    let rank = match (low, high) {
        (low, high) if low < high => (low + high - 1) as f64 / 2.0,
        (0, _) => 0.0,
        (low, _) if low > last => last as f64,
        (low, _) => {
            let below = knots[low - 1];
            let above = knots[low];
            // Halves, since the distance of two finite numbers may be infinite.
            (low - 1) as f64 + (number / 2.0 - below / 2.0) / (above / 2.0 - below / 2.0)
        }
    };
    ((2.0 * rank / last as f64 - 1.0) * 3f64.sqrt()) as f32
}

/// The running mean and standard deviation.
///
/// Source: Welford, "Note on a method for calculating corrected sums of squares and products",
/// Technometrics 4 (1962).
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Moments {
    unit: f64,
    count: f64,
    mean: f64,
    squared_deviations: f64,
}

impl Moments {
    /// `largest` is the largest magnitude that may be added.
    pub(crate) fn new(largest: f64) -> Self {
        Self { unit: unit(largest), count: 0.0, mean: 0.0, squared_deviations: 0.0 }
    }

    pub(crate) fn add(&mut self, number: f64) {
        self.count += 1.0;
        let number = number / self.unit;
        let delta = number - self.mean;
        self.mean += delta / self.count;
        self.squared_deviations += delta * (number - self.mean);
    }

    pub(crate) fn mean(&self) -> f64 {
        // The mean of the largest numbers may be rounded up past them.
        (self.mean * self.unit).clamp(f64::MIN, f64::MAX)
    }

    /// The population standard deviation, or 1 if that is 0.
    pub(crate) fn std_dev(&self) -> f64 {
        let deviation = (self.squared_deviations / self.count.max(1.0)).sqrt() * self.unit;
        if deviation > 0.0 { deviation.min(f64::MAX) } else { 1.0 }
    }
}

/// The largest power of two not above `largest`. In this unit no sum or square overflows or
/// underflows, and dividing by it is exact.
fn unit(largest: f64) -> f64 {
    const EXPONENT: u64 = 0x7ff << 52;
    // It is infinite if there are no rows.
    if !largest.is_finite() {
        return 1.0;
    }
    f64::from_bits(largest.abs().to_bits() & EXPONENT).max(f64::MIN_POSITIVE)
}

/// Accumulates the statistics that a scaling needs from the training rows.
#[derive(Debug, Clone)]
pub(crate) struct ScaleFit {
    kind: ScalingKind,
    moments: Moments,
    low: f64,
    high: f64,
    sample: Vec<f64>,
    count: u64,
    rng: ChaCha8Rng,
}

impl ScaleFit {
    /// `largest` is the largest magnitude that may be added.
    pub(crate) fn new(kind: ScalingKind, largest: f64, seed: [u8; 32]) -> Self {
        let largest = if kind == ScalingKind::Logarithm { signed_log1p(largest) } else { largest };
        Self {
            kind,
            moments: Moments::new(largest),
            low: f64::INFINITY,
            high: f64::NEG_INFINITY,
            sample: Vec::new(),
            count: 0,
            rng: ChaCha8Rng::from_seed(seed),
        }
    }

    #[inline]
    pub(crate) fn add(&mut self, number: f64) {
        self.low = self.low.min(number);
        self.high = self.high.max(number);
        match self.kind {
            ScalingKind::Logarithm => self.moments.add(signed_log1p(number)),
            ScalingKind::Quantiles => self.add_to_reservoir(number),
            _ => self.moments.add(number),
        }
    }

    /// Reservoir sampling.
    ///
    /// Source: Vitter, "Random sampling with a reservoir", ACM TOMS 11 (1985), algorithm R.
    fn add_to_reservoir(&mut self, number: f64) {
        self.count += 1;
        if self.sample.len() < SAMPLE_MAX {
            return self.sample.push(number);
        }
        let index = (u128::from(self.rng.next_u64()) * u128::from(self.count)) >> 64;
        if let Some(kept) = self.sample.get_mut(index as usize) {
            *kept = number;
        }
    }

    /// The smallest and largest number, if there is any.
    pub(crate) fn range(&self) -> Option<[f64; 2]> {
        (self.low <= self.high).then_some([self.low, self.high])
    }

    /// The fitted scale.
    pub(crate) fn finish(mut self) -> Scale {
        let mean = self.moments.mean();
        let deviation = self.moments.std_dev();
        match self.kind {
            ScalingKind::None => Scale::None,
            // There are no rows, or the column is constant.
            _ if self.low >= self.high => {
                let mean = if self.low.is_finite() { self.low } else { 0.0 };
                Scale::Deviation { mean, deviation: 1.0 }
            }
            ScalingKind::Deviation => Scale::Deviation { mean, deviation },
            ScalingKind::Logarithm => Scale::Logarithm { mean, deviation },
            ScalingKind::Range => Scale::Range { low: self.low, high: self.high },
            ScalingKind::Quantiles => {
                self.sample.sort_by(f64::total_cmp);
                let last = self.sample.len() - 1;
                let knot = |at: usize| self.sample[at * last / QUANTILES];
                Scale::Quantiles { knots: (0..=QUANTILES).map(knot).collect() }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn fitted(kind: ScalingKind, values: &[f64]) -> Scale {
        let largest = values.iter().fold(0.0, |largest: f64, value| largest.max(value.abs()));
        let mut fit = ScaleFit::new(kind, largest, [0; 32]);
        for value in values.iter() {
            fit.add(*value);
        }
        fit.finish()
    }

    fn scaled(kind: ScalingKind, values: &[f64]) -> Vec<f32> {
        let scale = fitted(kind, values);
        values.iter().map(|value| scale.scale(*value)).collect()
    }

    fn mean_and_std_dev(values: &[f32]) -> (f64, f64) {
        let count = values.len() as f64;
        let mean = values.iter().copied().map(f64::from).sum::<f64>() / count;
        let square = values.iter().map(|value| (f64::from(*value) - mean).powi(2)).sum::<f64>();
        (mean, (square / count).sqrt())
    }

    #[test]
    fn training_rows_are_standardised() {
        for values in [[1.0, 2.0, 6.0], [1e30, -1e30, 0.0], [1e300, -1.7e308, 1.7e308]] {
            for kind in [ScalingKind::Deviation, ScalingKind::Logarithm] {
                let (mean, deviation) = mean_and_std_dev(&scaled(kind, &values));
                assert!(mean.abs() < 1e-6 && (deviation - 1.0).abs() < 1e-6, "{kind:?} {values:?}");
            }
        }
        let tiny = mean_and_std_dev(&scaled(ScalingKind::Deviation, &[1e-300, 2e-300, 6e-300]));
        assert!((tiny.1 - 1.0).abs() < 1e-6, "{tiny:?}");
    }

    #[test]
    fn small_differences_between_large_numbers_are_kept() {
        let times: Vec<f64> = (-100..=100).map(|seconds| 1.7e9 + f64::from(seconds)).collect();
        let scaled = scaled(ScalingKind::Deviation, &times);
        let steps: Vec<f32> = scaled.windows(2).map(|pair| pair[1] - pair[0]).collect();
        assert!(steps.iter().all(|step| *step > 0.0 && (step - steps[0]).abs() < 1e-5));
    }

    #[test]
    fn quantile_scaling_is_uniform_for_any_distribution() {
        let values: Vec<f64> = (0..1000).map(|at| f64::from(at).exp2().min(1e300)).collect();
        let scaled = scaled(ScalingKind::Quantiles, &values[..900]);
        let (mean, deviation) = mean_and_std_dev(&scaled);
        assert!(mean.abs() < 0.01 && (deviation - 1.0).abs() < 0.02, "{mean} {deviation}");
        assert!(scaled.windows(2).all(|pair| pair[0] <= pair[1]));
        let scale = fitted(ScalingKind::Quantiles, &values[..900]);
        assert_eq!(scale.scale(f64::MIN), -scale.scale(f64::MAX));
    }

    #[test]
    fn a_range_ends_at_zero_and_one() {
        assert_eq!(scaled(ScalingKind::Range, &[3.0, 5.0, 4.0]), [0.0, 1.0, 0.5]);
        assert_eq!(scaled(ScalingKind::None, &[3.0, 5.0]), [3.0, 5.0]);
    }

    #[test]
    fn a_column_that_is_constant_in_training_is_zero() {
        for kind in [ScalingKind::Deviation, ScalingKind::Range, ScalingKind::Quantiles] {
            assert_eq!(scaled(kind, &[7.0, 7.0]), [0.0, 0.0], "{kind:?}");
        }
    }

    proptest! {
        #[test]
        fn any_finite_numbers_stay_finite(
            values in prop::collection::vec(
                any::<f64>().prop_filter("finite", |number| number.is_finite()), 1..9,
            ),
            other in any::<f64>().prop_filter("finite", |number| number.is_finite()),
        ) {
            for kind in [
                ScalingKind::Deviation,
                ScalingKind::Range,
                ScalingKind::Logarithm,
                ScalingKind::Quantiles,
                ScalingKind::None,
            ] {
                let scale = fitted(kind, &values);
                prop_assert!(scale.scale(other).is_finite(), "{:?}", scale);
                prop_assert!(values.iter().all(|value| scale.scale(*value).is_finite()));
            }
        }
    }
}
