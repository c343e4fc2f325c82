//! Bayesian optimisation: a Gaussian process describes what is known, and the next trial lies where it
//! expects most improvement. Results may be few, but each proposal takes milliseconds.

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

/// The logarithm of an expected improvement that is next to nothing.
const NOTHING: f64 = -10.0;

/// Bayesian optimisation. What is under way is expected to come out as the process expects it;
/// what fails or breaks limits makes its surroundings less likely; of several objectives each trial
/// weighs another mixture.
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

/// Where most improvement is expected. If that is next to nothing, the process may be wrong where it
/// knows little, and every other trial goes there. `None` if nothing is known or nothing new is found.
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
