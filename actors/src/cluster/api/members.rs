//! Handlers that list and change the cluster's members and voters. They run on the leader.

use super::super::api_types::{MemberInfo, MembersInfo, Role, VotersBody};
use super::answers::Refusal;
use super::binding::JsonBody;
use super::context::ApiContext;
use super::nodes::{require_majority_without, state_of};
use crate::directory::{Listing, Presence};
use crate::scheduler::Question;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::Json;
use std::collections::BTreeSet;
use wallaby_core::cluster::{MemberOrder, Members, is_voters};
use wallaby_core::ids::NodeId;
use wallaby_journal::Leadership;

pub(super) async fn list(State(context): State<ApiContext>) -> Result<Json<MembersInfo>, Refusal> {
    let (members, now) = known(&context)?;
    let there = context.directory().all();
    let there = there.iter().filter(|listing| listing.presence != Presence::Left);
    let all: BTreeSet<NodeId> = members
        .all()
        .map(|(node, _)| node)
        .chain(now.voters.iter().copied())
        .chain(there.filter_map(Listing::id))
        .collect();
    let mut list: Vec<MemberInfo> =
        all.into_iter().map(|node| info(&context, &members, &now, node)).collect();
    list.sort_by_key(|it| (it.role, it.name.len(), it.name.clone(), it.id));
    Ok(Json(MembersInfo {
        cluster: members.cluster.map(|cluster| cluster.to_string()).unwrap_or_default(),
        voters: members.voters,
        members: list,
    }))
}

/// The members according to the journal, and the current Raft membership.
fn known(context: &ApiContext) -> Result<(Members, Leadership), Refusal> {
    let voter = context.voter().ok_or_else(|| Refusal::no_leader("this node is not the leader"))?;
    let members = voter.history.read(|catalog| catalog.members().clone());
    Ok((members, voter.journal.leadership().borrow().clone()))
}

fn info(context: &ApiContext, members: &Members, now: &Leadership, node: NodeId) -> MemberInfo {
    let listing = context.directory().numbered(node);
    let role = match node {
        _ if now.leader == Some(node) => Role::Leader,
        _ if now.voters.contains(&node) => Role::Voter,
        _ => Role::Trainer,
    };
    let journal = context.journal().filter(|_| role != Role::Trainer);
    let behind = journal.and_then(|journal| {
        let newest = journal.stored_by(journal.node())?;
        Some(newest.saturating_sub(journal.stored_by(node)?))
    });
    let silent = listing.as_ref().filter(|listing| listing.presence != Presence::Alive);
    MemberInfo {
        id: node.0,
        name: context.name_of(node),
        role,
        state: listing.as_ref().map_or(super::super::api_types::NodeState::Left, state_of),
        since: members.named(node).map(|named| named.since.0),
        behind,
        silent_seconds: silent.map(|listing| listing.since().as_secs()),
        demoted: members.is_demoted(node),
    }
}

/// Sets the target number of voters.
pub(super) async fn set_voters(
    State(context): State<ApiContext>,
    JsonBody(body): JsonBody<VotersBody>,
) -> Result<StatusCode, Refusal> {
    if !is_voters(body.voters) {
        let error = format!("cannot have {} voters, expected 1, 3, 5 or 7", body.voters);
        return Err(Refusal::new(StatusCode::BAD_REQUEST, error));
    }
    order(&context, MemberOrder::Voters(body.voters)).await
}

pub(super) async fn promote(
    State(context): State<ApiContext>,
    Path(name): Path<String>,
) -> Result<StatusCode, Refusal> {
    let (members, now) = known(&context)?;
    let node = find(&context, &members, &now, &name)?;
    if !is_online(&context, node) {
        let error = format!("{name:?} is offline and cannot become a voter");
        return Err(Refusal::new(StatusCode::CONFLICT, error));
    }
    order(&context, MemberOrder::Promoted(node)).await
}

pub(super) async fn demote(
    State(context): State<ApiContext>,
    Path(name): Path<String>,
) -> Result<StatusCode, Refusal> {
    let (members, now) = known(&context)?;
    let node = find(&context, &members, &now, &name)?;
    let spare = |listing: &Listing| {
        listing.presence == Presence::Alive
            && listing.id().is_some_and(|id| !now.voters.contains(&id) && !members.is_demoted(id))
    };
    let few = now.voters.len() <= members.voters as usize;
    if few && now.voters.contains(&node) && !context.directory().all().iter().any(spare) {
        let error = format!(
            "no other live node can replace {name:?} as a voter: start one, or lower the \
             number of voters first (`wallaby members target N`)"
        );
        return Err(Refusal::new(StatusCode::CONFLICT, error));
    }
    order(&context, MemberOrder::Demoted(node)).await
}

pub(super) async fn remove(
    State(context): State<ApiContext>,
    Path(name): Path<String>,
) -> Result<StatusCode, Refusal> {
    let (members, now) = known(&context)?;
    let node = find(&context, &members, &now, &name)?;
    if is_online(&context, node) {
        require_majority_without(&context, node)?;
        context.ask(|answer| Question::Drain { node, answer }).await?;
    }
    order(&context, MemberOrder::Removed(node)).await
}

pub(super) async fn unknown_command(Path((_, command)): Path<(String, String)>) -> Refusal {
    Refusal::new(StatusCode::NOT_FOUND, format!("{command:?}: expected promote, demote or remove"))
}

fn is_online(context: &ApiContext, node: NodeId) -> bool {
    context.directory().numbered(node).is_some_and(|listing| listing.presence != Presence::Left)
}

/// The member with this name or id, even if it is offline.
fn find(
    context: &ApiContext,
    members: &Members,
    now: &Leadership,
    name: &str,
) -> Result<NodeId, Refusal> {
    let there = context.directory().named(name).and_then(|listing| listing.id());
    let named = members.all().filter(|(_, named)| named.name == name).map(|(node, _)| node);
    let is_known = |node: &NodeId| members.named(*node).is_some() || now.voters.contains(node);
    let number = name.parse().ok().map(NodeId).filter(is_known);
    let found: BTreeSet<NodeId> = there.into_iter().chain(named).chain(number).collect();
    match found.iter().collect::<Vec<_>>()[..] {
        [node] => Ok(*node),
        [] => {
            let error = format!("there is no member {name:?}; `wallaby members` lists them");
            Err(Refusal::new(StatusCode::NOT_FOUND, error))
        }
        [first, second, ..] => {
            let error =
                format!("two members are named {name:?}, expected a node ID: {first} or {second}");
            Err(Refusal::new(StatusCode::CONFLICT, error))
        }
    }
}

async fn order(context: &ApiContext, order: MemberOrder) -> Result<StatusCode, Refusal> {
    context.change(|answer| Question::OrderMembers { order, answer }).await?;
    Ok(StatusCode::NO_CONTENT)
}
