//! Projected L-BFGS for box constraints (Nocedal & Wright, "Numerical Optimization", sections 7.2
//! and 16.7). A limited memory of past steps approximates the curvature, and coordinates that push
//! against a bound stay fixed.

use crate::search::linear::{add_scaled, dot};
use std::collections::VecDeque;

/// The number of curvature pairs kept.
const MEMORY: usize = 10;
/// The most backtracking steps in one line search.
const BACKTRACKS_MAX: usize = 12;

/// A function's value and gradient at a point.
pub(super) type ValueAndGradient = (f64, Vec<f64>);

/// The settings of a bounded L-BFGS minimisation.
pub(super) struct Lbfgs<'a> {
    /// The lower and upper bound of each coordinate.
    pub(super) bounds: &'a [(f64, f64)],
    /// The length of the first step, relative to the box.
    pub(super) initial_step: f64,
    /// The most function evaluations.
    pub(super) evaluations: usize,
    /// A smaller improvement ends the search.
    pub(super) tolerance: f64,
}

struct CurvaturePair {
    s: Vec<f64>,
    y: Vec<f64>,
    s_dot_y: f64,
}

impl Lbfgs<'_> {
    /// The best point found from `start`, and its value.
    pub(super) fn minimise(
        &self,
        start: Vec<f64>,
        mut function: impl FnMut(&[f64]) -> ValueAndGradient,
    ) -> (Vec<f64>, f64) {
        let mut x = self.project(start);
        let (mut value, mut gradient) = function(&x);
        let mut evaluations_left = self.evaluations.saturating_sub(1);
        let mut memory = VecDeque::new();
        while evaluations_left > 0 && value.is_finite() {
            let direction = self.direction(&x, &gradient, &memory);
            let mut length = 1.0;
            let mut next = None;
            for _ in 0..BACKTRACKS_MAX.min(evaluations_left) {
                evaluations_left -= 1;
                let mut candidate = x.clone();
                add_scaled(&mut candidate, length, &direction);
                let candidate = self.project(candidate);
                let step: Vec<f64> = candidate.iter().zip(&x).map(|(a, b)| a - b).collect();
                let predicted_change = dot(&step, &gradient);
                let (next_value, next_gradient) = function(&candidate);
                if next_value <= value + 1e-4 * predicted_change && predicted_change < 0.0 {
                    next = Some((candidate, step, next_value, next_gradient));
                    break;
                }
                // The Armijo condition failed: backtrack to the minimum of the interpolating
                // parabola.
                let shrink = -predicted_change / (2.0 * (next_value - value - predicted_change));
                length *= if shrink.is_finite() { shrink.clamp(0.1, 0.5) } else { 0.1 };
            }
            let Some((next_x, s, next_value, next_gradient)) = next else {
                if memory.is_empty() {
                    break;
                }
                // The curvature estimate is misleading: restart with steepest descent.
                memory.clear();
                continue;
            };
            let y: Vec<f64> = next_gradient.iter().zip(&gradient).map(|(a, b)| a - b).collect();
            let s_dot_y = dot(&s, &y);
            if s_dot_y > 1e-12 * dot(&y, &y) {
                memory.push_front(CurvaturePair { s, y, s_dot_y });
                memory.truncate(MEMORY);
            }
            let decrease = value - next_value;
            (x, value, gradient) = (next_x, next_value, next_gradient);
            if decrease < self.tolerance {
                break;
            }
        }
        (x, value)
    }

    fn project(&self, mut point: Vec<f64>) -> Vec<f64> {
        for (at, (low, high)) in point.iter_mut().zip(self.bounds) {
            *at = at.clamp(*low, *high);
        }
        point
    }

    /// The search direction, by the L-BFGS two-loop recursion over the free coordinates.
    fn direction(
        &self,
        at: &[f64],
        gradient: &[f64],
        memory: &VecDeque<CurvaturePair>,
    ) -> Vec<f64> {
        let free = |(at, gradient, (low, high)): (&f64, &f64, &(f64, f64))| {
            !(at <= low && *gradient > 0.0 || at >= high && *gradient < 0.0)
        };
        let zipped = at.iter().zip(gradient).zip(self.bounds);
        let free: Vec<bool> =
            zipped.map(|((at, gradient), bounds)| free((at, gradient, bounds))).collect();
        let mask = |direction: &mut Vec<f64>| {
            for (way, free) in direction.iter_mut().zip(&free) {
                *way *= f64::from(u8::from(*free));
            }
        };
        let mut direction: Vec<f64> = gradient.iter().map(|gradient| -gradient).collect();
        mask(&mut direction);
        let mut alphas = Vec::new();
        for pair in memory {
            let alpha = dot(&pair.s, &direction) / pair.s_dot_y;
            add_scaled(&mut direction, -alpha, &pair.y);
            alphas.push(alpha);
        }
        match memory.front() {
            Some(last) => {
                let scale = last.s_dot_y / dot(&last.y, &last.y);
                for way in direction.iter_mut() {
                    *way *= scale;
                }
            }
            None => {
                let share = |(way, (low, high)): (&f64, &(f64, f64))| way.abs() / (high - low);
                let most = direction.iter().zip(self.bounds).map(share).fold(1e-300, f64::max);
                for way in direction.iter_mut() {
                    *way *= self.initial_step / most;
                }
            }
        }
        for (pair, alpha) in memory.iter().zip(alphas).rev() {
            let beta = dot(&pair.y, &direction) / pair.s_dot_y;
            add_scaled(&mut direction, alpha - beta, &pair.s);
        }
        mask(&mut direction);
        direction
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The Rosenbrock function, whose minimum is at (1, 1).
    fn rosenbrock(at: &[f64]) -> ValueAndGradient {
        let x = at[0];
        let y = at[1];
        let off = y - x * x;
        let gradient = vec![-400.0 * x * off - 2.0 * (1.0 - x), 200.0 * off];
        (100.0 * off * off + (1.0 - x) * (1.0 - x), gradient)
    }

    fn minimum(bounds: &[(f64, f64)]) -> Vec<f64> {
        let search = Lbfgs { bounds, initial_step: 0.05, evaluations: 200, tolerance: 0.0 };
        search.minimise(vec![-1.2, 1.0], rosenbrock).0
    }

    #[test]
    fn the_rosenbrock_minimum_is_found() {
        let found = minimum(&[(-2.0, 2.0), (-2.0, 2.0)]);
        assert!(found.iter().all(|at| (at - 1.0).abs() < 1e-4), "{found:?}");
    }

    #[test]
    fn a_minimum_outside_the_box_is_found_on_the_bound() {
        let found = minimum(&[(-2.0, 0.5), (-2.0, 2.0)]);
        assert!((found[0] - 0.5).abs() < 1e-9 && (found[1] - 0.25).abs() < 1e-4, "{found:?}");
    }

    #[test]
    fn an_infinite_function_leaves_the_start_unchanged() {
        let bounds = [(0.0, 1.0)];
        let search = Lbfgs { bounds: &bounds, initial_step: 0.05, evaluations: 9, tolerance: 0.0 };
        let nowhere = |_: &[f64]| (f64::INFINITY, vec![0.0]);
        assert_eq!(search.minimise(vec![0.3], nowhere), (vec![0.3], f64::INFINITY));
    }
}
