//! The trivial predictor that a model has to beat, chosen on the training rows.

use crate::partition::Target;
use crate::partition::split::{NO_EXAMPLE, Split, TEST, VALIDATION};
use crate::problem::{Problem, Task};

/// A predictor that uses no feature.
#[derive(Debug, Clone, PartialEq)]
pub struct Baseline {
    /// What it predicts: `the majority class`, `the mean` or `the last known value`.
    pub name: &'static str,
    /// The share of each class among the training rows; empty for a regression.
    pub class_shares: Vec<f64>,
    mean: f64,
    /// For a naive forecast of classes, how often it is right.
    persistence: f64,
    /// The target of each validation and test row, with the last known one if that is predicted.
    validation: Vec<Example>,
    test: Vec<Example>,
}

type Example = (f64, Option<f64>);

/// Class probabilities or scaled values, with the targets that they predict.
pub type Predicted = (Vec<f32>, Target);

impl Baseline {
    /// `targets` has each row's value or class. `last_known` has the same `horizon` steps earlier,
    /// and is empty unless the rows are a forecast.
    pub(crate) fn fit(
        problem: &Problem,
        split: &Split,
        targets: &[f64],
        last_known: &[f64],
    ) -> Self {
        let rows_where = |is_wanted: &dyn Fn(u32) -> bool| -> Vec<Example> {
            let rows = (0..targets.len()).filter(|row| is_wanted(split.parts[*row]));
            rows.map(|row| (targets[row], last_known.get(row).copied().filter(|it| !it.is_nan())))
                .collect()
        };
        let training = || (0..targets.len()).filter(|row| split.parts[*row] < NO_EXAMPLE);
        let count = training().count() as f64;
        let average =
            |of: &dyn Fn(usize) -> f64| training().map(|row| of(row) / count).sum::<f64>();
        let mean = average(&|row| targets[row]);
        let last = |row: usize| last_known.get(row).copied().filter(|it| !it.is_nan());
        let persistence = average(&|row| f64::from(last(row) == Some(targets[row])));
        let mut class_shares = Vec::new();
        let (name, is_naive) = if let Task::Classification { labels } = &problem.task {
            class_shares.resize(labels.len(), 0.0);
            training().for_each(|row| class_shares[targets[row] as usize] += 1.0);
            class_shares.iter_mut().for_each(|share| *share /= count);
            ("the majority class", class_shares.iter().all(|share| persistence > *share))
        } else {
            let naive = average(&|row| (targets[row] - last(row).unwrap_or(mean)).powi(2));
            ("the mean", naive < average(&|row| (targets[row] - mean).powi(2)))
        };
        let validation = match &problem.folds {
            Some(folds) => {
                rows_where(&|part| (u32::from(folds.by_time)..NO_EXAMPLE).contains(&part))
            }
            None => rows_where(&|part| part == VALIDATION),
        };
        let test = rows_where(&|part| part == TEST);
        let [validation, test] = [validation, test].map(|rows| {
            rows.into_iter().map(|(target, last)| (target, last.filter(|_| is_naive))).collect()
        });
        let name = if is_naive { "the last known value" } else { name };
        Self { name, class_shares, mean, persistence, validation, test }
    }

    /// The number of validation and test rows.
    pub fn rows(&self) -> usize {
        self.validation.len() + self.test.len()
    }

    /// Its predictions for the validation rows, and for the test rows if there are any.
    pub fn predictions(&self, problem: &Problem) -> (Predicted, Option<Predicted>) {
        let test = (!self.test.is_empty()).then(|| self.predict(problem, &self.test));
        (self.predict(problem, &self.validation), test)
    }

    fn predict(&self, problem: &Problem, rows: &[Example]) -> Predicted {
        if self.class_shares.is_empty() {
            let values = rows.iter().map(|(_, last)| problem.scale(last.unwrap_or(self.mean)));
            return (
                values.collect(),
                Target::Values(rows.iter().map(|row| problem.scale(row.0)).collect()),
            );
        }
        let other = (1.0 - self.persistence) / (self.class_shares.len() - 1).max(1) as f64;
        let probabilities = rows.iter().flat_map(|(_, last)| {
            self.class_shares.iter().zip(0..).map(move |(share, class)| match last {
                Some(last) if *last == f64::from(class) => self.persistence as f32,
                Some(_) => other as f32,
                None => *share as f32,
            })
        });
        (probabilities.collect(), Target::Classes(rows.iter().map(|row| row.0 as i32).collect()))
    }
}

/// For each row of these series, the target `horizon` steps earlier; NaN where there is none.
pub(crate) fn last_known(series: &[Vec<u32>], targets: &[f64], horizon: usize) -> Vec<f64> {
    let mut known = vec![f64::NAN; targets.len()];
    for rows in series {
        for (earlier, row) in rows.iter().zip(rows.iter().skip(horizon)) {
            known[*row as usize] = targets[*earlier as usize];
        }
    }
    known
}
