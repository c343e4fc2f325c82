//! Permutation importances of a table's columns, on a sample of the validation rows.

use crate::error::Error;
use std::collections::BTreeMap;
use std::ops::Range;
use wallaby_core::random::Random;
use wallaby_data::transform::ColumnInputs;
use wallaby_data::{Partition, PartitionRows, Problem, RowsLost, Target, Transform};
use wallaby_train::scoring::of_predictions;

/// The rows and input values that are predicted in all: a sample once as it is, and once for each column.
const ROWS_MAX: usize = 20_000;
const VALUES_MAX: usize = 1 << 23;
const WINDOWS_MIN: usize = 500;
/// A table so wide that its sample would be smaller gets no importances.
const SAMPLE_MIN: usize = 100;

/// By what share the loss grows if a column's values are shuffled among the rows. `predict` gets the
/// rows of each fold in turn.
pub(super) fn of_columns(
    problem: &Problem,
    transform: &Transform,
    validation: &dyn PartitionRows,
    predict: impl FnOnce(&Partition) -> Result<Vec<f32>, Error>,
) -> Result<BTreeMap<String, f64>, Error> {
    let columns = transform.column_inputs();
    let (width, steps) = (validation.width(), validation.steps());
    let variants = columns.len() + 1;
    let values = steps * (width.numbers + width.categories);
    // A window costs as much as all its rows.
    let wanted = (ROWS_MAX / variants / steps).max(WINDOWS_MIN).min(10 * validation.rows().max(10));
    let sample = (ROWS_MAX.min(VALUES_MAX / values.max(1)) / variants).min(wanted);
    if width.pixels > 0 || columns.is_empty() || sample < SAMPLE_MIN {
        return Ok(BTreeMap::new());
    }
    let folds: Vec<Range<usize>> = match &problem.folds {
        Some(folds) => folds.validation().collect(),
        None => std::iter::once(0..validation.rows()).collect(),
    };
    let size = sample.div_ceil(folds.len());
    let mut random = Random::new(0);
    let mut all = Partition {
        width,
        steps,
        ..Partition::from_numbers(0, Vec::new(), Target::Values(Vec::new()))
    };
    let mut examples = Vec::new();
    for fold in &folds {
        let mut draw = || -> Vec<usize> {
            (0..size)
                .map(|_| random.from(fold.start as u64..=fold.end as u64 - 1) as usize)
                .collect()
        };
        let (rows, donors) = (draw(), draw());
        let gather = |rows| {
            inputs_of(validation, rows).map_err(|error| Error::Unexpected(error.to_string()))
        };
        let (own, other) = (gather(&rows)?, gather(&donors)?);
        for column in std::iter::once(None).chain(columns.iter().map(|(_, inputs)| Some(inputs))) {
            let (mut numbers, mut categories) = own.clone();
            match column {
                Some(ColumnInputs::Numbers(range)) => {
                    replace(&mut numbers, &other.0, width.numbers, range)
                }
                Some(ColumnInputs::Category(at)) => {
                    replace(&mut categories, &other.1, width.categories, &(*at..at + 1))
                }
                None => {}
            }
            all.numbers.extend(numbers);
            all.categories.extend(categories);
            examples.extend_from_slice(&rows);
        }
    }
    all.starts = (0..examples.len()).filter(|_| steps > 1).map(|at| (at * steps) as i32).collect();
    all.target = validation.target().select(&examples);
    let predictions = predict(&all)?;
    let outputs = problem.outputs();
    let loss = |variant: usize| {
        let rows: Vec<usize> =
            (0..examples.len()).filter(|row| row / size % variants == variant).collect();
        let predicted = rows.iter().flat_map(|row| &predictions[row * outputs..][..outputs]);
        of_predictions(&predicted.copied().collect::<Vec<_>>(), problem, &all.target.select(&rows))
            ["loss"]
    };
    let unshuffled = loss(0).max(f64::MIN_POSITIVE);
    let growth = (1..)
        .zip(&columns)
        .map(|(variant, (name, _))| ((*name).to_owned(), loss(variant) / unshuffled - 1.0));
    Ok(growth.filter(|(_, growth)| growth.is_finite()).collect())
}

fn inputs_of(
    partition: &dyn PartitionRows,
    rows: &[usize],
) -> Result<(Vec<f32>, Vec<i32>), RowsLost> {
    let (mut numbers, mut categories) = (Vec::new(), Vec::new());
    if partition.width().numbers > 0 {
        partition.numbers(rows, &mut |some| numbers.extend_from_slice(some))?;
    }
    if partition.width().categories > 0 {
        partition.categories(rows, &mut |some| categories.extend_from_slice(some))?;
    }
    Ok((numbers, categories))
}

/// Copies the inputs in `range` of each step from `donors`.
fn replace<T: Copy>(inputs: &mut [T], donors: &[T], width: usize, range: &Range<usize>) {
    for (step, donor) in inputs.chunks_exact_mut(width).zip(donors.chunks_exact(width)) {
        step[range.clone()].copy_from_slice(&donor[range.clone()]);
    }
}
