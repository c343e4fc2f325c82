//! Hyperparameter importance: each parameter's share of the objective's variance over the whole space.
//!
//! An adaptive sampler concentrates its trials, so the shares come from a surrogate model that is
//! integrated over uniform points, not from the trials themselves. A share is the mean of the
//! first-order and the total Sobol index (by the estimators of Saltelli et al., "Variance based
//! sensitivity analysis of model output", 2010), which splits a pairwise interaction evenly. Refitting
//! without each fifth of the results gives jackknife standard errors and a test of the surrogate.

use super::MAX_DIMENSIONS;
use super::gp::Surrogate;
use crate::random::Random;
use crate::space::{Domain, Point, Space};
use crate::statistics::mean;

/// The fewest results from which importance is estimated, and the fewest for each parameter.
const RESULTS_MIN: usize = 10;
const RESULTS_PER_PARAMETER: usize = 3;

/// The most results that the surrogate is fitted to, and the most that those are selected from.
const FITTED_MAX: usize = 120;
const CANDIDATES_MAX: usize = 2000;

/// Results closer than this, as a root mean square over the axes, are left out. A cluster around the
/// optimum would set the surrogate's length scales, which must suit the whole space.
const DISTANCE_MIN: f64 = 0.06;

/// The most parameters: `FITTED_MAX` results say too little about more.
pub const PARAMETERS_MAX: usize = FITTED_MAX / RESULTS_PER_PARAMETER;

/// The number of jackknife groups.
const FOLDS: usize = 5;

/// The integration points for the estimate, and the first of them that the jackknife uses.
const POINTS: usize = 512;
const JACKKNIFE_POINTS: usize = 128;

/// The surrogate must rank held-out results this many standard errors better than chance.
const SIGNIFICANCE_MIN: f64 = 2.0;

/// A parameter's share of the objective's variance.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Share {
    /// From 0 to 1. The shares of all parameters sum to 1.
    pub value: f64,
    /// How much it depends on which trials were run.
    pub standard_error: f64,
}

/// Why importance is not estimated.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Undetermined {
    /// No parameter has more than one value.
    #[error("nothing is searched")]
    NoParameters,
    /// There are more than [`PARAMETERS_MAX`].
    #[error("it is not estimated for more than {PARAMETERS_MAX} hyperparameters")]
    TooManyParameters,
    /// The study is too small for its space.
    #[error("too few trials: {found} have a result, and it needs {needed}")]
    TooFewResults {
        /// The number of results.
        found: usize,
        /// The number needed for this many parameters.
        needed: usize,
    },
    /// The results are equal, or look like noise.
    #[error("the hyperparameters do not predict the results; more trials may show an effect")]
    Unexplained,
}

/// The values of [`shares`].
pub fn importance(space: &Space, results: &[(Point, f64)]) -> Option<Vec<f64>> {
    Some(shares(space, results).ok()?.into_iter().map(|share| share.value).collect())
}

/// The share of each parameter, in name order. Each result is a point in the unit cube and a cost.
/// NaN costs are ignored, and an infinite one counts as just beyond the finite ones.
///
/// # Errors
/// The results do not determine the shares.
pub fn shares(space: &Space, results: &[(Point, f64)]) -> Result<Vec<Share>, Undetermined> {
    let searched = space.domains.values().filter(|domain| domain.values_len() != Some(1)).count();
    let results = finite(results);
    let needed = RESULTS_MIN.max(RESULTS_PER_PARAMETER * searched);
    if searched == 0 {
        return Err(Undetermined::NoParameters);
    } else if searched > PARAMETERS_MAX || 2 * space.len() > MAX_DIMENSIONS {
        return Err(Undetermined::TooManyParameters);
    } else if results.len() < needed {
        return Err(Undetermined::TooFewResults { found: results.len(), needed });
    }
    let results = spread_out(space, &results, needed);
    let rows: Vec<Vec<Point>> = (0..POINTS).map(|index| design_row(space, index)).collect();
    let mut held_out = Vec::new();
    let mut replicates = Vec::new();
    for fold in 0..FOLDS {
        let (tested, kept): (Vec<_>, Vec<_>) =
            results.iter().enumerate().partition(|(index, _)| index % FOLDS == fold);
        let kept: Vec<_> = kept.into_iter().map(|(_, result)| *result).collect();
        let model = Surrogate::fit(space, &kept);
        held_out.extend(tested.iter().map(|(_, (point, cost))| (model.predict(point), *cost)));
        replicates.extend(variance_shares(&model, &rows[..JACKKNIFE_POINTS]));
    }
    let significance = rank_correlation(&held_out) * libm::sqrt(held_out.len() as f64 - 1.0);
    let values = (significance >= SIGNIFICANCE_MIN && replicates.len() > 1)
        .then(|| variance_shares(&Surrogate::fit(space, &results), &rows));
    let values = values.flatten().ok_or(Undetermined::Unexplained)?;
    let share = |(axis, value)| {
        let estimates: Vec<f64> = replicates.iter().map(|shares: &Vec<f64>| shares[axis]).collect();
        let centre = mean(&estimates);
        let squares: Vec<f64> = estimates.iter().map(|it| (it - centre) * (it - centre)).collect();
        Share { value, standard_error: libm::sqrt((FOLDS - 1) as f64 * mean(&squares)).min(0.5) }
    };
    Ok(values.into_iter().enumerate().map(share).collect())
}

fn finite(results: &[(Point, f64)]) -> Vec<(&Point, f64)> {
    let costs = || results.iter().map(|result| result.1).filter(|cost| cost.is_finite());
    let lowest = costs().reduce(f64::min).unwrap_or(0.0);
    let highest = costs().reduce(f64::max).unwrap_or(0.0);
    // Dividing first keeps the differences of huge costs finite.
    let scale = lowest.abs().max(highest.abs()).max(f64::MIN_POSITIVE);
    let (lowest, highest) = (lowest / scale, highest / scale);
    let margin = if highest > lowest { highest - lowest } else { 1.0 };
    let valid = results.iter().filter(|(_, cost)| !cost.is_nan());
    valid
        .map(|(point, cost)| (point, (cost / scale).clamp(lowest - margin, highest + margin)))
        .collect()
}

/// Selects results by farthest-point sampling, so that any prefix covers the space. Beyond the first
/// `needed`, it stops at [`DISTANCE_MIN`].
fn spread_out<'a>(
    space: &Space,
    results: &[(&'a Point, f64)],
    needed: usize,
) -> Vec<(&'a Point, f64)> {
    let gap = |(domain, (a, b)): (&Domain, (&f64, &f64))| match (a.is_nan(), b.is_nan()) {
        (false, false) if matches!(domain, Domain::Choice(_)) => f64::from(a != b),
        (false, false) => (a - b) * (a - b),
        (a, b) => f64::from(a != b),
    };
    let crowded = DISTANCE_MIN * DISTANCE_MIN * space.len() as f64;
    let stride = results.len().div_ceil(CANDIDATES_MAX);
    let mut left: Vec<_> =
        results.iter().step_by(stride).map(|result| (f64::INFINITY, *result)).collect();
    // Equal points come in random order: they show the noise.
    let mut rng = Random::new(0);
    let mut selected = Vec::new();
    while selected.len() < FITTED_MAX && !left.is_empty() {
        let farthest = (0..left.len()).max_by(|a, b| left[*a].0.total_cmp(&left[*b].0));
        let any = rng.from(0..=left.len() as u64 - 1) as usize;
        let (distance, next) =
            left.swap_remove(farthest.filter(|at| left[*at].0 > 0.0).unwrap_or(any));
        if distance > 0.0 && distance < crowded && selected.len() >= needed {
            break;
        }
        for (distance, (point, _)) in &mut left {
            *distance =
                distance.min(space.domains.values().zip(point.iter().zip(next.0)).map(gap).sum());
        }
        selected.push(next);
    }
    selected
}

/// Two independent uniform points, then the first with each coordinate of the second in turn.
fn design_row(space: &Space, index: usize) -> Vec<Point> {
    let len = space.len();
    let unit = |axis: usize| f64::from(sobol_burley::sample(index as u32, axis as u32, 0));
    let point = |is_second: &dyn Fn(usize) -> bool| {
        space.point_of(&space.at(|axis, _| unit(2 * axis + usize::from(is_second(axis)))))
    };
    let mixed = (0..len).map(|swapped| point(&|axis| axis == swapped));
    [point(&|_| false), point(&|_| true)].into_iter().chain(mixed).collect()
}

/// `None` if the model is constant.
fn variance_shares(model: &Surrogate, rows: &[Vec<Point>]) -> Option<Vec<f64>> {
    let predict = |row: &Vec<Point>| row.iter().map(|point| model.predict(point)).collect();
    let costs: Vec<Vec<f64>> = rows.iter().map(predict).collect();
    let centre = mean(&costs.iter().map(|row| row[1]).collect::<Vec<_>>());
    let effect = |column: usize| {
        let (mut first_order, mut total) = (0.0, 0.0);
        for row in &costs {
            let change = row[column] - row[0];
            first_order += (row[1] - centre) * change;
            total += 0.5 * change * change;
        }
        first_order.min(total).max(0.0) + total
    };
    let effects: Vec<f64> = (2..costs[0].len()).map(effect).collect();
    let sum: f64 = effects.iter().sum();
    (sum > 1e-24).then(|| effects.iter().map(|effect| effect / sum).collect())
}

/// Spearman's correlation; 0 if one side is constant.
fn rank_correlation(pairs: &[(f64, f64)]) -> f64 {
    let centred_ranks = |values: Vec<f64>| -> Vec<f64> {
        let rank = |value: &f64| {
            let count = |test: fn(&f64, &f64) -> bool| {
                values.iter().filter(|other| test(other, value)).count() as f64
            };
            count(f64::lt) - count(f64::gt)
        };
        values.iter().map(rank).collect()
    };
    let (a, b): (Vec<f64>, Vec<f64>) = pairs.iter().copied().unzip();
    let (a, b) = (centred_ranks(a), centred_ranks(b));
    let dot = |a: &[f64], b: &[f64]| a.iter().zip(b).map(|(a, b)| a * b).sum::<f64>();
    dot(&a, &b) / libm::sqrt(dot(&a, &a) * dot(&b, &b)).max(f64::MIN_POSITIVE)
}

#[cfg(test)]
#[path = "importance_tests.rs"]
mod tests;
