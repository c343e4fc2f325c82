//! Validation metrics from all outputs and targets of a partition. Classification metrics come from
//! the confusion matrix and from the ROC and precision-recall curves. All arithmetic is in double
//! precision and in row order, so results are reproducible bit for bit.

use crate::family::Metrics;
use crate::optimization::loss::Criterion;
use wallaby_data::{Problem, Target};

/// The metrics of `problem` from a model's outputs (logits or values), in the partition's scaled
/// units. There must be at least one row.
pub(crate) fn of_outputs(outputs: &[f32], problem: &Problem, target: &Target) -> Metrics {
    let known = problem.metrics();
    let metrics = match target {
        Target::Classes(classes) => {
            Answers::new(outputs, classes, problem.outputs()).metrics(&known)
        }
        Target::Values(values) => of_values(outputs, values, problem),
    };
    let metrics = metrics.into_iter().filter(|(name, _)| known.contains(name));
    metrics.map(|(name, value)| (name.to_owned(), value)).collect()
}

/// Metrics with their names.
type Named = Vec<(&'static str, f64)>;

/// What was said of rows of classes.
struct Answers<'a> {
    scores: &'a [f32],
    classes: &'a [i32],
    width: usize,
    /// Of each class: how many rows are of it, how many were said to be, how many are both.
    counts: Vec<[f64; 3]>,
}

impl<'a> Answers<'a> {
    fn new(scores: &'a [f32], classes: &'a [i32], width: usize) -> Self {
        let mut counts = vec![[0.0; 3]; width];
        for (scores, class) in scores.chunks_exact(width).zip(classes) {
            let (said, is) = (best(scores), *class as usize);
            counts[is][0] += 1.0;
            counts[said][1] += 1.0;
            if said == is {
                counts[is][2] += 1.0;
            }
        }
        Self { scores, classes, width, counts }
    }

    fn metrics(&self, known: &[&str]) -> Named {
        let rows = self.classes.len() as f64;
        let right: f64 = self.counts.iter().map(|[_, _, both]| both).sum();
        let found = |[are, _, both]: &[f64; 3]| share(*both, *are);
        let there = || self.counts.iter().filter(|[are, _, _]| *are > 0.0);
        let all: Vec<usize> = (0..self.classes.len()).collect();
        let target = Target::Classes(self.classes.to_vec());
        let mut metrics = vec![
            ("accuracy", right / rows),
            ("balanced_accuracy", mean(there().map(found))),
            ("f1", self.about(|[are, said, both]| share(2.0 * both, are + said))),
            (
                "loss",
                Criterion::default().loss(self.scores, self.width, &target, &all).total / rows,
            ),
            ("precision", self.about(|[_, said, both]| share(both, said))),
            ("recall", self.about(|[are, _, both]| share(both, are))),
            ("top5_accuracy", self.among_the_best(5) / rows),
        ];
        if known.contains(&"auc") {
            let curves = self.curves();
            metrics.push(("auc", mean(curves.iter().map(|[area, _]| *area))));
            metrics
                .push(("average_precision", mean(curves.iter().map(|[_, precision]| *precision))));
        }
        metrics
    }

    /// What `of` says of the second of two classes, or the mean of what it says of several that are
    /// there or were said to be.
    fn about(&self, of: impl Fn([f64; 3]) -> f64) -> f64 {
        match self.counts.as_slice() {
            [_, second] => of(*second),
            several => {
                let there = several.iter().filter(|[are, said, _]| are + said > 0.0);
                mean(there.map(|counts| of(*counts)))
            }
        }
    }

    /// How many rows have less than `count` classes with a higher score than their own.
    fn among_the_best(&self, count: usize) -> f64 {
        let rows = self.scores.chunks_exact(self.width).zip(self.classes);
        let is_among = |(scores, class): &(&[f32], &i32)| {
            let own = scores[**class as usize];
            scores.iter().filter(|score| **score > own).count() < count
        };
        rows.filter(is_among).count() as f64
    }

    /// The areas under both curves for each class that some rows are of and some are not; of two
    /// classes for the second alone, since the first is its mirror.
    fn curves(&self) -> Vec<[f64; 2]> {
        let odds: Vec<f64> = self.scores.chunks_exact(self.width).flat_map(odds).collect();
        let first = usize::from(self.width == 2);
        let curve = |class: usize| {
            let are = self.counts[class][0];
            let others = self.classes.len() as f64 - are;
            (are > 0.0 && others > 0.0).then(|| {
                let odds = odds.iter().skip(class).step_by(self.width).copied();
                let is = self.classes.iter().map(|is| *is as usize == class);
                areas(odds.zip(is).collect(), are, others)
            })
        };
        (first..self.width).filter_map(curve).collect()
    }
}

/// The areas under the ROC curve and under precision over recall: of `are` rows of a class and `others`,
/// each with how likely it was said to be and whether it is.
///
/// Source: Fawcett, An Introduction to ROC Analysis (2006), section 7; rows of one score make a step
/// together.
fn areas(mut rows: Vec<(f64, bool)>, are: f64, others: f64) -> [f64; 2] {
    rows.sort_by(|(a, _), (b, _)| b.total_cmp(a));
    let (mut found, mut wrong) = (0.0, 0.0);
    let (mut area, mut precision) = (0.0, 0.0);
    for step in rows.chunk_by(|(a, _), (b, _)| a == b) {
        let more = step.iter().filter(|(_, is)| *is).count() as f64;
        let more_wrong = step.len() as f64 - more;
        area += more_wrong * (found + more / 2.0);
        found += more;
        wrong += more_wrong;
        precision += more * found / (found + wrong);
    }
    [area / (are * others), precision / are]
}

/// How likely each class is against all others, as a logarithm: probabilities near to 1 would all be 1.
fn odds(scores: &[f32]) -> Vec<f64> {
    let largest = scores.iter().copied().fold(f32::NEG_INFINITY, f32::max);
    let above = |score: &f32| f64::from(*score) - f64::from(largest);
    let sum_but = |but: usize| -> f64 {
        let others = scores.iter().enumerate().filter(|(at, _)| *at != but);
        others.map(|(_, score)| libm::exp(above(score))).sum()
    };
    let odds = |(at, score): (usize, &f32)| above(score) - libm::log(sum_but(at));
    scores.iter().enumerate().map(odds).collect()
}

/// The class with the highest score, the first of equals.
fn best(scores: &[f32]) -> usize {
    let mut best = 0;
    for (class, score) in scores.iter().enumerate() {
        if *score > scores[best] {
            best = class;
        }
    }
    best
}

/// A share, 0 of nothing.
fn share(part: f64, whole: f64) -> f64 {
    if whole > 0.0 { part / whole } else { 0.0 }
}

/// The mean, 0 of nothing.
fn mean(values: impl Iterator<Item = f64>) -> f64 {
    let (sum, count) = values.fold((0.0, 0.0), |(sum, count), value| (sum + value, count + 1.0));
    share(sum, count)
}

fn of_values(outputs: &[f32], values: &[f32], problem: &Problem) -> Named {
    let count = values.len() as f64;
    let centre = values.iter().copied().map(f64::from).sum::<f64>() / count;
    let (mut squared, mut absolute, mut spread) = (0.0, 0.0, 0.0);
    for (output, value) in outputs.iter().zip(values) {
        let (output, value) = (f64::from(*output), f64::from(*value));
        squared += (output - value) * (output - value);
        absolute += (output - value).abs();
        spread += (value - centre) * (value - centre);
    }
    // A share of the value has a meaning in the units of the file alone.
    let shares = outputs.iter().zip(values).filter_map(|(output, stored)| {
        let (output, value) = (problem.restore(*output), problem.restore(*stored));
        (!problem.is_zero(*stored)).then(|| ((output - value) / value).abs())
    });
    let mean_squared = squared / count;
    vec![
        ("loss", mean_squared),
        ("mae", absolute / count),
        ("mape", mean(shares)),
        ("r2", determination(squared, spread)),
        ("rmse", mean_squared.sqrt()),
    ]
}

/// The coefficient of determination. Over constant targets, where it is not defined, 1 for
/// perfect answers and 0 for others, so that it is always a number.
fn determination(squared: f64, spread: f64) -> f64 {
    match (squared == 0.0, spread == 0.0) {
        (true, _) => 1.0,
        (false, true) => 0.0,
        (false, false) => 1.0 - squared / spread,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use wallaby_data::Task;

    fn of_classes(outputs: &[f32], width: usize, classes: &[i32]) -> Metrics {
        let labels = (0..width).map(|class| class.to_string()).collect();
        let problem = Problem::new(vec!["x".to_owned()], Task::Classification { labels });
        of_outputs(outputs, &problem, &Target::Classes(classes.to_vec()))
    }

    fn of_numbers(outputs: &[f32], values: &[f32]) -> Metrics {
        let problem = Problem::new(vec!["x".to_owned()], Task::Regression);
        of_outputs(outputs, &problem, &Target::Values(values.to_vec()))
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
        let scaled = |values: [f64; 2]| values.map(|it| ((it - 3.7) / 1.3) as f32).to_vec();
        let targets = scaled([0.0, 4.0]);
        assert_ne!(scaling.restore(targets[0]), 0.0);
        let metrics = of_outputs(&scaled([1.0, 6.0]), &problem, &Target::Values(targets));
        assert_all(&metrics, &[("mape", 0.5)]);
    }

    /// The expected areas were counted over all pairs by hand.
    #[test]
    fn two_classes_are_judged_by_the_second() {
        let second = [0.1f32, 0.4, 0.35, 0.8, 0.35, 0.9];
        let outputs: Vec<f32> =
            second.iter().flat_map(|share| [(1.0 - share).ln(), share.ln()]).collect();
        let metrics = of_classes(&outputs, 2, &[0, 0, 1, 1, 0, 0]);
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
    fn of_several_classes_the_mean_counts() {
        let sure = |class: usize| (0..3).map(move |at| if at == class { 2.0f32 } else { 0.0 });
        let outputs: Vec<f32> = [0, 0, 1, 2, 1].into_iter().flat_map(sure).collect();
        let metrics = of_classes(&outputs, 3, &[0, 0, 0, 1, 1]);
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
    fn a_class_may_be_among_the_five_most_likely() {
        let outputs: Vec<f32> = (0..14).map(|at| (at % 7) as f32).collect();
        let metrics = of_classes(&outputs, 7, &[2, 1]);
        assert_all(&metrics, &[("top5_accuracy", 0.5), ("accuracy", 0.0)]);
    }

    #[test]
    fn a_single_class_leaves_every_metric_a_number() {
        let metrics = of_classes(&[1.0, 0.0, 1.0, 0.0], 2, &[0, 0]);
        assert!(metrics.values().all(|value| value.is_finite()), "{metrics:?}");
    }

    #[test]
    fn errors_of_values_are_those_worked_out_by_hand() {
        let metrics = of_numbers(&[1.0, 2.0, 6.0, 1.0], &[1.0, 4.0, 4.0, 0.0]);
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
    fn constant_targets_leave_the_determination_finite() {
        assert_eq!(of_numbers(&[2.0, 2.0], &[2.0, 2.0])["r2"], 1.0);
        assert_eq!(of_numbers(&[2.0, 3.0], &[2.0, 2.0])["r2"], 0.0);
    }
}
