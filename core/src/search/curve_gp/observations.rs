//! The results that the curve model learns from: their scale, and the subset that it has time for.

use crate::random::Random;

/// A trial's result at one epoch.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Observation {
    /// The trial's index in the history.
    pub(crate) trial: usize,
    /// See [`super::ProgressScale`].
    pub(crate) progress: f64,
    /// A cost, which is infinite for a failure.
    pub(crate) value: f64,
    /// Its weight in the ranking of all observations.
    pub(crate) weight: f64,
    /// Grows with the time at which the training behind it was decided.
    pub(crate) sequence: u64,
}

/// Replaces each value by the normal quantile of its weighted mid-rank among all observations. Only the
/// order counts, so a metric's unit and its outliers do not.
pub(super) fn normal_scores(observations: &[Observation]) -> Vec<Observation> {
    let mut order: Vec<(f64, usize)> = observations.iter().map(|it| it.value).zip(0..).collect();
    order.sort_by(|a, b| a.0.total_cmp(&b.0));
    let total: f64 = observations.iter().map(|it| it.weight).sum();
    let mut scored = observations.to_vec();
    let mut below = 0.0;
    for ties in order.chunk_by(|a, b| a.0 == b.0) {
        let weight: f64 = ties.iter().map(|(_, index)| observations[*index].weight).sum();
        let score = normal_quantile((below + weight / 2.0) / total);
        ties.iter().for_each(|(_, index)| scored[*index].value = score);
        below += weight;
    }
    scored
}

/// Accurate to 0.0005 (Abramowitz and Stegun, formula 26.2.23).
fn normal_quantile(probability: f64) -> f64 {
    let t = libm::sqrt(-2.0 * libm::log(probability.min(1.0 - probability)));
    let numerator = 2.515_517 + t * (0.802_853 + t * 0.010_328);
    let denominator = 1.0 + t * (1.432_788 + t * (0.189_269 + t * 0.001_308));
    (t - numerator / denominator).copysign(probability - 0.5)
}

/// Each trial's observations, starting with the trial that has the best one.
pub(super) fn by_trial(observations: &[Observation]) -> Vec<&[Observation]> {
    let best =
        |curve: &[Observation]| curve.iter().map(|it| it.value).fold(f64::INFINITY, f64::min);
    let curves = observations.chunk_by(|a, b| a.trial == b.trial);
    let mut curves: Vec<_> = curves.map(|curve| (best(curve), curve)).collect();
    curves.sort_by(|a, b| a.0.total_cmp(&b.0));
    curves.into_iter().map(|(_, curve)| curve).collect()
}

/// About `count` observations of the ranked `curves`: half from the best trials, and half from random
/// others. If there are more, a trial contributes only its first and its last two.
pub(super) fn select(mut curves: Vec<&[Observation]>, count: usize) -> Vec<Observation> {
    let total: usize = curves.iter().map(|curve| curve.len()).sum();
    if total <= count {
        return curves.concat();
    }
    let mut rng = Random::new(total as u64);
    let mut selected = Vec::with_capacity(count + 2);
    for next in 0..curves.len() {
        if selected.len() >= count {
            break;
        }
        if selected.len() >= count / 2 {
            let other = rng.from(next as u64..=curves.len() as u64 - 1);
            curves.swap(next, other as usize);
        }
        let curve = curves[next];
        selected.push(curve[0]);
        selected.extend(&curve[curve.len().saturating_sub(2).max(1)..]);
    }
    selected
}

#[cfg(test)]
mod tests {
    use super::*;

    fn observation(trial: usize, value: f64, weight: f64) -> Observation {
        Observation { trial, progress: 0.0, value, weight, sequence: 0 }
    }

    #[test]
    fn scores_are_quantiles_of_weighted_mid_ranks() {
        let values = [(f64::INFINITY, 1.0), (-1e9, 1.0), (3.0, 30.0), (3.0, 8.0)];
        let observations = values.map(|(value, weight)| observation(0, value, weight));
        let scores: Vec<f64> = normal_scores(&observations).iter().map(|it| it.value).collect();
        // The quantile of 1.25 %.
        for (score, expected) in scores.iter().zip([2.2414, -2.2414, 0.0, 0.0]) {
            assert!((score - expected).abs() < 1e-3, "{scores:?}");
        }
    }

    #[test]
    fn a_subset_has_the_best_trials_and_some_of_the_others() {
        let curve =
            |trial| (0..5).map(move |at| observation(trial, (1000 - trial - at) as f64, 1.0));
        let observations: Vec<_> = (0..500).flat_map(curve).collect();
        let selected = select(by_trial(&observations), 60);
        let trials: Vec<usize> = selected.iter().step_by(3).map(|it| it.trial).collect();
        assert_eq!(trials[..10], (490..500).rev().collect::<Vec<_>>());
        assert!(trials.len() == 20 && trials.iter().any(|trial| *trial < 250), "{trials:?}");
        assert_eq!(
            selected[..3].iter().map(|it| it.value).collect::<Vec<_>>(),
            [501.0, 498.0, 497.0]
        );
    }
}
