//! Splits the trials into good and bad ones, and weights them.

use crate::search::INITIAL_DESIGN_SIZE;
use crate::search::comparable::{best_fronts, comparable};
use crate::search::pareto::{contributions, crowding};
use crate::search::{History, Measurement, TrialOutcome};

/// The fraction of results that count as good (gamma).
const GOOD_SHARE: f64 = 0.1;
/// The most good results.
const GOOD_MAX: usize = 25;
/// The most bad trials used: more hardly change their density.
const BAD_MAX: usize = 1000;
/// The most results of a front whose hypervolume contributions are computed; the most crowded are
/// dropped first.
const FRONT_MAX: usize = GOOD_MAX;
/// The minimum weight of a good result with several objectives.
const WEIGHT_MIN: f64 = 0.1;

/// The weight of a pending trial among the bad ones (constant liar): it may yet turn out good.
const PENDING_WEIGHT: f64 = 0.3;

/// Points and their weights, which are around 1.
pub(super) type Weighted<'a> = Vec<(&'a [f64], f64)>;

/// The earlier trials, split by their results.
pub(super) struct Split<'a> {
    /// The best trials.
    pub(super) good: Weighted<'a>,
    /// All others: worse, failed or pruned trials, and pending ones, so that concurrent proposals
    /// differ.
    pub(super) bad: Weighted<'a>,
}

impl<'a> Split<'a> {
    /// `None` if there are too few results.
    pub(super) fn of(history: &'a History) -> Option<Self> {
        let finished =
            history.all().filter(|(_, outcome)| **outcome != TrialOutcome::Pending).count();
        let enough = if history.pools_fidelities { usize::MAX } else { INITIAL_DESIGN_SIZE };
        let results = comparable(history, enough);
        if results.is_empty() || finished < INITIAL_DESIGN_SIZE {
            return None;
        }
        let share = libm::ceil(GOOD_SHARE * results.len() as f64) as usize;
        let points: Vec<&[f64]> = history.all().map(|(point, _)| point).collect();
        let best = best(&results, share.min(GOOD_MAX));
        let mean = best.iter().map(|(_, weight)| weight).sum::<f64>() / best.len() as f64;
        let mut is_good = vec![false; points.len()];
        for (at, _) in best.iter() {
            is_good[results[*at].0] = true;
        }
        let good =
            best.iter().map(|(at, weight)| (points[results[*at].0], weight / mean)).collect();
        let others = history.all().zip(is_good).filter(|(_, is_good)| !is_good);
        let weighed = |(point, outcome): (&'a [f64], &TrialOutcome)| {
            (point, if *outcome == TrialOutcome::Pending { PENDING_WEIGHT } else { 1.0 })
        };
        Some(Self { good, bad: thinned(others.map(|(trial, _)| weighed(trial)).collect()) })
    }
}

/// The indices and weights of the `enough` best results.
fn best(results: &[(usize, &Measurement)], enough: usize) -> Vec<(usize, f64)> {
    let fronts = best_fronts(results, enough);
    if fronts.iter().all(|front| front.len() == 1) {
        return fronts.into_iter().flatten().zip(weights(enough)).collect();
    }
    let mut best = Vec::new();
    for front in fronts {
        let remaining = enough - best.len();
        best.extend(by_hypervolume_contribution(results, front).into_iter().take(remaining));
    }
    best
}

/// Log-rank weights, larger for better results (as in Hansen, "The CMA Evolution
/// Strategy: A Tutorial", 2016, equation 49).
fn weights(count: usize) -> impl Iterator<Item = f64> {
    let end = libm::log(count as f64 + 0.5);
    (1..=count).map(move |index| end - libm::log(index as f64))
}

/// Sorts and weights a front's results by hypervolume contribution (Ozaki
/// et al., "Multiobjective Tree-Structured Parzen Estimator", JAIR 2022).
fn by_hypervolume_contribution(
    results: &[(usize, &Measurement)],
    mut front: Vec<usize>,
) -> Vec<(usize, f64)> {
    let costs = |front: &[usize]| -> Vec<Vec<f64>> {
        front.iter().map(|at| results[*at].1.values.clone()).collect()
    };
    if front.len() > FRONT_MAX {
        let distances = crowding(&costs(&front));
        front =
            descending(front, distances).into_iter().map(|(at, _)| at).take(FRONT_MAX).collect();
    }
    let costs = costs(&front);
    let volumes = contributions(&costs, &reference(&costs));
    let largest = volumes.iter().copied().fold(0.0, f64::max);
    let mut weighted = descending(front, volumes);
    for (_, volume) in &mut weighted {
        let share = *volume / largest;
        *volume = if share.is_finite() { share.max(WEIGHT_MIN) } else { 1.0 };
    }
    weighted
}

fn descending(indices: Vec<usize>, by: Vec<f64>) -> Vec<(usize, f64)> {
    let mut pairs: Vec<(usize, f64)> = indices.into_iter().zip(by).collect();
    pairs.sort_by(|(_, a), (_, b)| b.total_cmp(a));
    pairs
}

/// The reference point: slightly beyond the nadir point, so that the ends of the front contribute
/// too.
fn reference(costs: &[Vec<f64>]) -> Vec<f64> {
    let objectives = costs.first().map_or(0, Vec::len);
    let end = |objective: usize| {
        let finite = || costs.iter().map(|cost| cost[objective]).filter(|cost| cost.is_finite());
        let low = finite().fold(f64::MAX, f64::min);
        let high = finite().fold(f64::MIN, f64::max);
        if high > low { high + 0.1 * (high - low) } else { high + 1.0 }
    };
    (0..objectives).map(end).collect()
}

/// At most `BAD_MAX` points: half of them the newest, and half an even sample of the older ones.
fn thinned(mut points: Weighted<'_>) -> Weighted<'_> {
    if points.len() <= BAD_MAX {
        return points;
    }
    let newest = points.split_off(points.len() - BAD_MAX / 2);
    let kept = BAD_MAX - newest.len();
    (0..kept).map(|at| points[at * points.len() / kept]).chain(newest).collect()
}
