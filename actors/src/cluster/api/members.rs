//! Handlers that list and change the cluster's members and voters. They run on the leader.

use super::super::api_types::{MemberInfo, MembersInfo, Role, VotersBody};
use super::binding::JsonBody;
use super::context::ApiContext;
use super::nodes::{require_quorum_without, state_of};
use super::rejection::ApiRejection;
use crate::directory::{DirectoryEntry, NodeLiveness, keys};
use crate::scheduler::LeaderRequest;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::Json;
use std::collections::BTreeSet;
use wallaby_core::cluster::{Members, MembershipCommand, is_valid_voter_count};
use wallaby_core::ids::NodeId;
use wallaby_journal::Leadership;

pub(super) async fn list(
    State(context): State<ApiContext>,
) -> Result<Json<MembersInfo>, ApiRejection> {
    let (members, leadership) = membership(&context)?;
    let listings = context.directory().all();
    let live = listings.iter().filter(|listing| listing.liveness != NodeLiveness::Left);
    let all: BTreeSet<NodeId> = members
        .all()
        .map(|(node, _)| node)
        .chain(leadership.voters.iter().copied())
        .chain(live.filter_map(DirectoryEntry::id))
        .collect();
    let mut list: Vec<MemberInfo> =
        all.into_iter().map(|node| info(&context, &members, &leadership, node)).collect();
    list.sort_by_key(|member| (member.role, member.name.len(), member.name.clone(), member.id));
    Ok(Json(MembersInfo {
        cluster: members.cluster.map(|cluster| cluster.to_string()).unwrap_or_default(),
        voters: members.voters,
        members: list,
    }))
}

/// The members according to the journal, and the current Raft membership.
fn membership(context: &ApiContext) -> Result<(Members, Leadership), ApiRejection> {
    let voter =
        context.voter().ok_or_else(|| ApiRejection::no_leader("this node is not the leader"))?;
    let members = voter.history.read(|catalog| catalog.members().clone());
    Ok((members, voter.journal.leadership().borrow().clone()))
}

fn info(
    context: &ApiContext,
    members: &Members,
    leadership: &Leadership,
    node: NodeId,
) -> MemberInfo {
    let listing = context.directory().by_id(node);
    let role = match node {
        _ if leadership.leader == Some(node) => Role::Leader,
        _ if leadership.voters.contains(&node) => Role::Voter,
        _ => Role::Trainer,
    };
    let journal = context.journal().filter(|_| role != Role::Trainer);
    let behind = journal.and_then(|journal| {
        let newest = journal.stored_by(journal.node())?;
        Some(newest.saturating_sub(journal.stored_by(node)?))
    });
    let silent = listing.as_ref().filter(|listing| listing.liveness != NodeLiveness::Alive);
    MemberInfo {
        id: node.0,
        name: context.name_of(node),
        role,
        state: listing.as_ref().map_or(super::super::api_types::NodeState::Left, state_of),
        since: members.get(node).map(|named| named.since.0),
        behind,
        silent_seconds: silent.map(|listing| listing.time_in_state().as_secs()),
        demoted: members.is_demoted(node),
        archive: listing.as_ref().is_some_and(|listing| listing.value(keys::ARCHIVE).is_some()),
    }
}

/// Sets the target number of voters.
pub(super) async fn set_voters(
    State(context): State<ApiContext>,
    JsonBody(body): JsonBody<VotersBody>,
) -> Result<StatusCode, ApiRejection> {
    if !is_valid_voter_count(body.voters) {
        let error = format!("cannot have {} voters, expected 1, 3, 5 or 7", body.voters);
        return Err(ApiRejection::new(StatusCode::BAD_REQUEST, error));
    }
    change_membership(&context, MembershipCommand::Voters(body.voters)).await
}

pub(super) async fn promote(
    State(context): State<ApiContext>,
    Path(name): Path<String>,
) -> Result<StatusCode, ApiRejection> {
    let (members, leadership) = membership(&context)?;
    let node = find(&context, &members, &leadership, &name)?;
    if !is_online(&context, node) {
        let error = format!("{name:?} is offline and cannot become a voter");
        return Err(ApiRejection::new(StatusCode::CONFLICT, error));
    }
    change_membership(&context, MembershipCommand::Promoted(node)).await
}

pub(super) async fn demote(
    State(context): State<ApiContext>,
    Path(name): Path<String>,
) -> Result<StatusCode, ApiRejection> {
    let (members, leadership) = membership(&context)?;
    let node = find(&context, &members, &leadership, &name)?;
    let spare = |listing: &DirectoryEntry| {
        listing.liveness == NodeLiveness::Alive
            && listing
                .id()
                .is_some_and(|id| !leadership.voters.contains(&id) && !members.is_demoted(id))
    };
    let few = leadership.voters.len() <= members.voters as usize;
    if few && leadership.voters.contains(&node) && !context.directory().all().iter().any(spare) {
        let error = format!(
            "no other live node can replace {name:?} as a voter: start one, or lower the \
             number of voters first (`wallaby members target N`)"
        );
        return Err(ApiRejection::new(StatusCode::CONFLICT, error));
    }
    change_membership(&context, MembershipCommand::Demoted(node)).await
}

pub(super) async fn remove(
    State(context): State<ApiContext>,
    Path(name): Path<String>,
) -> Result<StatusCode, ApiRejection> {
    let (members, leadership) = membership(&context)?;
    let node = find(&context, &members, &leadership, &name)?;
    if is_online(&context, node) {
        require_quorum_without(&context, node)?;
        context.query(|reply| LeaderRequest::Drain { node, reply }).await?;
    }
    change_membership(&context, MembershipCommand::Removed(node)).await
}

pub(super) async fn unknown_command(Path((_, command)): Path<(String, String)>) -> ApiRejection {
    ApiRejection::new(
        StatusCode::NOT_FOUND,
        format!("{command:?}: expected promote, demote or remove"),
    )
}

fn is_online(context: &ApiContext, node: NodeId) -> bool {
    context.directory().by_id(node).is_some_and(|listing| listing.liveness != NodeLiveness::Left)
}

/// The member with this name or id, even if it is offline.
fn find(
    context: &ApiContext,
    members: &Members,
    leadership: &Leadership,
    name: &str,
) -> Result<NodeId, ApiRejection> {
    let gossiped = context.directory().by_name(name).and_then(|listing| listing.id());
    let named = members.all().filter(|(_, named)| named.name == name).map(|(node, _)| node);
    let is_known = |node: &NodeId| members.get(*node).is_some() || leadership.voters.contains(node);
    let number = name.parse().ok().map(NodeId).filter(is_known);
    let found: BTreeSet<NodeId> = gossiped.into_iter().chain(named).chain(number).collect();
    match found.iter().collect::<Vec<_>>()[..] {
        [node] => Ok(*node),
        [] => {
            let error = format!("there is no member {name:?}; `wallaby members` lists them");
            Err(ApiRejection::new(StatusCode::NOT_FOUND, error))
        }
        [first, second, ..] => {
            let error =
                format!("two members are named {name:?}, expected a node ID: {first} or {second}");
            Err(ApiRejection::new(StatusCode::CONFLICT, error))
        }
    }
}

async fn change_membership(
    context: &ApiContext,
    order: MembershipCommand,
) -> Result<StatusCode, ApiRejection> {
    context.mutate(|reply| LeaderRequest::ChangeMembers { order, reply }).await?;
    Ok(StatusCode::NO_CONTENT)
}
