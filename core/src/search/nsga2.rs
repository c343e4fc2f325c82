//! Evolutionary search for several objectives (Deb et al., "A fast and elitist multiobjective genetic
//! algorithm: NSGA-II", 2002). Each generation descends from the best trials of all earlier ones,
//! which are read from the history: there is no state between proposals.

use super::comparable::{best_fronts, comparable};
use super::pareto::crowding;
use super::seen::{Seen, evenly};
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
const CROSSOVERS: f64 = 0.9;

/// The genetic algorithm NSGA-II.
#[derive(Debug, Clone, Copy)]
pub struct Nsga2;

impl Sampler for Nsga2 {
    fn propose(&self, ask: &Ask<'_>) -> Option<Config> {
        let size = (ask.planned / GENERATIONS).clamp(*POPULATION.start(), *POPULATION.end());
        let is_first = ask.history.len() < size as usize;
        let parents = if is_first { Vec::new() } else { parents(ask, size) };
        if parents.len() < 2 {
            return evenly(ask);
        }
        let mut dice = ask.dice("nsga2");
        let children = (0..CHILDREN).map(|_| child(ask, &parents, &mut dice));
        let mut permitted = children.filter(|point| ask.permits(point));
        let fresh = permitted.find(|point| !ask.history.has(point));
        let fresh = fresh.map(|point| ask.space.config_at(&point));
        fresh.or_else(|| Seen::of(ask.history).unseen(ask))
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
    results.retain(|(place, _)| *place < before);
    let points: Vec<&[f64]> = ask.history.all().map(|(point, _)| point).collect();
    let by_room = |front: Vec<usize>| {
        let costs: Vec<Vec<f64>> = front.iter().map(|at| results[*at].1.values.clone()).collect();
        let mut pairs: Vec<(usize, f64)> = front.into_iter().zip(crowding(&costs)).collect();
        pairs.sort_by(|(_, a), (_, b)| b.total_cmp(a));
        pairs.into_iter().map(|(at, _)| at)
    };
    let best = best_fronts(&results, size as usize).into_iter().flat_map(by_room);
    best.take(size as usize).map(|at| points[results[at].0]).collect()
}

/// A child of two parents, each chosen by a binary tournament.
fn child(ask: &Ask<'_>, parents: &[&[f64]], dice: &mut Rng) -> Point {
    let last = parents.len() as u64 - 1;
    let mut parent = || parents[dice.from(0..=last).min(dice.from(0..=last)) as usize];
    let first = parent();
    let second = parent();
    let second = if dice.chance(CROSSOVERS) { second } else { first };
    let changes = 1.0 / ask.space.len().max(1) as f64;
    let axes = ask.space.domains.values().zip(first.iter().zip(second));
    let coordinate = |(domain, (first, second)): (&Domain, (&f64, &f64))| {
        let at = crossed(domain, *first, *second, dice);
        if dice.chance(changes) { mutated(domain, at, dice) } else { at }
    };
    let point: Point = axes.map(coordinate).collect();
    ask.settled(&point)
}

/// Crosses one coordinate: simulated binary crossover (SBX) for ordered domains, else one parent's
/// value. It is random if the parameter is inactive in both.
fn crossed(domain: &Domain, first: f64, second: f64, dice: &mut Rng) -> f64 {
    let (first, second) = if dice.chance(0.5) { (first, second) } else { (second, first) };
    if first.is_nan() || second.is_nan() {
        return if first.is_nan() && second.is_nan() { dice.real() } else { first.max(second) };
    }
    if !domain.is_ordered() || dice.chance(0.5) {
        return first;
    }
    let first = within(domain, first, dice);
    let second = within(domain, second, dice);
    let share = dice.real();
    let power = 1.0 / (CROSSOVER_INDEX + 1.0);
    let spread = if share < 0.5 { 2.0 * share } else { 0.5 / (1.0 - share) };
    let spread = libm::pow(spread, power);
    (0.5 * ((1.0 + spread) * first + (1.0 - spread) * second)).clamp(0.0, 1.0)
}

/// Polynomial mutation for ordered domains; a random value for categories.
fn mutated(domain: &Domain, at: f64, dice: &mut Rng) -> f64 {
    if !domain.is_ordered() {
        return dice.real();
    }
    let at = within(domain, at, dice);
    let share = dice.real();
    let power = 1.0 / (MUTATION_INDEX + 1.0);
    if share < 0.5 {
        at * libm::pow(2.0 * share, power)
    } else {
        1.0 - (1.0 - at) * libm::pow(2.0 * (1.0 - share), power)
    }
}

/// A random position within the cell of a discrete value. Small steps from its centre would never
/// leave it.
fn within(domain: &Domain, at: f64, dice: &mut Rng) -> f64 {
    let part = domain.values_len().map_or(0.0, |count| 1.0 / count as f64);
    (at + part * (dice.real() - 0.5)).clamp(0.0, 1.0)
}
