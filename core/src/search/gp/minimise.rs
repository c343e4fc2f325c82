//! Projected L-BFGS for box constraints (Nocedal & Wright, "Numerical Optimization", sections 7.2
//! and 16.7). A limited memory of past steps approximates the curvature, and coordinates that push
//! against a bound stay fixed.

use crate::search::linear::{add, dot};
use std::collections::VecDeque;

/// The number of curvature pairs kept.
const MEMORY: usize = 10;
/// The most backtracking steps in one line search.
const SHORTENED_MAX: usize = 12;

/// A function's value and gradient at a point.
pub(super) type Slope = (f64, Vec<f64>);

/// The settings of a bounded L-BFGS minimisation.
pub(super) struct Minimise<'a> {
    /// The lower and upper bound of each coordinate.
    pub(super) bounds: &'a [(f64, f64)],
    /// The length of the first step, relative to the box.
    pub(super) first: f64,
    /// The most function evaluations.
    pub(super) evaluations: usize,
    /// A smaller improvement ends the search.
    pub(super) enough: f64,
}

struct Past {
    step: Vec<f64>,
    bend: Vec<f64>,
    product: f64,
}

impl Minimise<'_> {
    /// The best point found from `start`, and its value.
    pub(super) fn from(
        &self,
        start: Vec<f64>,
        mut function: impl FnMut(&[f64]) -> Slope,
    ) -> (Vec<f64>, f64) {
        let mut at = self.inside(start);
        let (mut value, mut slope) = function(&at);
        let mut left = self.evaluations.saturating_sub(1);
        let mut memory = VecDeque::new();
        while left > 0 && value.is_finite() {
            let way = self.way(&at, &slope, &memory);
            let mut length = 1.0;
            let mut next = None;
            for _ in 0..SHORTENED_MAX.min(left) {
                left -= 1;
                let mut there = at.clone();
                add(&mut there, length, &way);
                let there = self.inside(there);
                let step: Vec<f64> = there.iter().zip(&at).map(|(a, b)| a - b).collect();
                let promised = dot(&step, &slope);
                let (found, found_slope) = function(&there);
                if found <= value + 1e-4 * promised && promised < 0.0 {
                    next = Some((there, step, found, found_slope));
                    break;
                }
                // The Armijo condition failed: backtrack to the minimum of the interpolating
                // parabola.
                let bent = -promised / (2.0 * (found - value - promised));
                length *= if bent.is_finite() { bent.clamp(0.1, 0.5) } else { 0.1 };
            }
            let Some((there, step, found, found_slope)) = next else {
                if memory.is_empty() {
                    break;
                }
                // The curvature estimate is misleading: restart with steepest descent.
                memory.clear();
                continue;
            };
            let bend: Vec<f64> = found_slope.iter().zip(&slope).map(|(a, b)| a - b).collect();
            let product = dot(&step, &bend);
            if product > 1e-12 * dot(&bend, &bend) {
                memory.push_front(Past { step, bend, product });
                memory.truncate(MEMORY);
            }
            let gained = value - found;
            (at, value, slope) = (there, found, found_slope);
            if gained < self.enough {
                break;
            }
        }
        (at, value)
    }

    fn inside(&self, mut point: Vec<f64>) -> Vec<f64> {
        for (at, (low, high)) in point.iter_mut().zip(self.bounds) {
            *at = at.clamp(*low, *high);
        }
        point
    }

    /// The search direction, by the L-BFGS two-loop recursion over the free coordinates.
    fn way(&self, at: &[f64], slope: &[f64], memory: &VecDeque<Past>) -> Vec<f64> {
        let free = |(at, slope, (low, high)): (&f64, &f64, &(f64, f64))| {
            !(at <= low && *slope > 0.0 || at >= high && *slope < 0.0)
        };
        let zipped = at.iter().zip(slope).zip(self.bounds);
        let free: Vec<bool> =
            zipped.map(|((at, slope), bounds)| free((at, slope, bounds))).collect();
        let keep = |way: &mut Vec<f64>| {
            for (way, free) in way.iter_mut().zip(&free) {
                *way *= f64::from(u8::from(*free));
            }
        };
        let mut way: Vec<f64> = slope.iter().map(|slope| -slope).collect();
        keep(&mut way);
        let mut shares = Vec::new();
        for past in memory {
            let share = dot(&past.step, &way) / past.product;
            add(&mut way, -share, &past.bend);
            shares.push(share);
        }
        match memory.front() {
            Some(last) => {
                let scale = last.product / dot(&last.bend, &last.bend);
                for way in way.iter_mut() {
                    *way *= scale;
                }
            }
            None => {
                let share = |(way, (low, high)): (&f64, &(f64, f64))| way.abs() / (high - low);
                let most = way.iter().zip(self.bounds).map(share).fold(1e-300, f64::max);
                for way in way.iter_mut() {
                    *way *= self.first / most;
                }
            }
        }
        for (past, share) in memory.iter().zip(shares).rev() {
            let other = dot(&past.bend, &way) / past.product;
            add(&mut way, share - other, &past.step);
        }
        keep(&mut way);
        way
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The Rosenbrock function, whose minimum is at (1, 1).
    fn valley(at: &[f64]) -> Slope {
        let x = at[0];
        let y = at[1];
        let off = y - x * x;
        let slope = vec![-400.0 * x * off - 2.0 * (1.0 - x), 200.0 * off];
        (100.0 * off * off + (1.0 - x) * (1.0 - x), slope)
    }

    fn minimum(bounds: &[(f64, f64)]) -> Vec<f64> {
        let search = Minimise { bounds, first: 0.05, evaluations: 200, enough: 0.0 };
        search.from(vec![-1.2, 1.0], valley).0
    }

    #[test]
    fn the_minimum_of_a_bent_valley_is_found() {
        let found = minimum(&[(-2.0, 2.0), (-2.0, 2.0)]);
        assert!(found.iter().all(|at| (at - 1.0).abs() < 1e-4), "{found:?}");
    }

    #[test]
    fn a_minimum_outside_is_sought_on_the_bound() {
        let found = minimum(&[(-2.0, 0.5), (-2.0, 2.0)]);
        assert!((found[0] - 0.5).abs() < 1e-9 && (found[1] - 0.25).abs() < 1e-4, "{found:?}");
    }

    #[test]
    fn a_function_without_values_leaves_the_search_where_it_is() {
        let bounds = [(0.0, 1.0)];
        let search = Minimise { bounds: &bounds, first: 0.05, evaluations: 9, enough: 0.0 };
        let nowhere = |_: &[f64]| (f64::INFINITY, vec![0.0]);
        assert_eq!(search.from(vec![0.3], nowhere), (vec![0.3], f64::INFINITY));
    }
}
