//! Samplers propose configurations. A sampler is a pure function of the space, the seed, the
//! visible history and the new trial's number; it has no state. It works in the unit cube and
//! always minimises: domains and directions are mapped before it is called.

mod ask_and_tell;
mod cma_es;
mod comparable;
mod curve_gp;
mod gp;
mod grid;
mod guess;
mod history;
pub mod importance;
mod lag;
mod linear;
mod nsga2;
pub mod pareto;
mod problem;
mod random;
mod regression;
mod seen;
mod sobol;
mod spread;
mod tpe;

use crate::models::Models;
use crate::random::Random as Rng;
use crate::seed::Seed;
use crate::space::{Point, Space};
use crate::spec::SamplerKind;
use crate::value::Config;

pub use ask_and_tell::{AskAndTell, TellError};
pub use cma_es::CmaEs;
pub(crate) use curve_gp::{CurveGp, Curves, Deadline, Observation, ProgressScale};
pub use gp::Gp;
pub(crate) use gp::{IntervalStart, Pb2Bandit};
pub use grid::Grid;
pub use history::{History, Measurement, TrialOutcome};
pub use lag::{Adaptation, LagRule, lag_for_slots};
pub use nsga2::Nsga2;
pub use problem::Problem;
pub use random::Random;
pub(crate) use regression::LinearModel;
pub use sobol::{MAX_DIMENSIONS, Sobol};
pub use spread::Spread;
pub use tpe::Tpe;

/// How often a point that violates a constraint is redrawn.
const DRAWS_MAX: u32 = 10_000;

/// The default size of the initial design: trials that cover the space evenly before results are
/// used.
pub(crate) const INITIAL_DESIGN_SIZE: usize = 10;

/// The inputs of one proposal.
#[derive(Debug, Clone, Copy)]
pub struct Ask<'a> {
    /// The search space; names are the identity of parameters.
    pub space: &'a Space,
    /// The study's fixed settings, which constraints may refer to.
    pub models: &'a Models,
    /// The earlier trials, with their visible outcomes.
    pub history: &'a History,
    /// The study's seed.
    pub seed: u64,
    /// The number of the trial to propose, from 0.
    pub trial: u32,
    /// How many trials the study will have.
    pub planned: u32,
}

/// Proposes configurations.
pub trait Sampler: Send + Sync {
    /// The searched part of the configuration of trial `ask.trial`; `None` if there is none left.
    fn propose(&self, ask: &Ask<'_>) -> Option<Config>;

    /// Whether its proposals after the first [`INITIAL_DESIGN_SIZE`] depend on results, so that a study must wait
    /// for some.
    fn learns(&self) -> bool {
        false
    }
}

impl Ask<'_> {
    /// This trial's RNG for a named purpose.
    pub fn rng(&self, purpose: &str) -> Rng {
        Seed::of_trial_number(self.seed, self.trial).child(purpose).into()
    }

    /// Whether the configuration at a point satisfies the constraints.
    pub fn permits(&self, point: &[f64]) -> bool {
        self.space.constraints.is_empty() || self.permits_config(&self.space.config_at(point))
    }

    fn permits_config(&self, config: &Config) -> bool {
        self.space.constraints.is_empty()
            || self.space.permits(&self.models.complete(config.clone()))
    }

    /// Completes a user's partial configuration with random values, such that its parameters are
    /// active and the constraints hold, if possible.
    pub fn completed(&self, partial: &Config) -> Config {
        let mut rng = self.rng("wanted");
        let mut draw = || {
            let drawn = self.space.domains.iter();
            let drawn = drawn.map(|(name, domain)| (name.clone(), domain.at(rng.uniform())));
            let mut config: Config = drawn.collect();
            config.extend(partial.clone());
            self.space.remove_inactive(&mut config);
            config
        };
        let has_all_given = |config: &Config| partial.keys().all(|name| config.contains_key(name));
        let first = draw();
        let mut others = (1..DRAWS_MAX).map(|_| draw());
        let fits = |config: &Config| has_all_given(config) && self.permits_config(config);
        if fits(&first) { first } else { others.find(fits).unwrap_or(first) }
    }

    /// Snaps a point to its configuration: discrete values move to the centre of their cell, and
    /// inactive parameters become NaN.
    pub(crate) fn snapped(&self, point: &[f64]) -> Point {
        self.space.point_of(&self.space.config_at(point))
    }

    /// The first configuration of `draw` that satisfies the constraints, `None` if there seems to be
    /// none.
    pub(crate) fn first_permitted(&self, mut draw: impl FnMut(u32) -> Config) -> Option<Config> {
        (0..DRAWS_MAX).map(&mut draw).find(|config| self.permits_config(config))
    }
}

/// The sampler of this kind.
pub fn sampler(kind: SamplerKind) -> Box<dyn Sampler> {
    match kind {
        SamplerKind::Grid => Box::new(Grid::default()),
        SamplerKind::Random => Box::new(Random),
        SamplerKind::Sobol => Box::new(Sobol),
        SamplerKind::Gp => Box::new(Gp),
        SamplerKind::Tpe => Box::new(Tpe),
        SamplerKind::CmaEs => Box::new(CmaEs),
        SamplerKind::Nsga2 => Box::new(Nsga2),
    }
}

#[cfg(test)]
#[path = "search_tests.rs"]
mod tests;
