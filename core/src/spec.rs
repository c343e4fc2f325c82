//! What a study is, as far as core decides anything from it: search, objective, budget, order.
//! Where the data lies and what device computes is not core's to know; see the study file.

mod check;
mod search;

pub use check::{
    COHORT, CONCURRENCY, EPOCHS, ETA, GRID_MAX, LAGS, MIN_TRIALS, NAME_MAX, OBJECTIVES_MAX,
    PARTITIONS, POPULATION, SpecError, is_name,
};
pub use search::{Explore, Inputs, Known, LAG, PolicyKind, SamplerKind, Search};

use crate::constraint::Constraint;
use crate::models::Models;
use crate::policy::Population;
use crate::program::{Dynamic, ProgramSpec};
use crate::space::Space;
use minicbor::{Decode, Encode};
use serde::{Deserialize, Serialize};

/// The specification of a study. With the data and the seed it determines the result.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, Encode, Decode)]
pub struct Spec {
    /// The study's name.
    #[n(0)]
    pub name: String,
    /// The root of all its randomness.
    #[n(1)]
    pub seed: u64,
    /// Fixed settings of the models.
    #[n(2)]
    pub models: Models,
    /// What is searched and how.
    #[n(3)]
    pub search: Search,
    /// What is best.
    #[n(4)]
    pub objective: Objective,
    /// What else is to be good: the best trials are then those that no other beats in everything.
    #[n(5)]
    pub others: Vec<Objective>,
    /// What the metrics of a usable model satisfy.
    #[n(6)]
    pub limits: Vec<Constraint>,
    /// When to stop.
    #[n(7)]
    pub budget: Budget,
    /// In which order a trial meets the partitions.
    #[n(8)]
    pub order: Order,
    /// Which of a trial's values ranks it; `None` for its best epoch.
    #[n(9)]
    #[serde(skip)]
    pub ranking: Option<Ranking>,
    /// The best checkpoints of so many top trials are kept; `None` keeps only the winner's.
    #[n(10)]
    #[serde(skip)]
    pub keep: Option<u32>,
    /// `None` for built-in models, and before format 3.
    #[n(11)]
    #[serde(skip)]
    pub program: Option<ProgramSpec>,
    /// `None` for the defaults.
    #[n(12)]
    #[serde(skip)]
    pub scheduling: Option<Scheduling>,
    /// Predictions average up to so many top trials; `None` for the best one alone.
    #[n(13)]
    #[serde(skip)]
    pub average: Option<u32>,
}

/// Which nodes of a cluster a study uses, and how.
#[derive(Debug, Clone, PartialEq, Eq, Default, Encode, Decode)]
pub struct Scheduling {
    /// Built-in models run only on nodes with this kind of device.
    #[n(0)]
    pub device: Option<String>,
    /// Built-in models run on nodes of every numerics class, and are not bit-reproducible.
    #[n(1)]
    pub mixed_numerics: bool,
    /// Slow units get no backup attempts.
    #[n(2)]
    pub no_backups: bool,
}

/// Ranks a trial by how it finishes. Completed trials then rank before those that were cut short.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub enum Ranking {
    /// The last epoch.
    #[n(0)]
    Last,
    /// The function's return value; without one, the best epoch.
    #[n(1)]
    Returned,
}

impl Spec {
    /// A random search that minimises `loss` and stops nothing; the rest is set by whoever wants more.
    pub fn new(name: &str, space: Space, trials: u32, epochs: u32) -> Self {
        Self {
            name: name.to_owned(),
            seed: 0,
            models: Models::default(),
            search: Search::new(space),
            objective: Objective { metric: "loss".to_owned(), direction: Direction::Minimize },
            others: Vec::new(),
            limits: Vec::new(),
            budget: Budget::new(trials, epochs),
            order: Order::Rotation,
            ranking: None,
            keep: None,
            program: None,
            scheduling: None,
            average: None,
        }
    }

    /// The largest number of trials that the study can have.
    pub fn trials_max(&self) -> u64 {
        self.trials_max_besides(0)
    }

    /// The same if somebody wants so many configurations besides those of a grid.
    pub(crate) fn trials_max_besides(&self, wanted: u64) -> u64 {
        let grid = match self.search.sampler {
            SamplerKind::Grid => self.search.space.grid_len().map(|it| it.saturating_add(wanted)),
            _ => None,
        };
        if let Some(population) = Population::of(self) {
            return u64::from(population.size) + population.successors_len(self);
        }
        let budget = self.budget.trials.map(u64::from);
        budget.into_iter().chain(grid).min().unwrap_or(0)
    }

    /// Set if its function defines the search space.
    pub fn dynamic(&self) -> Option<&Dynamic> {
        self.program.as_ref()?.dynamic.as_ref()
    }

    /// The epochs of a trial; `None` if each function reports as often as it likes.
    pub fn epochs(&self) -> Option<u32> {
        Some(self.budget.epochs).filter(|it| self.dynamic().is_none() || it < EPOCHS.end())
    }

    /// Whether it runs on nodes of every numerics class. Users' programs bring their own numerics.
    pub fn runs_in_any_class(&self) -> bool {
        self.workload().is_scheduled_as_program()
            || self.scheduling.as_ref().is_some_and(|it| it.mixed_numerics)
    }

    /// The kind of device that its nodes must have, if any.
    pub fn device(&self) -> Option<&str> {
        self.scheduling.as_ref()?.device.as_deref()
    }

    /// Whether slow units get backup attempts.
    pub fn speculates(&self) -> bool {
        self.scheduling.as_ref().is_none_or(|it| !it.no_backups)
    }

    /// All objectives, the first first.
    pub fn objectives(&self) -> impl Iterator<Item = &Objective> {
        std::iter::once(&self.objective).chain(&self.others)
    }
}

/// What is optimised: a metric of the validation, at the best epoch of a trial.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Encode, Decode)]
pub struct Objective {
    /// The name of the metric, for example `accuracy`.
    #[n(0)]
    pub metric: String,
    /// Which way is better.
    #[n(1)]
    pub direction: Direction,
}

/// Which way is better.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Encode, Decode)]
pub enum Direction {
    /// Larger is better.
    #[n(0)]
    Maximize,
    /// Smaller is better.
    #[n(1)]
    Minimize,
}

impl Direction {
    /// Whether `a` is strictly better than `b`.
    pub fn better(self, a: f64, b: f64) -> bool {
        match self {
            Direction::Maximize => a > b,
            Direction::Minimize => a < b,
        }
    }

    /// The value that every other one is better than.
    pub fn worst(self) -> f64 {
        match self {
            Direction::Maximize => f64::NEG_INFINITY,
            Direction::Minimize => f64::INFINITY,
        }
    }

    /// The value such that less is better.
    pub fn cost(self, value: f64) -> f64 {
        match self {
            Direction::Maximize => -value,
            Direction::Minimize => value,
        }
    }

    /// Orders values from best to worst. Values that reach policies are finite.
    pub fn compare(self, a: f64, b: f64) -> std::cmp::Ordering {
        match self {
            Direction::Maximize => b.total_cmp(&a),
            Direction::Minimize => a.total_cmp(&b),
        }
    }
}

/// When the study ends.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, Encode, Decode)]
pub struct Budget {
    /// At most so many trials; `None` for the whole grid.
    #[n(0)]
    pub trials: Option<u32>,
    /// Epochs of a trial that is not stopped.
    #[n(1)]
    pub epochs: u32,
    /// No new unit starts after so many seconds of running time; interruptions do not count.
    #[n(2)]
    pub wall_clock_seconds: Option<u64>,
    /// No new unit starts after all units together have taken so many seconds.
    #[n(3)]
    pub compute_seconds: Option<u64>,
    /// The study ends when a trial reaches this value of the objective.
    #[n(4)]
    pub target: Option<f64>,
    /// A unit that makes no progress for so long counts as hung; one whose duration is known, sooner.
    #[n(5)]
    pub stall_seconds: u32,
    /// A trial fails once it has trained for so many seconds.
    #[n(6)]
    pub trial_timeout_seconds: Option<u64>,
    /// A fixed lag that has replaced the study's own rule.
    #[n(7)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lag: Option<u32>,
}

impl Budget {
    /// So many trials of so many epochs, without any other limit.
    pub fn new(trials: u32, epochs: u32) -> Self {
        Self {
            trials: Some(trials),
            epochs,
            wall_clock_seconds: None,
            compute_seconds: None,
            target: None,
            stall_seconds: STALL_SECONDS,
            trial_timeout_seconds: None,
            lag: None,
        }
    }
}

/// How long a unit may make no progress unless it is said otherwise.
pub const STALL_SECONDS: u32 = 600;

/// In which order a trial meets the partitions of an epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Encode, Decode)]
pub enum Order {
    /// A fixed cycle that starts at `trial mod partitions`: results do not depend on timing.
    #[n(0)]
    Rotation,
    /// Any partition not yet visited; the journal records the order.
    #[n(1)]
    Free,
}
