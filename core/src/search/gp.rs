//! Bayesian optimisation: a Gaussian process (GP) models the results, and the next trial maximises
//! the LogEI acquisition function. It needs few results, but each proposal takes milliseconds.

mod candidates;
mod fit;
mod improvement;
mod kernel;
mod known;
mod minimise;
mod model;
mod outputs;
mod progress;
mod scores;
mod warp;

use super::seen::Seen;
use super::{Ask, Sampler};
use crate::space::Point;
use crate::value::Config;
use candidates::Candidates;
use kernel::Axis;
use known::Knowledge;
use scores::Scores;

pub(crate) use progress::{Progress, Standpoint};

/// The LogEI below which the expected improvement is negligible.
const NOTHING: f64 = -10.0;

/// Bayesian optimisation. Pending trials are assumed to yield the posterior mean (kriging
/// believer). Failures and constraint violations lower the probability of feasibility nearby.
/// Several objectives are scalarised with new random weights for each trial (ParEGO).
#[derive(Debug, Clone, Copy)]
pub struct Gp;

impl Sampler for Gp {
    fn propose(&self, ask: &Ask<'_>) -> Option<Config> {
        let seen = Seen::of(ask.history);
        if ask.history.is_designing() {
            return seen.unseen(ask);
        }
        let point = most_promising(ask, &seen);
        point.map(|point| ask.space.config_at(&point)).or_else(|| seen.unseen(ask))
    }

    fn learns(&self) -> bool {
        true
    }
}

/// The point that maximises the acquisition function. If its expected improvement is negligible,
/// the GP may be wrong where it has little data, so every other trial explores there instead.
/// `None` if there is no usable data or no new point.
fn most_promising(ask: &Ask<'_>, seen: &Seen) -> Option<Point> {
    let knowledge = Knowledge::of(ask);
    let axes = Axis::of(ask.space, &knowledge);
    let scores = Scores::new(&axes, &knowledge)?;
    let best = Candidates::new(ask, &scores, &knowledge, seen).best()?;
    if best.score > NOTHING || ask.trial.is_multiple_of(2) {
        return Some(best.point);
    }
    let scores = scores.by_distance(&axes, &knowledge);
    let other = Candidates::new(ask, &scores, &knowledge, seen).drawn();
    Some(other.unwrap_or(best).point)
}
