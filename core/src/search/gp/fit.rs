//! Fits the GP's hyperparameters by maximum a posteriori estimation: ARD length scales, noise and
//! output warping.

use super::kernel::{Axis, matern};
use super::known::Known;
use super::minimise::{Minimise, Slope};
use super::warp::Warp;
use crate::search::linear::{Triangle, add, dot};

/// The GP's hyperparameters.
#[derive(Debug, Clone)]
pub(super) struct Settings {
    /// The inverse square of the length scale of each parameter.
    pub(super) weights: Vec<f64>,
    /// The noise variance, relative to the signal variance.
    pub(super) noise: f64,
    /// The output warping.
    pub(super) warp: Warp,
}

/// The training data and prior, prepared for evaluating the marginal likelihood.
struct Fit<'a> {
    /// For each parameter, the squared distance of each pair of points.
    squares: Vec<Vec<f64>>,
    outputs: &'a [f64],
    /// The prior mean of the log length scale.
    usual: f64,
    spread: f64,
}

/// A normal prior on the log length scale.
#[derive(Debug, Clone, Copy)]
pub(super) struct Prior {
    /// Added to [`usual_scale`].
    shift: f64,
    spread: f64,
}

impl Prior {
    /// The prior of Hvarfner et al.
    pub(super) const WIDE: Self = Self { shift: 0.0, spread: 1.732_050_807_568_877_2 };
    /// With few results, the wide one explains noise by short length scales, or ignores parameters.
    pub(super) const SMOOTH: Self = Self { shift: 0.7, spread: 0.7 };
}

/// The prior mean and standard deviation of the log noise.
const NOISE: (f64, f64) = (-8.0, 3.0);
/// The prior standard deviation of the log warp strength, whose mean is 0.
const WARP_SPREAD: f64 = 2.0;
/// The most trials used for fitting: each evaluation is cubic in their number.
const TRIALS_MAX: usize = 64;
/// The most evaluations of the likelihood.
const EVALUATIONS: usize = 30;

impl Settings {
    /// The prior's mode for a function with this many parameters.
    pub(super) fn usual(parameters: usize) -> Self {
        let weight = libm::exp(-2.0 * usual_scale(parameters));
        Self { weights: vec![weight; parameters], noise: libm::exp(NOISE.0), warp: Warp::new(0.0) }
    }

    /// The MAP estimate for this data. The output warping is fitted only if `is_warped`.
    pub(super) fn learned(axes: &[Axis], known: &Known, is_warped: bool, prior: Prior) -> Self {
        let len = axes.len();
        if known.is_flat() {
            return Self::usual(len);
        }
        let fit = Fit::new(axes, known, prior);
        let mut start = vec![fit.usual; len];
        start.extend([NOISE.0, 0.0]);
        let mut bounds = vec![(-5.0, 8.0); len];
        bounds.extend([(-23.0, 3.0), if is_warped { (-4.0, 12.0) } else { (0.0, 0.0) }]);
        let search =
            Minimise { bounds: &bounds, first: 0.05, evaluations: EVALUATIONS, enough: 1e-3 };
        let (found, _) = search.from(start, |at| fit.cost(at));
        Self {
            weights: found[..len].iter().map(|log| libm::exp(-2.0 * log)).collect(),
            noise: libm::exp(found[len]),
            warp: Warp::new(found[len + 1]),
        }
    }
}

/// The default log length scale. It grows with the number of parameters, as distances do (Hvarfner
/// et al., "Vanilla Bayesian optimization performs great in high
/// dimensions", 2024: the mode of their prior).
fn usual_scale(parameters: usize) -> f64 {
    std::f64::consts::SQRT_2 + 0.5 * libm::log(parameters.max(1) as f64) - 3.0
}

impl<'a> Fit<'a> {
    fn new(axes: &[Axis], known: &'a Known, prior: Prior) -> Self {
        let outputs = &known.outputs[..known.outputs.len().min(TRIALS_MAX)];
        let points = &known.points[..outputs.len()];
        let squares = |(at, axis): (usize, &Axis)| {
            let row = |row: usize| {
                (0..=row).map(move |other| axis.square(points[row][at], points[other][at]))
            };
            (0..points.len()).flat_map(row).collect()
        };
        let squares = axes.iter().enumerate().map(squares).collect();
        Self {
            squares,
            outputs,
            usual: usual_scale(axes.len()) + prior.shift,
            spread: prior.spread,
        }
    }
}

impl Fit<'_> {
    /// The negative log posterior (marginal likelihood and priors) up to a constant, and its
    /// gradient. `settings` holds the logarithms of the length scales, the noise and the warp
    /// strength. The GP's mean and signal variance are set to their maximum-likelihood values.
    fn cost(&self, settings: &[f64]) -> Slope {
        self.try_cost(settings).unwrap_or_else(|| (f64::INFINITY, vec![0.0; settings.len()]))
    }

    fn try_cost(&self, settings: &[f64]) -> Option<Slope> {
        let (scales, rest) = settings.split_at(self.squares.len());
        let noise = libm::exp(rest[0]);
        let warp = Warp::new(rest[1]);
        let len = self.outputs.len();
        let weights: Vec<f64> = scales.iter().map(|scale| libm::exp(-2.0 * scale)).collect();
        let mut distances = vec![0.0; len * (len + 1) / 2];
        for (weight, squares) in weights.iter().zip(&self.squares) {
            add(&mut distances, *weight, squares);
        }
        let mut slopes = vec![0.0; distances.len()];
        let mut cells = distances;
        for (cell, slope) in cells.iter_mut().zip(&mut slopes) {
            (*cell, *slope) = matern(*cell);
        }
        for at in 0..len {
            cells[(at + 1) * (at + 2) / 2 - 1] = 1.0 + noise;
        }
        let factor = Triangle::new(len, cells).factor()?;

        let bent: Vec<f64> = self.outputs.iter().map(|output| warp.bend(*output)).collect();
        let ones = factor.solve_transposed(factor.solve(&vec![1.0; len]));
        let mean = dot(&ones, &bent) / ones.iter().sum::<f64>();
        let centred: Vec<f64> = bent.iter().map(|bent| bent - mean).collect();
        let solved = factor.solve_transposed(factor.solve(&centred));
        let square = dot(&centred, &solved) + 1e-12;
        let count = len as f64;

        let determinant: f64 = factor.diagonal().map(libm::log).sum();
        let stretch: f64 = self.outputs.iter().map(|output| warp.stretch(*output).0).sum();
        let mut cost = 0.5 * count * libm::log(square) + determinant - stretch;

        // The derivative with respect to each kernel matrix entry; both triangles count.
        let mut by_cell = factor.inverse().cells().to_vec();
        let per = count / square;
        let mut at = 0;
        let mut by_noise = 0.0;
        for row in 0..len {
            let part = &mut by_cell[at..=at + row];
            add(part, -per * solved[row], &solved);
            by_noise += 0.5 * part[row];
            part[row] = 0.0;
            at += row + 1;
        }
        for (cell, slope) in by_cell.iter_mut().zip(&slopes) {
            *cell *= slope;
        }
        let mut slope: Vec<f64> = self
            .squares
            .iter()
            .zip(&weights)
            .map(|(squares, weight)| -2.0 * weight * dot(&by_cell, squares))
            .collect();
        slope.push(by_noise * noise);
        let by_bent = |(output, solved): (&f64, &f64)| {
            per * solved * warp.by_strength(*output) - warp.stretch(*output).1
        };
        slope.push(self.outputs.iter().zip(&solved).map(by_bent).sum());

        let mut prior = |at: usize, usual: f64, spread: f64| {
            let off = (settings[at] - usual) / spread;
            cost += 0.5 * off * off;
            slope[at] += off / spread;
        };
        for at in 0..scales.len() {
            prior(at, self.usual, self.spread);
        }
        prior(scales.len(), NOISE.0, NOISE.1);
        prior(scales.len() + 1, 0.0, WARP_SPREAD);
        Some((cost, slope))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::random::Random;

    fn known() -> Known {
        let mut dice = Random::new(3);
        let points: Vec<Vec<f64>> = (0..25).map(|_| vec![dice.real(), dice.real()]).collect();
        let outputs = points.iter().map(|at| 3.0 * (at[0] - 0.4) * (at[0] - 0.4)).collect();
        Known { points, outputs }
    }

    #[test]
    fn slopes_are_those_of_the_likelihood() {
        let known = known();
        let fit = Fit::new(&[Axis::Line, Axis::Line], &known, Prior::SMOOTH);
        let at = [-0.7, 0.2, -5.0, 0.5];
        let (_, slope) = fit.cost(&at);
        for axis in 0..at.len() {
            let moved = |by: f64| {
                let mut there = at;
                there[axis] += by;
                fit.cost(&there).0
            };
            let found = (moved(1e-5) - moved(-1e-5)) / 2e-5;
            assert!((slope[axis] - found).abs() < 1e-3 * found.abs().max(1.0), "{axis}: {found}");
        }
    }

    #[test]
    fn a_parameter_without_effect_has_a_longer_scale() {
        let settings = Settings::learned(&[Axis::Line, Axis::Line], &known(), true, Prior::WIDE);
        assert!(settings.weights[0] > 3.0 * settings.weights[1], "{:?}", settings.weights);
    }
}
