//! Linear regression by the normal equations. The checkpoint is JSON with the weights and the sums
//! that they were solved from, so a model can hop between partitions like any other.

use crate::UnitError;
use crate::checkpoint::CheckpointError;
use crate::family::{Metrics, Trained, Unit};
use crate::units::partition_check::check_categories;
use serde::{Deserialize, Serialize};
use wallaby_data::{PartitionRows, Problem, Target, Task};

/// Time and memory grow with the square of this.
const FEATURES_MAX: usize = 1_000;
/// The ridge penalty per row, relative to a feature's mean square. It only settles collinear features.
const RIDGE: f64 = 1e-9;
const VERSION: u32 = 1;
const BATCH_ROWS: usize = 1_024;
const START: &[u8] = br#"{"least_squares":"#;

#[derive(Serialize, Deserialize)]
struct Model {
    /// The version of this format.
    least_squares: u32,
    /// The intercept's weight, then those of [`Features`].
    weights: Vec<f64>,
    /// The upper triangle of XᵀX with Xᵀy as a last column, by row. The bits survive JSON exactly.
    sums: Vec<u64>,
}

/// Whether a checkpoint is of this solver.
pub(crate) fn is_model(state: &[u8]) -> bool {
    state.starts_with(START)
}

/// The regressors: a constant, the chosen numeric inputs of each step, and the one-hot categories of the
/// last step.
pub(super) struct Features<'a> {
    problem: &'a Problem,
    /// Positions among the numbers of an example.
    numbers: Vec<usize>,
    has_categories: bool,
}

impl<'a> Features<'a> {
    /// With `only_history`, just the target's earlier values.
    pub(super) fn new(problem: &'a Problem, only_history: bool) -> Result<Self, UnitError> {
        let inputs = &problem.inputs;
        let name = |at: &usize| &inputs.numbers[at % inputs.numbers.len()];
        let all = 0..inputs.numbers.len() * inputs.steps.max(1) as usize;
        let numbers = all.filter(|at| !only_history || problem.target.as_ref() == Some(name(at)));
        let features = Self { problem, numbers: numbers.collect(), has_categories: !only_history };
        let expected = match features.len() {
            _ if problem.task != Task::Regression || inputs.image.is_some() => {
                "gradient, unless the task is a regression without images".to_owned()
            }
            1 if only_history => {
                "another solver, since without data.horizon the target has no history".to_owned()
            }
            count if count > FEATURES_MAX => {
                format!("gradient for {count} regressors; the limit is {FEATURES_MAX}")
            }
            _ => return Ok(features),
        };
        let found = if only_history { "autoregression" } else { "least_squares" };
        Err(UnitError::BadConfig {
            parameter: "solver".to_owned(),
            found: found.to_owned(),
            expected,
        })
    }

    fn levels(&self) -> impl Iterator<Item = usize> {
        let columns = self.problem.inputs.categories.iter().filter(|_| self.has_categories);
        columns.map(|column| column.classes as usize)
    }

    fn len(&self) -> usize {
        1 + self.numbers.len() + self.levels().sum::<usize>()
    }

    /// The peak memory in bytes: the sums as numbers and as text, and the system that is solved.
    pub(super) fn memory(&self) -> u64 {
        48 * (self.len() as u64 + 1).pow(2)
    }

    /// Calls `visit` with the index and the regressors of each example.
    fn for_each(
        &self,
        unit: &Unit<'_>,
        partition: &dyn PartitionRows,
        mut visit: impl FnMut(usize, &[f64]),
    ) -> Result<(), UnitError> {
        let all: Vec<usize> = (0..partition.rows()).collect();
        let (width, steps) = (partition.width(), partition.steps());
        for batch in all.chunks(BATCH_ROWS) {
            let (mut numbers, mut categories) = (Vec::new(), Vec::new());
            if width.numbers > 0 {
                partition.numbers(batch, &mut |some| numbers.extend_from_slice(some))?;
            }
            if width.categories > 0 {
                partition.categories(batch, &mut |some| categories.extend_from_slice(some))?;
                check_categories(&self.problem.inputs, &categories)?;
            }
            for (at, example) in batch.iter().enumerate() {
                let own = &numbers[at * steps * width.numbers..];
                let mut row = vec![1.0];
                row.extend(self.numbers.iter().map(|number| f64::from(own[*number])));
                let last_step = &categories[((at + 1) * steps - 1) * width.categories..];
                for (levels, class) in self.levels().zip(last_step) {
                    row.extend((0..levels).map(|level| f64::from(level == *class as usize)));
                }
                visit(*example, &row);
            }
            unit.progress.batch_done(all.len().div_ceil(BATCH_ROWS))?;
        }
        Ok(())
    }

    fn load(&self, unit: &Unit<'_>) -> Result<(Vec<f64>, Vec<f64>), CheckpointError> {
        let size = self.len();
        let Some(state) = unit.state else {
            return Ok((vec![0.0; size], vec![0.0; size * (size + 1)]));
        };
        let model: Model = serde_json::from_slice(state)
            .map_err(|error| CheckpointError::Unreadable(error.to_string()))?;
        if model.least_squares != VERSION {
            let why = format!(
                "least squares of version {}, expected {VERSION}; upgrade Wallaby",
                model.least_squares
            );
            return Err(CheckpointError::Unreadable(why));
        }
        if model.sums.len() != size * (size + 1) {
            let (found, expected) = (model.weights.len().to_string(), size.to_string());
            return Err(CheckpointError::Mismatch { kind: "regressors", found, expected });
        }
        let sums: Vec<f64> = model.sums.into_iter().map(f64::from_bits).collect();
        Ok((solve(&sums, size), sums))
    }

    pub(super) fn train(
        &self,
        unit: &Unit<'_>,
        partition: &dyn PartitionRows,
    ) -> Result<Trained, UnitError> {
        let Target::Values(targets) = partition.target() else {
            unreachable!("the task is a regression")
        };
        let size = self.len();
        let (_, mut sums) = self.load(unit)?;
        self.for_each(unit, partition, |example, row| {
            for (at, (sums, own)) in sums.chunks_exact_mut(size + 1).zip(row).enumerate() {
                sums[at..].iter_mut().zip(&row[at..]).for_each(|(sum, other)| *sum += own * other);
                sums[size] += own * f64::from(targets[example]);
            }
        })?;
        let weights = solve(&sums, size);
        let predictions = self.apply(&weights, unit, partition)?;
        let errors =
            predictions.iter().zip(targets).map(|(it, target)| f64::from(it - target).powi(2));
        let rows = targets.len() as f64;
        let metrics = Metrics::from([
            ("loss".to_owned(), errors.sum::<f64>() / rows),
            ("rows".to_owned(), rows),
        ]);
        let model = Model {
            least_squares: VERSION,
            weights,
            sums: sums.into_iter().map(f64::to_bits).collect(),
        };
        let state = serde_json::to_vec(&model)
            .map_err(|error| CheckpointError::Unwritable(error.to_string()))?;
        Ok(Trained { state, metrics })
    }

    pub(super) fn predict(
        &self,
        unit: &Unit<'_>,
        partition: &dyn PartitionRows,
    ) -> Result<Vec<f32>, UnitError> {
        self.apply(&self.load(unit)?.0, unit, partition)
    }

    fn apply(
        &self,
        weights: &[f64],
        unit: &Unit<'_>,
        partition: &dyn PartitionRows,
    ) -> Result<Vec<f32>, UnitError> {
        let mut predictions = Vec::with_capacity(partition.rows());
        self.for_each(unit, partition, |_, row| {
            predictions
                .push(row.iter().zip(weights).map(|(value, weight)| value * weight).sum::<f64>()
                    as f32);
        })?;
        Ok(predictions)
    }
}

/// Gaussian elimination on the upper triangle, which needs no pivoting as the system is positive
/// definite. A regressor that is always 0 gets the weight 0.
fn solve(sums: &[f64], size: usize) -> Vec<f64> {
    let mut rows: Vec<Vec<f64>> = sums.chunks_exact(size + 1).map(<[f64]>::to_vec).collect();
    for (at, row) in rows.iter_mut().enumerate() {
        row[at] = if row[at] > 0.0 { row[at] * (1.0 + RIDGE) } else { 1.0 };
    }
    for at in 0..size {
        let (done, rest) = rows.split_at_mut(at + 1);
        let pivot = &done[at];
        for (below, row) in (at + 1..).zip(rest) {
            let factor = pivot[below] / pivot[at];
            row[below..]
                .iter_mut()
                .zip(&pivot[below..])
                .for_each(|(value, above)| *value -= factor * above);
        }
    }
    let mut weights = vec![0.0; size];
    for (at, row) in rows.iter().enumerate().rev() {
        let known: f64 = (at + 1..size).map(|later| row[later] * weights[later]).sum();
        weights[at] = (row[size] - known) / row[at];
    }
    weights
}
