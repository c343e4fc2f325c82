//! A node's HTTP API, for other nodes and for the client. Any node accepts any request, and
//! forwards to the leader what only the leader can answer.

mod backup;
mod binding;
mod caller;
mod changes;
mod context;
mod events;
mod labels;
mod logs;
mod members;
pub(crate) mod metrics;
mod mirror;
mod nodes;
pub mod operations;
mod proxy;
mod records;
mod rejection;
mod shards;
mod studies;
mod submission;
mod users;

pub(crate) use context::ApiContext;
pub(crate) use shards::DataRoots;

use super::api_types::{ANCESTORS_HEADER, CLUSTER_HEADER, Hello, JournalEntries, Voter};
use super::raft_transport::named_call;
use crate::directory::{NodeLiveness, keys};
use axum::Router;
use axum::extract::{Path, Query, Request, State};
use axum::http::{HeaderValue, StatusCode};
use axum::middleware::{Next, from_fn, from_fn_with_state, map_response_with_state};
use axum::response::{IntoResponse, Json, Response};
use axum::routing::post;
use binding::Responder;
use bytes::Bytes;
use rejection::ApiRejection;
use serde::Deserialize;
use wallaby_blobs::exchange;
use wallaby_core::cluster::ClusterId;
use wallaby_core::ids::NodeId;
use wallaby_journal::Call;
use wallaby_links::port::check_announced_length;

/// The maximum size of a Raft RPC. Most are below 1 MiB, but a single append can be larger.
const RAFT_BYTES_MAX: usize = 64 << 20;

/// How large the description of a study may be.
const CREATION_BYTES_MAX: usize = 16 << 20;

/// All routes of a node.
pub(crate) fn router(context: ApiContext) -> Router {
    let blobs = exchange::routes(context.blobs());
    let blobs = blobs.layer(from_fn_with_state(context.clone(), proxy::anywhere));
    let to_leader = from_fn_with_state(context.clone(), proxy::by_leader);
    let to_leader_or_voter = from_fn_with_state(context.clone(), proxy::by_leader_or_voter);
    let mut router = Router::new()
        .route("/v1/members/{name}/{command}", post(members::unknown_command))
        .route("/v1/studies/{name}/{command}", post(changes::unknown_command))
        .route_layer(to_leader.clone());
    for route in operations::routes() {
        let handler = match route.responder {
            Responder::AnyNode => route.handler,
            Responder::Leader => route.handler.route_layer(to_leader.clone()),
            Responder::LeaderOrVoter => route.handler.route_layer(to_leader_or_voter.clone()),
        };
        // Outermost, because forwarding reads the body too.
        let limit = from_fn_with_state(route.body_bytes_max as u64, reject_oversized);
        let mut handler = handler.route_layer(limit);
        let pattern = operations::routing_pattern(route.path);
        if pattern != route.path {
            handler = handler.route_layer(from_fn_with_state(route.path, require_path));
        }
        router = router.route(pattern, handler);
    }
    router
        .route_layer(from_fn_with_state(context.clone(), proxy::mark_leaderless))
        .fallback(not_found)
        .with_state(context.clone())
        .merge(blobs)
        .layer(map_response_with_state(context, add_cluster_headers))
        .layer(from_fn(metrics::count_response))
}

/// Confines a handler that is mounted under a wider pattern to its own path.
async fn require_path(State(path): State<&'static str>, request: Request, next: Next) -> Response {
    if request.uri().path() != path {
        return StatusCode::METHOD_NOT_ALLOWED.into_response();
    }
    next.run(request).await
}

/// Responds with 413 to a request that announces more than `bytes_max`, without asking for its body.
async fn reject_oversized(
    State(bytes_max): State<u64>,
    request: Request,
    next: Next,
) -> Result<Response, ApiRejection> {
    let request = check_announced_length(request, bytes_max).map_err(|length| {
        let error = format!("content-length {length}: expected at most {bytes_max} bytes");
        ApiRejection::new(StatusCode::PAYLOAD_TOO_LARGE, error)
    })?;
    Ok(next.run(request).await)
}

/// Adds the cluster's id to every response.
async fn add_cluster_headers(
    State(context): State<ApiContext>,
    mut response: Response,
) -> Response {
    let own_listing = context.directory().by_name(context.name());
    let value =
        |key| own_listing.as_ref().and_then(|listing| listing.value(key).map(str::to_owned));
    // Clients pin the id, and a bootstrap may still be abandoned.
    let cluster = context
        .directory()
        .cluster()
        .filter(|_| value(keys::BOOTSTRAPPED).as_deref() == Some(keys::YES));
    let cluster = cluster.map(|cluster| cluster.to_string());
    for (header, value) in [(CLUSTER_HEADER, cluster), (ANCESTORS_HEADER, value(keys::ANCESTORS))] {
        if let Some(Ok(value)) = value.map(HeaderValue::try_from) {
            response.headers_mut().insert(header, value);
        }
    }
    response
}

async fn not_found() -> ApiRejection {
    ApiRejection::new(StatusCode::NOT_FOUND, "no such endpoint")
}

async fn hello(State(context): State<ApiContext>) -> Json<Hello> {
    let leadership = context.leadership();
    let leader = context.leader_listing();
    let voters =
        leadership.as_ref().map(|leadership| leadership.voters.clone()).unwrap_or_default();
    let voter = |id: NodeId| Voter { id: id.0, name: context.name_of(id) };
    Json(Hello {
        protocol: context.directory().common_protocol(),
        version: context.version().to_owned(),
        name: context.name().to_owned(),
        id: context.id().0,
        incarnation_number: context.incarnation_number(),
        uptime_millis: context.uptime().as_millis() as u64,
        cluster: context.directory().cluster().map(|cluster| cluster.to_string()),
        voters: voters.into_iter().map(voter).collect(),
        leader: leader.as_ref().and_then(|listing| listing.id()).map(|id| id.0),
        term: leadership.map_or(0, |leadership| leadership.term.0),
    })
}

/// The number of journal entries that a node has stored, from its last gossip or the leader's
/// replication progress.
async fn journal(
    State(context): State<ApiContext>,
    Path((cluster, node)): Path<(String, u64)>,
) -> Json<JournalEntries> {
    if context.directory().cluster().map(|ours| ours.to_string()) != Some(cluster) {
        return Json(JournalEntries { entries: None, address: None });
    }
    let node = NodeId(node);
    let listing = context.directory().by_id(node);
    let gossiped = listing.as_ref().and_then(|listing| listing.number(keys::STORED));
    let address = listing
        .filter(|listing| listing.liveness != NodeLiveness::Left)
        .map(|listing| listing.member.address.clone());
    let other = context.journal().filter(|_| node != context.id());
    let stored = other.and_then(|journal| journal.stored_by(node));
    Json(JournalEntries { entries: gossiped.max(stored), address })
}

/// The intended recipient of a Raft RPC.
#[derive(Deserialize)]
struct Addressee {
    to: u64,
    cluster: String,
}

async fn raft(
    State(context): State<ApiContext>,
    Path(call): Path<String>,
    Query(addressee): Query<Addressee>,
    body: Bytes,
) -> Result<Response, ApiRejection> {
    let unknown = || {
        ApiRejection::new(
            StatusCode::NOT_FOUND,
            "expected append, vote, prevote, abdicate, snapshot or beat",
        )
    };
    let call = named_call(&call).ok_or_else(unknown)?;
    let misdirected = |found: String| ApiRejection::new(StatusCode::MISDIRECTED_REQUEST, found);
    let cluster = addressee.cluster.parse();
    let cluster: ClusterId =
        cluster.map_err(|_| misdirected("the request names no cluster".to_owned()))?;
    if context.id() != NodeId(addressee.to) {
        return Err(misdirected(format!("this is not node {}", addressee.to)));
    }
    if context.directory().cluster().is_some_and(|ours| ours != cluster) {
        return Err(misdirected(format!("this node does not belong to cluster {cluster}")));
    }
    let Some(journal) = context.journal() else {
        if matches!(call, Call::Append | Call::Snapshot) {
            context.invite(cluster);
        }
        let none = "this node has no journal yet";
        return Err(ApiRejection::new(StatusCode::SERVICE_UNAVAILABLE, none));
    };
    let response = journal.handle_rpc(call, &body).await;
    let response =
        response.map_err(|error| ApiRejection::new(StatusCode::BAD_REQUEST, error.to_string()))?;
    Ok(response.into_response())
}
