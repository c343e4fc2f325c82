//! Tree-structured Parzen estimator (Bergstra et al., "Algorithms for Hyper-Parameter Optimization",
//! NeurIPS 2011): proposes the candidate with the highest density ratio l(x) / g(x) of good to
//! other trials. Both densities are multivariate (Falkner et al., "BOHB", ICML 2018), so they
//! capture interactions between parameters.

mod density;
mod kernels;
mod split;

use super::seen::{ProposedPoints, space_filling};
use super::{Ask, Sampler};
use crate::space::Point;
use crate::value::Config;
use density::Density;
use split::Split;

/// The number of candidates compared for each proposal.
const CANDIDATES: usize = 24;
/// The most draws for each candidate, in case some violate constraints.
const DRAWS_PER_CANDIDATE: usize = 20;
/// The bandwidth of bad trials' kernels relative to good ones: the neighbourhood of a bad trial is
/// hardly better.
const BAD_BANDWIDTH_FACTOR: f64 = 2.0;
/// The bandwidth of all kernels where partial results count: they locate the optimum only roughly.
const POOLED_BANDWIDTH_FACTOR: f64 = 4.0;

/// A multivariate tree-structured Parzen estimator.
#[derive(Debug, Clone, Copy)]
pub struct Tpe;

impl Sampler for Tpe {
    fn propose(&self, ask: &Ask<'_>) -> Option<Config> {
        let Some(split) = Split::of(ask.history) else { return space_filling(ask) };
        let ranked = ranked_candidates(ask, &split);
        let config = |point: &Point| ask.space.config_at(point);
        let fresh = ranked.iter().find(|point| !ask.history.has(point)).map(config);
        fresh
            .or_else(|| ProposedPoints::of(ask.history).fresh(ask))
            .or_else(|| ranked.first().map(config))
            .or_else(|| space_filling(ask))
    }

    fn learns(&self) -> bool {
        true
    }
}

/// Feasible samples from the good density, sorted by descending log density ratio.
fn ranked_candidates(ask: &Ask<'_>, split: &Split<'_>) -> Vec<Point> {
    let [good, bad] = match ask.history.pools_fidelities {
        true => [POOLED_BANDWIDTH_FACTOR; 2],
        false => [1.0, BAD_BANDWIDTH_FACTOR],
    };
    let good = Density::new(ask.space, &split.good, good);
    let bad = Density::new(ask.space, &split.bad, bad);
    let mut rng = ask.rng("tpe");
    let draws = (0..CANDIDATES * DRAWS_PER_CANDIDATE).map(|_| good.draw(&mut rng));
    let permitted = draws.filter(|point| ask.permits(point)).take(CANDIDATES);
    let points: Vec<Point> = permitted.map(|point| ask.snapped(&point)).collect();
    let scores = good.log_densities(&points).into_iter().zip(bad.log_densities(&points));
    let mut ranked: Vec<(f64, Point)> = scores.map(|(good, bad)| good - bad).zip(points).collect();
    if let Some(bonus) = &ask.history.bonus {
        ranked.iter_mut().for_each(|(score, point)| *score += bonus.at(point));
    }
    ranked.sort_by(|(a, _), (b, _)| b.total_cmp(a));
    ranked.into_iter().map(|(_, point)| point).collect()
}
