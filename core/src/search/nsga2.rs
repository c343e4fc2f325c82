//! Evolutionary search for several objectives (Deb et al., "A fast and elitist multiobjective genetic
//! algorithm: NSGA-II", 2002). Each generation descends from the best trials of all earlier ones,
//! which are read from the history: there is no state between proposals.

use super::comparable::{best_fronts, comparable};
use super::pareto::crowding;
use super::seen::{ProposedPoints, space_filling};
use super::{Ask, Rng, Sampler};
use crate::space::{Domain, Point};
use crate::value::Config;

/// The range of the population size, which otherwise follows from the trial budget.
const POPULATION: std::ops::RangeInclusive<u32> = 10..=50;
/// The target number of generations.
const GENERATIONS: u32 = 8;
/// The most children bred for one proposal, in case some violate constraints or are duplicates.
const CHILDREN: usize = 100;
/// The distribution indices of section V: larger values keep children nearer to their parents.
const CROSSOVER_INDEX: f64 = 20.0;
const MUTATION_INDEX: f64 = 20.0;
/// The probability that a child has two parents.
const CROSSOVER_PROBABILITY: f64 = 0.9;

/// The genetic algorithm NSGA-II.
#[derive(Debug, Clone, Copy)]
pub struct Nsga2;

impl Sampler for Nsga2 {
    fn propose(&self, ask: &Ask<'_>) -> Option<Config> {
        let size = (ask.planned / GENERATIONS).clamp(*POPULATION.start(), *POPULATION.end());
        let is_first = ask.history.len() < size as usize;
        let parents = if is_first { Vec::new() } else { parents(ask, size) };
        if parents.len() < 2 {
            return space_filling(ask);
        }
        let mut rng = ask.rng("nsga2");
        let children = (0..CHILDREN).map(|_| child(ask, &parents, &mut rng));
        let mut permitted = children.filter(|point| ask.permits(point));
        let fresh = permitted.find(|point| !ask.history.has(point));
        let fresh = fresh.map(|point| ask.space.config_at(&point));
        fresh.or_else(|| ProposedPoints::of(ask.history).fresh_or_repeat(ask))
    }

    fn learns(&self) -> bool {
        true
    }
}

/// The best trials before this generation, best first. The last front that fits is cut by crowding
/// distance.
fn parents<'a>(ask: &Ask<'a>, size: u32) -> Vec<&'a [f64]> {
    let before = ask.history.len().saturating_sub((ask.trial % size) as usize);
    let mut results = comparable(ask.history, size as usize);
    results.retain(|(index, _)| *index < before);
    let points: Vec<&[f64]> = ask.history.all().map(|(point, _)| point).collect();
    let by_crowding = |front: Vec<usize>| {
        let costs: Vec<Vec<f64>> = front.iter().map(|at| results[*at].1.values.clone()).collect();
        let mut pairs: Vec<(usize, f64)> = front.into_iter().zip(crowding(&costs)).collect();
        pairs.sort_by(|(_, a), (_, b)| b.total_cmp(a));
        pairs.into_iter().map(|(at, _)| at)
    };
    let best = best_fronts(&results, size as usize).into_iter().flat_map(by_crowding);
    best.take(size as usize).map(|at| points[results[at].0]).collect()
}

/// A child of two parents, each chosen by a binary tournament.
fn child(ask: &Ask<'_>, parents: &[&[f64]], rng: &mut Rng) -> Point {
    let last = parents.len() as u64 - 1;
    let mut parent = || parents[rng.from(0..=last).min(rng.from(0..=last)) as usize];
    let first = parent();
    let second = parent();
    let second = if rng.bernoulli(CROSSOVER_PROBABILITY) { second } else { first };
    let mutation_rate = 1.0 / ask.space.len().max(1) as f64;
    let axes = ask.space.domains.values().zip(first.iter().zip(second));
    let coordinate = |(domain, (first, second)): (&Domain, (&f64, &f64))| {
        let at = crossed(domain, *first, *second, rng);
        if rng.bernoulli(mutation_rate) { mutated(domain, at, rng) } else { at }
    };
    let point: Point = axes.map(coordinate).collect();
    ask.snapped(&point)
}

/// Crosses one coordinate: simulated binary crossover (SBX) for ordered domains, else one parent's
/// value. It is random if the parameter is inactive in both.
fn crossed(domain: &Domain, first: f64, second: f64, rng: &mut Rng) -> f64 {
    let (first, second) = if rng.bernoulli(0.5) { (first, second) } else { (second, first) };
    if first.is_nan() || second.is_nan() {
        return if first.is_nan() && second.is_nan() { rng.uniform() } else { first.max(second) };
    }
    if !domain.is_ordered() || rng.bernoulli(0.5) {
        return first;
    }
    let first = within(domain, first, rng);
    let second = within(domain, second, rng);
    let u = rng.uniform();
    let power = 1.0 / (CROSSOVER_INDEX + 1.0);
    let spread = if u < 0.5 { 2.0 * u } else { 0.5 / (1.0 - u) };
    let spread = libm::pow(spread, power);
    (0.5 * ((1.0 + spread) * first + (1.0 - spread) * second)).clamp(0.0, 1.0)
}

/// Polynomial mutation for ordered domains; a random value for categories.
fn mutated(domain: &Domain, at: f64, rng: &mut Rng) -> f64 {
    if !domain.is_ordered() {
        return rng.uniform();
    }
    let at = within(domain, at, rng);
    let u = rng.uniform();
    let power = 1.0 / (MUTATION_INDEX + 1.0);
    if u < 0.5 {
        at * libm::pow(2.0 * u, power)
    } else {
        1.0 - (1.0 - at) * libm::pow(2.0 * (1.0 - u), power)
    }
}

/// A random position within the cell of a discrete value. Small steps from its centre would never
/// leave it.
fn within(domain: &Domain, at: f64, rng: &mut Rng) -> f64 {
    let cell_width = domain.values_len().map_or(0.0, |count| 1.0 / count as f64);
    (at + cell_width * (rng.uniform() - 0.5)).clamp(0.0, 1.0)
}
