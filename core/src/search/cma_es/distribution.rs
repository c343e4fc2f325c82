//! The CMA-ES search distribution and its update. Symbols follow Hansen's tutorial.

use crate::random::Random;
use crate::search::INITIAL_DESIGN_SIZE;
use crate::search::linear::{LowerTriangular, add_scaled, dot};
use crate::seed::Seed;
use crate::space::{Domain, Point};

/// The initial step size, relative to the unit cube.
const INITIAL_SIGMA: f64 = 0.15;
/// The standard deviation below which the distribution has converged.
const CONVERGED_STD: f64 = 1e-7;
/// The minimum step size, so that widths in units of sigma stay finite.
const SIGMA_MIN: f64 = 1e-9;
/// Caps the population's growth over restarts.
const POPULATION_MAX: usize = 1000;

/// The search distribution N(mean, sigma² C).
#[derive(Debug, Clone)]
pub(super) struct Distribution {
    mean: Point,
    sigma: f64,
    covariance: LowerTriangular,
    cholesky: LowerTriangular,
    /// The evolution paths p_sigma and p_c.
    paths: (Vec<f64>, Vec<f64>),
    generation: i32,
    rates: Rates,
    /// Each parameter's minimum standard deviation. For a discrete one it is wide enough to reach
    /// neighbouring values.
    min_std: Vec<f64>,
}

/// The strategy parameters, which depend on the dimension and the population size.
#[derive(Debug, Clone)]
struct Rates {
    population: usize,
    /// The recombination weights of the better half of a generation.
    weights: Vec<f64>,
    mu_eff: f64,
    c_sigma: f64,
    d_sigma: f64,
    c_c: f64,
    c_1: f64,
    c_mu: f64,
}

impl Rates {
    fn of(parameters: usize, population: usize) -> Self {
        let n = parameters as f64;
        let middle = libm::log((population + 1) as f64 / 2.0);
        let weights = (1..=population / 2).map(|rank| middle - libm::log(rank as f64));
        let mut weights: Vec<f64> = weights.collect();
        let sum: f64 = weights.iter().sum();
        for weight in weights.iter_mut() {
            *weight /= sum;
        }
        let mu_eff = 1.0 / dot(&weights, &weights);
        let c_sigma = (mu_eff + 2.0) / (n + mu_eff + 5.0);
        let c_1 = 2.0 / ((n + 1.3) * (n + 1.3) + mu_eff);
        let c_mu = 2.0 * (mu_eff - 2.0 + 1.0 / mu_eff) / ((n + 2.0) * (n + 2.0) + mu_eff);
        let excess = libm::sqrt((mu_eff - 1.0) / (n + 1.0)) - 1.0;
        Self {
            population,
            weights,
            mu_eff,
            c_sigma,
            d_sigma: 1.0 + 2.0 * excess.max(0.0) + c_sigma,
            c_c: (4.0 + mu_eff / n) / (n + 4.0 + 2.0 * mu_eff / n),
            c_1,
            c_mu: c_mu.min(1.0 - c_1),
        }
    }
}

impl Distribution {
    /// The initial distribution, centred on the weighted mean of the better half of the initial
    /// design. `ranked` is best first.
    pub(super) fn initial(domains: &[&Domain], ranked: &[&[f64]]) -> Self {
        let min_std = |domain: &&Domain| domain.values_len().map_or(0.0, |len| 0.25 / len as f64);
        let population = 4 + (3.0 * libm::log(domains.len() as f64)) as usize;
        let weights = Rates::of(domains.len(), INITIAL_DESIGN_SIZE).weights;
        let mean = |dimension: usize| {
            let active =
                ranked.iter().zip(&weights).filter(|(point, _)| !point[dimension].is_nan());
            let add = |sum: (f64, f64), (point, weight): (&&[f64], &f64)| {
                (sum.0 + weight * point[dimension], sum.1 + weight)
            };
            let (sum, total_weight) = active.fold((0.0, 0.0), add);
            if total_weight > 0.0 { sum / total_weight } else { 0.5 }
        };
        let mean = (0..domains.len()).map(mean).collect();
        Self::centred_at(mean, population, domains.iter().map(min_std).collect())
    }

    fn centred_at(mean: Point, population: usize, min_std: Vec<f64>) -> Self {
        let len = mean.len();
        let first = |least: &f64| f64::max(4.0 * least / INITIAL_SIGMA, 1.0);
        let factor = LowerTriangular::diagonal_of(&min_std.iter().map(first).collect::<Vec<f64>>());
        let squares = factor.diagonal().map(|cell| cell * cell).collect::<Vec<f64>>();
        Self {
            mean,
            sigma: INITIAL_SIGMA,
            covariance: LowerTriangular::diagonal_of(&squares),
            cholesky: factor,
            paths: (vec![0.0; len], vec![0.0; len]),
            generation: 0,
            rates: Rates::of(len, population),
            min_std,
        }
    }

    /// Restarts at a random mean with twice the population, after `runs` runs.
    pub(super) fn restart(self, seed: u64, runs: u32) -> Self {
        let seed = Seed::of_study(seed).child("cma-es").child(&runs.to_string());
        let mut rng: Random = seed.into();
        let mean = self.mean.iter().map(|_| rng.uniform()).collect();
        Self::centred_at(mean, (2 * self.rates.population).min(POPULATION_MAX), self.min_std)
    }

    /// The number of trials in a generation.
    pub(super) fn population(&self) -> usize {
        self.rates.population
    }

    /// Samples a point, reflecting it at the bounds of the unit cube.
    pub(super) fn draw(&self, rng: &mut Random) -> Point {
        let normal: Vec<f64> = self.mean.iter().map(|_| rng.normal()).collect();
        let mut point = self.mean.clone();
        add_scaled(&mut point, self.sigma, &self.cholesky.times(&normal));
        for at in point.iter_mut() {
            *at = 1.0 - (1.0 - at.rem_euclid(2.0)).abs();
        }
        point
    }

    /// Whether there are continuous parameters and all of them have converged.
    pub(super) fn has_converged(&self) -> bool {
        let mut continuous =
            self.min_std.iter().zip(self.cholesky.rows()).filter(|(least, _)| **least == 0.0);
        let is_narrow = |row: &[f64]| self.sigma * libm::sqrt(dot(row, row)) < CONVERGED_STD;
        self.min_std.contains(&0.0) && continuous.all(|(_, row)| is_narrow(row))
    }

    /// Updates the distribution from a generation's points, best first, excluding failed trials.
    pub(super) fn update(&mut self, ranked: &[&[f64]]) {
        let best = ranked.iter().take(self.rates.weights.len());
        let steps: Vec<Vec<f64>> = best.map(|point| self.step_to(point)).collect();
        let mut mean_step = vec![0.0; self.mean.len()];
        for (to, weight) in steps.iter().zip(&self.rates.weights) {
            add_scaled(&mut mean_step, *weight, to);
        }
        add_scaled(&mut self.mean, self.sigma, &mean_step);
        for at in &mut self.mean {
            *at = at.clamp(0.0, 1.0);
        }
        self.generation += 1;
        let h_sigma = self.update_paths(&mean_step);
        self.update_covariance(&steps, h_sigma);
        let c_sigma = self.rates.c_sigma;
        let n = self.mean.len() as f64;
        let expected_norm = libm::sqrt(n) * (1.0 - 1.0 / (4.0 * n) + 1.0 / (21.0 * n * n));
        let length = libm::sqrt(dot(&self.paths.0, &self.paths.0));
        let growth = c_sigma / self.rates.d_sigma * (length / expected_norm - 1.0);
        self.sigma = (self.sigma * libm::exp(growth.min(1.0))).clamp(SIGMA_MIN, 1.0);
    }

    /// The step y from the mean to a point, in units of sigma. A point that was not sampled from
    /// this distribution may be far away, so its step is clipped (Hansen, "Injecting external
    /// solutions into CMA-ES", 2011). An inactive parameter counts as one standard deviation above
    /// and below the mean in alternate generations, which leaves the mean in place and keeps the
    /// distribution wide.
    fn step_to(&self, point: &[f64]) -> Vec<f64> {
        let n = self.mean.len() as f64;
        let mut y: Vec<f64> =
            point.iter().zip(&self.mean).map(|(to, from)| (to - from) / self.sigma).collect();
        for (dimension, row) in self.cholesky.rows().enumerate() {
            if y[dimension].is_nan() {
                let turn = self.generation as usize + dimension;
                let side = if turn.is_multiple_of(2) { 1.0 } else { -1.0 };
                y[dimension] = side * libm::sqrt(dot(row, row));
            }
        }
        let whitened = self.cholesky.solve(&y);
        let excess = libm::sqrt(dot(&whitened, &whitened)) / (libm::sqrt(n) + 2.0 * n / (n + 2.0));
        for to in y.iter_mut() {
            *to /= excess.max(1.0);
        }
        y
    }

    /// Updates the evolution paths. Returns h_sigma: false while the mean moves so fast that the
    /// step size must grow first.
    fn update_paths(&mut self, mean_step: &[f64]) -> bool {
        let Rates { mu_eff, c_sigma, c_c, .. } = self.rates;
        let n = self.mean.len() as f64;
        let (p_sigma, p_c) = &mut self.paths;
        for at in p_sigma.iter_mut() {
            *at *= 1.0 - c_sigma;
        }
        let share = libm::sqrt(c_sigma * (2.0 - c_sigma) * mu_eff);
        add_scaled(p_sigma, share, &self.cholesky.solve(mean_step));
        let bias_correction = 1.0 - libm::pow(1.0 - c_sigma, f64::from(2 * self.generation));
        let h_sigma = dot(p_sigma, p_sigma) / bias_correction / n < 2.0 + 4.0 / (n + 1.0);
        for at in p_c.iter_mut() {
            *at *= 1.0 - c_c;
        }
        if h_sigma {
            add_scaled(p_c, libm::sqrt(c_c * (2.0 - c_c) * mu_eff), mean_step);
        }
        h_sigma
    }

    /// The rank-one and rank-mu updates of the covariance matrix.
    fn update_covariance(&mut self, steps: &[Vec<f64>], h_sigma: bool) {
        let Rates { c_1, c_mu, c_c, .. } = self.rates;
        let lost = if h_sigma { 0.0 } else { c_1 * c_c * (2.0 - c_c) };
        self.covariance.scale(1.0 - c_1 - c_mu + lost);
        self.covariance.add_outer_product(c_1, &self.paths.1);
        for (y, weight) in steps.iter().zip(&self.rates.weights) {
            self.covariance.add_outer_product(c_mu * weight, y);
        }
        for (at, least) in self.min_std.iter().enumerate().filter(|(_, least)| **least > 0.0) {
            let least = least / self.sigma;
            self.covariance.raise_diagonal(at, least * least);
        }
        match self.covariance.cholesky() {
            Some(factor) => self.cholesky = factor,
            None => {
                self.cholesky = LowerTriangular::diagonal_of(&vec![1.0; self.mean.len()]);
                self.covariance = self.cholesky.clone();
            }
        }
    }
}
