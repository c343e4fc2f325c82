//! What commands print with `--json`. Programs get the same over HTTP, and the comments here are the
//! texts of its description (OpenAPI). What a cluster itself says is in `wallaby_actors::cluster::api_types`.

use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Map, Value as Json};
use std::collections::BTreeMap;
use wallaby_actors::cluster::api_types::FailureGroup;
use wallaby_actors::cluster::api_types::RunningInfo;
use wallaby_core::cluster::label::Label;
use wallaby_core::cluster::user::Rights;

/// A study in a list. What cannot be read of it is null.
#[derive(Serialize, JsonSchema)]
pub(crate) struct ListedStudy {
    /// Its run folder, or its name in the cluster. The last part of this names it in addresses.
    pub(crate) run: String,
    /// The name in its study file.
    pub(crate) study: String,
    /// Whether it is a study of the cluster.
    pub(crate) cluster: bool,
    /// `running`, `paused`, `interrupted`, `ended` or `unreadable`.
    pub(crate) state: &'static str,
    /// The process that runs it on this computer.
    pub(crate) process: Option<u32>,
    /// Why it gets no further.
    pub(crate) why: Option<String>,
    pub(crate) trials_ended: Option<u64>,
    /// How many trials there will be at most.
    pub(crate) trials: Option<u64>,
    /// How much of it is done, from 0 to 1.
    pub(crate) done: Option<f64>,
    /// For how long it has run.
    pub(crate) seconds: Option<f64>,
    pub(crate) best: Option<ListedBest>,
    /// Pairs of a number of trials and the best objective of so many.
    pub(crate) curve: Option<Vec<(u32, f64)>>,
    pub(crate) label: Label,
    /// Its share of the slots of the cluster is proportional to this.
    pub(crate) priority: Option<u32>,
    /// How many slots of the cluster run a unit of it.
    pub(crate) slots: Option<u32>,
    /// When it began (RFC 3339).
    pub(crate) began: Option<String>,
    /// When something was recorded last (RFC 3339).
    pub(crate) last: Option<String>,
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
    /// The process that runs it on this computer.
    pub(crate) process: Option<u32>,
    /// Why it gets no further.
    pub(crate) why: Option<String>,
    /// How much of it is done, from 0 to 1.
    pub(crate) done: f64,
    /// How many units are done.
    pub(crate) units: u64,
    /// How many trials there will be at most.
    pub(crate) trials: u64,
    /// How many epochs a trial has at most.
    pub(crate) epochs: u32,
    /// How many trials have ended in each way.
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
    /// How much each parameter matters, from 0 to 1; null while there are too few results.
    pub(crate) importance: Option<BTreeMap<String, f64>>,
    pub(crate) data: Data,
    /// Its study file.
    pub(crate) document: Json,
    pub(crate) label: Label,
    /// Its share of the slots of the cluster is proportional to this; null for a run folder.
    pub(crate) priority: Option<u32>,
    /// When it began (RFC 3339).
    pub(crate) began: String,
    /// When something was recorded last (RFC 3339).
    pub(crate) last: String,
    /// For how long it has run.
    pub(crate) seconds: f64,
    pub(crate) sizes: Option<Sizes>,
}

/// The data of a study.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Data {
    /// How many rows are trained on.
    pub(crate) rows: u64,
    pub(crate) partitions: usize,
    pub(crate) validation_rows: u64,
    /// The inputs of a model, its target and its task.
    pub(crate) problem: Json,
}

/// What a run folder takes of its disk, in bytes.
#[derive(Clone, Copy, Serialize, JsonSchema)]
pub(crate) struct Sizes {
    pub(crate) journal: u64,
    /// Partitions and checkpoints.
    pub(crate) blobs: u64,
    /// How many of these there are.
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
    /// All metrics on the validation rows; null for one that is no number.
    #[schemars(with = "Option<BTreeMap<String, Option<f64>>>")]
    pub(crate) metrics: Option<BTreeMap<String, f64>>,
    /// The result on the test rows, if there is one.
    pub(crate) test: Option<Json>,
    /// The kind of its model.
    pub(crate) family: Option<String>,
    /// The value of each parameter.
    #[schemars(with = "Map<String, Json>")]
    pub(crate) config: Json,
    /// The file of its weights, on this computer.
    pub(crate) weights: Option<String>,
    /// The hash of that file.
    pub(crate) weights_blake3: Option<String>,
    /// The hash of its checkpoint.
    pub(crate) state_blake3: String,
}

/// How a trial has ended, to compare runs.
#[derive(Serialize, JsonSchema)]
pub(crate) struct TrialHash {
    pub(crate) trial: u32,
    pub(crate) epochs: usize,
    /// The BLAKE3 hash of its last checkpoint.
    pub(crate) state: Option<String>,
}

/// What is understood of a study file. Of data that is not read there is only `source`.
#[derive(Default, Serialize, JsonSchema)]
pub(crate) struct Checked {
    /// The source files that the study would be tied to.
    pub(crate) code: Vec<String>,
    /// Where the data comes from, in words.
    pub(crate) source: String,
    pub(crate) columns: Vec<Column>,
    /// The first rows, as they are in the file.
    pub(crate) first: Vec<Vec<String>>,
    /// The column that is to be learnt.
    pub(crate) target: Option<String>,
    /// The task, in words.
    pub(crate) task: Option<String>,
    /// Why that is the task.
    pub(crate) why: Option<String>,
    /// How many rows there are to train on, to validate, and to test.
    pub(crate) rows: Option<[usize; 3]>,
    /// What is searched, in words.
    pub(crate) search: String,
    /// What was skipped or guessed, and what may not be as meant.
    pub(crate) warnings: Vec<String>,
}

/// A column of the data.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Column {
    pub(crate) name: String,
    /// What is in it, in words.
    pub(crate) holds: String,
    /// How many of its cells are empty.
    pub(crate) missing: u64,
    /// What a model gets of it, in words.
    pub(crate) becomes: String,
}

/// A kind of model.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Model {
    /// Its name, as in `model.family`.
    pub(crate) family: String,
    pub(crate) about: String,
    pub(crate) parameters: Vec<Parameter>,
}

/// A parameter of a kind of model.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Parameter {
    pub(crate) name: String,
    pub(crate) default: String,
    /// The range that a study without `search.space` searches; empty if it searches none.
    pub(crate) searched: String,
    pub(crate) meaning: String,
}

/// Something to train on.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Device {
    /// Its kind, as in `run.device`.
    pub(crate) device: String,
    pub(crate) name: String,
    pub(crate) ready: bool,
    /// Whether `auto` takes it.
    pub(crate) auto: bool,
    /// Why it is not ready.
    pub(crate) problem: Option<String>,
}

/// A unit that runs now.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Running {
    pub(crate) study: String,
    #[serde(flatten)]
    pub(crate) unit: RunningInfo,
}

/// Somebody who has a token.
#[derive(Serialize, JsonSchema)]
pub(crate) struct User {
    pub(crate) name: String,
    pub(crate) role: Rights,
    /// When the token ends (RFC 3339).
    pub(crate) until: String,
}
