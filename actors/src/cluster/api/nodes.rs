//! Handlers that list and drain nodes. Any node can list them, from gossip.

use super::super::api_types::{NodeInfo, NodeState, Role};
use super::caller::Caller;
use super::context::ApiContext;
use super::operations::{self, Request};
use super::rejection::ApiRejection;
use crate::directory::{DirectoryEntry, NodeLiveness, keys};
use crate::scheduler::LeaderRequest;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::Json;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::time::Duration;
use wallaby_core::cluster::check_quorum_without;
use wallaby_core::cluster::connectivity::Connectivity;
use wallaby_core::ids::NodeId;

/// The list must work when the leader does not, so its part is left out after this time.
const PROBLEMS_TIMEOUT: Duration = Duration::from_millis(500);

pub(super) async fn list(State(context): State<ApiContext>) -> Json<Vec<NodeInfo>> {
    let leader = context.leader_listing().and_then(|listing| listing.id());
    let mut all = context.directory().all();
    if let Some(voter) = context.voter() {
        let removed = |id| voter.history.read(|catalog| catalog.members().is_removed(id));
        all.retain(|listing| {
            listing.liveness != NodeLiveness::Left || !listing.id().is_some_and(removed)
        });
    }
    all.retain(|listing| listing.id().is_some());
    let connectivity = context.directory().connectivity();
    let mut nodes: Vec<NodeInfo> =
        all.iter().map(|listing| info(listing, leader, &connectivity)).collect();
    nodes.sort_by(|a, b| {
        (a.name.len(), &a.name, a.incarnation_number).cmp(&(
            b.name.len(),
            &b.name,
            b.incarnation_number,
        ))
    });
    let problems = tokio::time::timeout(PROBLEMS_TIMEOUT, problems_from_leader(&context)).await;
    let mut problems = problems.ok().flatten().unwrap_or_default();
    for node in nodes.iter_mut().filter(|node| node.state != NodeState::Left) {
        let own = problems.remove(&node.id).into_iter().flatten();
        node.problems.extend(own.map(|problem| format!("{} {problem}", node.name)));
    }
    Json(nodes)
}

/// Why nodes get no units or cannot leave, by id.
pub(super) async fn problems(
    State(context): State<ApiContext>,
) -> Result<Json<BTreeMap<u64, Vec<String>>>, ApiRejection> {
    let problems = context.query(LeaderRequest::NodeProblems).await?;
    Ok(Json(problems.into_iter().map(|(node, problems)| (node.0, problems)).collect()))
}

async fn problems_from_leader(context: &ApiContext) -> Option<BTreeMap<u64, Vec<String>>> {
    if context.is_leader() {
        return Some(problems(State(context.clone())).await.ok()?.0);
    }
    let leader =
        context.leader_listing().filter(|leader| leader.liveness == NodeLiveness::Alive)?;
    let Request { method, path, .. } = operations::list_node_problems();
    let address = &leader.member.address;
    let response = context.peers().request(address, method, &path, Bytes::new(), PROBLEMS_TIMEOUT);
    serde_json::from_slice(&response.await.ok()?.body).ok()
}

/// Rejects the removal of a voter if the others would have no quorum without it.
pub(super) fn require_quorum_without(
    context: &ApiContext,
    leaving: NodeId,
) -> Result<(), ApiRejection> {
    let voters = context.leadership().map(|leadership| leadership.voters).unwrap_or_default();
    let stays = |voter| {
        context.directory().by_id(voter).is_some_and(|listing| {
            listing.liveness == NodeLiveness::Alive
                && listing.value(keys::STANDING) != Some("draining")
        })
    };
    let Err(staying) = check_quorum_without(leaving, &voters, stays) else { return Ok(()) };
    let all = voters.len();
    let name = context.name_of(leaving);
    let error = format!(
        "without {name:?} only {staying} of {all} voters would be online, expected more than \
         half: start another node first, or hand its vote to a live node (`wallaby members \
         demote {name}`)"
    );
    Err(ApiRejection::new(StatusCode::CONFLICT, error))
}

fn info(listing: &DirectoryEntry, leader: Option<NodeId>, connectivity: &Connectivity) -> NodeInfo {
    let text = |key| listing.value(key).unwrap_or_default().to_owned();
    let is_online = listing.liveness != NodeLiveness::Left;
    let role = match listing.value(keys::ROLE) {
        _ if leader == listing.id() && is_online => Role::Leader,
        // Its last gossip may say "leader", but it is not the current one.
        Some("leader" | "voter") => Role::Voter,
        Some("learner") => Role::Learner,
        _ => Role::Trainer,
    };
    NodeInfo {
        id: listing.id().map_or(0, |id| id.0),
        name: listing.member.name.clone(),
        role,
        pid: listing.number(keys::PID).unwrap_or_default(),
        slots: listing.number(keys::SLOTS).unwrap_or_default(),
        api: listing.member.address.clone(),
        state: state_of(listing),
        incarnation_number: listing.member.incarnation_number,
        version: text(keys::VERSION),
        commit: listing.value(keys::COMMIT).map(str::to_owned),
        partitions: listing.number(keys::PARTITIONS).unwrap_or_default(),
        // A node's last gossiped value counts until it has left.
        running: match listing.liveness {
            NodeLiveness::Left => 0,
            _ => listing.number(keys::RUNNING).unwrap_or_default(),
        },
        numerics: text(keys::NUMERICS),
        device: listing.value(keys::DEVICE).map(str::to_owned),
        bytes: listing.number(keys::BYTES).unwrap_or_default(),
        is_lost: !is_online && listing.value(keys::STANDING) != Some("draining"),
        free_bytes: listing.number(keys::FREE_BYTES),
        memory: listing.number(keys::MEMORY).unwrap_or_default(),
        gpus: listing.number(keys::GPUS),
        cpus: listing.number(keys::CPUS),
        programs: listing.value(keys::PROGRAMS).map(str::to_owned),
        web: listing.value(keys::WEB).map(str::to_owned),
        labels: serde_json::from_str(&text(keys::LABELS)).unwrap_or_default(),
        shares_account: listing.value(keys::SHARES_ACCOUNT).is_some(),
        problems: match listing.id() {
            Some(id) if is_online => connectivity.problems(id, leader),
            _ => Vec::new(),
        },
    }
}

pub(super) fn state_of(listing: &DirectoryEntry) -> NodeState {
    match (listing.liveness, listing.value(keys::STANDING)) {
        (NodeLiveness::Left, _) => NodeState::Left,
        (NodeLiveness::Suspected, _) => NodeState::Suspected,
        (NodeLiveness::Alive, Some("draining")) => NodeState::Draining,
        (NodeLiveness::Alive, Some("full")) => NodeState::Full,
        (NodeLiveness::Alive, _) => NodeState::Alive,
    }
}

/// What draining a node would do to running studies.
pub(super) async fn drain_warnings(
    State(context): State<ApiContext>,
    Path(name): Path<String>,
) -> Result<Json<Vec<String>>, ApiRejection> {
    let Some(node) = context.directory().by_name(&name).and_then(|listing| listing.id()) else {
        return Ok(Json(Vec::new()));
    };
    Ok(Json(context.query(|reply| LeaderRequest::DrainWarnings { node, reply }).await?))
}

pub(super) async fn drain(
    State(context): State<ApiContext>,
    Path(name): Path<String>,
    caller: Caller,
) -> Result<StatusCode, ApiRejection> {
    let listing = context.directory().by_name(&name).filter(|l| l.liveness != NodeLiveness::Left);
    let node = listing.and_then(|listing| listing.id());
    let unknown = || {
        let error = format!(
            "no live node {name:?}; `wallaby nodes` lists them, and `wallaby members remove` \
             removes a dead one"
        );
        ApiRejection::new(StatusCode::NOT_FOUND, error)
    };
    let node = node.ok_or_else(unknown)?;
    require_quorum_without(&context, node)?;
    let known =
        context.query(|reply| caller.attribute(LeaderRequest::Drain { node, reply })).await?;
    if known { Ok(StatusCode::NO_CONTENT) } else { Err(unknown()) }
}
