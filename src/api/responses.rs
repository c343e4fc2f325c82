//! The results of operations: what `--json` prints and the REST API returns. The comments become the
//! OpenAPI descriptions. What a cluster itself reports is in `wallaby_actors::cluster::api_types`.

use super::requests::StudyRef;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};
use std::collections::BTreeMap;
use wallaby_actors::cluster::api_types::FailureGroup;
use wallaby_actors::cluster::api_types::RunningInfo;
use wallaby_core::cluster::label::Label;
use wallaby_core::cluster::user::UserRole;

/// The acknowledgement of a change.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Said")]
pub(crate) struct Ack {
    /// The study, as URLs name it.
    pub(crate) study: Option<String>,
    /// What has happened; for a new user, the token.
    #[serde(rename = "said")]
    pub(crate) message: String,
    /// Warnings, one per line.
    #[serde(rename = "remarks")]
    pub(crate) warnings: String,
}

impl Ack {
    pub(crate) fn new(message: String) -> Self {
        Self { study: None, message, warnings: String::new() }
    }

    pub(crate) fn of(study: &StudyRef, message: String) -> Self {
        Self { study: Some(study.name()), ..Self::new(message) }
    }
}

/// A study that a cluster has accepted.
#[derive(Serialize)]
pub(crate) struct Submitted {
    pub(crate) study: String,
    pub(crate) id: u64,
    /// What was uploaded.
    pub(crate) blobs: usize,
    pub(crate) bytes: u64,
    /// The replicas of its data that are still missing; null without a leader.
    pub(crate) data_lacking: Option<u64>,
    /// The cluster had this study already.
    pub(crate) existed: bool,
    /// And had finished it.
    pub(crate) finished: bool,
    /// For a new study: how its request was read, as lines for people.
    pub(crate) request: Option<String>,
}

/// A file that an export has written.
#[derive(Serialize)]
pub(crate) struct ExportedTable {
    pub(crate) table: &'static str,
    pub(crate) path: String,
    pub(crate) rows: usize,
    pub(crate) bytes: usize,
}

/// A file that a trial has saved.
#[derive(Serialize, JsonSchema)]
pub(crate) struct SavedFile {
    /// Its path in the trial's folder.
    pub(crate) path: String,
    pub(crate) bytes: usize,
}

/// A study in a list. Fields that cannot be read are null.
#[derive(Serialize, JsonSchema)]
pub(crate) struct ListedStudy {
    /// Its run folder, or its name in the cluster. The last component identifies it in URLs.
    pub(crate) run: String,
    /// The name in its study file.
    pub(crate) study: String,
    /// Whether it is a cluster study.
    pub(crate) cluster: bool,
    /// `running`, `paused`, `interrupted`, `ended` or `unreadable`.
    pub(crate) state: &'static str,
    /// The ID of the local process that runs it.
    pub(crate) process: Option<u32>,
    /// Why it is not making progress.
    pub(crate) why: Option<String>,
    pub(crate) trials_ended: Option<u64>,
    /// How many of those have failed.
    pub(crate) trials_failed: Option<u64>,
    /// The maximum number of trials.
    pub(crate) trials: Option<u64>,
    /// Progress, from 0 to 1.
    pub(crate) done: Option<f64>,
    /// Its running time.
    pub(crate) seconds: Option<f64>,
    /// While it runs, and from a tenth of its work on: the estimated time until it ends.
    pub(crate) seconds_left: Option<f64>,
    /// The shortest and the longest that this is likely to be, if it is uncertain.
    pub(crate) seconds_left_range: Option<[f64; 2]>,
    pub(crate) best: Option<ListedBest>,
    /// The optimisation history: pairs of trial count and best objective so far.
    pub(crate) curve: Option<Vec<(u32, f64)>>,
    pub(crate) label: Label,
    /// Its share of the cluster's slots is proportional to this.
    pub(crate) priority: Option<u32>,
    /// The number of cluster slots that it is using.
    pub(crate) slots: Option<u32>,
    /// Start time (RFC 3339).
    pub(crate) began: Option<String>,
    /// Time of the latest record (RFC 3339).
    pub(crate) last: Option<String>,
    /// The user who submitted a cluster study.
    pub(crate) owner: Option<String>,
    /// The size of one copy of a cluster study's data, code and checkpoints.
    pub(crate) bytes: Option<u64>,
}

/// The best result of a study in a list.
#[derive(Serialize, JsonSchema)]
pub(crate) struct ListedBest {
    pub(crate) trial: u32,
    pub(crate) objective: f64,
    pub(crate) metric: String,
}

/// One study.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Study {
    /// Its run folder, or its name in the cluster.
    pub(crate) run: String,
    /// The name in its study file.
    pub(crate) study: String,
    /// The hash of everything that determines its results.
    pub(crate) fingerprint: String,
    /// `running`, `paused`, `interrupted` or `ended`.
    pub(crate) state: &'static str,
    /// The ID of the local process that runs it.
    pub(crate) process: Option<u32>,
    /// Why it is not making progress.
    pub(crate) why: Option<String>,
    /// Progress, from 0 to 1.
    pub(crate) done: f64,
    /// While it runs, and from a tenth of its work on: the estimated time until it ends.
    pub(crate) seconds_left: Option<f64>,
    /// The shortest and the longest that this is likely to be, if it is uncertain.
    pub(crate) seconds_left_range: Option<[f64; 2]>,
    /// The trials that train now.
    pub(crate) running_trials: Vec<u32>,
    /// The number of completed units.
    pub(crate) units: u64,
    /// The maximum number of trials.
    pub(crate) trials: u64,
    /// The maximum number of epochs per trial.
    pub(crate) epochs: u32,
    /// The number of finished trials by outcome.
    pub(crate) trials_by_end: BTreeMap<&'static str, u64>,
    /// The size of the grid, if it is a grid search.
    pub(crate) grid_points: Option<u64>,
    /// The failed trials by error, most frequent first.
    pub(crate) failures: Vec<FailureGroup>,
    /// Warnings about the output of its program.
    pub(crate) warnings: Vec<String>,
    /// Recorded epochs that were trained again after a restart or a rollback.
    pub(crate) repeated_epochs: u64,
    pub(crate) best: Option<BestTrial>,
    /// Each hyperparameter's share of the objective's variance; null if the results do not determine it.
    pub(crate) importance: Option<BTreeMap<String, f64>>,
    /// The standard error of each share.
    pub(crate) importance_errors: Option<BTreeMap<String, f64>>,
    /// Why `importance` is null.
    pub(crate) no_importance: Option<String>,
    /// What its trials were sampled from, over all revisions: for each hyperparameter `choices`, or
    /// `type`, `low`, `high`, `log` and `step`.
    pub(crate) space: BTreeMap<String, Json>,
    /// The direction of each objective, in their order.
    pub(crate) objectives: Vec<(String, &'static str)>,
    pub(crate) data: Data,
    /// Its study file.
    pub(crate) document: Json,
    pub(crate) label: Label,
    /// Its share of the cluster's slots is proportional to this; null for a local run.
    pub(crate) priority: Option<u32>,
    /// Start time (RFC 3339).
    pub(crate) began: String,
    /// Time of the latest record (RFC 3339).
    pub(crate) last: String,
    /// Its running time.
    pub(crate) seconds: f64,
    pub(crate) sizes: Option<Sizes>,
    /// Set if user code trains on the study's partitions.
    pub(crate) slot_time: Option<SlotTime>,
}

/// Where the time of a study's slots went, in seconds.
#[derive(Serialize, JsonSchema)]
pub(crate) struct SlotTime {
    /// The running time, times the slots that the study could use. The other fields add up to it.
    pub(crate) total: f64,
    pub(crate) training: f64,
    pub(crate) validating: f64,
    /// Starting a process, building the model and loading its checkpoint.
    pub(crate) loading: f64,
    /// Writing, checking and storing checkpoints.
    pub(crate) saving: f64,
    /// Moving checkpoints between nodes, and recording results.
    pub(crate) hopping: f64,
    /// Waiting for shards to be downloaded or verified.
    pub(crate) awaiting_data: f64,
    /// Without work, or on attempts whose result was lost.
    pub(crate) idle: f64,
}

/// The data of a study.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Data {
    /// The number of training rows.
    pub(crate) rows: u64,
    pub(crate) partitions: usize,
    pub(crate) validation_rows: u64,
    /// The model's inputs, target and task.
    pub(crate) problem: Json,
}

/// Disk usage of a run folder, in bytes.
#[derive(Clone, Copy, Serialize, JsonSchema)]
pub(crate) struct Sizes {
    pub(crate) journal: u64,
    /// Partitions and checkpoints.
    pub(crate) blobs: u64,
    /// The number of blobs.
    pub(crate) blob_count: u64,
    pub(crate) whole: u64,
}

/// The best trial of a study, at its best epoch.
#[derive(Serialize, JsonSchema)]
pub(crate) struct BestTrial {
    pub(crate) study: String,
    pub(crate) trial: u32,
    pub(crate) epoch: u32,
    /// The value of `metric`.
    pub(crate) objective: f64,
    pub(crate) metric: String,
    /// `maximize` or `minimize`.
    pub(crate) direction: String,
    /// All validation metrics; a value that is not finite is null.
    #[schemars(with = "Option<BTreeMap<String, Option<f64>>>")]
    pub(crate) metrics: Option<BTreeMap<String, f64>>,
    /// The result on the test set, if any.
    pub(crate) test: Option<Json>,
    /// Its model family.
    pub(crate) family: Option<String>,
    /// Its hyperparameters.
    #[schemars(with = "Map<String, Json>")]
    pub(crate) config: Json,
    /// What its function has stored besides metrics.
    pub(crate) attributes: Map<String, Json>,
    /// For built-in models: `objective` is a selection score, and optimistic.
    pub(crate) selection: Option<Selection>,
    /// With `budget.repeats`: its configuration's value on seeds that did not choose it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) repeats: Option<Repeats>,
    /// Set if its lead over the runner-up is within the noise that the study shows.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) within_noise: Option<WithinNoise>,
    /// What the results suggest doing next, as one line with its command.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) next_step: Option<String>,
    /// How the trial ended, as in the list of trials.
    pub(crate) end: String,
    /// The trials whose average `predict` and `test` use, this one first. A study that is
    /// unfinished or not yet fetched lists the candidates.
    pub(crate) ensemble: Vec<u32>,
    /// The validation metrics of that average, once its members have been chosen.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ensemble_metrics: Option<BTreeMap<String, f64>>,
    /// For a table: what a predictor that uses no feature scores.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) baseline: Option<Baseline>,
    /// For a table: by what share the validation loss grows if a column is shuffled.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) column_importances: BTreeMap<String, f64>,
    /// The local path of its weights file.
    pub(crate) weights: Option<String>,
    /// The hash of that file.
    pub(crate) weights_blake3: Option<String>,
    /// The hash of its checkpoint.
    pub(crate) state_blake3: String,
    /// The revision that its best epoch ran with, if the study has several.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) revision: Option<u32>,
    /// The printed line that `objective` was read from.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) source_line: Option<String>,
    /// For a command or function: the local folder with the files that it has saved.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) files: Option<String>,
    /// For a command: the command with its values filled in.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) command: Option<String>,
    /// Set if its files may hold another model than the one that was scored.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) files_note: Option<String>,
    /// For a class: the objective of its checkpoint in a new instance.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) reloaded_objective: Option<f64>,
}

/// The scores of a predictor that uses no feature.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Baseline {
    /// `the majority class`, `the mean` or `the last known value`.
    pub(crate) predicts: String,
    /// Its value of the study's metric on the validation rows.
    pub(crate) objective: f64,
    /// The same on the test rows.
    pub(crate) test: Option<f64>,
    /// All its validation metrics.
    pub(crate) metrics: BTreeMap<String, f64>,
    /// Whether the best trial is better, by more than its standard error if that is known.
    pub(crate) beaten: bool,
    /// Whether the best model is better on the test rows.
    pub(crate) beaten_on_test: Option<bool>,
}

/// The winning configuration's value on held-out seeds.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Repeats {
    /// The trial that first had this configuration.
    pub(crate) of: u32,
    /// The held-out repeats that have a value.
    pub(crate) trials: Vec<u32>,
    pub(crate) values: Vec<f64>,
    /// How many further ones failed or broke `objective.limits`.
    pub(crate) failed: u32,
    pub(crate) mean: f64,
    /// The 95 % confidence interval of the mean; null for one value, or if no seed has changed it.
    pub(crate) interval: Option<[f64; 2]>,
}

/// A lead of at most two standard deviations of the noise.
#[derive(Serialize, JsonSchema)]
pub(crate) struct WithinNoise {
    /// The best trial with another configuration.
    pub(crate) runner_up: u32,
    pub(crate) lead: f64,
    /// The standard deviation of the objective.
    pub(crate) noise: f64,
    /// What it varies between: `seeds`, `epochs` or `samples` of validation rows.
    pub(crate) between: &'static str,
}

/// How a best validation score was selected.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Selection {
    /// The number of scores that it was the best of.
    pub(crate) candidates: usize,
    /// The number of validation rows.
    pub(crate) rows: u64,
    /// The number of folds, with cross-validation.
    pub(crate) folds: Option<usize>,
    /// The score's standard error over samples of rows; for metrics besides accuracy, once the run has ended.
    pub(crate) standard_error: Option<f64>,
}

/// A trial's final state, for comparing runs.
#[derive(Serialize, JsonSchema)]
pub(crate) struct TrialHash {
    pub(crate) trial: u32,
    pub(crate) epochs: usize,
    /// The BLAKE3 hash of its last checkpoint.
    pub(crate) state: Option<String>,
}

/// How a study file is interpreted. Data that is not read is described only by `source`.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Checked {
    /// The source files that the study would be tied to.
    pub(crate) code: Vec<String>,
    /// A description of the data source.
    pub(crate) source: String,
    pub(crate) columns: Vec<Column>,
    /// The first rows, as they are in the file.
    pub(crate) first: Vec<Vec<String>>,
    /// The target column.
    pub(crate) target: Option<String>,
    /// A description of the task.
    pub(crate) task: Option<String>,
    /// Why this task was chosen.
    pub(crate) why: Option<String>,
    /// The numbers of training, validation and test rows.
    pub(crate) rows: Option<[usize; 3]>,
    /// A description of the search.
    pub(crate) search: String,
    /// What was skipped or guessed, and what may be unintended.
    pub(crate) warnings: Vec<String>,
    /// With shards: the most hops of a trial in an epoch, on four nodes.
    pub(crate) hops_per_epoch: Option<u64>,
    /// With shards: the checkpoint size above which copying them to all four nodes is quicker.
    pub(crate) break_even_bytes: Option<u64>,
}

/// A column of the data.
#[derive(Serialize, Deserialize, JsonSchema)]
pub(crate) struct Column {
    pub(crate) name: String,
    /// A description of its type and values.
    pub(crate) holds: String,
    /// The number of missing values.
    pub(crate) missing: u64,
    /// A description of how it is encoded for the model.
    pub(crate) becomes: String,
}

/// A model family.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Model {
    /// Its name, as in `model.family`.
    pub(crate) family: String,
    pub(crate) about: String,
    pub(crate) parameters: Vec<Parameter>,
}

/// A hyperparameter of a model family.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Parameter {
    pub(crate) name: String,
    pub(crate) default: String,
    /// The range searched without `search.space`; empty if it is not searched by default.
    pub(crate) searched: String,
    pub(crate) meaning: String,
}

/// A training device.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Device {
    /// Its kind, as in `run.device`.
    pub(crate) device: String,
    pub(crate) name: String,
    pub(crate) ready: bool,
    /// Whether `auto` selects it.
    pub(crate) auto: bool,
    /// Why it is not ready.
    pub(crate) problem: Option<String>,
}

/// A running unit.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Running {
    pub(crate) study: String,
    #[serde(flatten)]
    pub(crate) unit: RunningInfo,
}

/// A user with an access token.
#[derive(Serialize, JsonSchema)]
pub(crate) struct User {
    pub(crate) name: String,
    pub(crate) role: UserRole,
    /// When the token expires (RFC 3339).
    pub(crate) until: String,
}
