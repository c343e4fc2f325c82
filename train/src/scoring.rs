//! Metrics of finished predictions, such as the average of several models, and their uncertainty.

use crate::family::Metrics;
use crate::units::metrics::compute_metrics;
use wallaby_core::random::Random;
use wallaby_data::{Problem, Target};

const RESAMPLES: usize = 200;

/// The most predicted values in a bootstrap resample. The standard error is then rescaled to all
/// rows.
const RESAMPLED_MAX: usize = 4096;

/// The metrics of class probabilities or predicted values, in the units of the data file.
pub fn of_predictions(predictions: &[f32], problem: &Problem, target: &Target) -> Metrics {
    let mut metrics = scaled_metrics(predictions, problem, target);
    problem.restore_metrics(&mut metrics);
    metrics
}

/// As [`of_predictions`], in the scaled units of the partitions.
pub(crate) fn scaled_metrics(predictions: &[f32], problem: &Problem, target: &Target) -> Metrics {
    let logit = |probability: &f32| libm::logf(probability.clamp(f32::MIN_POSITIVE, 1.0));
    let outputs: Vec<f32> = match target {
        Target::Classes(_) => predictions.iter().map(logit).collect(),
        Target::Values(_) => predictions.to_vec(),
    };
    compute_metrics(&outputs, problem, target)
}

/// The bootstrap standard error of one such metric; `None` if too few resamples have it.
pub fn standard_error(
    metric: &str,
    predictions: &[f32],
    problem: &Problem,
    target: &Target,
) -> Option<f64> {
    let width = problem.outputs().max(1);
    let rows = target.len();
    let drawn = rows.min((RESAMPLED_MAX / width).max(256));
    let mut rng = Random::new(0);
    let resample = |_| {
        let sample: Vec<usize> =
            (0..drawn).map(|_| rng.from(0..=rows as u64 - 1) as usize).collect();
        let predictions = sample.iter().flat_map(|row| &predictions[row * width..][..width]);
        let predictions: Vec<f32> = predictions.copied().collect();
        of_predictions(&predictions, problem, &target.select(&sample)).remove(metric)
    };
    let values: Vec<f64> =
        (0..RESAMPLES).filter_map(resample).filter(|value| value.is_finite()).collect();
    let count = values.len() as f64;
    let mean = values.iter().sum::<f64>() / count;
    let variance = values.iter().map(|value| (value - mean).powi(2)).sum::<f64>() / (count - 1.0);
    (2 * values.len() >= RESAMPLES).then(|| (variance * drawn as f64 / rows as f64).sqrt())
}

#[cfg(test)]
mod tests {
    use super::*;
    use wallaby_data::Task;

    #[test]
    fn the_standard_error_of_a_mean_is_the_textbook_one_at_any_size() {
        let problem = Problem::new(Vec::new(), Task::Regression);
        for rows in [400, 40_000] {
            // Absolute errors of 0 and 2 have a standard deviation of 1.
            let target = Target::Values((0..rows).map(|row| (row % 2 * 2) as f32).collect());
            let found = standard_error("mae", &vec![0.0; rows], &problem, &target).unwrap();
            assert!((found * (rows as f64).sqrt() - 1.0).abs() < 0.15, "{found} of {rows}");
        }
    }

    #[test]
    fn probabilities_give_their_log_loss() {
        let labels = vec!["a".to_owned(), "b".to_owned()];
        let problem = Problem::new(Vec::new(), Task::Classification { labels });
        let metrics = of_predictions(&[0.8, 0.2, 1.0, 0.0], &problem, &Target::Classes(vec![1, 0]));
        assert!((metrics["loss"] + 0.2f64.ln() / 2.0).abs() < 1e-6, "{metrics:?}");
        assert_eq!(metrics["accuracy"], 0.5);
    }
}
