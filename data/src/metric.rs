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
    of: Kind,
}

/// The problems that a metric applies to.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Kind {
    /// Classification with a class count in this range.
    Classes(RangeInclusive<usize>),
    Values,
}

/// With more classes, ROC and precision-recall curves would take longer than training a small
/// model.
const CURVES_MAX: usize = 20;

const ANY: RangeInclusive<usize> = 0..=usize::MAX;
const CURVES: RangeInclusive<usize> = 0..=CURVES_MAX;

const fn good(name: &'static str, of: RangeInclusive<usize>, about: &'static str) -> Metric {
    Metric { name, more_is_better: true, about, of: Kind::Classes(of) }
}

const fn error(name: &'static str, about: &'static str) -> Metric {
    Metric { name, more_is_better: false, about, of: Kind::Values }
}

/// All metrics, sorted by name within each task.
pub const METRICS: [Metric; 14] = [
    good("accuracy", ANY, "fraction of rows classified correctly"),
    good("auc", CURVES, "area under the ROC curve; one-vs-rest macro average if multiclass"),
    good(
        "average_precision",
        CURVES,
        "area under the precision-recall curve; macro average if multiclass",
    ),
    good("balanced_accuracy", ANY, "mean per-class recall"),
    good("f1", ANY, "F1 score of the positive class; macro average if multiclass"),
    Metric {
        name: "loss",
        more_is_better: false,
        about: "cross-entropy (log loss)",
        of: Kind::Classes(ANY),
    },
    good("precision", ANY, "precision of the positive class; macro average if multiclass"),
    good("recall", ANY, "recall of the positive class; macro average if multiclass"),
    good(
        "top5_accuracy",
        6..=usize::MAX,
        "fraction of rows whose class is among the top five predictions",
    ),
    error("loss", "mean squared error"),
    error("mae", "mean absolute error"),
    error("mape", "mean absolute percentage error as a fraction, over non-zero targets"),
    Metric {
        name: "r2",
        more_is_better: true,
        about: "coefficient of determination (R²)",
        of: Kind::Values,
    },
    error("rmse", "root mean squared error"),
];

impl Metric {
    /// Whether it is a metric of classification, rather than of regression.
    pub fn is_for_classification(&self) -> bool {
        matches!(self.of, Kind::Classes(_))
    }
}

impl Problem {
    /// The names of the validation metrics that a model of this problem reports, in their order.
    pub fn metrics(&self) -> Vec<&'static str> {
        let has = |metric: &&Metric| match (&metric.of, &self.task) {
            // Without labels the task is all that is known.
            (Kind::Classes(of), Task::Classification { labels }) => {
                labels.is_empty() || of.contains(&labels.len())
            }
            (Kind::Values, Task::Regression) => true,
            _ => false,
        };
        METRICS.iter().filter(has).map(|metric| metric.name).collect()
    }
}

/// Whether the named metric is maximised. False for an unknown name.
pub fn more_is_better(metric: &str) -> bool {
    METRICS.iter().any(|known| known.name == metric && known.more_is_better)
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
