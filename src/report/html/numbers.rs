//! Compact number encodings that keep a page with 100,000 units small: rounding and delta encoding.

/// Rounds to five significant digits. Non-finite values become `None`, which is `null` in JSON.
pub(super) fn round_significant(value: f64) -> Option<f64> {
    let rounded = format!("{value:.4e}").parse().unwrap_or(value);
    value.is_finite().then_some(rounded)
}

/// The first value, then each value's difference from the previous one.
pub(super) fn delta_encode(values: impl IntoIterator<Item = u64>) -> Vec<i64> {
    let mut previous = 0;
    let step = |value: u64| {
        let value = i64::try_from(value).unwrap_or(i64::MAX);
        value - std::mem::replace(&mut previous, value)
    };
    values.into_iter().map(step).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn five_significant_digits_are_kept_at_any_magnitude() {
        assert_eq!(round_significant(0.123_456_78), Some(0.12346));
        assert_eq!(round_significant(1.234_567_8e-7), Some(1.2346e-7));
        assert_eq!(round_significant(-987_654.3), Some(-987_650.0));
        assert_eq!(round_significant(0.0), Some(0.0));
    }

    #[test]
    fn non_finite_values_become_none() {
        assert_eq!([f64::NAN, f64::INFINITY].map(round_significant), [None, None]);
    }

    #[test]
    fn deltas_sum_to_the_original_values() {
        let sums = delta_encode([5, 9, 7]).into_iter().scan(0, |sum, step| {
            *sum += step;
            Some(*sum)
        });
        assert_eq!(sums.collect::<Vec<i64>>(), [5, 9, 7]);
    }
}
