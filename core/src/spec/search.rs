//! The search of a study: its space, its sampler and its early-stopping policy.

use crate::search::{Adaptation, MAX_DIMENSIONS};
use crate::space::Space;
use crate::value::Config;
use minicbor::{Decode, Encode};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The search: space, sampler, policy.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, Encode, Decode)]
pub struct Search {
    /// The searched parameters.
    #[n(0)]
    pub space: Space,
    /// Who proposes configurations.
    #[n(1)]
    pub sampler: SamplerKind,
    /// Who stops trials early.
    #[n(2)]
    pub policy: PolicyKind,
    /// Trials that have not improved for so many epochs end.
    #[n(3)]
    pub patience: Option<u32>,
    /// How many trials are under way at once; `None` for twice the number of slots.
    #[n(4)]
    pub concurrency: Option<u32>,
    /// What decisions rest on.
    #[n(5)]
    pub inputs: Inputs,
    /// Searched parameters that shape the state of a model: who goes on from another trial's state
    /// keeps them.
    #[n(6)]
    pub shaping: BTreeSet<String>,
    /// Configurations to try before the sampler proposes any. What they lack is drawn.
    #[n(7)]
    pub first: Vec<Config>,
    /// Results of earlier studies.
    #[n(8)]
    pub known: Vec<Known>,
    /// `None` for samplers that are not adaptive, and for studies that predate it.
    #[n(9)]
    #[serde(skip)]
    pub adaptation: Option<Adaptation>,
    /// Policies compare all objectives. `None` for studies that predate it, which compare the first.
    #[n(10)]
    #[serde(skip)]
    pub prunes_by_front: Option<bool>,
}

impl Search {
    /// A random search that stops nothing.
    pub fn new(space: Space) -> Self {
        Self {
            space,
            sampler: SamplerKind::Random,
            policy: PolicyKind::None,
            patience: None,
            concurrency: None,
            inputs: Inputs::Named { lag: LAG },
            shaping: BTreeSet::new(),
            first: Vec::new(),
            known: Vec::new(),
            adaptation: None,
            prunes_by_front: None,
        }
    }
}

/// The lag of a search that is built without a study file, and the least default with halving.
pub const LAG: u32 = 8;

/// The samplers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Encode, Decode)]
pub enum SamplerKind {
    /// Every point of the grid, in order of parameter names, the last name fastest.
    #[n(0)]
    Grid,
    /// Independent uniform draws.
    #[n(1)]
    Random,
    /// A scrambled Sobol sequence: draws that avoid each other.
    #[n(2)]
    Sobol,
    /// Tree-structured Parzen estimators: draws where good trials are frequent among all.
    #[n(3)]
    Tpe,
    /// A Gaussian process: where improvement is expected most.
    #[n(4)]
    Gp,
    /// Covariance matrix adaptation: draws from a normal distribution that moves and turns.
    #[n(5)]
    CmaEs,
    /// A genetic algorithm that keeps what no other trial beats in all objectives.
    #[n(6)]
    Nsga2,
}

/// A Gaussian process looks at each trial once for each other one: it is for few trials.
const GP_TRIALS_MAX: u32 = 200;
/// In more dimensions it has little to say.
const GP_PARAMETERS_MAX: usize = 20;

impl SamplerKind {
    /// The sampler for a study that names none: for a population, whose members do not wait for each
    /// other, a Sobol sequence; the grid if it has no more points than there are trials; else a Gaussian
    /// process for up to 200 trials over up to 20 parameters without conditions, if no policy compares
    /// them at rungs, and Parzen estimators for all others.
    pub fn fit_for(space: &Space, policy: PolicyKind, trials: u32) -> Self {
        let all = space.domains.values().try_fold(1u64, |product, domain| {
            let values = domain.values_len().filter(|len| Some(*len) == domain.grid_len());
            Some(product.saturating_mul(values?))
        });
        let compares_early = matches!(
            policy,
            PolicyKind::Halving { .. } | PolicyKind::Hyperband { .. } | PolicyKind::Asha { .. }
        );
        if space.is_empty() {
            SamplerKind::Random
        } else if matches!(policy, PolicyKind::Population { .. }) {
            if space.len() <= MAX_DIMENSIONS { SamplerKind::Sobol } else { SamplerKind::Random }
        } else if all.is_some_and(|all| all <= trials.into()) {
            SamplerKind::Grid
        } else if trials <= GP_TRIALS_MAX
            && !compares_early
            && space.len() <= GP_PARAMETERS_MAX
            && space.conditions.is_empty()
        {
            SamplerKind::Gp
        } else {
            SamplerKind::Tpe
        }
    }

    /// Whether its proposals follow from results.
    pub fn learns(self) -> bool {
        !matches!(self, SamplerKind::Grid | SamplerKind::Random | SamplerKind::Sobol)
    }
}

/// What decisions rest on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Encode, Decode)]
pub enum Inputs {
    /// On results that are named before they exist, so that timing decides nothing: a proposal rests
    /// on those of all trials that were proposed more than `lag` before it.
    #[n(0)]
    Named {
        /// How many of the newest trials are left out.
        #[n(0)]
        lag: u32,
    },
    /// On whatever has arrived.
    #[n(1)]
    Arrived,
}

/// A result that is known before the study begins.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, Encode, Decode)]
pub struct Known {
    /// The configuration, as far as it has parameters of the space.
    #[n(0)]
    pub config: Config,
    /// One value for each objective, as the metrics give it.
    #[n(1)]
    pub values: Vec<f64>,
}

/// The policies, with their settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Encode, Decode)]
pub enum PolicyKind {
    /// Every trial runs all its epochs.
    #[n(0)]
    None,
    /// The median rule: stop a trial whose running mean is worse than the median of the others'.
    #[n(1)]
    Median {
        /// No decision before this epoch has been validated.
        #[n(0)]
        grace_epochs: u32,
        /// No decision before this many other trials have reached the epoch.
        #[n(1)]
        min_trials: u32,
    },
    /// Successive halving of cohorts: consecutive trials are compared with each other, and with
    /// nobody else.
    #[n(2)]
    Halving {
        /// The first rung, in epochs.
        #[n(0)]
        min_epochs: u32,
        /// One in `eta` trials passes a rung; rungs are at `min_epochs · eta^k`.
        #[n(1)]
        eta: u32,
        /// So many trials are compared with each other.
        #[n(2)]
        cohort: u32,
    },
    /// Halving of cohorts that begin to compare at different epochs, in turn.
    #[n(3)]
    Hyperband {
        /// The first rung of the cohorts that compare earliest, in epochs.
        #[n(0)]
        min_epochs: u32,
        /// One in `eta` trials passes a rung.
        #[n(1)]
        eta: u32,
        /// The epochs of a whole trial when the study was made.
        #[n(2)]
        epochs: u32,
    },
    /// Asynchronous successive halving, stopping form: rests on what has arrived.
    #[n(4)]
    Asha {
        /// The first rung, in epochs.
        #[n(0)]
        min_epochs: u32,
        /// One in `eta` trials passes a rung; rungs are at `min_epochs · eta^k`.
        #[n(1)]
        eta: u32,
    },
    /// Population based training: every few epochs the worst trials end, and new ones go on from the
    /// states of the best with changed settings.
    #[n(5)]
    Population {
        /// How many trials train at a time.
        #[n(0)]
        size: u32,
        /// Epochs between two comparisons.
        #[n(1)]
        interval: u32,
        /// How new settings are found.
        #[n(2)]
        explore: Explore,
    },
}

/// How a trial that goes on from another one's state finds its settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Encode, Decode)]
pub enum Explore {
    /// By chance: somewhat more, somewhat less, or drawn anew.
    #[n(0)]
    Perturb,
    /// Where a Gaussian process of all progress so far expects the most.
    #[n(1)]
    Bandit,
}
