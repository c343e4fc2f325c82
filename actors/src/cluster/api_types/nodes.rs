//! The JSON types that describe nodes and cluster membership.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// `GET /v1/hello`: a node's identity and its view of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    /// The newest protocol version that it and all nodes that it knows speak.
    pub protocol: u32,
    pub version: String,
    /// Its name.
    pub name: String,
    /// Its number.
    pub id: u64,
    /// Its incarnation: its start time in nanoseconds since the Unix epoch.
    #[serde(rename = "boot")]
    pub incarnation_number: u64,
    pub uptime_millis: u64,
    /// Its cluster, once it has one.
    pub cluster: Option<String>,
    pub voters: Vec<Voter>,
    /// The leader's id, if one is known.
    pub leader: Option<u64>,
    /// The leader's term.
    pub term: u64,
}

/// `GET /v1/journals/CLUSTER/ID`: what is known of a node's journal of this cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JournalEntries {
    /// Its last known number of log entries; `None` if unknown.
    pub entries: Option<u64>,
    /// Where the node runs, unless it is known to be down.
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

/// The members of a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MembersInfo {
    /// The cluster's ID, 16 hexadecimal digits.
    pub cluster: String,
    /// How many nodes are to vote.
    pub voters: u32,
    /// The members: the leader, the other voters, then the others by name.
    pub members: Vec<MemberInfo>,
}

/// A member of the cluster, online or not.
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
    /// When it joined, in milliseconds since the epoch.
    pub since: Option<u64>,
    /// How many entries of the journal it lacks, if it votes.
    pub behind: Option<u64>,
    /// How long it has been unresponsive; `None` if it is alive, or if the leader has never seen
    /// it.
    pub silent_seconds: Option<u64>,
    /// Whether it votes only if there are too few other nodes.
    pub demoted: bool,
    /// Whether it is the archive node.
    pub archive: bool,
}

/// `PUT /v1/members/voters`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct VotersBody {
    /// How many nodes are to vote.
    pub voters: u32,
}

/// A node's role in its cluster.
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
    pub fn as_str(self) -> &'static str {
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
        f.pad(self.as_str())
    }
}

/// A node's state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum NodeState {
    /// Its heartbeats arrive.
    Alive,
    /// Its heartbeats are late; it may come back.
    Suspected,
    /// Gone.
    Left,
    /// Finishes its running units and accepts no more.
    Draining,
    /// Has no disk space for another checkpoint, and accepts no units.
    Full,
}

impl NodeState {
    /// The word for it.
    pub fn as_str(self) -> &'static str {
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
        f.pad(self.as_str())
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
    /// Its process ID on its own machine.
    pub pid: u32,
    /// Units that it runs at the same time.
    pub slots: u32,
    /// Its address, `host:port`.
    pub api: String,
    /// How it is doing.
    pub state: NodeState,
    /// Its incarnation: its start time in nanoseconds since the Unix epoch.
    #[serde(rename = "boot")]
    pub incarnation_number: u64,
    /// Its version.
    pub version: String,
    /// The commit that it was built from.
    pub commit: Option<String>,
    /// How many partitions it holds, of all studies.
    pub partitions: u64,
    /// How many units it runs.
    pub running: u32,
    /// Its numerics class, in hexadecimal digits.
    pub numerics: String,
    /// The kind of its device, as in `run.device`.
    pub device: Option<String>,
    /// The bytes that it stores.
    pub bytes: u64,
    /// The free space of its disk, in bytes.
    pub free_bytes: Option<u64>,
    /// It has left without handing over its work and data.
    pub is_lost: bool,
    /// Its memory limit, in bytes.
    pub memory: u64,
    /// The environment available to users' programs; `None` if it runs none.
    pub programs: Option<String>,
    /// The GPUs that programs can use there.
    pub gpus: Option<u64>,
    /// The CPU cores that programs can use there.
    pub cpus: Option<u64>,
    /// The base URL of its dashboard. The port may be a range that contains the actual port. `None`
    /// if it has no dashboard.
    pub web: Option<String>,
    /// What `resources.labels` can select it by.
    pub labels: BTreeMap<String, String>,
    /// It runs all users' code under its own account.
    pub shares_account: bool,
    /// What is wrong with it, one sentence each: which nodes it cannot reach or be reached by, and
    /// why it gets no work.
    pub problems: Vec<String>,
}
