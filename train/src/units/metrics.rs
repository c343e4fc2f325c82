//! Validation metrics from all outputs and targets of a partition. Classification metrics come from
//! the confusion matrix and from the ROC and precision-recall curves. All arithmetic is in double
//! precision and in row order, so results are reproducible bit for bit.

use crate::family::Metrics;
use crate::optimization::loss::Criterion;
use wallaby_data::{Problem, Target};

/// The metrics of `problem` from a model's outputs (logits or values), in the partition's scaled
/// units. There must be at least one row.
pub(crate) fn compute_metrics(outputs: &[f32], problem: &Problem, target: &Target) -> Metrics {
    let reported = problem.metrics();
    let metrics = match target {
        Target::Classes(classes) => {
            ScoredRows { logits: outputs, classes, class_count: problem.outputs() }
                .metrics(&reported)
        }
        Target::Values(values) => regression_metrics(outputs, values, problem),
    };
    metrics
        .into_iter()
        .filter(|(name, _)| reported.contains(name))
        .map(|(name, value)| (name.to_owned(), value))
        .collect()
}

type NamedMetrics = Vec<(&'static str, f64)>;

/// One class's entries in the confusion matrix.
#[derive(Debug, Clone, Copy, Default)]
struct ClassCounts {
    /// Rows of this class: true positives plus false negatives.
    actual: f64,
    /// Rows predicted as this class: true positives plus false positives.
    predicted: f64,
    true_positives: f64,
}

impl ClassCounts {
    fn precision(&self) -> f64 {
        ratio(self.true_positives, self.predicted)
    }

    fn recall(&self) -> f64 {
        ratio(self.true_positives, self.actual)
    }

    fn f1(&self) -> f64 {
        ratio(2.0 * self.true_positives, self.actual + self.predicted)
    }
}

/// The diagonal and the marginal sums of a confusion matrix, which is all that the metrics
/// need.
struct ConfusionMatrix {
    per_class: Vec<ClassCounts>,
}

impl ConfusionMatrix {
    fn correct_rows(&self) -> f64 {
        self.per_class.iter().map(|counts| counts.true_positives).sum()
    }

    /// The mean recall of the classes that have rows.
    fn balanced_accuracy(&self) -> f64 {
        let present = self.per_class.iter().filter(|counts| counts.actual > 0.0);
        mean(present.map(ClassCounts::recall))
    }

    /// The `metric` of the positive (second) class if there are two, otherwise its macro average.
    fn binary_or_macro_average(&self, metric: fn(&ClassCounts) -> f64) -> f64 {
        match self.per_class.as_slice() {
            [_, positive] => metric(positive),
            _ => self.macro_average(metric),
        }
    }

    /// The unweighted mean of `metric` over the classes that have rows or were predicted.
    fn macro_average(&self, metric: fn(&ClassCounts) -> f64) -> f64 {
        let occurring =
            self.per_class.iter().filter(|counts| counts.actual + counts.predicted > 0.0);
        mean(occurring.map(metric))
    }
}

/// A classifier's logits, `[rows, class_count]`, with the actual class of each row.
struct ScoredRows<'a> {
    logits: &'a [f32],
    classes: &'a [i32],
    class_count: usize,
}

impl ScoredRows<'_> {
    /// The curves are expensive, so they are only computed if `reported` has AUC.
    fn metrics(&self, reported: &[&str]) -> NamedMetrics {
        let rows = self.classes.len() as f64;
        let confusion = self.confusion_matrix();
        let mut metrics = vec![
            ("accuracy", confusion.correct_rows() / rows),
            ("balanced_accuracy", confusion.balanced_accuracy()),
            ("f1", confusion.binary_or_macro_average(ClassCounts::f1)),
            ("loss", self.total_cross_entropy() / rows),
            ("precision", confusion.binary_or_macro_average(ClassCounts::precision)),
            ("recall", confusion.binary_or_macro_average(ClassCounts::recall)),
            ("top5_accuracy", self.top_k_hits(5) / rows),
        ];
        if reported.contains(&"auc") {
            let curves = self.one_vs_rest_areas(&confusion);
            let auc = mean(curves.iter().map(|areas| areas.roc_auc));
            let average_precision = mean(curves.iter().map(|areas| areas.average_precision));
            metrics.push(("auc", auc));
            metrics.push(("average_precision", average_precision));
        }
        metrics
    }

    fn confusion_matrix(&self) -> ConfusionMatrix {
        let mut per_class = vec![ClassCounts::default(); self.class_count];
        for (logits, class) in self.logits.chunks_exact(self.class_count).zip(self.classes) {
            let predicted = argmax(logits);
            let actual = *class as usize;
            per_class[actual].actual += 1.0;
            per_class[predicted].predicted += 1.0;
            if predicted == actual {
                per_class[actual].true_positives += 1.0;
            }
        }
        ConfusionMatrix { per_class }
    }

    fn total_cross_entropy(&self) -> f64 {
        let indices: Vec<usize> = (0..self.classes.len()).collect();
        let target = Target::Classes(self.classes.to_vec());
        Criterion::default().loss(self.logits, self.class_count, &target, &indices).total
    }

    /// The number of rows in which fewer than `k` classes score higher than the actual one.
    fn top_k_hits(&self, k: usize) -> f64 {
        let mut hits = 0usize;
        for (logits, class) in self.logits.chunks_exact(self.class_count).zip(self.classes) {
            let actual_logit = logits[*class as usize];
            let higher = logits.iter().filter(|logit| **logit > actual_logit).count();
            if higher < k {
                hits += 1;
            }
        }
        hits as f64
    }

    /// The one-vs-rest curve areas of each class that has both positive and negative rows. Of two
    /// classes only the second counts, since the first is its mirror image.
    fn one_vs_rest_areas(&self, confusion: &ConfusionMatrix) -> Vec<CurveAreas> {
        let log_odds: Vec<f64> =
            self.logits.chunks_exact(self.class_count).flat_map(one_vs_rest_log_odds).collect();
        let first_class = usize::from(self.class_count == 2);
        let mut curves = Vec::new();
        for (class, counts) in confusion.per_class.iter().enumerate().skip(first_class) {
            let positives = counts.actual;
            let negatives = self.classes.len() as f64 - positives;
            if positives > 0.0 && negatives > 0.0 {
                let scores = log_odds.iter().skip(class).step_by(self.class_count).copied();
                let is_positive = self.classes.iter().map(|actual| *actual as usize == class);
                curves.push(curve_areas(scores.zip(is_positive).collect(), positives, negatives));
            }
        }
        curves
    }
}

/// The areas under the ROC curve and the precision-recall curve of one class.
struct CurveAreas {
    roc_auc: f64,
    average_precision: f64,
}

/// Sweeps the threshold down over `rows`, each a score and whether the row is positive. Rows
/// with
/// tied scores form one step of both curves.
///
/// Source: Fawcett, An Introduction to ROC Analysis (2006), section 7.
fn curve_areas(mut rows: Vec<(f64, bool)>, positives: f64, negatives: f64) -> CurveAreas {
    rows.sort_by(|(a, _), (b, _)| b.total_cmp(a));
    let mut true_positives = 0.0;
    let mut false_positives = 0.0;
    let mut roc_area = 0.0;
    let mut precision_sum = 0.0;
    for tied in rows.chunk_by(|(a, _), (b, _)| a == b) {
        let new_true_positives = tied.iter().filter(|(_, is_positive)| *is_positive).count() as f64;
        let new_false_positives = tied.len() as f64 - new_true_positives;
        roc_area += new_false_positives * (true_positives + new_true_positives / 2.0);
        true_positives += new_true_positives;
        false_positives += new_false_positives;
        precision_sum += new_true_positives * true_positives / (true_positives + false_positives);
    }
    CurveAreas {
        roc_auc: roc_area / (positives * negatives),
        average_precision: precision_sum / positives,
    }
}

/// The log-odds of each class against all others. Probabilities near 1 would round to a tie.
fn one_vs_rest_log_odds(logits: &[f32]) -> Vec<f64> {
    let largest = logits.iter().copied().fold(f32::NEG_INFINITY, f32::max);
    let shifted = |logit: &f32| f64::from(*logit) - f64::from(largest);
    let mut log_odds = Vec::with_capacity(logits.len());
    for (class, logit) in logits.iter().enumerate() {
        let others = logits.iter().enumerate().filter(|(other, _)| *other != class);
        let others_sum: f64 = others.map(|(_, other)| libm::exp(shifted(other))).sum();
        log_odds.push(shifted(logit) - libm::log(others_sum));
    }
    log_odds
}

/// The class with the highest logit; the first on a tie.
fn argmax(logits: &[f32]) -> usize {
    let mut best = 0;
    for (class, logit) in logits.iter().enumerate() {
        if *logit > logits[best] {
            best = class;
        }
    }
    best
}

/// The quotient, or 0 if the denominator is 0.
fn ratio(numerator: f64, denominator: f64) -> f64 {
    if denominator > 0.0 { numerator / denominator } else { 0.0 }
}

/// The mean, or 0 if there are no values.
fn mean(values: impl Iterator<Item = f64>) -> f64 {
    let mut sum = 0.0;
    let mut count = 0.0;
    for value in values {
        sum += value;
        count += 1.0;
    }
    ratio(sum, count)
}

fn regression_metrics(predictions: &[f32], targets: &[f32], problem: &Problem) -> NamedMetrics {
    let count = targets.len() as f64;
    let target_mean = targets.iter().copied().map(f64::from).sum::<f64>() / count;
    let mut residual_sum_of_squares = 0.0;
    let mut total_sum_of_squares = 0.0;
    let mut absolute_error_sum = 0.0;
    for (prediction, target) in predictions.iter().zip(targets) {
        let target = f64::from(*target);
        let residual = f64::from(*prediction) - target;
        residual_sum_of_squares += residual * residual;
        absolute_error_sum += residual.abs();
        total_sum_of_squares += (target - target_mean) * (target - target_mean);
    }
    let mse: f64 = residual_sum_of_squares / count;
    vec![
        ("loss", mse),
        ("mae", absolute_error_sum / count),
        ("mape", mean_absolute_percentage_error(predictions, targets, problem)),
        ("r2", r_squared(residual_sum_of_squares, total_sum_of_squares)),
        ("rmse", mse.sqrt()),
    ]
}

/// MAPE as a fraction, over the non-zero targets. A relative error is only meaningful in the
/// original units, so the scaling is undone first.
fn mean_absolute_percentage_error(predictions: &[f32], targets: &[f32], problem: &Problem) -> f64 {
    let non_zero = predictions.iter().zip(targets).filter(|(_, target)| !problem.is_zero(**target));
    mean(non_zero.map(|(prediction, target)| {
        let prediction = problem.restore(*prediction);
        let target = problem.restore(*target);
        ((prediction - target) / target).abs()
    }))
}

/// The coefficient of determination. It is undefined for constant targets; there it is 1 for
/// perfect predictions and 0 otherwise, so that it is always finite.
fn r_squared(residual_sum_of_squares: f64, total_sum_of_squares: f64) -> f64 {
    if residual_sum_of_squares == 0.0 {
        1.0
    } else if total_sum_of_squares == 0.0 {
        0.0
    } else {
        1.0 - residual_sum_of_squares / total_sum_of_squares
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use wallaby_data::Task;

    fn classification(outputs: &[f32], width: usize, classes: &[i32]) -> Metrics {
        let labels = (0..width).map(|class| class.to_string()).collect();
        let problem = Problem::new(vec!["x".to_owned()], Task::Classification { labels });
        compute_metrics(outputs, &problem, &Target::Classes(classes.to_vec()))
    }

    fn regression(outputs: &[f32], values: &[f32]) -> Metrics {
        let problem = Problem::new(vec!["x".to_owned()], Task::Regression);
        compute_metrics(outputs, &problem, &Target::Values(values.to_vec()))
    }

    fn assert_all(metrics: &Metrics, expected: &[(&str, f64)]) {
        for (name, value) in expected {
            assert!((metrics[*name] - value).abs() < 1e-6, "{name} is {}", metrics[*name]);
        }
    }

    #[test]
    fn mape_leaves_out_a_zero_that_was_standardised() {
        let scaling = wallaby_data::TargetScaling { mean: 3.7, deviation: 1.3 };
        let mut problem = Problem::new(vec!["x".to_owned()], Task::Regression);
        problem.target_scaling = Some(scaling);
        let scaled = |values: [f64; 2]| values.map(|value| ((value - 3.7) / 1.3) as f32).to_vec();
        let targets = scaled([0.0, 4.0]);
        assert_ne!(scaling.restore(targets[0]), 0.0);
        let metrics = compute_metrics(&scaled([1.0, 6.0]), &problem, &Target::Values(targets));
        assert_all(&metrics, &[("mape", 0.5)]);
    }

    /// The expected areas were counted over all pairs by hand.
    #[test]
    fn binary_metrics_use_the_second_class_as_positive() {
        let positive_probabilities = [0.1f32, 0.4, 0.35, 0.8, 0.35, 0.9];
        let outputs: Vec<f32> = positive_probabilities
            .iter()
            .flat_map(|probability| [(1.0 - probability).ln(), probability.ln()])
            .collect();
        let metrics = classification(&outputs, 2, &[0, 0, 1, 1, 0, 0]);
        assert_all(
            &metrics,
            &[
                ("accuracy", 4.0 / 6.0),
                ("auc", 0.5625),
                ("average_precision", 0.45),
                ("balanced_accuracy", 0.625),
                ("f1", 0.5),
                ("precision", 0.5),
                ("recall", 0.5),
            ],
        );
    }

    #[test]
    fn multiclass_metrics_are_macro_averages() {
        let confident_logits =
            |class: usize| (0..3).map(move |at| if at == class { 2.0f32 } else { 0.0 });
        let outputs: Vec<f32> = [0, 0, 1, 2, 1].into_iter().flat_map(confident_logits).collect();
        let metrics = classification(&outputs, 3, &[0, 0, 0, 1, 1]);
        // No row is of the third class, and one row is predicted as it.
        assert_all(
            &metrics,
            &[
                ("accuracy", 0.6),
                ("balanced_accuracy", (2.0 / 3.0 + 0.5) / 2.0),
                ("precision", 0.5),
                ("recall", (2.0 / 3.0 + 0.5) / 3.0),
                ("f1", (0.8 + 0.5) / 3.0),
                ("auc", (5.0 / 6.0 + 7.0 / 12.0) / 2.0),
            ],
        );
    }

    #[test]
    fn top5_accuracy_counts_the_five_highest_logits() {
        let outputs: Vec<f32> = (0..14).map(|at| (at % 7) as f32).collect();
        let metrics = classification(&outputs, 7, &[2, 1]);
        assert_all(&metrics, &[("top5_accuracy", 0.5), ("accuracy", 0.0)]);
    }

    #[test]
    fn metrics_are_finite_with_a_single_class() {
        let metrics = classification(&[1.0, 0.0, 1.0, 0.0], 2, &[0, 0]);
        assert!(metrics.values().all(|value| value.is_finite()), "{metrics:?}");
    }

    #[test]
    fn regression_metrics_match_hand_calculation() {
        let metrics = regression(&[1.0, 2.0, 6.0, 1.0], &[1.0, 4.0, 4.0, 0.0]);
        let expected = [
            ("loss", 9.0 / 4.0),
            ("mae", 5.0 / 4.0),
            ("mape", 1.0 / 3.0),
            ("r2", 1.0 - 9.0 / 12.75),
            ("rmse", 1.5),
        ];
        assert_all(&metrics, &expected);
    }

    #[test]
    fn r2_is_finite_for_constant_targets() {
        assert_eq!(regression(&[2.0, 2.0], &[2.0, 2.0])["r2"], 1.0);
        assert_eq!(regression(&[2.0, 3.0], &[2.0, 2.0])["r2"], 0.0);
    }
}
