//! The search of a study: its space, its sampler and its early-stopping policy.

use super::Spec;
use crate::policy::{Halving, front_order};
use crate::search::{Adaptation, MAX_DIMENSIONS, Measurement};
use crate::space::Space;
use crate::value::Config;
use minicbor::{Decode, Encode};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The search: space, sampler, policy.
#[derive(Debug, Clone, PartialEq, Encode, Decode)]
pub struct Search {
    /// The searched parameters.
    #[n(0)]
    pub space: Space,
    #[n(1)]
    pub sampler: SamplerKind,
    /// The pruning policy.
    #[n(2)]
    pub policy: PolicyKind,
    /// Early stopping: a trial ends after this many epochs without improvement.
    #[n(3)]
    pub patience: Option<u32>,
    /// How many trials are active at once; `None` for twice the number of slots.
    #[n(4)]
    pub concurrency: Option<u32>,
    /// Which results decisions depend on.
    #[n(5)]
    pub inputs: Inputs,
    /// The searched parameters that determine a checkpoint's shape. PBT successors keep their
    /// donor's values.
    #[n(6)]
    pub shaping: BTreeSet<String>,
    /// Configurations to try before the sampler proposes any. Missing values are drawn at random.
    #[n(7)]
    pub first: Vec<Config>,
    /// Results of earlier studies, for a warm start.
    #[n(8)]
    pub known: Vec<Known>,
    /// `None` for samplers that are not adaptive.
    #[n(9)]
    pub adaptation: Option<Adaptation>,
    /// The user's best guess for some of the parameters.
    #[n(11)]
    pub guess: Option<Config>,
    /// The settings of `auto`; `None` for other policies.
    #[n(15)]
    pub promotion: Option<Promotion>,
    /// A model of the learning curves takes the place of TPE, and of the sampler that a dynamic space
    /// chooses, where it applies.
    #[n(16)]
    pub models_curves: Option<bool>,
    /// For each earlier study, the indices of its results in `known`, best first. `None` if the sampler
    /// is not adaptive.
    #[n(17)]
    pub known_order: Option<Vec<Vec<u32>>>,
}

/// The settings of `auto` that users do not state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Encode, Decode)]
pub struct Promotion {
    /// The most bytes in the checkpoints of paused trials.
    #[n(0)]
    pub paused_bytes: Option<u64>,
    /// What the study turns into if its code has no learning curve.
    #[n(1)]
    pub without_curves: Option<UnprunedSearch>,
}

/// The parts of a [`Search`] that differ when it has no policy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct UnprunedSearch {
    #[n(0)]
    pub sampler: SamplerKind,
    #[n(1)]
    pub inputs: Inputs,
    #[n(2)]
    pub adaptation: Option<Adaptation>,
}

impl Search {
    /// A random search without pruning.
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
            guess: None,
            promotion: None,
            models_curves: None,
            known_order: None,
        }
    }

    /// The same search without a policy, if it has a plan for code without a learning curve.
    pub fn without_curves(&self) -> Option<Self> {
        let UnprunedSearch { sampler, inputs, adaptation } = self.promotion?.without_curves?;
        let (policy, promotion, models_curves) = (PolicyKind::None, None, None);
        Some(Self { sampler, inputs, adaptation, policy, promotion, models_curves, ..self.clone() })
    }

    /// Lets the paused trials of a new study take up to a quarter of this free disk space. The limit is a
    /// power of two, so that it rarely differs between two runs.
    pub fn fit_paused_bytes(&mut self, free: u64) {
        if let Some(promotion) = &mut self.promotion {
            promotion.paused_bytes = Some(1 << (free / 4).max(1).ilog2());
        }
    }

    /// The prior results that the sampler takes for results of this study from the start.
    pub(crate) fn trusted_known(&self) -> &[Known] {
        if self.known_order.is_some() { &[] } else { &self.known }
    }
}

/// The lag of a search that is built without a study file, and the minimum default with halving.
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
    /// A scrambled Sobol sequence: quasi-random points that cover the space evenly.
    #[n(2)]
    Sobol,
    /// The tree-structured Parzen estimator.
    #[n(3)]
    Tpe,
    /// Bayesian optimisation with a Gaussian process and the LogEI acquisition function.
    #[n(4)]
    Gp,
    /// The covariance matrix adaptation evolution strategy.
    #[n(5)]
    CmaEs,
    /// The multi-objective genetic algorithm NSGA-II.
    #[n(6)]
    Nsga2,
}

/// The most trials for which the GP is the default: its cost grows with the square of their number.
const GP_TRIALS_MAX: u32 = 200;
/// The most parameters for which the GP is the default.
const GP_PARAMETERS_MAX: usize = 20;

impl SamplerKind {
    /// The default sampler. For a population, whose members do not wait for each other, it is
    /// Sobol. Otherwise it is the grid if that has no more points than there are trials; else the
    /// GP for up to 200 trials and 20 unconditional parameters, if no policy prunes at rungs; else
    /// TPE.
    pub fn fit_for(space: &Space, policy: PolicyKind, trials: u32) -> Self {
        let grid_size = space.domains.values().try_fold(1u64, |product, domain| {
            let values = domain.values_len().filter(|len| Some(*len) == domain.grid_len());
            Some(product.saturating_mul(values?))
        });
        if space.is_empty() {
            SamplerKind::Random
        } else if matches!(policy, PolicyKind::Population { .. }) {
            if space.len() <= MAX_DIMENSIONS { SamplerKind::Sobol } else { SamplerKind::Random }
        } else if grid_size.is_some_and(|all| all <= trials.into()) {
            SamplerKind::Grid
        } else if trials <= GP_TRIALS_MAX
            && !policy.has_rungs()
            && space.len() <= GP_PARAMETERS_MAX
            && space.conditions.is_empty()
        {
            SamplerKind::Gp
        } else {
            SamplerKind::Tpe
        }
    }

    /// Whether it is adaptive: its proposals depend on results.
    pub fn learns(self) -> bool {
        !matches!(self, SamplerKind::Grid | SamplerKind::Random | SamplerKind::Sobol)
    }
}

/// Which results the sampler's and policy's decisions depend on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub enum Inputs {
    /// Deterministic: a set that is fixed in advance, so that timing has no effect. A proposal uses
    /// the results of all trials that were proposed more than `lag` before it.
    #[n(0)]
    Named {
        /// How many of the newest trials are left out.
        #[n(0)]
        lag: u32,
    },
    /// Asynchronous: all results that have arrived.
    #[n(1)]
    Arrived,
}

/// A warm-start result from before the study.
#[derive(Debug, Clone, PartialEq, Serialize, Encode, Decode)]
pub struct Known {
    /// The configuration, restricted to the parameters of the space.
    #[n(0)]
    pub config: Config,
    /// One value for each objective, as the metrics give it.
    #[n(1)]
    pub values: Vec<f64>,
}

impl Spec {
    /// Gives a new study the results of earlier ones, one list for each.
    pub fn set_known(&mut self, studies: Vec<Vec<Known>>) {
        let mut first = 0;
        let order = |results: &Vec<Known>| {
            let costs: Vec<Vec<f64>> =
                results.iter().map(|it| it.measurement(self).values).collect();
            let mut order: Vec<usize> = (0..costs.len()).collect();
            match self.others.is_empty() {
                true => order.sort_by(|a, b| costs[*a][0].total_cmp(&costs[*b][0])),
                false => order = front_order(&costs),
            }
            let indices = order.into_iter().map(|index| (first + index) as u32).collect();
            first += results.len();
            indices
        };
        let orders: Vec<Vec<u32>> = studies.iter().map(order).collect();
        self.search.known_order =
            Some(orders).filter(|it| !it.is_empty() && self.search.sampler.learns());
        self.search.known = studies.concat();
    }
}

impl Known {
    /// The result as the sampler of a study sees it.
    pub(crate) fn measurement(&self, spec: &Spec) -> Measurement {
        let values = spec.objectives().zip(&self.values);
        let values = values.map(|(objective, value)| objective.direction.cost(*value)).collect();
        Measurement { values, violation: 0.0, epochs: spec.budget.epochs }
    }
}

/// The policies, with their settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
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
    /// Successive halving in cohorts: consecutive trials are compared only with each other.
    #[n(2)]
    Halving {
        /// The first rung, in epochs.
        #[n(0)]
        min_epochs: u32,
        /// One in `eta` trials passes a rung; rungs are at `min_epochs · eta^k`.
        #[n(1)]
        eta: u32,
        /// The number of trials that are compared with each other.
        #[n(2)]
        cohort: u32,
    },
    /// Successive halving that cycles through brackets with different first rungs.
    #[n(3)]
    Hyperband {
        /// The first rung of the most aggressive bracket, in epochs.
        #[n(0)]
        min_epochs: u32,
        /// One in `eta` trials passes a rung.
        #[n(1)]
        eta: u32,
        /// The epochs of a full trial when the study was created.
        #[n(2)]
        epochs: u32,
        /// The trials of the first round of the brackets, if the study was created with fewer than a
        /// full round has.
        #[n(3)]
        trials: Option<u32>,
    },
    /// Asynchronous successive halving, stopping form: uses the results that have arrived.
    #[n(4)]
    Asha {
        /// The first rung, in epochs.
        #[n(0)]
        min_epochs: u32,
        /// One in `eta` trials passes a rung; rungs are at `min_epochs · eta^k`.
        #[n(1)]
        eta: u32,
    },
    /// Population based training: every few epochs the worst trials end, and new ones start from
    /// the checkpoints of the best, with changed hyperparameters.
    #[n(5)]
    Population {
        /// How many trials train at a time.
        #[n(0)]
        size: u32,
        /// Epochs between two comparisons.
        #[n(1)]
        interval: u32,
        /// How new hyperparameters are chosen.
        #[n(2)]
        explore: Explore,
    },
    /// Successive halving that resumes paused trials where early ranks turn out not to predict
    /// later ones.
    #[n(6)]
    Auto {
        /// The first rung, in epochs.
        #[n(0)]
        min_epochs: u32,
        /// The most trials that are paused at once.
        #[n(1)]
        cohort: u32,
    },
}

impl PolicyKind {
    /// Hyperband for a study of `trials` trials, which uses all its brackets.
    pub fn hyperband(min_epochs: u32, eta: u32, epochs: u32, trials: u32) -> Self {
        let round = Halving::hyperband(min_epochs, eta, epochs).round_len();
        let trials = (u64::from(trials) < round).then_some(trials);
        Self::Hyperband { min_epochs, eta, epochs, trials }
    }

    /// Whether it prunes at rungs, so that trials' results differ in fidelity.
    pub(crate) fn has_rungs(self) -> bool {
        self.pauses_trials() || matches!(self, Self::Asha { .. })
    }

    /// Whether a trial waits at a rung for the others of its cohort, without a slot.
    pub fn pauses_trials(self) -> bool {
        matches!(self, Self::Halving { .. } | Self::Hyperband { .. } | Self::Auto { .. })
    }
}

/// How a successor in a population gets its hyperparameters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub enum Explore {
    /// PBT: randomly perturbed or resampled.
    #[n(0)]
    Perturb,
    /// PB2: chosen by a Gaussian process bandit of the improvements so far.
    #[n(1)]
    Bandit,
}
