//! The CMA-ES search distribution and its update. Symbols follow Hansen's tutorial.

use crate::random::Random;
use crate::search::FIRST;
use crate::search::linear::{Triangle, add, dot};
use crate::seed::Seed;
use crate::space::{Domain, Point};

/// The initial step size, relative to the unit cube.
const STEP: f64 = 0.15;
/// The standard deviation below which the distribution has converged.
const NARROW: f64 = 1e-7;
/// The minimum step size, so that widths in units of sigma stay finite.
const STEP_MIN: f64 = 1e-9;
/// Caps the population's growth over restarts.
const POPULATION_MAX: usize = 1000;

/// The search distribution N(mean, sigma² C).
#[derive(Debug, Clone)]
pub(super) struct Distribution {
    mean: Point,
    step: f64,
    covariance: Triangle,
    factor: Triangle,
    /// The evolution paths p_sigma and p_c.
    paths: (Vec<f64>, Vec<f64>),
    generation: i32,
    rates: Rates,
    /// Each parameter's minimum standard deviation. For a discrete one it is wide enough to reach
    /// neighbouring values.
    least: Vec<f64>,
}

/// The strategy parameters, which depend on the dimension and the population size.
#[derive(Debug, Clone)]
struct Rates {
    population: usize,
    /// The recombination weights of the better half of a generation.
    weights: Vec<f64>,
    mass: f64,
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
        let weights = (1..=population / 2).map(|place| middle - libm::log(place as f64));
        let mut weights: Vec<f64> = weights.collect();
        let sum: f64 = weights.iter().sum();
        for weight in weights.iter_mut() {
            *weight /= sum;
        }
        let mass = 1.0 / dot(&weights, &weights);
        let c_sigma = (mass + 2.0) / (n + mass + 5.0);
        let c_1 = 2.0 / ((n + 1.3) * (n + 1.3) + mass);
        let c_mu = 2.0 * (mass - 2.0 + 1.0 / mass) / ((n + 2.0) * (n + 2.0) + mass);
        let more = libm::sqrt((mass - 1.0) / (n + 1.0)) - 1.0;
        Self {
            population,
            weights,
            mass,
            c_sigma,
            d_sigma: 1.0 + 2.0 * more.max(0.0) + c_sigma,
            c_c: (4.0 + mass / n) / (n + 4.0 + 2.0 * mass / n),
            c_1,
            c_mu: c_mu.min(1.0 - c_1),
        }
    }
}

impl Distribution {
    /// The initial distribution, centred on the weighted mean of the better half of the initial
    /// design. `ranked` is best first.
    pub(super) fn first(domains: &[&Domain], ranked: &[&[f64]]) -> Self {
        let least = |domain: &&Domain| domain.values_len().map_or(0.0, |len| 0.25 / len as f64);
        let population = 4 + (3.0 * libm::log(domains.len() as f64)) as usize;
        let weights = Rates::of(domains.len(), FIRST).weights;
        let mean = |at: usize| {
            let there = ranked.iter().zip(&weights).filter(|(point, _)| !point[at].is_nan());
            let add = |sum: (f64, f64), (point, weight): (&&[f64], &f64)| {
                (sum.0 + weight * point[at], sum.1 + weight)
            };
            let (sum, all) = there.fold((0.0, 0.0), add);
            if all > 0.0 { sum / all } else { 0.5 }
        };
        let mean = (0..domains.len()).map(mean).collect();
        Self::at(mean, population, domains.iter().map(least).collect())
    }

    fn at(mean: Point, population: usize, least: Vec<f64>) -> Self {
        let len = mean.len();
        let first = |least: &f64| f64::max(4.0 * least / STEP, 1.0);
        let factor = Triangle::diagonal_of(&least.iter().map(first).collect::<Vec<f64>>());
        let squares = factor.diagonal().map(|cell| cell * cell).collect::<Vec<f64>>();
        Self {
            mean,
            step: STEP,
            covariance: Triangle::diagonal_of(&squares),
            factor,
            paths: (vec![0.0; len], vec![0.0; len]),
            generation: 0,
            rates: Rates::of(len, population),
            least,
        }
    }

    /// Restarts at a random mean with twice the population, after `runs` runs.
    pub(super) fn next(self, seed: u64, runs: u32) -> Self {
        let seed = Seed::of_study(seed).child("cma-es").child(&runs.to_string());
        let mut dice: Random = seed.into();
        let mean = self.mean.iter().map(|_| dice.real()).collect();
        Self::at(mean, (2 * self.rates.population).min(POPULATION_MAX), self.least)
    }

    /// The number of trials in a generation.
    pub(super) fn population(&self) -> usize {
        self.rates.population
    }

    /// Samples a point, reflecting it at the bounds of the unit cube.
    pub(super) fn draw(&self, dice: &mut Random) -> Point {
        let normal: Vec<f64> = self.mean.iter().map(|_| dice.normal()).collect();
        let mut point = self.mean.clone();
        add(&mut point, self.step, &self.factor.times(&normal));
        for at in point.iter_mut() {
            *at = 1.0 - (1.0 - at.rem_euclid(2.0)).abs();
        }
        point
    }

    /// Whether there are continuous parameters and all of them have converged.
    pub(super) fn is_narrow(&self) -> bool {
        let mut endless =
            self.least.iter().zip(self.factor.rows()).filter(|(least, _)| **least == 0.0);
        let is_narrow = |row: &[f64]| self.step * libm::sqrt(dot(row, row)) < NARROW;
        self.least.contains(&0.0) && endless.all(|(_, row)| is_narrow(row))
    }

    /// Updates the distribution from a generation's points, best first, excluding failed trials.
    pub(super) fn learn(&mut self, ranked: &[&[f64]]) {
        let best = ranked.iter().take(self.rates.weights.len());
        let ways: Vec<Vec<f64>> = best.map(|point| self.way_to(point)).collect();
        let mut way = vec![0.0; self.mean.len()];
        for (to, weight) in ways.iter().zip(&self.rates.weights) {
            add(&mut way, *weight, to);
        }
        add(&mut self.mean, self.step, &way);
        for at in &mut self.mean {
            *at = at.clamp(0.0, 1.0);
        }
        self.generation += 1;
        let is_steady = self.follow(&way);
        self.turn(&ways, is_steady);
        let c_sigma = self.rates.c_sigma;
        let n = self.mean.len() as f64;
        let usual = libm::sqrt(n) * (1.0 - 1.0 / (4.0 * n) + 1.0 / (21.0 * n * n));
        let length = libm::sqrt(dot(&self.paths.0, &self.paths.0));
        let growth = c_sigma / self.rates.d_sigma * (length / usual - 1.0);
        self.step = (self.step * libm::exp(growth.min(1.0))).clamp(STEP_MIN, 1.0);
    }

    /// The step y from the mean to a point, in units of sigma. A point that was not sampled from
    /// this distribution may be far away, so its step is clipped (Hansen, "Injecting external
    /// solutions into CMA-ES", 2011). An inactive parameter counts as one standard deviation above
    /// and below the mean in alternate generations, which leaves the mean in place and keeps the
    /// distribution wide.
    fn way_to(&self, point: &[f64]) -> Vec<f64> {
        let n = self.mean.len() as f64;
        let mut way: Vec<f64> =
            point.iter().zip(&self.mean).map(|(to, from)| (to - from) / self.step).collect();
        for (at, row) in self.factor.rows().enumerate() {
            if way[at].is_nan() {
                let turn = self.generation as usize + at;
                let side = if turn.is_multiple_of(2) { 1.0 } else { -1.0 };
                way[at] = side * libm::sqrt(dot(row, row));
            }
        }
        let round = self.factor.solve(&way);
        let far = libm::sqrt(dot(&round, &round)) / (libm::sqrt(n) + 2.0 * n / (n + 2.0));
        for to in way.iter_mut() {
            *to /= far.max(1.0);
        }
        way
    }

    /// Updates the evolution paths. Returns h_sigma: false while the mean moves so fast that the
    /// step size must grow first.
    fn follow(&mut self, way: &[f64]) -> bool {
        let Rates { mass, c_sigma, c_c, .. } = self.rates;
        let n = self.mean.len() as f64;
        let (round, path) = &mut self.paths;
        for at in round.iter_mut() {
            *at *= 1.0 - c_sigma;
        }
        let share = libm::sqrt(c_sigma * (2.0 - c_sigma) * mass);
        add(round, share, &self.factor.solve(way));
        let begun = 1.0 - libm::pow(1.0 - c_sigma, f64::from(2 * self.generation));
        let is_steady = dot(round, round) / begun / n < 2.0 + 4.0 / (n + 1.0);
        for at in path.iter_mut() {
            *at *= 1.0 - c_c;
        }
        if is_steady {
            add(path, libm::sqrt(c_c * (2.0 - c_c) * mass), way);
        }
        is_steady
    }

    /// The rank-one and rank-mu updates of the covariance matrix.
    fn turn(&mut self, ways: &[Vec<f64>], is_steady: bool) {
        let Rates { c_1, c_mu, c_c, .. } = self.rates;
        let lost = if is_steady { 0.0 } else { c_1 * c_c * (2.0 - c_c) };
        self.covariance.scale(1.0 - c_1 - c_mu + lost);
        self.covariance.add_products(c_1, &self.paths.1);
        for (way, weight) in ways.iter().zip(&self.rates.weights) {
            self.covariance.add_products(c_mu * weight, way);
        }
        for (at, least) in self.least.iter().enumerate().filter(|(_, least)| **least > 0.0) {
            let least = least / self.step;
            self.covariance.raise(at, least * least);
        }
        match self.covariance.factor() {
            Some(factor) => self.factor = factor,
            None => {
                self.factor = Triangle::diagonal_of(&vec![1.0; self.mean.len()]);
                self.covariance = self.factor.clone();
            }
        }
    }
}
