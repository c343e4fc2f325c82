//! CMA-ES (Hansen, "The CMA evolution strategy: a tutorial", 2016): trials are sampled from a
//! normal distribution whose mean, step size and covariance adapt to the best results. It has no
//! state: the distribution is recomputed from the history for each proposal.

mod distribution;

use super::seen::ProposedPoints;
use super::{
    Ask, History, INITIAL_DESIGN_SIZE, Measurement, Random, Sampler, TrialOutcome, pareto,
};
use crate::space::Domain;
use crate::value::Config;
use distribution::Distribution;
use std::cmp::Ordering;

/// How often a duplicate configuration is redrawn.
const DRAWS_MAX: u32 = 20;

/// Samples from a normal distribution over the unit cube. Finished trials form generations in
/// proposal order; pending ones are ignored until they finish. When the distribution has converged,
/// it restarts elsewhere with twice the population, as in IPOP-CMA-ES
/// (Auger & Hansen, "A restart CMA evolution strategy with increasing population size", 2005).
#[derive(Debug, Clone, Copy)]
pub struct CmaEs;

impl Sampler for CmaEs {
    fn propose(&self, ask: &Ask<'_>) -> Option<Config> {
        if ask.history.len() < INITIAL_DESIGN_SIZE || ask.space.is_empty() {
            return ProposedPoints::of(ask.history).fresh_or_repeat(ask);
        }
        let distribution = current_distribution(ask);
        let mut rng = ask.rng("cma-es");
        let mut draw = |_| ask.space.config_at(&distribution.draw(&mut rng));
        if ask.space.domains.values().all(|domain| domain.values_len().is_some()) {
            let seen = ProposedPoints::of(ask.history);
            let is_new = |config: &Config| !seen.has(&ask.space.point_of(config));
            let mut new = (0..DRAWS_MAX).map(&mut draw).filter(is_new);
            return new
                .find(|config| ask.permits_config(config))
                .or_else(|| seen.fresh_or_repeat(ask));
        }
        ask.first_permitted(draw).or_else(|| Random.propose(ask))
    }

    fn learns(&self) -> bool {
        true
    }
}

/// The distribution after all complete generations.
fn current_distribution(ask: &Ask<'_>) -> Distribution {
    let domains: Vec<&Domain> = ask.space.domains.values().collect();
    let ended = ended(ask.history);
    let (first, mut rest) = ended.split_at(ended.len().min(INITIAL_DESIGN_SIZE));
    let mut distribution = Distribution::initial(&domains, &ranked(first));
    let mut runs = 1;
    while rest.len() >= distribution.population() {
        let (generation, later) = rest.split_at(distribution.population());
        let is_flat = generation.windows(2).all(|pair| pair[0].1 == pair[1].1);
        distribution.update(&ranked(generation));
        if is_flat || distribution.has_converged() {
            distribution = distribution.restart(ask.seed, runs);
            runs += 1;
        }
        rest = later;
    }
    distribution
}

/// A finished trial: its point, and its result unless it failed.
type Ended<'a> = (&'a [f64], Option<&'a Measurement>);

fn ended(history: &History) -> Vec<Ended<'_>> {
    let ended = history.all().filter_map(|(point, outcome)| match outcome {
        TrialOutcome::Pending => None,
        TrialOutcome::Failed => Some((point, None)),
        TrialOutcome::Measured(measured) => Some((point, Some(measured))),
    });
    ended.collect()
}

/// The points that were measured, the best first.
fn ranked<'a>(generation: &[Ended<'a>]) -> Vec<&'a [f64]> {
    let measured = generation.iter().filter_map(|(point, measured)| Some((*point, (*measured)?)));
    let mut measured: Vec<(&[f64], &Measurement)> = measured.collect();
    if measured.first().is_some_and(|(_, measured)| measured.values.len() > 1) {
        let costs: Vec<Vec<f64>> =
            measured.iter().map(|(_, result)| result.values.clone()).collect();
        let violations: Vec<f64> = measured.iter().map(|(_, result)| result.violation).collect();
        let fronts = pareto::fronts(&costs, &violations, costs.len());
        return fronts.into_iter().flatten().map(|index| measured[index].0).collect();
    }
    measured.sort_by(|(_, a), (_, b)| compare(a, b));
    measured.into_iter().map(|(point, _)| point).collect()
}

/// Orders by violation, then epochs, then cost. Longer-trained trials come first, because the
/// others were pruned for being worse.
fn compare(a: &Measurement, b: &Measurement) -> Ordering {
    let cost = |measured: &Measurement| measured.values.first().copied().unwrap_or(f64::INFINITY);
    let by_cost = || cost(a).total_cmp(&cost(b));
    a.violation.total_cmp(&b.violation).then(b.epochs.cmp(&a.epochs)).then_with(by_cost)
}
