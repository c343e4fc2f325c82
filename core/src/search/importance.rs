//! How much each parameter matters for a good result: PED-ANOVA (Watanabe, Bansal, Hutter, "PED-ANOVA:
//! Efficiently Quantifying Hyperparameter Importance in Arbitrary Subspaces", IJCAI 2023). A parameter
//! matters if good results are frequent at some of its values and rare at others.
//!
//! The paper's Pearson divergence measures how much the share of good results varies along a
//! parameter. It also varies by chance, a lot with few results, so the variation expected by chance
//! is subtracted.

use crate::space::{Domain, Point, Space};

/// The fewest results from which importance is estimated.
const RESULTS_MIN: usize = 10;
/// The number of histogram bins of a numeric range.
const BINS: usize = 32;
/// The smoothing kernel's bandwidth for a single good result.
const BANDWIDTH: f64 = 0.25;

/// The importance of each parameter, in name order, summing to 1. Each result is a point in the
/// unit cube and a cost, lower being better; NaN costs are ignored. A conditional parameter is
/// judged on the results in which it is active, and weighted by their number. `None` if the results
/// are too few or all equal, or no parameter does better than chance.
pub fn importance(space: &Space, results: &[(Point, f64)]) -> Option<Vec<f64>> {
    let valid: Vec<&(Point, f64)> = results.iter().filter(|(_, cost)| !cost.is_nan()).collect();
    let threshold = good_threshold(valid.iter().map(|(_, cost)| *cost).collect())?;
    let along = |(at, domain): (usize, &Domain)| {
        let active = valid.iter().filter(|(point, _)| !point[at].is_nan());
        let active: Vec<(f64, bool)> =
            active.map(|(point, cost)| (point[at], *cost <= threshold)).collect();
        variation(domain, &active) * active.len() as f64
    };
    let variations: Vec<f64> = space.domains.values().enumerate().map(along).collect();
    let total: f64 = variations.iter().sum();
    (total > 0.0).then(|| variations.iter().map(|variation| variation / total).collect())
}

/// The cost up to which results count as good: the better half. An adaptive sampler soon tries few
/// bad points, and what its best tenth have in common is mostly chance. Tied results are all good
/// or all bad.
fn good_threshold(mut costs: Vec<f64>) -> Option<f64> {
    if costs.len() < RESULTS_MIN {
        return None;
    }
    costs.sort_by(f64::total_cmp);
    let half = costs.len() / 2;
    let last = costs[half - 1];
    let better = costs.partition_point(|cost| *cost < last);
    let with_equals = costs.partition_point(|cost| *cost <= last);
    let is_nearer = half - better <= with_equals - half;
    if better > 0 && (is_nearer || with_equals == costs.len()) {
        Some(costs[better - 1])
    } else {
        (with_equals < costs.len()).then_some(last)
    }
}

/// The variance of the share of good results along a parameter, minus its expectation for randomly
/// chosen results. `results` are pairs of a coordinate and whether the result is good.
fn variation(domain: &Domain, results: &[(f64, bool)]) -> f64 {
    let all = results.len() as f64;
    let good = results.iter().filter(|(_, is_good)| *is_good).count() as f64;
    if good == 0.0 || good == all {
        return 0.0;
    }
    let kernel = kernel(domain, good);
    let cells = histogram(domain, results);
    let mut observed = 0.0;
    let mut by_chance = 0.0;
    let mut total_weight = 0.0;
    for at in 0..cells.len() {
        let mut near = 0.0;
        let mut near_good = 0.0;
        let mut squares = 0.0;
        let from = (at + 1).saturating_sub(kernel.len());
        for (other, (count, good)) in
            cells.iter().enumerate().skip(from).take(at - from + kernel.len())
        {
            let weight = kernel[at.abs_diff(other)];
            near += weight * count;
            near_good += weight * good;
            squares += weight * weight * count;
        }
        if near > 0.0 {
            let differs = near_good / near - good / all;
            observed += near * differs * differs;
            by_chance += squares / near - near / all;
            total_weight += near;
        }
    }
    let label_variance = good * (all - good) / (all * (all - 1.0));
    (observed - label_variance * by_chance).max(0.0) / total_weight
}

/// The kernel weight at each distance in bins. Categories are not smoothed.
fn kernel(domain: &Domain, good: f64) -> Vec<f64> {
    if !domain.is_ordered() {
        return vec![1.0];
    }
    let cells = bin_count(domain);
    let width = BANDWIDTH * libm::pow(good, -0.2) * cells as f64;
    let weight = |distance: usize| {
        let distance = distance as f64 / width;
        libm::exp(-0.5 * distance * distance)
    };
    (0..cells).map(weight).collect()
}

fn bin_count(domain: &Domain) -> usize {
    let values = domain.values_len().map_or(BINS, |count| usize::try_from(count).unwrap_or(BINS));
    if domain.is_ordered() { values.min(BINS) } else { values }
}

/// The number of all results and of good ones in each bin.
fn histogram(domain: &Domain, results: &[(f64, bool)]) -> Vec<(f64, f64)> {
    let mut cells = vec![(0.0, 0.0); bin_count(domain)];
    let last = cells.len() - 1;
    for (at, is_good) in results {
        let cell = &mut cells[((at * (last + 1) as f64) as usize).min(last)];
        cell.0 += 1.0;
        cell.1 += f64::from(u8::from(*is_good));
    }
    cells
}

#[cfg(test)]
#[path = "importance_tests.rs"]
mod tests;
