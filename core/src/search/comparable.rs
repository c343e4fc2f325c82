//! Which results may be compared with each other.

use super::pareto::{dominates, fronts};
use super::{History, Measured, Outcome};

/// The number of groups of strong results that are used to prefilter dominated ones.
const GROUPS: usize = 32;

/// The results, with their history indices, at the highest epoch count that `enough` trials have
/// reached, or all results if there are fewer (Falkner et al., "BOHB", ICML 2018). Trials with an
/// infinite cost are left out.
pub(super) fn comparable(history: &History, enough: usize) -> Vec<(usize, &Measured)> {
    let mut results: Vec<(usize, &Measured)> =
        history.all().enumerate().filter_map(usable).collect();
    let mut epochs: Vec<u32> = results.iter().map(|(_, result)| result.epochs).collect();
    epochs.sort_unstable_by(|a, b| b.cmp(a));
    let reached = epochs.get(enough.saturating_sub(1)).or(epochs.last()).copied().unwrap_or(0);
    results.retain(|(_, result)| result.epochs >= reached);
    results
}

/// The indices of at least the `enough` best results, grouped into Pareto fronts, best first. With
/// one objective each result is its own front.
pub(super) fn best_fronts(results: &[(usize, &Measured)], enough: usize) -> Vec<Vec<usize>> {
    if results.first().is_none_or(|(_, first)| first.values.len() < 2) {
        let cost = |result: &Measured| result.values.first().copied().unwrap_or_default();
        return least(results, enough, cost).into_iter().map(|at| vec![at]).collect();
    }
    let places = not_beaten_often(results, enough);
    let costs: Vec<Vec<f64>> = places.iter().map(|at| results[*at].1.values.clone()).collect();
    let violations: Vec<f64> = places.iter().map(|at| results[*at].1.violation).collect();
    let fronts = fronts(&costs, &violations, enough).into_iter();
    fronts.map(|front| front.into_iter().map(|at| places[at]).collect()).collect()
}

/// The indices of the `count` results with the lowest cost, lowest first.
fn least(
    results: &[(usize, &Measured)],
    count: usize,
    cost: impl Fn(&Measured) -> f64,
) -> Vec<usize> {
    type Key = (f64, f64, usize);
    let keys = results.iter().enumerate().map(|(at, (_, it))| (it.violation, cost(it), at));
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
fn not_beaten_often(results: &[(usize, &Measured)], enough: usize) -> Vec<usize> {
    if enough == 0 || results.len() <= GROUPS * enough {
        return (0..results.len()).collect();
    }
    let scales = scales(results);
    let sum = |result: &Measured| {
        result.values.iter().zip(&scales).map(|(cost, scale)| cost * scale).sum::<f64>()
    };
    let strong = least(results, GROUPS * enough, sum).into_iter().map(|at| results[at].1);
    let mut strong: Vec<&Measured> = strong.collect();
    let mut worst = Vec::new();
    add_worst_of_groups(&mut strong, enough, 0, &mut worst);
    let is_beaten = |result: &Measured| worst.iter().any(|worst| beats(worst, result));
    (0..results.len()).filter(|at| !is_beaten(results[*at].1)).collect()
}

fn beats(a: &Measured, b: &Measured) -> bool {
    a.violation < b.violation || (a.violation == b.violation && dominates(&a.values, &b.values))
}

/// Splits the results at the median of each objective in turn while each half has `enough`, and
/// collects the groups' nadir points.
fn add_worst_of_groups(
    results: &mut [&Measured],
    enough: usize,
    objective: usize,
    worst: &mut Vec<Measured>,
) {
    if results.len() < 2 * enough {
        return worst.push(worst_in_everything(results));
    }
    results.sort_by(|a, b| a.values[objective].total_cmp(&b.values[objective]));
    let next = (objective + 1) % results[0].values.len();
    let (low, high) = results.split_at_mut(results.len() / 2);
    add_worst_of_groups(low, enough, next, worst);
    add_worst_of_groups(high, enough, next, worst);
}

fn worst_in_everything(group: &[&Measured]) -> Measured {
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
fn scales(results: &[(usize, &Measured)]) -> Vec<f64> {
    let scale = |objective: usize| {
        let mut costs: Vec<f64> = results.iter().map(|(_, it)| it.values[objective]).collect();
        let middle = costs.len() / 2;
        let (before, middle, _) = costs.select_nth_unstable_by(middle, f64::total_cmp);
        let distance = *middle - before.iter().copied().fold(f64::INFINITY, f64::min);
        if distance > 0.0 && distance.is_finite() { 1.0 / distance } else { 1.0 }
    };
    (0..results[0].1.values.len()).map(scale).collect()
}

fn usable<'a>(
    (place, (_, outcome)): (usize, (&[f64], &'a Outcome)),
) -> Option<(usize, &'a Measured)> {
    let Outcome::Measured(measured) = outcome else { return None };
    let is_usable = measured.values.iter().all(|value| *value < f64::INFINITY);
    is_usable.then_some((place, measured))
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
            let measured = Measured { epochs, ..Measured::of(value) };
            history.push(&Space::default(), &Config::new(), Outcome::Measured(measured));
        }
        history.push(&Space::default(), &Config::new(), Outcome::Failed);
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
        let mut dice = crate::random::Random::new(4);
        for objectives in 1..=3 {
            let mut result = |at: u32| Measured {
                values: (0..objectives).map(|_| dice.real() * 100.0).collect(),
                violation: f64::from(at % 9 / 8),
                epochs: 1,
            };
            let results: Vec<Measured> = (0..500).map(&mut result).collect();
            let costs: Vec<Vec<f64>> = results.iter().map(|it| it.values.clone()).collect();
            let violations: Vec<f64> = results.iter().map(|it| it.violation).collect();
            let results: Vec<(usize, &Measured)> = results.iter().enumerate().collect();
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
