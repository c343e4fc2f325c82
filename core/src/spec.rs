//! The part of a study's definition that core's decisions depend on: search, objective, budget and
//! partition order. Data locations and devices belong to the study file.

mod check;
mod search;

pub use check::{
    AUTO_COHORT, COHORT, CONCURRENCY, EPOCHS, ETA, GRID_MAX, LAGS, MIN_TRIALS, NAME_MAX,
    OBJECTIVES_MAX, PARTITIONS, REPEATS, SpecError, TRAININGS, is_name,
};
pub use search::{
    Explore, Inputs, Known, LAG, PolicyKind, Promotion, SamplerKind, Search, UnprunedSearch,
};

use crate::constraint::Constraint;
use crate::hop::Shuffle;
use crate::models::Models;
use crate::policy::{Auto, Population};
use crate::program::{Dynamic, ProgramSpec};
use crate::resources::Selector;
use crate::space::Space;
use minicbor::{Decode, Encode};
use serde::{Deserialize, Serialize};

/// The specification of a study. With the data and the seed it determines the result.
#[derive(Debug, Clone, PartialEq, Encode, Decode)]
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
    /// The primary objective.
    #[n(4)]
    pub objective: Objective,
    /// Further objectives. With any, the best trials are those on the Pareto front.
    #[n(5)]
    pub others: Vec<Objective>,
    /// Constraints on the metrics; a result that violates one is infeasible.
    #[n(6)]
    pub limits: Vec<Constraint>,
    /// When to stop.
    #[n(7)]
    pub budget: Budget,
    /// The order in which a trial visits the partitions.
    #[n(8)]
    pub order: PartitionOrder,
    /// Which of a trial's values ranks it; `None` for its best epoch.
    #[n(9)]
    pub ranking: Option<Ranking>,
    /// How many top trials keep their best checkpoints; `None` keeps only the winner's.
    #[n(10)]
    pub keep: Option<u32>,
    /// `None` for built-in models.
    #[n(11)]
    pub program: Option<ProgramSpec>,
    /// `None` for the defaults.
    #[n(12)]
    pub scheduling: Option<Scheduling>,
    /// The most top trials that predictions average; `None` for the best one alone.
    #[n(13)]
    pub average: Option<u32>,
    /// How many partitions a trial visits between two validations; `None` for all.
    #[n(14)]
    pub partitions_per_epoch: Option<u32>,
    /// Set if each pass over the partitions has its own order, instead of one cycle.
    #[n(15)]
    pub shuffles_order: Option<bool>,
    /// Set if a unit trains on consecutive partitions of one node, instead of saving after each.
    #[n(17)]
    pub trains_in_visits: Option<bool>,
    /// An earlier release started the study under other rules; see [`crate::stored`].
    #[n(18)]
    #[cbor(default)]
    pub converted: bool,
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
    /// Whether its processes give up their slots to other studies; `None` if only the operator decides that.
    #[n(3)]
    pub preemptible: Option<Preemptible>,
    /// An operator has let it preempt studies that do not allow that themselves.
    #[n(4)]
    pub preempts_all: Option<bool>,
    /// It runs only on nodes with these labels.
    #[n(5)]
    pub selector: Option<Selector>,
}

/// Which of a study's processes may be stopped for another study.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub enum Preemptible {
    /// Those of a program that was seen to resume, and young ones that have saved.
    #[n(0)]
    Observed,
    /// All: the user has said that the program resumes.
    #[n(1)]
    Stated,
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
    /// Whether a unit's result depends on its being the last of an epoch.
    pub fn trains_by_end_of_epoch(&self) -> bool {
        self.workload().uses_workers() || self.trains_networks()
    }

    /// Whether some of its trials train a network in this process.
    pub(crate) fn trains_networks(&self) -> bool {
        !self.workload().is_user_code() && self.models.families().any(|name| name != "trees")
    }

    /// Fills in the settings of a new study that follow from its policy and its workload.
    pub fn derive_settings(&mut self) {
        let search = &mut self.search;
        search.promotion = Auto::of(search.policy).map(|_| search.promotion.unwrap_or_default());
        self.trains_in_visits = self.workload().trains_in_visits().then_some(true);
    }

    /// Gives each pass over a new study's partitions its own order, where that is possible.
    pub fn shuffle_partitions(&mut self, partitions: u32) {
        let visits = self.partitions_per_epoch.unwrap_or(partitions).min(partitions);
        let can_shuffle =
            Shuffle::fits(partitions, visits) && self.order == PartitionOrder::Rotation;
        self.shuffles_order = can_shuffle.then_some(true);
    }

    /// Whether it takes each decision when a slot is free, from all that has arrived by then.
    pub(crate) fn is_asynchronous(&self) -> bool {
        let Search { inputs, sampler, policy, .. } = self.search;
        // An ask-and-tell study is dynamic and in arrival order too, but its caller decides what runs.
        let schedules_trials = self.dynamic().is_none() || self.budget.limits_time();
        inputs == Inputs::Arrived
            && match policy {
                PolicyKind::Median { .. } | PolicyKind::Auto { .. } => true,
                _ => sampler.learns() && (policy.has_rungs() || schedules_trials),
            }
    }

    /// The counter on which a program's epochs are marks, if the study names one.
    pub fn progress(&self) -> Option<&crate::program::ProgressAxis> {
        self.program.as_ref()?.progress.as_ref()
    }

    /// A random search that minimises `loss` without pruning. Callers set further fields as needed.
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
            order: PartitionOrder::Rotation,
            ranking: None,
            keep: None,
            program: None,
            scheduling: None,
            average: None,
            partitions_per_epoch: None,
            shuffles_order: None,
            trains_in_visits: None,
            converted: false,
        }
    }

    /// The largest number of trials that the study can have. Where pruning saves epochs for further
    /// trials, it is an estimate.
    pub fn trials_max(&self) -> u64 {
        self.trials_max_besides(0, self.trials_paid_for(self.epochs()))
    }

    /// The most that it trains, in trials that are not pruned.
    pub fn trainings_max(&self) -> u64 {
        self.trials_max_besides(0, self.budget.trainings.map(u64::from))
    }

    /// Whether the epochs that pruning saves go to further trials.
    pub fn reinvests(&self) -> bool {
        self.budget.trainings.is_some() && Auto::of(self.search.policy).is_some()
    }

    /// About how many trials of this many epochs `budget.trainings` pays for.
    pub(crate) fn trials_paid_for(&self, epochs: Option<u32>) -> Option<u64> {
        let repeats = u64::from(self.budget.repeats.unwrap_or(0));
        let factor = match epochs.filter(|_| self.reinvests()) {
            Some(epochs) => (epochs.isqrt() - 1).clamp(1, 6),
            None => 1,
        };
        Some(
            u64::from(self.budget.trainings?).saturating_sub(repeats) * u64::from(factor) + repeats,
        )
    }

    /// [`Spec::trials_max`] with `enqueued` enqueued configurations in addition to a grid's points and
    /// the repeats, if `budget.trainings` pays for `paid` trials.
    pub(crate) fn trials_max_besides(&self, enqueued: u64, paid: Option<u64>) -> u64 {
        let others = enqueued + u64::from(self.budget.repeats.unwrap_or(0));
        let grid = match self.search.sampler {
            SamplerKind::Grid => self.search.space.grid_len().map(|len| len.saturating_add(others)),
            _ => None,
        };
        if let Some(population) = Population::of(self) {
            return u64::from(population.size) + population.successors_len(self);
        }
        let budget = self.budget.trials.map(u64::from);
        budget.into_iter().chain(paid).chain(grid).min().unwrap_or(0)
    }

    /// Set if its function defines the search space.
    pub fn dynamic(&self) -> Option<&Dynamic> {
        self.program.as_ref()?.dynamic.as_ref()
    }

    /// The epochs of a trial; `None` if each program reports as often as it likes.
    pub fn epochs(&self) -> Option<u32> {
        let may_be_open = || self.dynamic().is_some() || self.workload().keeps_slots();
        Some(self.budget.epochs).filter(|epochs| epochs < EPOCHS.end() || !may_be_open())
    }

    /// Whether it runs on nodes of every numerics class. Users' programs bring their own numerics.
    pub(crate) fn runs_in_any_class(&self) -> bool {
        self.workload().is_scheduled_as_program()
            || self.scheduling.as_ref().is_some_and(|scheduling| scheduling.mixed_numerics)
    }

    /// The kind of device that its nodes must have, if any.
    pub fn device(&self) -> Option<&str> {
        self.scheduling.as_ref()?.device.as_deref()
    }

    /// The labels that its nodes must have, if any.
    pub fn selector(&self) -> Option<&Selector> {
        self.scheduling.as_ref()?.selector.as_ref()
    }

    /// Whether an operator has let it preempt any study whose program resumes.
    pub fn preempts_all(&self) -> bool {
        self.scheduling.as_ref().is_some_and(|scheduling| scheduling.preempts_all.is_some())
    }

    /// Whether slow units get backup attempts.
    pub(crate) fn speculates(&self) -> bool {
        self.scheduling.as_ref().is_none_or(|scheduling| !scheduling.no_backups)
    }

    /// All objectives, the primary one first.
    pub fn objectives(&self) -> impl Iterator<Item = &Objective> {
        std::iter::once(&self.objective).chain(&self.others)
    }
}

/// What is optimised: a validation metric, by default at a trial's best epoch.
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

    /// The worst possible value.
    pub fn worst(self) -> f64 {
        match self {
            Direction::Maximize => f64::NEG_INFINITY,
            Direction::Minimize => f64::INFINITY,
        }
    }

    /// Converts a value to a cost, of which lower is better.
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
    /// The most trials; `None` for the whole grid, or as many as `trainings` pays for.
    #[n(0)]
    pub trials: Option<u32>,
    /// The epochs of a trial that is not pruned.
    #[n(1)]
    pub epochs: u32,
    /// No new unit starts after this many seconds of running time; interruptions do not count.
    #[n(2)]
    pub wall_clock_seconds: Option<u64>,
    /// No new unit starts after all units together have taken this many seconds.
    #[n(3)]
    pub compute_seconds: Option<u64>,
    /// The study ends when a trial reaches this value of the objective.
    #[n(4)]
    pub target: Option<f64>,
    /// A unit that makes no progress for this long counts as hung; sooner if its duration is known.
    #[n(5)]
    pub stall_seconds: u32,
    /// A trial fails once it has trained for this many seconds.
    #[n(6)]
    pub trial_timeout_seconds: Option<u64>,
    /// A fixed lag that has replaced the study's own rule.
    #[n(7)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lag: Option<u32>,
    /// How many of the trials repeat the top configurations on new seeds.
    #[n(8)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repeats: Option<u32>,
    /// A trial fails once it was lost with its node this often without progress; `None` for 16.
    #[n(9)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_failures: Option<u32>,
    /// The most training, in trials that are not pruned.
    #[n(10)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trainings: Option<u32>,
}

impl Budget {
    pub(crate) fn losses_max(&self) -> u32 {
        self.node_failures.unwrap_or(16)
    }

    /// Whether it has a time budget, so that the results depend on the speed of the machines.
    pub fn limits_time(&self) -> bool {
        self.wall_clock_seconds.is_some() || self.compute_seconds.is_some()
    }

    /// A budget of trials and epochs, without any other limit.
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
            repeats: None,
            node_failures: None,
            trainings: None,
        }
    }

    /// The most trials if none is pruned; `None` for the whole grid.
    pub fn full_trials(&self) -> Option<u32> {
        self.trials.into_iter().chain(self.trainings).min()
    }

    /// How many of those the sampler proposes.
    pub fn search_trials(&self) -> Option<u32> {
        self.full_trials().map(|trials| trials.saturating_sub(self.repeats.unwrap_or(0)))
    }
}

/// The default stall timeout, in seconds.
pub(crate) const STALL_SECONDS: u32 = 600;

/// The order in which a trial visits the partitions in an epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub enum PartitionOrder {
    /// A fixed cycle that starts at `trial mod partitions`: results do not depend on timing.
    #[n(0)]
    Rotation,
    /// Any partition not yet visited; the journal records the order.
    #[n(1)]
    Free,
}
