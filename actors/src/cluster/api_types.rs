//! The JSON types of the node API. Data only: the server has the handlers, and the client the
//! presentation.
//!
//! Both sides ignore unknown fields, so that a newer version can add some.

mod events;
mod mirror;
mod nodes;
mod studies;
mod submission;

pub use events::EventInfo;
pub use mirror::{KEEPS_DELETED, MirrorInfo};
pub use nodes::{
    Hello, JournalEntries, MemberInfo, MembersInfo, NodeInfo, NodeState, Role, Voter, VotersBody,
};
pub use studies::{
    BestInfo, CauseInfo, ExcludedNode, FailureGroup, LogPart, PriorityBody, RunningInfo, StudyInfo,
    StudyPhase, UnitInfo, WantedPhase, WebhookNotification,
};
pub use submission::{
    Created, Holder, PlanRequest, PlanResponse, PlannedBlob, ShardInfo, ShardsRequest,
    ShardsResponse,
};

use serde::{Deserialize, Serialize};

/// The response header with the node's cluster id.
pub const CLUSTER_HEADER: &str = "wallaby-cluster";

/// The comma-separated ids of all clusters that this one replaces.
pub const ANCESTORS_HEADER: &str = "wallaby-ancestors";

/// The header that marks the responses of a node without a leader; see
/// [`Leaderless`](wallaby_core::cluster::leaderless::Leaderless).
pub const LEADERLESS_HEADER: &str = "wallaby-leaderless";

/// The response header that names the node that served an `anywhere` blob request.
pub const BLOB_FROM_HEADER: &str = "wallaby-from";

/// The query parameter that is `true` in a request to change another user's study.
pub const FORCE: &str = "force";

/// Whether a request has that parameter.
pub fn is_forcing(uri: &http::Uri) -> bool {
    uri.query()
        .is_some_and(|query| query.split('&').any(|it| it.split_once('=') == Some((FORCE, "true"))))
}

/// The body of an error response.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ErrorBody {
    /// What was rejected, and what was expected.
    pub error: String,
}
