//! Turns results into GP targets: one finite, normalised number for each trial.

use crate::random::Random;

/// No output is larger.
const OUTPUT_MAX: f64 = 1e6;
/// The weight rho of the sum in the augmented Chebyshev scalarisation.
const CHEBYSHEV_RHO: f64 = 0.05;

/// Normalises costs so that the lowest is 0 and the median 1. Infinite costs are clamped to the
/// finite range.
pub(super) fn normalise(costs: &[f64]) -> Vec<f64> {
    // Halved, so that no difference overflows.
    let mut sorted: Vec<f64> =
        costs.iter().filter(|cost| cost.is_finite()).map(|c| c / 2.0).collect();
    sorted.sort_by(f64::total_cmp);
    let (Some(least), Some(most)) = (sorted.first(), sorted.last()) else {
        return vec![0.0; costs.len()];
    };
    // If more than half tie for the best, the next larger cost stands in for the median.
    let middle = sorted[sorted.len() / 2..].iter().find(|cost| *cost > least);
    let unit = middle.map_or(1.0, |middle| middle - least);
    let output = |cost: &f64| (((cost / 2.0).clamp(*least, *most) - least) / unit).min(OUTPUT_MAX);
    costs.iter().map(output).collect()
}

/// Scalarises each trial's costs with the augmented Chebyshev function and random weights, so that
/// proposals spread along the whole Pareto front (Knowles, "ParEGO", 2006).
pub(super) fn scalarise(costs: &[&[f64]], rng: &mut Random) -> Vec<f64> {
    let objectives = costs.first().map_or(0, |costs| costs.len());
    if objectives <= 1 {
        return costs.iter().map(|costs| costs.first().copied().unwrap_or_default()).collect();
    }
    let weights: Vec<f64> = (0..objectives).map(|_| -libm::log(1.0 - rng.uniform())).collect();
    let sum = weights.iter().sum::<f64>().max(f64::MIN_POSITIVE);
    let mut terms = vec![(0.0, 0.0); costs.len()];
    for (objective, weight) in weights.iter().enumerate() {
        let cost = |costs: &&[f64]| costs.get(objective).copied().unwrap_or(f64::INFINITY);
        let column: Vec<f64> = costs.iter().map(cost).collect();
        for ((worst, all), output) in terms.iter_mut().zip(normalise(&column)) {
            *worst = f64::max(*worst, weight / sum * output);
            *all += weight / sum * output;
        }
    }
    terms.into_iter().map(|(worst, all)| worst + CHEBYSHEV_RHO * all).collect()
}

/// Maps constraint violations to infeasibility: 0 without a violation, from 0.5 to 1 with one.
pub(super) fn infeasibilities(violations: &[f64]) -> Vec<f64> {
    let mut positive: Vec<f64> =
        violations.iter().copied().filter(|violation| *violation > 0.0).collect();
    positive.sort_by(f64::total_cmp);
    let middle = positive.get(positive.len() / 2).copied().unwrap_or(1.0).min(f64::MAX);
    let fault = |violation: &f64| match *violation {
        violation if violation <= 0.0 => 0.0,
        violation if violation.is_finite() => 0.5 + 0.5 / (1.0 + middle / violation),
        _ => 1.0,
    };
    violations.iter().map(fault).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_best_cost_is_0_and_the_median_1() {
        assert_eq!(normalise(&[7.0, 3.0, 5.0, 4.0, 103.0]), [2.0, 0.0, 1.0, 0.5, 50.0]);
        assert_eq!(normalise(&[3.0, 3.0, 3.0, 5.0]), [0.0, 0.0, 0.0, 1.0], "most are equal");
    }

    #[test]
    fn normalised_costs_are_always_finite() {
        let infinite = f64::INFINITY;
        assert_eq!(normalise(&[infinite, 1.0, 3.0, -infinite, 2.0]), [2.0, 0.0, 2.0, 0.0, 1.0]);
        assert_eq!(normalise(&[infinite, infinite]), [0.0, 0.0]);
        assert_eq!(normalise(&[2.0, 2.0]), [0.0, 0.0]);
        assert_eq!(normalise(&[]), [0.0; 0]);
        let far = normalise(&[f64::MIN, 0.0, f64::MAX, f64::MIN_POSITIVE]);
        assert!(far.iter().all(|output| output.is_finite()), "{far:?}");
        assert_eq!(normalise(&[0.0, 5e-324, 1e300]).len(), 3);
        assert!(normalise(&[0.0, 5e-324, 1e300]).iter().all(|output| output.is_finite()));
    }

    #[test]
    fn weights_prefer_one_end_of_the_front_or_the_other() {
        let front: Vec<Vec<f64>> =
            (0..=10).map(|at| vec![f64::from(at), f64::from(10 - at)]).collect();
        let front: Vec<&[f64]> = front.iter().map(Vec::as_slice).collect();
        let best = |seed| {
            let costs = scalarise(&front, &mut Random::new(seed));
            (0..costs.len()).min_by(|a, b| costs[*a].total_cmp(&costs[*b])).unwrap()
        };
        let chosen: std::collections::BTreeSet<usize> = (0..50).map(best).collect();
        assert!(chosen.len() >= 5, "{chosen:?}");
    }

    #[test]
    fn infeasibility_grows_with_the_violation() {
        let faults = infeasibilities(&[0.0, 1.0, 3.0, f64::INFINITY, 1e-9]);
        assert_eq!((faults[0], faults[3]), (0.0, 1.0));
        assert!(
            0.5 < faults[4] && faults[4] < faults[1] && faults[1] < faults[2] && faults[2] < 1.0
        );
    }
}
