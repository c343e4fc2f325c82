//! The names and descriptions of the validation metrics. The `train` crate computes them.

use crate::problem::{Problem, Task};
use std::ops::RangeInclusive;

/// A validation metric.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Metric {
    /// Its name in study files and tables.
    pub name: &'static str,
    /// Whether it is maximised.
    pub more_is_better: bool,
    /// A one-line description.
    pub about: &'static str,
    scope: MetricScope,
}

/// The problems that a metric applies to.
#[derive(Debug, Clone, PartialEq, Eq)]
enum MetricScope {
    /// Classification with a class count in this range.
    Classification(RangeInclusive<usize>),
    Regression,
}

/// With more classes, ROC and precision-recall curves would take longer than training a small
/// model.
const CURVE_CLASSES_MAX: usize = 20;

const ANY_CLASS_COUNT: RangeInclusive<usize> = 0..=usize::MAX;
const CURVE_CLASS_COUNTS: RangeInclusive<usize> = 0..=CURVE_CLASSES_MAX;

const fn classification_score(
    name: &'static str,
    class_counts: RangeInclusive<usize>,
    about: &'static str,
) -> Metric {
    Metric { name, more_is_better: true, about, scope: MetricScope::Classification(class_counts) }
}

const fn regression_error(name: &'static str, about: &'static str) -> Metric {
    Metric { name, more_is_better: false, about, scope: MetricScope::Regression }
}

/// All metrics, sorted by name within each task.
pub const METRICS: [Metric; 14] = [
    classification_score("accuracy", ANY_CLASS_COUNT, "fraction of rows classified correctly"),
    classification_score(
        "auc",
        CURVE_CLASS_COUNTS,
        "area under the ROC curve; one-vs-rest macro average if multiclass",
    ),
    classification_score(
        "average_precision",
        CURVE_CLASS_COUNTS,
        "area under the precision-recall curve; macro average if multiclass",
    ),
    classification_score("balanced_accuracy", ANY_CLASS_COUNT, "mean per-class recall"),
    classification_score(
        "f1",
        ANY_CLASS_COUNT,
        "F1 score of the positive class; macro average if multiclass",
    ),
    Metric {
        name: "loss",
        more_is_better: false,
        about: "cross-entropy (log loss)",
        scope: MetricScope::Classification(ANY_CLASS_COUNT),
    },
    classification_score(
        "precision",
        ANY_CLASS_COUNT,
        "precision of the positive class; macro average if multiclass",
    ),
    classification_score(
        "recall",
        ANY_CLASS_COUNT,
        "recall of the positive class; macro average if multiclass",
    ),
    classification_score(
        "top5_accuracy",
        6..=usize::MAX,
        "fraction of rows whose class is among the top five predictions",
    ),
    regression_error("loss", "mean squared error"),
    regression_error("mae", "mean absolute error"),
    regression_error("mape", "mean absolute percentage error as a fraction, over non-zero targets"),
    Metric {
        name: "r2",
        more_is_better: true,
        about: "coefficient of determination (R²)",
        scope: MetricScope::Regression,
    },
    regression_error("rmse", "root mean squared error"),
];

impl Metric {
    /// Whether it is a metric of classification, rather than of regression.
    pub fn is_for_classification(&self) -> bool {
        matches!(self.scope, MetricScope::Classification(_))
    }
}

impl Problem {
    /// The names of the validation metrics that a model of this problem reports, in their order.
    pub fn metrics(&self) -> Vec<&'static str> {
        let applies = |metric: &&Metric| match (&metric.scope, &self.task) {
            // Without labels the task is all that is known.
            (MetricScope::Classification(class_counts), Task::Classification { labels }) => {
                labels.is_empty() || class_counts.contains(&labels.len())
            }
            (MetricScope::Regression, Task::Regression) => true,
            _ => false,
        };
        METRICS.iter().filter(applies).map(|metric| metric.name).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_problem_has_the_metrics_of_its_task_in_order() {
        let labels = |count: usize| Task::Classification { labels: vec![String::new(); count] };
        for task in [labels(2), labels(7), labels(30), Task::Regression] {
            let metrics = Problem::new(Vec::new(), task).metrics();
            assert!(metrics.is_sorted() && metrics.contains(&"loss"), "{metrics:?}");
        }
        let metrics = |count| Problem::new(Vec::new(), labels(count)).metrics();
        assert!(metrics(2).contains(&"auc") && !metrics(2).contains(&"top5_accuracy"));
        assert!(!metrics(30).contains(&"auc") && metrics(30).contains(&"top5_accuracy"));
    }
}
