//! The JSON types that describe and change the studies of a cluster.

use super::MirrorInfo;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::fmt;
use wallaby_core::cluster::label::Label;
use wallaby_core::cluster::{DesiredState, StallCause};
use wallaby_core::ids::{Epoch, PartitionId, SlotId, TrialId};
use wallaby_core::unit::{Unit, UnitStep};

/// A study's phase.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum StudyPhase {
    /// Its units run.
    Running,
    /// No unit starts until it is resumed.
    Paused,
    /// It has ended.
    Ended,
}

impl StudyPhase {
    /// The word for it.
    pub fn as_str(self) -> &'static str {
        match self {
            StudyPhase::Running => "running",
            StudyPhase::Paused => "paused",
            StudyPhase::Ended => "ended",
        }
    }
}

impl fmt::Display for StudyPhase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// A study of a cluster. Lists of them are ordered by `id`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct StudyInfo {
    /// Its number.
    pub id: u64,
    /// Its name.
    pub name: String,
    /// Its current phase.
    pub phase: StudyPhase,
    /// Why it is paused, or why it ended.
    pub cause: Option<String>,
    /// The state that a user has requested.
    pub wanted: WantedPhase,
    /// Why it is stalled; empty while it makes progress.
    pub causes: Vec<CauseInfo>,
    /// Its share of the slots is proportional to this, from 1 to 100.
    pub priority: u32,
    /// Trials that have ended.
    pub trials_done: u64,
    /// Those of them that have failed.
    pub trials_failed: u64,
    /// The failed trials by error, most frequent first.
    pub failures: Vec<FailureGroup>,
    /// The nodes that get no units of it at present.
    pub excluded: Vec<ExcludedNode>,
    /// The most trials there will be.
    pub trials_max: u64,
    /// How many trials `search.lag` lets run at once at present; `None` without a limit.
    pub lag_limit: Option<u32>,
    /// Units that are committed, validations included.
    pub units_done: u64,
    /// The objective's metric.
    pub metric: String,
    /// The best trial so far.
    pub best: Option<BestInfo>,
    /// Slots that run a unit of it.
    pub slots_in_use: u32,
    /// Bytes of checkpoints that went from node to node with their trials.
    pub bytes_hopped: u64,
    /// Bytes that were copied as replicas.
    pub bytes_copied: u64,
    /// The data copies still needed to reach the cluster's `replicas`, or one per node if there are
    /// fewer nodes; 0 once the study has ended, and `None` without a leader.
    pub data_lacking: Option<u64>,
    /// How many more nodes are needed to reach the cluster's `replicas`; `None` without a leader.
    pub nodes_lacking: Option<u64>,
    /// The fewest intact copies that live nodes have of any of its data, code and best checkpoints;
    /// `None` without a leader.
    pub intact_copies: Option<u64>,
    /// The slots of the cluster that no study uses.
    pub idle_slots: u32,
    /// Why this study does not use them.
    pub idle_reasons: Vec<String>,
    /// The cluster's mirror, if it has one and a leader.
    pub mirror: Option<MirrorInfo>,
    /// How much of it is done, from 0 to 1.
    pub done: f64,
    /// For how long it has run, in seconds.
    pub seconds: f64,
    /// While it runs, and from a tenth of its work on: the estimated time until it ends.
    pub seconds_left: Option<f64>,
    /// The shortest and the longest that this is likely to be, if it is uncertain.
    pub seconds_left_range: Option<[f64; 2]>,
    /// Its submitter, notes and tags.
    pub label: Label,
    /// Whether its webhook has yet to be notified that it paused or ended.
    pub untold: bool,
    /// The best objective so far, by number of trials.
    pub curve: Vec<(u32, f64)>,
    /// When it was created, in milliseconds since the epoch.
    pub created_at: u64,
    /// The time of its last record, in milliseconds since the epoch.
    pub updated_at: Option<u64>,
    /// The size of one copy of its data, code and checkpoints.
    pub bytes_stored: Option<u64>,
    /// The checkpoints among those that `wallaby clean` would delete: their number and their size.
    pub cleanable: Option<(u64, u64)>,
    /// When `cluster.clean_after` deletes them, in milliseconds since the epoch.
    pub cleaned_at: Option<u64>,
    /// Whether it belongs to another user than the one who asks.
    pub is_foreign: bool,
    /// How many records it has.
    pub records: u64,
}

/// A live node that a study does not use.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ExcludedNode {
    /// Its name.
    pub node: String,
    /// `quarantined` or `slow`.
    pub reason: String,
    /// Its latest error, or how much slower it is.
    pub detail: String,
}

/// Trials that have failed with the same error.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FailureGroup {
    /// The error of the first; numbers may differ in the others.
    pub error: String,
    /// Their numbers.
    pub trials: Vec<u32>,
}

impl FailureGroup {
    /// The groups of a study, largest first.
    pub fn all_of(study: &wallaby_core::study::Study) -> Vec<Self> {
        let groups = study.failures().into_iter();
        groups
            .map(|(error, trials)| Self { error, trials: trials.iter().map(|id| id.0).collect() })
            .collect()
    }
}

/// Why a study is stalled.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CauseInfo {
    /// A machine-readable code: `no_majority`, `data_lost`, `no_space` and others.
    pub cause: String,
    /// What is missing.
    pub words: String,
    /// What would help.
    pub help: String,
    /// The affected nodes.
    pub nodes: Vec<String>,
}

impl From<&StallCause> for CauseInfo {
    fn from(cause: &StallCause) -> Self {
        let code = cause.code().to_owned();
        let description = cause.to_string();
        Self { cause: code, words: description, help: cause.help(), nodes: cause.nodes() }
    }
}

/// The state that users have requested for a study. Reaching it waits for the running units.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum WantedPhase {
    /// It is to run.
    #[default]
    Running,
    /// It is to pause.
    Paused,
    /// It is to end.
    Cancelled,
}

impl From<DesiredState> for WantedPhase {
    fn from(wanted: DesiredState) -> Self {
        match wanted {
            DesiredState::Running => WantedPhase::Running,
            DesiredState::Paused => WantedPhase::Paused,
            DesiredState::Cancelled => WantedPhase::Cancelled,
        }
    }
}

/// The best trial of a study.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct BestInfo {
    /// Its number.
    pub trial: u32,
    /// Its objective.
    pub objective: f64,
}

/// The body of `PUT /v1/studies/NAME/told`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WebhookNotification {
    /// The study's record count at the notification.
    pub records: u64,
    /// The error, if delivery failed.
    pub why: Option<String>,
}

/// An element of `GET /v1/studies/NAME/running`, which is ordered by slot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RunningInfo {
    /// The slot: `{node, index}`.
    pub slot: SlotId,
    /// The node's name.
    pub node: String,
    /// The running unit.
    pub unit: UnitInfo,
    /// Since when, in milliseconds since the epoch on the leader's clock.
    pub since: u64,
}

/// A unit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UnitInfo {
    /// The trial.
    pub trial: TrialId,
    /// The epoch, from 1.
    pub epoch: Epoch,
    /// The partition; `None` for the validation.
    pub partition: Option<PartitionId>,
}

impl From<Unit> for UnitInfo {
    fn from(unit: Unit) -> Self {
        let partition = match unit.step {
            UnitStep::Train(partition) => Some(partition),
            UnitStep::Validate => None,
        };
        Self { trial: unit.trial, epoch: unit.epoch, partition }
    }
}

impl From<UnitInfo> for Unit {
    fn from(info: UnitInfo) -> Self {
        let step = info.partition.map_or(UnitStep::Validate, UnitStep::Train);
        Self { trial: info.trial, epoch: info.epoch, step }
    }
}

/// `PUT /v1/studies/NAME/priority`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PriorityBody {
    /// From 1 to 100.
    pub priority: u32,
}

/// The output of a trial's program on one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogPart {
    pub node: String,
    /// Complete lines, starting at the requested offset.
    pub text: String,
    /// The byte offset of the next line.
    pub after: u64,
}
