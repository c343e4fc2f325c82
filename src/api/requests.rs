//! The parameters of operations. Each type is at once a set of CLI flags where it derives `Args`, a
//! query string or JSON body, and its OpenAPI schema; the comments are the help text of all three.

use clap::{Args, ValueEnum};
use schemars::JsonSchema;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Map, Value as Json};
use std::path::PathBuf;
use wallaby_core::cluster::user::UserRole;

/// How long a token is valid by default.
pub(crate) const TOKEN_DAYS: u64 = 365;

/// A study: a run folder, or a name in the cluster.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum StudyRef {
    Local(PathBuf),
    Cluster(String),
}

impl StudyRef {
    /// The study's name in URLs.
    pub(crate) fn name(&self) -> String {
        match self {
            Self::Local(path) => path.file_name().unwrap_or_default().to_string_lossy().into(),
            Self::Cluster(name) => name.clone(),
        }
    }

    /// Another study in the same folder or cluster.
    pub(crate) fn with_name(&self, name: String) -> Self {
        match self {
            Self::Local(path) => Self::Local(path.with_file_name(name)),
            Self::Cluster(_) => Self::Cluster(name),
        }
    }
}

/// As the user wrote it.
impl std::fmt::Display for StudyRef {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Local(path) => path.display().fmt(f),
            Self::Cluster(name) => name.fmt(f),
        }
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NoParameters {}

#[derive(Debug, Default, Args, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct ListRequest {
    /// Include archived studies, see `wallaby label`
    #[arg(long)]
    pub(crate) all: bool,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct StudyRequest {
    /// The contents of a study file, TOML or JSON; its paths are relative to the server's working
    /// directory
    pub(crate) file: String,
    /// The cluster study whose data to reuse; the `data` sections must match
    pub(crate) data_of: Option<String>,
}

#[derive(Debug, Default, Args, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct FiguresRequest {
    /// Only units in this window of running time, in milliseconds, such as 0-60000
    #[arg(long, value_name = "FROM-TO", requires = "brief")]
    pub(crate) time: Option<String>,
    /// Trials to include in full, such as 3,17
    #[arg(long, value_name = "N", requires = "brief")]
    #[serde(deserialize_with = "single_value")]
    #[schemars(with = "Option<String>")]
    pub(crate) trials: Vec<String>,
}

#[derive(Debug, Default, Args, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct TrialsRequest {
    /// Sort by this column, ascending [default: best trial first]
    #[arg(long, value_name = "COLUMN")]
    pub(crate) sort: Option<String>,
    /// Sort in descending order
    #[arg(long, requires = "sort")]
    pub(crate) descending: bool,
    /// Filter, such as accuracy>0.95 or end=completed
    #[arg(long = "where", value_name = "COMPARISON")]
    #[serde(rename = "where", deserialize_with = "single_value")]
    #[schemars(with = "Option<String>")]
    pub(crate) filters: Vec<String>,
    /// Only trials on the Pareto front
    #[arg(long)]
    pub(crate) pareto: bool,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct EnqueueRequest {
    /// Hyperparameter values; omitted ones are sampled
    config: Map<String, Json>,
    /// Clone this trial at once, on top of the budget; omitted hyperparameters keep its values
    from: Option<u32>,
    /// Start the clone from that trial's checkpoint
    #[serde(default)]
    weights: bool,
    /// The clone's last epoch, or with + its number of further epochs
    #[serde(default, deserialize_with = "number_or_string")]
    #[schemars(extend("type" = ["integer", "string", "null"], "minimum" = 0))]
    epochs: Option<String>,
}

/// What makes an enqueued trial a clone.
#[derive(Debug, Default, Args)]
pub(crate) struct CloneOptions {
    /// Clone this trial at once, on top of the budget; omitted hyperparameters keep its values
    #[arg(long, value_name = "TRIAL")]
    pub(crate) from: Option<u32>,
    /// Start the clone from that trial's checkpoint
    #[arg(long, requires = "from")]
    pub(crate) weights: bool,
    /// The clone's last epoch, or with + its number of further epochs [default: as the original]
    #[arg(long, value_name = "N|+N", requires = "from")]
    pub(crate) epochs: Option<String>,
}

#[derive(Debug, Default, Args, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct CancelRequest {
    /// Stop only this trial; extending it resumes it
    #[arg(long, value_name = "N")]
    pub(crate) trial: Option<u32>,
}

impl EnqueueRequest {
    pub(crate) fn clone_options(&self) -> CloneOptions {
        CloneOptions { from: self.from, weights: self.weights, epochs: self.epochs.clone() }
    }

    /// As `NAME=VALUE`, in study-file syntax.
    pub(crate) fn assignments(&self) -> Vec<String> {
        self.config.iter().map(|(name, value)| format!("{name}={value}")).collect()
    }
}

#[derive(Debug, Default, Args, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RetryRequest {
    /// The trials to retry [default: all that failed]
    #[arg(value_name = "TRIAL")]
    pub(crate) trials: Vec<u32>,
}

#[derive(Debug, Default, Args, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct ExtendRequest {
    /// Total trials, or additional ones, such as +16
    #[arg(long, value_name = "N|+N")]
    #[serde(deserialize_with = "number_or_string")]
    #[schemars(extend("type" = ["integer", "string", "null"], "minimum" = 0))]
    pub(crate) trials: Option<String>,
    /// Total or additional training, in trials that are not pruned, such as +20. It replaces a budget of
    /// trials, and the reverse
    #[arg(long, value_name = "N|+N")]
    #[serde(deserialize_with = "number_or_string")]
    #[schemars(extend("type" = ["integer", "string", "null"], "minimum" = 0))]
    pub(crate) trainings: Option<String>,
    /// Total or additional trials that repeat the top configurations on new seeds; they are added to
    /// the trials, unless those are given too
    #[arg(long, value_name = "N|+N")]
    #[serde(deserialize_with = "number_or_string")]
    #[schemars(extend("type" = ["integer", "string", "null"], "minimum" = 0))]
    pub(crate) repeats: Option<String>,
    /// Train only this trial longer, without pruning; a stopped or pruned one resumes
    #[arg(long, value_name = "N")]
    pub(crate) trial: Option<u32>,
    /// Total or additional epochs per trial
    #[arg(long, value_name = "N|+N")]
    #[serde(deserialize_with = "number_or_string")]
    #[schemars(extend("type" = ["integer", "string", "null"], "minimum" = 0))]
    pub(crate) epochs: Option<String>,
    /// Total or additional wall-clock time, such as 2h or +2h; `none` for no limit
    #[arg(long, value_name = "TIME|+TIME")]
    pub(crate) wall_clock: Option<String>,
    /// Total or additional compute time, summed over all units; `none` for no limit
    #[arg(long, value_name = "TIME|+TIME")]
    pub(crate) compute: Option<String>,
    /// Total or additional training time per trial; `none` for no limit
    #[arg(long, value_name = "TIME|+TIME")]
    pub(crate) trial_timeout: Option<String>,
    /// The objective value at which the study stops; `none` removes it
    #[arg(long, value_name = "VALUE", allow_hyphen_values = true)]
    #[serde(deserialize_with = "number_or_string")]
    #[schemars(extend("type" = ["number", "string", "null"]))]
    pub(crate) target: Option<String>,
    /// A fixed search.lag for the trials to come: up to N + 1 run at once
    #[arg(long, value_name = "N")]
    pub(crate) lag: Option<u32>,
}

#[derive(Debug, Args, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct LabelRequest {
    /// Replace the note
    #[arg(long, value_name = "TEXT")]
    pub(crate) note: Option<String>,
    /// Attach the note to this trial instead of the study, or exclude this trial
    #[arg(long, value_name = "N")]
    pub(crate) trial: Option<u32>,
    /// Exclude the trial from the ranking and from the sampler's history
    #[arg(long, value_name = "BOOL", requires = "trial")]
    pub(crate) excluded: Option<bool>,
    /// Replace the tags (comma-separated)
    #[arg(long, value_name = "A,B")]
    pub(crate) tags: Option<String>,
    /// Hide the study from `wallaby list`
    #[arg(long, value_name = "BOOL")]
    pub(crate) archived: Option<bool>,
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct WeightsRequest {
    /// Use the latest checkpoint instead of the best epoch
    pub(crate) last: bool,
    /// For a command or function: only this file of the checkpoint
    pub(crate) file: Option<String>,
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct FilesRequest {
    /// Use the latest checkpoint instead of the best epoch
    pub(crate) last: bool,
}

#[derive(Debug, Default, Args, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct ExportRequest {
    /// The table format or tracking tool
    #[arg(long, value_enum, default_value = "csv")]
    pub(crate) format: ExportFormat,
    /// Write CSV cells exactly, without an apostrophe before text that a spreadsheet would run
    #[arg(long)]
    pub(crate) raw: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum ExportFormat {
    /// CSV with a header
    #[default]
    Csv,
    /// Parquet
    Parquet,
    /// A JSON array of objects
    Json,
    /// TensorBoard event files
    Tensorboard,
    /// Runs on the MLflow server at MLFLOW_TRACKING_URI
    #[serde(skip)]
    Mlflow,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct PredictRequest {
    /// Input rows as CSV with a header; the target is optional
    pub(crate) rows: String,
    /// Input columns to copy to the output (comma-separated)
    pub(crate) keep: Option<String>,
    /// The decimal mark of numbers such as 1.234
    #[schemars(extend("enum" = [".", ",", null]))]
    pub(crate) decimal: Option<String>,
    /// The date format of the rows, such as %m/%d/%Y
    pub(crate) dates: Option<String>,
    /// Whether the rows have a header
    pub(crate) header: Option<bool>,
    /// Whether double quotes enclose cells
    pub(crate) quoting: Option<bool>,
    /// Exact cells, without escaping spreadsheet formulas
    #[serde(default)]
    pub(crate) raw: bool,
}

#[derive(Debug, Default, Args, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct BackupRequest {
    /// Include the checkpoints of unfinished trials; otherwise they restart from scratch
    #[arg(long)]
    pub(crate) checkpoints: bool,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct UserRequest {
    /// The user's role
    pub(crate) role: UserRole,
    /// Days until the token expires
    #[schemars(range(min = 1, max = 36500))]
    pub(crate) days: u64,
}

impl Default for UserRequest {
    fn default() -> Self {
        Self { role: UserRole::User, days: TOKEN_DAYS }
    }
}

/// A repeatable flag has a single value in a query string.
fn single_value<'de, D: Deserializer<'de>>(input: D) -> Result<Vec<String>, D::Error> {
    Ok(vec![String::deserialize(input)?])
}

fn number_or_string<'de, D: Deserializer<'de>>(input: D) -> Result<Option<String>, D::Error> {
    match Json::deserialize(input)? {
        Json::Null => Ok(None),
        Json::Number(number) => Ok(Some(number.to_string())),
        Json::String(text) => Ok(Some(text)),
        _ => Err(D::Error::custom("expected a number or a string")),
    }
}
