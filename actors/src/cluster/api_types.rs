//! What nodes and clients of a cluster say to each other as JSON. Words only: who answers what
//! is the server's affair, and how it is shown the client's.
//!
//! Both sides ignore fields that they do not know, so that a newer one may say more.

mod events;

pub use events::EventInfo;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use wallaby_core::cluster::label::Label;
use wallaby_core::cluster::{Cause, Wanted};
use wallaby_core::ids::{Epoch, PartitionId, SlotId, TrialId};
use wallaby_core::unit::{Step, Unit};

/// The oldest protocol version of this build; see [`wallaby_links::protocol`].
pub const PROTOCOL: u32 = wallaby_links::protocol::Protocols::SUPPORTED.oldest;

/// The header that carries [`PROTOCOL`].
pub const PROTOCOL_HEADER: &str = wallaby_links::protocol::OLDEST_HEADER;

/// The header of every answer that names the cluster of the node.
pub const CLUSTER_HEADER: &str = "wallaby-cluster";

/// The header that names the cluster which that one continues, if it was left with too few voters.
pub const AFTER_HEADER: &str = "wallaby-cluster-after";

/// The header that names the node from which a blob comes that was asked for anywhere.
pub const BLOB_FROM_HEADER: &str = "wallaby-from";

/// Any answer other than a success.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ErrorBody {
    /// A sentence: what was refused and what was expected.
    pub error: String,
}

/// `GET /v1/hello`: who a node is.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    /// The newest protocol version that it and all nodes that it knows speak.
    pub protocol: u32,
    /// The nodes that lack its newest protocol, with their own newest. Left out before 0.4.
    #[serde(default)]
    pub outdated: BTreeMap<String, u32>,
    /// Its version.
    pub version: String,
    /// Its name.
    pub name: String,
    /// Its number.
    pub id: u64,
    /// Its life: nanoseconds since the epoch at its start.
    pub boot: u64,
    /// For how long it has run.
    pub uptime_millis: u64,
    /// Its cluster, once it has one.
    pub cluster: Option<String>,
    /// Who votes.
    pub voters: Vec<Voter>,
    /// The leader's number, if one is known.
    pub leader: Option<u64>,
    /// The leader's term.
    pub term: u64,
}

/// `GET /v1/journals/CLUSTER/ID`: what is known of a node's journal of this cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JournalEntries {
    /// How many entries of the log it had when it was last heard of; `None` if nothing is known.
    pub entries: Option<u64>,
    /// Where the node runs, unless it is known to be down. Older releases leave it out.
    pub address: Option<String>,
}

/// A node that votes.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Voter {
    /// Its number.
    pub id: u64,
    /// Its name.
    pub name: String,
}

/// Who belongs to a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MembersInfo {
    /// The cluster's number, 16 hexadecimal digits.
    pub cluster: String,
    /// How many nodes are to vote.
    pub voters: u32,
    /// The members: the leader, the other voters, then the others by name.
    pub members: Vec<MemberInfo>,
}

/// A node that belongs to the cluster, there or not.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MemberInfo {
    /// Its number.
    pub id: u64,
    /// Its name.
    pub name: String,
    /// What it does.
    pub role: Role,
    /// How it is doing.
    pub state: NodeState,
    /// When it came, in milliseconds since the epoch.
    pub since: Option<u64>,
    /// How many entries of the journal it lacks, if it votes.
    pub behind: Option<u64>,
    /// For how long nothing has been heard of it; `None` if it is there, or if the leader has never
    /// heard of it.
    pub silent_seconds: Option<u64>,
    /// Whether it votes only for want of others.
    pub demoted: bool,
}

/// `PUT /v1/members/voters`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct VotersBody {
    /// How many nodes are to vote.
    pub voters: u32,
}

/// What a node does in its cluster.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// Votes, and schedules.
    Leader,
    /// Votes.
    Voter,
    /// Receives the journal without a vote, to become a voter.
    Learner,
    /// Trains without a vote.
    Trainer,
}

impl Role {
    /// The word for it.
    pub fn word(self) -> &'static str {
        match self {
            Role::Leader => "leader",
            Role::Voter => "voter",
            Role::Learner => "learner",
            Role::Trainer => "trainer",
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.word())
    }
}

/// How a node is doing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum NodeState {
    /// Heard of lately.
    Alive,
    /// Not heard of for a while; it may come back.
    Suspected,
    /// Gone.
    Left,
    /// Finishes the units at hand and takes no more.
    Draining,
    /// Has no room for another checkpoint, and takes no units.
    Full,
}

impl NodeState {
    /// The word for it.
    pub fn word(self) -> &'static str {
        match self {
            NodeState::Alive => "alive",
            NodeState::Suspected => "suspected",
            NodeState::Left => "left",
            NodeState::Draining => "draining",
            NodeState::Full => "full",
        }
    }
}

impl fmt::Display for NodeState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.word())
    }
}

/// A node. Lists of them are ordered by name: `node2` before `node10`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeInfo {
    /// Its number.
    pub id: u64,
    /// Its name.
    pub name: String,
    /// What it does.
    pub role: Role,
    /// Its process, on its own machine.
    pub pid: u32,
    /// Units that it runs at the same time.
    pub slots: u32,
    /// Its address, `host:port`.
    pub api: String,
    /// How it is doing.
    pub state: NodeState,
    /// Its life: nanoseconds since the epoch at its start.
    pub boot: u64,
    /// Its version. Releases before 0.4 all report 0.1.0.
    pub version: String,
    /// The commit that it was built from; `None` if it, or the node that answers, is older than 0.4.
    #[serde(default)]
    pub commit: Option<String>,
    /// How many partitions it holds, of all studies.
    pub partitions: u64,
    /// How many units it runs.
    pub running: u32,
    /// Its numerics class, in hexadecimal digits.
    pub numerics: String,
    /// The kind of its device, as in `run.device`; `None` if its release does not say.
    #[serde(default)]
    pub device: Option<String>,
    /// The bytes that it stores.
    pub bytes: u64,
    /// The bytes of memory that it may take.
    pub memory: u64,
    /// What programs of users find there; `None` if it runs none.
    pub programs: Option<String>,
    /// The GPUs that programs can use there.
    pub gpus: Option<u64>,
    /// The CPU cores that programs can use there.
    pub cpus: Option<u64>,
    /// Where browsers find its pages: the beginning of an address, whose port may be a range of which
    /// one is it. `None` if it has none.
    pub web: Option<String>,
}

/// `POST /v1/studies/plan`: a study that is about to be submitted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlanRequest {
    /// The name that it is to have.
    pub name: String,
    /// The digest of everything that determines its result, 64 hexadecimal digits.
    pub fingerprint: String,
    /// Its data: the partitions in order, then the validation rows.
    pub blobs: Vec<PlannedBlob>,
}

/// A blob that is to be placed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedBlob {
    /// Its BLAKE3, 64 hexadecimal digits.
    pub digest: String,
    /// Its size.
    pub bytes: u64,
}

/// The answer to [`PlanRequest`]; both lists are as long as `blobs` was.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlanAnswer {
    /// The name of the study, if there is one of this name and fingerprint already.
    pub study: Option<String>,
    /// Who is to hold each blob; the first is where to send it.
    pub holders: Vec<Vec<Holder>>,
    /// Whether nobody has it yet.
    pub missing: Vec<bool>,
}

/// A node that is to hold a blob.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holder {
    /// Its name.
    pub name: String,
    /// Its address, `host:port`.
    pub api: String,
}

/// The answer to `POST /v1/studies`: 201 for a new study, 200 for one that was there.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Created {
    /// The study's name.
    pub name: String,
    /// The study's number.
    pub id: u64,
}

/// Where a study stands.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum StudyPhase {
    /// Its units run.
    Running,
    /// No unit starts until it is resumed.
    Paused,
    /// It is over.
    Ended,
}

impl StudyPhase {
    /// The word for it.
    pub fn word(self) -> &'static str {
        match self {
            StudyPhase::Running => "running",
            StudyPhase::Paused => "paused",
            StudyPhase::Ended => "ended",
        }
    }
}

impl fmt::Display for StudyPhase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.word())
    }
}

/// A study of a cluster. Lists of them are ordered by `id`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct StudyInfo {
    /// Its number.
    pub id: u64,
    /// Its name.
    pub name: String,
    /// Where it stands.
    pub phase: StudyPhase,
    /// Why it is paused, or why it ended, in words.
    pub cause: Option<String>,
    /// What somebody has asked for.
    #[serde(default)]
    pub wanted: WantedPhase,
    /// Why it gets no further; empty as long as it does.
    #[serde(default)]
    pub causes: Vec<CauseInfo>,
    /// Its share of the slots is proportional to this, from 1 to 100.
    pub priority: u32,
    /// Trials that have ended.
    pub trials_done: u64,
    /// Those of them that have failed.
    #[serde(default)]
    pub trials_failed: u64,
    /// The failed trials by error, most frequent first.
    #[serde(default)]
    pub failures: Vec<FailureGroup>,
    /// The nodes that get no units of it at present.
    #[serde(default)]
    pub excluded: Vec<ExcludedNode>,
    /// The most trials there will be.
    pub trials_max: u64,
    /// How many trials `search.lag` lets run at once at present; `None` without a limit.
    #[serde(default)]
    pub lag_limit: Option<u32>,
    /// Units that are committed, validations included.
    pub units_done: u64,
    /// The objective's metric; empty from a node that is too old to tell.
    #[serde(default)]
    pub metric: String,
    /// The best trial so far.
    pub best: Option<BestInfo>,
    /// Slots that run a unit of it.
    pub slots_in_use: u32,
    /// Bytes of checkpoints that went from node to node with their trials.
    pub bytes_hopped: u64,
    /// Bytes that were copied for safety.
    pub bytes_copied: u64,
    /// Copies of its data that are still to be made, until every part of it lies on as many nodes
    /// as the cluster's `replicas`, or on all if they are fewer; `None` when nobody leads.
    #[serde(default)]
    pub data_lacking: Option<u64>,
    /// How many more nodes there would have to be for as many copies as the cluster's `replicas`;
    /// `None` when nobody leads.
    pub nodes_lacking: Option<u64>,
    /// How much of it is done, from 0 to 1.
    pub done: f64,
    /// For how long it has run, in seconds.
    pub seconds: f64,
    /// What people say of it.
    pub label: Label,
    /// Whether the address that it names is still to be told that it has come to rest.
    pub untold: bool,
    /// The best objective after more and more trials.
    pub curve: Vec<(u32, f64)>,
    /// When it was created, in milliseconds since the epoch.
    pub created_at: u64,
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

/// Why a study gets no further.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CauseInfo {
    /// A word for programs: `no_majority`, `data_lost`, `no_space` and others.
    pub cause: String,
    /// What is missing.
    pub words: String,
    /// What would help.
    pub help: String,
    /// The nodes that it is about.
    pub nodes: Vec<String>,
}

impl From<&Cause> for CauseInfo {
    fn from(cause: &Cause) -> Self {
        let (word, words) = (cause.word().to_owned(), cause.to_string());
        Self { cause: word, words, help: cause.help(), nodes: cause.nodes() }
    }
}

/// What users want of a study; what follows from it may take as long as its running units.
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

impl From<Wanted> for WantedPhase {
    fn from(wanted: Wanted) -> Self {
        match wanted {
            Wanted::Running => WantedPhase::Running,
            Wanted::Paused => WantedPhase::Paused,
            Wanted::Cancelled => WantedPhase::Cancelled,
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
pub struct WebhookTold {
    /// How many records of the study were told of.
    pub records: u64,
    /// Why the address has not heard of it, if it has not.
    pub why: Option<String>,
}

/// An element of `GET /v1/studies/NAME/running`, which is ordered by slot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RunningInfo {
    /// Where: `{node, index}`.
    pub slot: SlotId,
    /// The node's name.
    pub node: String,
    /// What.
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
            Step::Train(partition) => Some(partition),
            Step::Validate => None,
        };
        Self { trial: unit.trial, epoch: unit.epoch, partition }
    }
}

impl From<UnitInfo> for Unit {
    fn from(info: UnitInfo) -> Self {
        let step = info.partition.map_or(Step::Validate, Step::Train);
        Self { trial: info.trial, epoch: info.epoch, step }
    }
}

/// `PUT /v1/studies/NAME/priority`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PriorityBody {
    /// From 1 to 100.
    pub priority: u32,
}

/// What the program of a trial has printed on a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogPart {
    /// The name of the node.
    pub node: String,
    /// Whole lines that it has printed there, as far as they were asked for.
    pub text: String,
    /// Where the next lines begin, in bytes.
    pub after: u64,
}

/// `POST /v1/nodes/{name}/shards`: the shards of a pattern that a node can read.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardsRequest {
    /// An absolute path or an `s3://` address, with wildcards.
    pub pattern: String,
    /// The names of those that the node is to hash and hold.
    pub register: Vec<String>,
}

/// Its answer.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardsAnswer {
    /// Whether the pattern is under the node's `data_roots`.
    pub allowed: bool,
    /// Whether all are registered; if not, the request is to be repeated.
    pub done: bool,
    /// What matches.
    pub shards: Vec<ShardInfo>,
    /// The indices of the pattern's brace alternatives that match something.
    pub matched: Vec<u32>,
}

/// A shard that a node can read.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardInfo {
    /// Its path below the pattern's fixed prefix.
    pub name: String,
    /// Its length.
    pub bytes: u64,
    /// Set if the node holds it.
    pub digest: Option<String>,
}
