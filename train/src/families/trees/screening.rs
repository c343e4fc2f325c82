//! Finds the categorical features of many levels that do not explain the residuals. A split on such a
//! feature can fit any noise, so trees would prefer it to splits that have real effects.

use crate::UnitError;
use crate::optimization::loss;
use wallaby_data::{PartitionRows, Problem, Target};

/// A feature is used if its between-level variance is this many standard deviations above chance.
const SIGNIFICANCE: f64 = 3.0;

/// The positions, among an example's categories, of those with more than `levels_max` levels that
/// fail the test. `scores` are the ensemble's logits or values so far.
pub(super) fn uninformative(
    problem: &Problem,
    partition: &dyn PartitionRows,
    scores: impl FnOnce() -> Vec<f32>,
    levels_max: usize,
) -> Result<Vec<usize>, UnitError> {
    let columns = &problem.inputs.categories;
    let width = columns.len() * partition.steps();
    let levels = |at: usize| columns[at % columns.len()].classes as usize;
    // Index 0 is no level.
    let mut tested: Vec<usize> =
        (0..width).filter(|at| levels_max > 0 && levels(*at) > levels_max + 1).collect();
    if tested.is_empty() {
        return Ok(tested);
    }
    let residuals = residuals(scores(), problem, partition.target());
    let all: Vec<usize> = (0..partition.rows()).collect();
    let mut categories = Vec::with_capacity(all.len() * width);
    partition.categories(&all, &mut |some| categories.extend_from_slice(some))?;
    tested.retain(|at| {
        let column = || categories.iter().skip(*at).step_by(width).map(|level| *level as usize);
        z_score(column, levels(*at), &residuals) < SIGNIFICANCE
    });
    Ok(tested)
}

/// The centred residuals of each output.
fn residuals(mut scores: Vec<f32>, problem: &Problem, target: &Target) -> Vec<Vec<f64>> {
    loss::to_predictions(&mut scores, &problem.task);
    let outputs = problem.outputs();
    let actual = |row: usize, output: usize| match target {
        Target::Classes(classes) => f64::from(classes[row] as usize == output),
        Target::Values(values) => f64::from(values[row]),
    };
    let of_output = |output: usize| {
        let residual = |row: usize| actual(row, output) - f64::from(scores[row * outputs + output]);
        let mean = (0..target.len()).map(residual).sum::<f64>() / target.len() as f64;
        (0..target.len()).map(|row| residual(row) - mean).collect()
    };
    // Of two classes, one mirrors the other.
    (usize::from(outputs == 2)..outputs).map(of_output).collect()
}

/// One-way analysis of variance: the chi-squared statistic of all outputs, standardised.
fn z_score<I: Iterator<Item = usize>>(
    column: impl Fn() -> I,
    levels: usize,
    residuals: &[Vec<f64>],
) -> f64 {
    let mut statistic = 0.0;
    let mut freedom = 0.0;
    for residuals in residuals {
        let variance = residuals.iter().map(|it| it * it).sum::<f64>() / residuals.len() as f64;
        let mut groups = vec![(0.0, 0.0); levels];
        for (level, residual) in column().zip(residuals) {
            groups[level] = (groups[level].0 + 1.0, groups[level].1 + residual);
        }
        groups.retain(|(count, _)| *count > 0.0);
        if variance > 0.0 {
            statistic +=
                groups.iter().map(|(count, sum)| sum * sum / count).sum::<f64>() / variance;
            freedom += groups.len() as f64 - 1.0;
        }
    }
    (statistic - freedom) / (2.0 * f64::max(freedom, 1.0)).sqrt()
}
