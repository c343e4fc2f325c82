//! Means, spreads and confidence intervals of small samples.

/// The 97.5 % quantiles of Student's t distribution with 1 to 10 degrees of freedom.
const T_QUANTILES: [f64; 10] =
    [12.706, 4.303, 3.182, 2.776, 2.571, 2.447, 2.365, 2.306, 2.262, 2.228];

/// The same quantile of the normal distribution.
const Z_QUANTILE: f64 = 1.959_964;

pub(crate) fn mean(values: &[f64]) -> f64 {
    values.iter().sum::<f64>() / values.len() as f64
}

/// The sample standard deviation; exactly 0 unless two values differ.
pub(crate) fn deviation(values: &[f64]) -> f64 {
    let shifted: Vec<f64> = values.iter().map(|value| value - values[0]).collect();
    let mean = mean(&shifted);
    let squares: f64 = shifted.iter().map(|value| (value - mean) * (value - mean)).sum();
    libm::sqrt(squares / values.len().saturating_sub(1).max(1) as f64)
}

/// Spearman's rank correlation of some pairs, in standard errors of independent ones; 0 if either side is
/// constant.
pub(crate) fn rank_correlation_score(pairs: &[(f64, f64)]) -> f64 {
    let centred_ranks = |side: fn(&(f64, f64)) -> f64| -> Vec<f64> {
        let mut sorted: Vec<f64> = pairs.iter().map(side).collect();
        sorted.sort_by(f64::total_cmp);
        let rank = |value| {
            sorted.partition_point(|it| *it < value) + sorted.partition_point(|it| *it <= value)
        };
        pairs.iter().map(|pair| rank(side(pair)) as f64 - pairs.len() as f64).collect()
    };
    let (a, b) = (centred_ranks(|pair| pair.0), centred_ranks(|pair| pair.1));
    let product = |a: &[f64], b: &[f64]| a.iter().zip(b).map(|(a, b)| a * b).sum::<f64>();
    let scale = product(&a, &a) * product(&b, &b) / pairs.len().saturating_sub(1).max(1) as f64;
    if scale > 0.0 { product(&a, &b) / libm::sqrt(scale) } else { 0.0 }
}

/// Student's 95 % confidence interval of the mean, with a standard deviation of at least
/// `deviation_min`. `None` without any spread, or with a single value.
pub(crate) fn t_interval(values: &[f64], deviation_min: f64) -> Option<(f64, f64)> {
    let deviation = deviation(values).max(deviation_min);
    (deviation > 0.0 && values.len() > 1).then(|| {
        let margin = t_quantile(values.len() - 1) * deviation / libm::sqrt(values.len() as f64);
        (mean(values) - margin, mean(values) + margin)
    })
}

/// Beyond the table, the first terms of the Cornish-Fisher expansion.
fn t_quantile(degrees: usize) -> f64 {
    T_QUANTILES.get(degrees - 1).copied().unwrap_or_else(|| {
        let (z, n) = (Z_QUANTILE, degrees as f64);
        let square = z * z;
        z + z * (square + 1.0) / (4.0 * n)
            + z * (5.0 * square * square + 16.0 * square + 3.0) / (96.0 * n * n)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_match_the_published_table() {
        for (degrees, quantile) in [(1, 12.706), (11, 2.201), (30, 2.042), (1000, 1.962)] {
            assert!((t_quantile(degrees) - quantile).abs() < 3e-3, "{degrees}");
        }
    }

    #[test]
    fn an_interval_needs_two_values_and_a_spread() {
        let (low, high) = t_interval(&[1.0, 2.0, 3.0, 4.0], 0.0).unwrap();
        assert!((low - 0.446).abs() < 1e-3 && (high - 4.554).abs() < 1e-3, "{low} {high}");
        assert_eq!(t_interval(&[0.1], 1.0), None);
        assert_eq!(t_interval(&[0.1, 0.1, 0.1], 0.0), None);
        assert_eq!(t_interval(&[0.0; 4], 2.0), Some((-3.182, 3.182)));
    }
}
