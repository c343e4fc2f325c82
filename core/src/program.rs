//! The engine's view of users' programs: their settings, and what their units report.

use crate::curve::Position;
use crate::record::TrialEnd;
use crate::resources::Request;
use crate::space::Domain;
use crate::spec::Direction;
use crate::unit::{Failure, Metrics};
use crate::value::{Config, Value};
use crate::visit::{Route, VisitOutput};
use minicbor::{Decode, Encode};
use std::collections::BTreeMap;

/// The setting for a program's working directory.
pub const FOLDER: &str = "folder";

/// The setting that says whether a restarted program continues from its files.
pub const RESUMES: &str = "resumes";

/// The setting for the number of epochs in a full trial.
pub const SCHEDULE_EPOCHS: &str = "schedule_epochs";

/// Default time between SIGTERM and SIGKILL, in seconds.
pub const GRACE_SECONDS: u32 = 10;

/// Default number of top trials whose files are kept.
pub const KEEP: u32 = 3;

/// The settings of a study that runs a user's program.
#[derive(Debug, Clone, PartialEq, Eq, Default, Encode, Decode)]
pub struct ProgramSpec {
    /// What one trial needs.
    #[n(0)]
    pub resources: Request,
    /// Regular expressions for printed metrics, in the order of the objectives.
    #[n(1)]
    pub patterns: Vec<String>,
    /// Overrides [`GRACE_SECONDS`].
    #[n(2)]
    pub grace_seconds: Option<u32>,
    /// Each trial is one process, as with commands and functions; classes and workers hop.
    #[n(3)]
    pub keeps_slots: bool,
    /// Set if the function defines the search space as it runs.
    #[n(4)]
    pub dynamic: Option<Dynamic>,
    /// Each trial gets a private view of the project, unless this is false.
    #[n(6)]
    pub private_directory: Option<bool>,
    /// Set if epochs are marks on the program's own counter, instead of its reports.
    #[n(9)]
    pub progress: Option<ProgressAxis>,
    /// The glob pattern of the file that has the metrics.
    #[n(10)]
    pub metrics_file: Option<String>,
    /// The suffixes of files that belong to the shard before them, such as an index.
    #[n(12)]
    pub companions: Option<Vec<String>>,
    /// The function or command trains on the study's partitions.
    #[n(13)]
    pub function_hops: Option<bool>,
}

/// A program's own measure of its progress, such as steps or tokens.
#[derive(Debug, Clone, PartialEq, Encode, Decode)]
pub struct ProgressAxis {
    /// The metric that holds it.
    #[n(0)]
    pub name: String,
    /// How much of it makes one epoch; finite and positive.
    #[n(1)]
    pub every: f64,
}

impl Eq for ProgressAxis {}

impl ProgressAxis {
    /// The progress at which an epoch ends, without the rounding error of the product.
    pub fn mark(&self, epoch: u32) -> f64 {
        let product = self.every * f64::from(epoch);
        format!("{product:.13e}").parse().unwrap_or(product)
    }
}

/// Where a restarted program continues: the value of `model.resumes`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Resume {
    /// It starts over.
    Never,
    /// From its folder as of its last report or `wallaby.checkpoint()`.
    Reported,
    /// From its newest save.
    Latest,
}

impl Resume {
    pub(crate) const LATEST: &str = "latest";

    /// The setting of a command's or function's configuration.
    pub fn of(config: &Config) -> Self {
        match config.get(RESUMES) {
            Some(Value::Bool(true)) => Self::Reported,
            Some(Value::Text(text)) if text == Self::LATEST => Self::Latest,
            _ => Self::Never,
        }
    }
}

/// The settings of a define-by-run study.
#[derive(Debug, Clone, PartialEq, Eq, Default, Encode, Decode)]
pub struct Dynamic {
    /// Each proposal uses the sampler that suits the space so far.
    #[n(0)]
    pub chooses_sampler: bool,
    /// One for each value that the function returns.
    #[n(1)]
    pub directions: Vec<Direction>,
}

/// What a function has added to its trial since its last unit.
#[derive(Debug, Clone, PartialEq, Default, Encode, Decode)]
pub struct Annotations {
    /// The hyperparameters that it has asked for.
    #[n(0)]
    pub suggested: BTreeMap<String, Suggestion>,
    /// Values that are no metrics, each as JSON.
    #[n(1)]
    pub attributes: BTreeMap<String, String>,
}

/// A hyperparameter that a function has asked for.
#[derive(Debug, Clone, PartialEq, Encode, Decode)]
pub struct Suggestion {
    /// The range that it asked for.
    #[n(0)]
    pub domain: Domain,
    /// The value that it was given.
    #[n(1)]
    pub value: Value,
}

/// The context that user code receives before the first unit of an epoch.
#[derive(Debug, Clone, PartialEq, Default, Encode, Decode)]
pub struct History {
    /// The metrics of the epoch before, for a class's `end_epoch`.
    #[n(0)]
    pub metrics: Option<Metrics>,
    /// The configuration of the trial whose checkpoint this one has just taken over, in a population.
    #[n(1)]
    pub donor: Option<Config>,
    /// The [`ProgramOutput::file_order`] of the checkpoint that the unit starts from.
    #[n(2)]
    pub file_order: Option<Vec<u32>>,
    /// The trial must leave its slot: its process gets SIGTERM, and its save is the unit's result.
    #[n(3)]
    pub is_leaving: Option<bool>,
    /// The program had exited with this checkpoint, and a user has extended its trial.
    #[n(4)]
    pub is_extended: Option<bool>,
    /// A newer checkpoint was discarded because the program could not continue from it.
    #[n(5)]
    pub is_fallback: Option<bool>,
    /// This epoch has been started over once, because a report seemed to be missing.
    #[n(6)]
    pub is_redone: Option<bool>,
    /// For a trial that runs its own pruner.
    #[n(7)]
    pub peers: Option<Box<Peers>>,
    /// Set for every training unit of a study that trains in visits.
    #[n(8)]
    pub route: Option<Box<Route>>,
    /// Another study needs the slot: the process gets SIGTERM as soon as that costs it no progress.
    #[n(9)]
    pub is_preempted: Option<bool>,
    /// The [`ProgramOutput::may_hide_report`] of the checkpoint that the unit starts from.
    #[n(10)]
    pub may_hide_report: Option<bool>,
    /// The program was still running when that checkpoint was recorded.
    #[n(11)]
    pub may_go_on: Option<bool>,
    /// Its training so far would take less than a minute to repeat.
    #[n(12)]
    pub is_brief: Option<bool>,
    /// Another trial has ended with the epoch that this unit trains, and none has gone further.
    #[n(13)]
    pub may_end: Option<bool>,
    /// The trial's process was suspended. If it is gone, the trial starts over, unless the program itself
    /// has said that it resumes exactly.
    #[n(14)]
    pub needs_its_process: Option<bool>,
}

/// The other trials of a study, at one step.
#[derive(Debug, Clone, PartialEq, serde::Serialize, Encode, Decode)]
pub struct Peers {
    /// The step of the asking trial's last report.
    #[n(0)]
    pub step: f64,
    /// Newest first.
    #[n(1)]
    pub trials: Vec<Peer>,
}

/// What a pruner needs to know of another trial.
#[derive(Debug, Clone, PartialEq, serde::Serialize, Encode, Decode)]
pub struct Peer {
    /// Its number.
    #[n(0)]
    pub trial: u32,
    /// Whether it has returned a result.
    #[n(1)]
    pub is_completed: bool,
    /// Steps and values: its report at that step, if it has one, and its last.
    #[n(2)]
    pub reports: Vec<(f64, f64)>,
    /// What its own pruner has noted, as JSON.
    #[n(3)]
    pub state: Option<String>,
}

/// The part of a unit's output that only commands and functions have.
#[derive(Debug, Clone, PartialEq, Default, Encode, Decode)]
pub struct ProgramOutput {
    /// The trial's next unit belongs on the same slot, where its process waits.
    #[n(0)]
    pub holds_slot: bool,
    /// A new process could continue from the checkpoint.
    #[n(1)]
    pub resumable: bool,
    /// Recorded epochs that a restarted process trained again.
    #[n(2)]
    pub repeated_epochs: u32,
    /// Problems that the user should know about.
    #[n(3)]
    pub warnings: Vec<String>,
    /// Set when the program has exited successfully.
    #[n(4)]
    pub exit: Option<Exit>,
    /// `None` if there are no new ones.
    #[n(5)]
    pub annotations: Option<Annotations>,
    /// The unit has failed; this output only carries its annotations.
    #[n(6)]
    pub failure: Option<Failure>,
    /// The printed line that this epoch's objective was read from.
    #[n(7)]
    pub source_line: Option<String>,
    /// The checkpoint's newest entries by modification time, as indices into its sorted paths. Files
    /// that are written together tie in some runs only, so this is kept out of the checkpoint's hash.
    #[n(8)]
    pub file_order: Option<Vec<u32>>,
    /// The checkpoint is a snapshot: the epoch is not over, and its unit runs again.
    #[n(9)]
    pub is_snapshot: Option<bool>,
    /// The checkpoint's files were not saved together with its metrics.
    #[n(10)]
    pub is_unscored: Option<bool>,
    /// The metrics of the epoch that this unit ends. The engine records them as its validation, so
    /// they are never stored here.
    #[n(11)]
    pub reported: Option<Metrics>,
    /// The program's own counters at that report.
    #[n(12)]
    pub position: Option<Position>,
    /// The trial's reports are no learning curve, so its last one ranks it.
    #[n(13)]
    pub ranks_last: Option<bool>,
    /// This is the last epoch, but the program has not succeeded: one more unit says how it ends.
    #[n(14)]
    pub awaits_exit: Option<bool>,
    /// With `failure`: the checkpoint is the folder as the program has left it.
    #[n(15)]
    pub has_left_files: Option<bool>,
    /// The checkpoint has files other than logs.
    #[n(16)]
    pub has_saves: Option<bool>,
    /// A save of the previous epoch came too late for that epoch's checkpoint. Formats up to 11 have this.
    #[n(17)]
    pub has_late_save: Option<bool>,
    /// This snapshot or exit has the files of the last epoch, and replaces its checkpoint.
    #[n(18)]
    pub completes_epoch: Option<bool>,
    /// Set once after a restart: whether the program was seen to continue, instead of starting over.
    #[n(19)]
    pub has_resumed: Option<bool>,
    /// The answer to [`History::route`].
    #[n(20)]
    pub visit: Option<VisitOutput>,
    /// The checkpoint may have the save of the next epoch, since its report was read late. That depends on
    /// timing, so it is kept out of the checkpoint's hash.
    #[n(21)]
    pub may_hide_report: Option<bool>,
    /// The program had exited successfully, without a later report, when the checkpoint was recorded.
    /// That depends on timing too.
    #[n(22)]
    pub has_exited: Option<bool>,
    /// The checkpoint has no model that was saved for its epoch.
    #[n(23)]
    pub lacks_model: Option<bool>,
    /// The program has saved a model after its first report, so it is one that saves models.
    #[n(24)]
    pub saves_models: Option<bool>,
    /// The program has exited, and has only then saved the model of its best epoch.
    #[n(25)]
    pub has_final_best: Option<bool>,
    /// The checkpoint's new model is that of the previous epoch.
    #[n(26)]
    pub has_previous_model: Option<bool>,
}

/// How a program finished.
#[derive(Debug, Clone, PartialEq, Default, Encode, Decode)]
pub struct Exit {
    /// It never reported this unit's epoch. The checkpoint holds only its final files.
    #[n(0)]
    pub early: bool,
    /// A function's return value.
    #[n(1)]
    pub returned: Option<Metrics>,
    /// The function has pruned its own trial.
    #[n(2)]
    pub pruned: Option<bool>,
}

impl Exit {
    /// How it ends the trial.
    pub fn end(&self) -> TrialEnd {
        if self.pruned == Some(true) { TrialEnd::Stopped } else { TrialEnd::Completed }
    }
}
