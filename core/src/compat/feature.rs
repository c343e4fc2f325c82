//! The protocol and the format that each ability needs, and which abilities a value uses.

use super::{Rule, Rules};
use crate::encoding::Format;
use crate::engine::Event;
use crate::program::Resume;
use crate::record::{Creation, Record};
use crate::spec::{Budget, PolicyKind, Spec};
use crate::value::Value;
use crate::workload::Workload;

macro_rules! features {
    ($($feature:ident: $protocol:literal, $format:ident, $name:literal;)*) => {
        /// An ability that some release lacks.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Feature { $($feature),* }

        const TABLE: &[(u32, Format, &str)] = &[$(($protocol, Format::$format, $name)),*];
    };
}

features! {
    KeptTrials: 2, V3, "a study with a program, objective.epoch or objective.keep";
    TrialTimeout: 2, V3, "budget.trial_timeout";
    Retry: 2, V3, "retry";
    Workers: 3, V3, "a class, a worker or a population of functions";
    Folds: 3, V3, "data.folds";
    Ensemble: 3, V3, "objective.average";
    NestedSpace: 3, V3, "a nested space, or a hyperparameter with the name of a setting";
    DynamicSpace: 3, V3, "a dynamic space";
    FrontPruning: 3, V3, "pruning by several objectives";
    AdaptiveSampler: 3, V3, "the default lag rule";
    LagChange: 3, V3, "--lag";
    SingleSource: 4, V3, "the check that a printed metric has one source";
    PrivateDirectory: 4, V3, "code.working_directory";
    LogCopies: 4, V3, "copying logs";
    VerifiedHandover: 4, V4, "verifying the copies of a draining node";
    Revisions: 4, V4, "--accept-changes";
    RollbackToOldEpoch: 4, V4, "a rollback to an old end of an epoch";
    RollbackToOldUnit: 5, V5, "a rollback to an old mid-epoch checkpoint";
    AutoPolicy: 6, V6, "search.policy = \"auto\"";
    ScaledBrackets: 6, V6, "scaling hyperband's brackets";
    Guess: 6, V6, "a guess in search.space";
    Hypervolume: 6, V6, "expected hypervolume improvement";
    MedianOfBest: 6, V6, "the median policy of a dynamic space";
    DynamicWarmStart: 6, V6, "search.known in a dynamic space";
    Repeats: 6, V6, "budget.repeats";
    PartialEpochs: 6, V6, "data.partitions_per_epoch";
    Solver: 6, V6, "model.solver";
    ScreenLevels: 6, V6, "model.screen_levels";
    Steering: 6, V6, "steering a trial";
    AskAndTell: 6, V6, "a study of wallaby.optuna";
    ExactResume: 7, V3, "resuming by step, with the whole folder";
    Snapshots: 8, V7, "storing a program's folder between two epochs";
    LatestSave: 8, V7, "model.resumes = \"latest\"";
    ProgressAxis: 8, V7, "budget.progress";
    MetricsFile: 8, V7, "objective.file";
    NodeFailures: 9, V3, "budget.node_failures";
    ParallelSearch: 10, V8, "the search rules for many slots";
    ShuffledOrder: 11, V9, "a new order of partitions in each epoch";
    CompleteState: 11, V9, "saving all that training changes in a class";
    HoppingFunction: 11, V9, "a function with [data]";
    Companions: 11, V9, "data.companions";
    Variables: 12, V3, "--env";
    TunedKernels: 13, V10, "training with the tuned kernels";
    TrialContract: 14, V11, "recording a program's curve and the files of its failure";
    OpenLength: 14, V11, "budget.epochs = \"any\"";
    Visits: 14, V11, "training on several partitions between two saves";
    RecordedVisits: 14, V11, "data.visits";
    CachedShards: 14, V11, "downloading shards while training";
    HoppingCommand: 14, V11, "a command with [data]";
    Trainings: 14, V11, "budget.trainings";
    Promotion: 14, V11, "the auto policy without cohorts";
    CurveModel: 14, V11, "the model of learning curves";
    KnownOrder: 14, V11, "using search.known by its order";
    Preemption: 14, V11, "preemption";
    Labels: 14, V11, "resources.labels";
    Cleaning: 14, V11, "cleaning a study";
}

impl Feature {
    /// The protocol that every node must speak.
    pub fn protocol(self) -> u32 {
        TABLE[self as usize].0
    }

    /// The oldest format that can store it.
    pub fn format(self) -> Format {
        TABLE[self as usize].1
    }

    /// What a message calls it.
    pub fn name(self) -> &'static str {
        TABLE[self as usize].2
    }

    /// The features of a study. Its submitter adds [`Self::Folds`] and [`Self::NestedSpace`], which
    /// are in parts that this crate does not interpret.
    pub fn of_spec(spec: &Spec) -> Vec<Self> {
        let search = &spec.search;
        let is_private = spec.program.as_ref().is_some_and(|it| it.private_directory.is_some());
        let mut features = used([
            (Self::KeptTrials, spec.keep.is_some()),
            (Self::Ensemble, spec.average.is_some()),
            (Self::DynamicSpace, spec.dynamic().is_some()),
            (Self::PrivateDirectory, is_private),
            (
                Self::LatestSave,
                spec.workload().keeps_slots()
                    && spec.models.0.iter().any(|it| Resume::of(it) == Resume::Latest),
            ),
            (Self::OpenLength, spec.dynamic().is_none() && spec.epochs().is_none()),
            (Self::ProgressAxis, spec.progress().is_some()),
            (Self::MetricsFile, spec.program.as_ref().is_some_and(|it| it.metrics_file.is_some())),
            (Self::HoppingFunction, spec.workload().is_hopping_function()),
            (Self::HoppingCommand, spec.workload().is_hopping_command()),
            (Self::Companions, !spec.companions().is_empty()),
            (Self::AutoPolicy, matches!(search.policy, PolicyKind::Auto { .. })),
            (Self::Guess, search.guess.is_some()),
            (Self::Labels, spec.selector().is_some()),
            (
                Self::Preemption,
                spec.preempts_all()
                    || spec.scheduling.as_ref().is_some_and(|it| it.preemptible.is_some()),
            ),
            (Self::DynamicWarmStart, spec.dynamic().is_some() && !search.known.is_empty()),
            (Self::PartialEpochs, spec.partitions_per_epoch.is_some()),
            (Self::Solver, may_change(spec, "linear", "solver", &"gradient".into())),
            (Self::ScreenLevels, may_change(spec, "trees", "screen_levels", &0.into())),
        ]);
        features.extend(Self::of_workload(spec.workload(), search.policy));
        features.extend(Self::of_budget(&spec.budget));
        features.extend(Rules::of(spec).iter().filter_map(Rule::feature));
        features
    }

    pub fn of_workload(workload: Workload, policy: PolicyKind) -> Option<Self> {
        let is_population = matches!(policy, PolicyKind::Population { .. });
        (workload.uses_workers() || is_population && workload.is_user_code())
            .then_some(Self::Workers)
    }

    pub fn of_budget(budget: &Budget) -> Vec<Self> {
        used([
            (Self::TrialTimeout, budget.trial_timeout_seconds.is_some()),
            (Self::LagChange, budget.lag.is_some()),
            (Self::Repeats, budget.repeats.is_some()),
            (Self::NodeFailures, budget.node_failures.is_some()),
            (Self::Trainings, budget.trainings.is_some()),
        ])
    }

    pub fn of_creation(creation: &Creation) -> Vec<Self> {
        let mut features = Self::of_spec(&creation.spec);
        features.extend(creation.revision.is_some().then_some(Self::Revisions));
        if let Some(shards) = &creation.manifest.shards {
            features.extend(used([
                (Self::RecordedVisits, shards.visits.is_some()),
                (Self::CachedShards, shards.store.is_some()),
            ]));
        }
        features
    }

    pub fn of_event(event: &Event) -> Vec<Self> {
        match event.bare() {
            Event::RevisionWanted(creation) => Self::of_revision(creation),
            Event::BudgetWanted(budget) => Self::of_budget(budget),
            Event::RetryWanted(_) => vec![Self::Retry],
            Event::SteeringWanted(..) => vec![Self::Steering],
            Event::UnitReported(..) => vec![Self::TrialContract],
            _ => Vec::new(),
        }
    }

    pub(crate) fn of_record(record: &Record) -> Vec<Self> {
        match record {
            Record::StudyCreated(creation) => Self::of_creation(creation),
            Record::StudyRevised(creation) => Self::of_revision(creation),
            Record::TrialRevised { .. } => vec![Self::Revisions],
            Record::BudgetChanged { budget, .. } => Self::of_budget(budget),
            Record::TrialRolledBack { visited, to_old_replica: Some(_), .. } => {
                vec![Self::of_old_rollback(*visited)]
            }
            Record::TrialProposed { origin: Some(_), .. } | Record::TrialSteered { .. } => {
                vec![Self::Steering]
            }
            Record::SearchChanged(_) | Record::TrialAnnotated { .. } | Record::CallerNoted(_) => {
                vec![Self::AskAndTell]
            }
            Record::CurveExtended { .. } | Record::FilesLeft { .. } => vec![Self::TrialContract],
            Record::TrialProposed { leg: Some(_), .. }
            | Record::EpochDecided { leg: Some(_), .. }
            | Record::SearchEnded
            | Record::PruningDropped => vec![Self::Promotion],
            Record::StudyCleaned => vec![Self::Cleaning],
            _ => Vec::new(),
        }
    }

    fn of_revision(creation: &Creation) -> Vec<Self> {
        [Self::of_spec(&creation.spec), vec![Self::Revisions]].concat()
    }

    /// A rollback beyond a trial's recent checkpoints, after which `visited` partitions of the epoch
    /// stay visited.
    pub(crate) fn of_old_rollback(visited: u32) -> Self {
        if visited == 0 { Self::RollbackToOldEpoch } else { Self::RollbackToOldUnit }
    }

    /// The feature whose protocol covers all the others.
    pub fn newest(features: impl IntoIterator<Item = Self>) -> Option<Self> {
        features.into_iter().max_by_key(|feature| feature.protocol())
    }
}

impl Format {
    /// The format of records and messages in a protocol version.
    #[doc(hidden)]
    pub fn of_protocol(version: u32) -> Self {
        let spoken = TABLE.iter().filter(|(protocol, ..)| *protocol <= version);
        spoken.map(|(_, format, _)| *format).max().unwrap_or(Self::V2)
    }
}

fn used<const N: usize>(features: [(Feature, bool); N]) -> Vec<Feature> {
    features.into_iter().filter_map(|(feature, is_used)| is_used.then_some(feature)).collect()
}

/// Whether a trial of this built-in family may have another value of a hyperparameter, which
/// older nodes would ignore.
fn may_change(spec: &Spec, family: &str, name: &str, default: &Value) -> bool {
    let mut configs = spec.models.0.iter().chain(&spec.search.first);
    spec.program.is_none()
        && spec.models.families().any(|it| it == family)
        && (spec.search.space.domains.contains_key(name)
            || configs.any(|config| config.get(name).is_some_and(|value| value != default)))
}
