//! Which results may be compared with each other.

use super::pareto::{dominates, fronts};
use super::{History, Measurement, TrialOutcome};

/// The number of groups of strong results that are used to prefilter dominated ones.
const GROUPS: usize = 32;

/// The results, with their history indices, at the highest epoch count that `enough` trials have
/// reached, or all results if there are fewer (Falkner et al., "BOHB", ICML 2018). Trials with an
/// infinite cost are left out.
pub(super) fn comparable(history: &History, enough: usize) -> Vec<(usize, &Measurement)> {
    let mut results: Vec<(usize, &Measurement)> =
        history.all().enumerate().filter_map(usable).collect();
    let mut epochs: Vec<u32> = results.iter().map(|(_, result)| result.epochs).collect();
    epochs.sort_unstable_by(|a, b| b.cmp(a));
    let reached = epochs.get(enough.saturating_sub(1)).or(epochs.last()).copied().unwrap_or(0);
    results.retain(|(_, result)| result.epochs >= reached);
    results
}

/// The indices of at least the `enough` best results, grouped into Pareto fronts, best first. With
/// one objective each result is its own front.
pub(super) fn best_fronts(results: &[(usize, &Measurement)], enough: usize) -> Vec<Vec<usize>> {
    if results.first().is_none_or(|(_, first)| first.values.len() < 2) {
        let cost = |result: &Measurement| result.values.first().copied().unwrap_or_default();
        return lowest_cost(results, enough, cost).into_iter().map(|at| vec![at]).collect();
    }
    let indices = prefilter_dominated(results, enough);
    let costs: Vec<Vec<f64>> = indices.iter().map(|at| results[*at].1.values.clone()).collect();
    let violations: Vec<f64> = indices.iter().map(|at| results[*at].1.violation).collect();
    let fronts = fronts(&costs, &violations, enough).into_iter();
    fronts.map(|front| front.into_iter().map(|at| indices[at]).collect()).collect()
}

/// The indices of the `count` results with the lowest cost, lowest first.
fn lowest_cost(
    results: &[(usize, &Measurement)],
    count: usize,
    cost: impl Fn(&Measurement) -> f64,
) -> Vec<usize> {
    type Key = (f64, f64, usize);
    let keys = results
        .iter()
        .enumerate()
        .map(|(index, (_, result))| (result.violation, cost(result), index));
    let mut keys: Vec<Key> = keys.collect();
    let order =
        |a: &Key, b: &Key| a.0.total_cmp(&b.0).then(a.1.total_cmp(&b.1)).then(a.2.cmp(&b.2));
    if count < keys.len() {
        keys.select_nth_unstable_by(count, order);
        keys.truncate(count);
    }
    keys.sort_unstable_by(order);
    keys.into_iter().map(|(_, _, at)| at).collect()
}

/// Drops most results that cannot be in the fronts holding the `enough` best: those dominated by
/// `enough` others. Strong results are split into groups of that size; a result dominated by a
/// group's nadir point is dominated by the whole group.
fn prefilter_dominated(results: &[(usize, &Measurement)], enough: usize) -> Vec<usize> {
    if enough == 0 || results.len() <= GROUPS * enough {
        return (0..results.len()).collect();
    }
    let scales = scales(results);
    let sum = |result: &Measurement| {
        result.values.iter().zip(&scales).map(|(cost, scale)| cost * scale).sum::<f64>()
    };
    let strong = lowest_cost(results, GROUPS * enough, sum).into_iter().map(|at| results[at].1);
    let mut strong: Vec<&Measurement> = strong.collect();
    let mut worst = Vec::new();
    collect_nadir_points(&mut strong, enough, 0, &mut worst);
    let is_beaten =
        |result: &Measurement| worst.iter().any(|worst| constrained_dominates(worst, result));
    (0..results.len()).filter(|at| !is_beaten(results[*at].1)).collect()
}

fn constrained_dominates(a: &Measurement, b: &Measurement) -> bool {
    a.violation < b.violation || (a.violation == b.violation && dominates(&a.values, &b.values))
}

/// Splits the results at the median of each objective in turn while each half has `enough`, and
/// collects the groups' nadir points.
fn collect_nadir_points(
    results: &mut [&Measurement],
    enough: usize,
    objective: usize,
    worst: &mut Vec<Measurement>,
) {
    if results.len() < 2 * enough {
        return worst.push(nadir_point(results));
    }
    results.sort_by(|a, b| a.values[objective].total_cmp(&b.values[objective]));
    let next = (objective + 1) % results[0].values.len();
    let (low, high) = results.split_at_mut(results.len() / 2);
    collect_nadir_points(low, enough, next, worst);
    collect_nadir_points(high, enough, next, worst);
}

fn nadir_point(group: &[&Measurement]) -> Measurement {
    let mut worst = group[0].clone();
    for result in &group[1..] {
        worst.violation = worst.violation.max(result.violation);
        for (a, b) in worst.values.iter_mut().zip(&result.values) {
            *a = a.max(*b);
        }
    }
    worst
}

/// For each objective, the reciprocal of the distance from the lowest to the median cost.
fn scales(results: &[(usize, &Measurement)]) -> Vec<f64> {
    let scale = |objective: usize| {
        let mut costs: Vec<f64> =
            results.iter().map(|(_, result)| result.values[objective]).collect();
        let middle = costs.len() / 2;
        let (before, middle, _) = costs.select_nth_unstable_by(middle, f64::total_cmp);
        let distance = *middle - before.iter().copied().fold(f64::INFINITY, f64::min);
        if distance > 0.0 && distance.is_finite() { 1.0 / distance } else { 1.0 }
    };
    (0..results[0].1.values.len()).map(scale).collect()
}

fn usable<'a>(
    (index, (_, outcome)): (usize, (&[f64], &'a TrialOutcome)),
) -> Option<(usize, &'a Measurement)> {
    let TrialOutcome::Measured(measured) = outcome else { return None };
    let is_usable = measured.values.iter().all(|value| *value < f64::INFINITY);
    is_usable.then_some((index, measured))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::space::Space;
    use crate::value::Config;

    #[test]
    fn the_most_epochs_that_enough_trials_have_reached_are_compared() {
        let mut history = History::new();
        for (value, epochs) in [(1.0, 1), (2.0, 9), (3.0, 3), (f64::INFINITY, 9), (4.0, 3)] {
            let measured = Measurement { epochs, ..Measurement::of(value) };
            history.push(&Space::default(), &Config::new(), TrialOutcome::Measured(measured));
        }
        history.push(&Space::default(), &Config::new(), TrialOutcome::Failed);
        let places = |enough| -> Vec<usize> {
            comparable(&history, enough).into_iter().map(|(place, _)| place).collect()
        };
        assert_eq!(places(1), [1]);
        assert_eq!(places(2), [1, 2, 4]);
        assert_eq!(places(3), [1, 2, 4]);
        assert_eq!(places(4), [0, 1, 2, 4]);
        assert_eq!(places(9), [0, 1, 2, 4]);
        assert!(comparable(&History::new(), 3).is_empty());
    }

    #[test]
    fn the_best_fronts_are_those_of_all_results() {
        let mut rng = crate::random::Random::new(4);
        for objectives in 1..=3 {
            let mut result = |at: u32| Measurement {
                values: (0..objectives).map(|_| rng.uniform() * 100.0).collect(),
                violation: f64::from(at % 9 / 8),
                epochs: 1,
            };
            let results: Vec<Measurement> = (0..500).map(&mut result).collect();
            let costs: Vec<Vec<f64>> = results.iter().map(|result| result.values.clone()).collect();
            let violations: Vec<f64> = results.iter().map(|result| result.violation).collect();
            let results: Vec<(usize, &Measurement)> = results.iter().enumerate().collect();
            let sorted = |mut fronts: Vec<Vec<usize>>| {
                for front in fronts.iter_mut() {
                    front.sort_unstable();
                }
                fronts
            };
            for enough in [1, 10, 60] {
                let expected = sorted(fronts(&costs, &violations, enough));
                assert_eq!(sorted(best_fronts(&results, enough)), expected);
            }
        }
    }
}
