//! Pareto dominance, non-dominated sorting, crowding distance and hypervolume. Each result is a
//! list of costs, lower being better. A result with a smaller constraint violation ranks first,
//! whatever its costs (Deb, "An efficient constraint handling method for
//! genetic algorithms", 2000).

/// The number of sample points for estimating a hypervolume in more than three dimensions.
const SAMPLES: u32 = 4096;

/// Non-dominated sorting: the indices of the results in Pareto fronts, best first. No result
/// dominates another in its front, and each is dominated by one in the previous front (Zhang et
/// al., "An Efficient Approach to Nondominated Sorting for Evolutionary Multiobjective
/// Optimization", 2015). Returns as many whole fronts as are needed to hold `enough` results.
pub fn fronts(costs: &[Vec<f64>], violations: &[f64], enough: usize) -> Vec<Vec<usize>> {
    let mut order: Vec<usize> = (0..costs.len()).collect();
    let by_cost = |a: usize, b: usize| {
        let pairs = costs[a].iter().zip(&costs[b]).map(|(a, b)| a.total_cmp(b));
        pairs.fold(std::cmp::Ordering::Equal, std::cmp::Ordering::then)
    };
    order.sort_by(|a, b| violations[*a].total_cmp(&violations[*b]).then(by_cost(*a, *b)));
    let beats = |a: usize, b: usize| {
        violations[a] < violations[b]
            || (violations[a] == violations[b] && dominates(&costs[a], &costs[b]))
    };
    let mut fronts = Vec::<Vec<usize>>::new();
    let mut placed = 0;
    for index in order {
        // A result that is dominated in one front is dominated in all earlier fronts.
        let front = fronts.partition_point(|front| front.iter().any(|other| beats(*other, index)));
        if front < fronts.len() {
            fronts[front].push(index);
        } else if placed < enough {
            fronts.push(vec![index]);
        } else {
            continue;
        }
        placed += 1;
        while let Some(last) = fronts.last().map(Vec::len).filter(|last| placed - last >= enough) {
            fronts.pop();
            placed -= last;
        }
    }
    fronts
}

/// Whether `a` is nowhere worse than `b`, and somewhere better.
pub(crate) fn dominates(a: &[f64], b: &[f64]) -> bool {
    a.iter().zip(b).all(|(a, b)| a <= b) && a.iter().zip(b).any(|(a, b)| a < b)
}

/// The crowding distance of each result in a front: the normalised distance between its neighbours,
/// summed over the objectives; infinite at the ends (Deb et al., "A fast and elitist multiobjective
/// genetic
/// algorithm: NSGA-II", 2002, section III-B).
pub(crate) fn crowding(costs: &[Vec<f64>]) -> Vec<f64> {
    let mut distances = vec![0.0; costs.len()];
    for objective in 0..costs.first().map_or(0, Vec::len) {
        let cost = |index: usize| costs[index][objective];
        let mut order: Vec<usize> = (0..costs.len()).collect();
        order.sort_by(|a, b| cost(*a).total_cmp(&cost(*b)));
        let first = order[0];
        let last = order[order.len() - 1];
        (distances[first], distances[last]) = (f64::INFINITY, f64::INFINITY);
        for around in order.windows(3) {
            let share = (cost(around[2]) - cost(around[0])) / (cost(last) - cost(first));
            distances[around[1]] += if share.is_nan() { 0.0 } else { share };
        }
    }
    distances
}

/// The hypervolume that the results dominate, bounded by the `reference` point. Exact for up to
/// three objectives; for more, a quasi-Monte Carlo estimate from 4,096 points.
pub fn hypervolume(costs: &[Vec<f64>], reference: &[f64]) -> f64 {
    let is_inside = |costs: &&Vec<f64>| costs.iter().zip(reference).all(|(cost, end)| cost < end);
    let inside: Vec<&[f64]> = costs.iter().filter(is_inside).map(Vec::as_slice).collect();
    if inside.is_empty() || reference.is_empty() {
        return 0.0;
    }
    if reference.len() > 3 {
        hypervolume_by_sampling(&inside, reference)
    } else {
        hypervolume_by_slicing(inside, reference)
    }
}

/// Each result's exclusive hypervolume contribution.
pub(crate) fn contributions(costs: &[Vec<f64>], reference: &[f64]) -> Vec<f64> {
    let whole = hypervolume(costs, reference);
    let without = |index: usize| {
        let others = [&costs[..index], &costs[index + 1..]].concat();
        (whole - hypervolume(&others, reference)).max(0.0)
    };
    (0..costs.len()).map(without).collect()
}

/// The exact hypervolume, by slicing along the last objective; each slice has one dimension less.
fn hypervolume_by_slicing(mut costs: Vec<&[f64]>, reference: &[f64]) -> f64 {
    let last = reference.len() - 1;
    costs.sort_by(|a, b| a[last].total_cmp(&b[last]));
    let mut volume = 0.0;
    let mut least = f64::INFINITY;
    for (index, cost) in costs.iter().enumerate() {
        let end = costs.get(index + 1).map_or(reference[last], |next| next[last]);
        least = least.min(cost[0]);
        if end > cost[last] {
            let face = match last {
                0 => 1.0,
                1 => reference[0] - least,
                _ => hypervolume_by_slicing(costs[..=index].to_vec(), &reference[..last]),
            };
            volume += face * (end - cost[last]);
        }
    }
    volume
}

/// Estimates the hypervolume from Sobol points between the ideal point and the reference.
fn hypervolume_by_sampling(costs: &[&[f64]], reference: &[f64]) -> f64 {
    let least = |objective: usize| costs.iter().map(|c| c[objective]).fold(f64::INFINITY, f64::min);
    let sides: Vec<(f64, f64)> = (0..reference.len()).map(|o| (least(o), reference[o])).collect();
    let is_dominated = |point: &u32| {
        let at = |(axis, (low, high)): (usize, &(f64, f64))| {
            low + (high - low) * f64::from(sobol_burley::sample(*point, axis as u32, 0))
        };
        let point: Vec<f64> = sides.iter().enumerate().map(at).collect();
        costs.iter().any(|cost| cost.iter().zip(&point).all(|(cost, at)| cost <= at))
    };
    let dominated = (0..SAMPLES).filter(is_dominated).count();
    let whole: f64 = sides.iter().map(|(low, high)| high - low).product();
    whole * dominated as f64 / f64::from(SAMPLES)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::random::Random;

    fn drawn(count: usize, objectives: usize, seed: u64) -> Vec<Vec<f64>> {
        let mut rng = Random::new(seed);
        (0..count).map(|_| (0..objectives).map(|_| rng.from(0..=9) as f64).collect()).collect()
    }

    #[test]
    fn fronts_match_their_definition() {
        for objectives in 1..=4 {
            let costs = drawn(60, objectives, objectives as u64);
            let limits: Vec<f64> = (0..60).map(|at| f64::from(at % 7 / 5)).collect();
            let beats = |a: usize, b: usize| {
                limits[a] < limits[b] || (limits[a] == limits[b] && dominates(&costs[a], &costs[b]))
            };
            let mut left: Vec<usize> = (0..60).collect();
            for front in fronts(&costs, &limits, 60) {
                let best = |a: &usize| !left.iter().any(|b| beats(*b, *a));
                let mut expected: Vec<usize> = left.iter().copied().filter(best).collect();
                let mut found = front;
                expected.sort_unstable();
                found.sort_unstable();
                assert_eq!(found, expected);
                left.retain(|index| !found.contains(index));
            }
            assert!(left.is_empty());
        }
    }

    #[test]
    fn no_more_fronts_are_made_than_are_needed() {
        let costs = drawn(200, 2, 3);
        let all = fronts(&costs, &[0.0; 200], 200);
        for enough in [0, 1, 10, 50, 199] {
            let some = fronts(&costs, &[0.0; 200], enough);
            assert_eq!(some, all[..some.len()]);
            let sizes: Vec<usize> = some.iter().map(Vec::len).collect();
            let most: usize = sizes.iter().sum();
            assert!(
                most >= enough && most - sizes.last().unwrap_or(&0) <= enough.saturating_sub(1)
            );
        }
    }

    #[test]
    fn distant_neighbours_give_a_large_crowding_distance() {
        let costs = [0.0, 1.0, 2.0, 9.0, 10.0].map(|x| vec![x, 10.0 - x]);
        let distances = crowding(&costs);
        assert_eq!(distances[0], f64::INFINITY);
        assert_eq!(distances[4], f64::INFINITY);
        assert!((distances[1] - 0.4).abs() < 1e-12 && (distances[2] - 1.6).abs() < 1e-12);
        assert_eq!(crowding(&[vec![1.0], vec![1.0], vec![1.0]])[1], 0.0, "all are the same");
        assert_eq!(crowding(&[]), Vec::<f64>::new());
    }

    #[test]
    fn hypervolumes_match_cell_counts() {
        for objectives in 1..=3 {
            for seed in 0..20 {
                let costs = drawn(6, objectives, seed);
                let reference = vec![8.0; objectives];
                let cells = 8usize.pow(objectives as u32);
                let is_dominated = |cell: &usize| {
                    let axis = |o: usize| (cell / 8usize.pow(o as u32) % 8) as f64;
                    costs.iter().any(|cost| (0..objectives).all(|o| cost[o] <= axis(o)))
                };
                let counted = (0..cells).filter(is_dominated).count() as f64;
                assert_eq!(hypervolume(&costs, &reference), counted);
            }
        }
    }

    #[test]
    fn sampled_hypervolumes_are_nearly_exact() {
        let costs = [vec![0.0, 0.5, 0.5, 0.0], vec![0.5, 0.0, 0.0, 0.5]];
        let volume = hypervolume(&costs, &[1.0; 4]);
        assert!((volume - 0.4375).abs() < 0.01, "{volume}");
    }

    #[test]
    fn a_dominated_result_contributes_nothing() {
        let costs = [vec![0.0, 2.0], vec![1.0, 1.0], vec![2.0, 2.0], vec![2.0, 0.0]];
        assert_eq!(contributions(&costs, &[3.0, 3.0]), [1.0, 1.0, 0.0, 1.0]);
        assert_eq!(hypervolume(&[vec![f64::INFINITY, 0.0]], &[3.0, 3.0]), 0.0);
    }
}
