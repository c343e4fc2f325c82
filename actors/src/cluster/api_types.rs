//! What nodes and clients of a cluster say to each other as JSON. Words only: who answers what
//! is the server's affair, and how it is shown the client's.
//!
//! Both sides ignore fields that they do not know, so that a newer one may say more.

mod events;
mod nodes;
mod studies;
mod submission;

pub use events::EventInfo;
pub use nodes::{
    Hello, JournalEntries, MemberInfo, MembersInfo, NodeInfo, NodeState, Role, Voter, VotersBody,
};
pub use studies::{
    BestInfo, CauseInfo, ExcludedNode, FailureGroup, LogPart, PriorityBody, RunningInfo, StudyInfo,
    StudyPhase, UnitInfo, WantedPhase, WebhookTold,
};
pub use submission::{
    Created, Holder, PlanAnswer, PlanRequest, PlannedBlob, ShardInfo, ShardsAnswer, ShardsRequest,
};

use serde::{Deserialize, Serialize};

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
