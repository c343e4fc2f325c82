//! Forwards requests that another node must handle, and relays the responses.

use super::super::api_types::{BLOB_FROM_HEADER, LEADERLESS_HEADER, MembersInfo};
use super::caller::Caller;
use super::context::ApiContext;
use super::operations;
use super::rejection::ApiRejection;
use crate::directory::NodeLiveness;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use std::time::Duration;
use wallaby_links::peers::LinkError;

/// How long the leader may take to respond. Long polls for records wait up to 30 s.
const LEADER_TIMEOUT: Duration = Duration::from_secs(45);

/// Marks a forwarded request, which is never forwarded again.
const FORWARDED_HEADER: &str = "wallaby-passed-on";

/// How long a node may take to start responding to a blob request.
const BLOB_TIMEOUT: Duration = Duration::from_secs(5);

/// Without the leader's list of members by then, every absent node counts as one.
const MEMBERS_TIMEOUT: Duration = Duration::from_secs(2);

fn is_forwarded(headers: &HeaderMap) -> bool {
    headers.contains_key(FORWARDED_HEADER)
}

/// Handles a request here if this node is the leader, and otherwise forwards it.
pub(super) async fn by_leader(
    State(context): State<ApiContext>,
    request: Request,
    next: Next,
) -> Result<Response, ApiRejection> {
    match context.is_leader() {
        true => respond_here(&context, request, next).await,
        false => forward_to_leader(&context, request).await,
    }
}

/// Like [`by_leader`], but without a leader a voter responds from its own history.
pub(super) async fn by_leader_or_voter(
    State(context): State<ApiContext>,
    request: Request,
    next: Next,
) -> Result<Response, ApiRejection> {
    match context.local_view().reads_locally() {
        true => respond_here(&context, request, next).await,
        false => forward_to_leader(&context, request).await,
    }
}

/// Runs the handler. A leader without a quorum may have been replaced, and cannot say that something
/// does not exist.
async fn respond_here(
    context: &ApiContext,
    request: Request,
    next: Next,
) -> Result<Response, ApiRejection> {
    let response = next.run(request).await;
    let is_not_found = response.status() == StatusCode::NOT_FOUND;
    if is_not_found && context.is_leader() && context.local_view().mark().is_some() {
        return Err(ApiRejection::no_leader("not found here, but this leader has no quorum"));
    }
    Ok(response)
}

/// Marks the response to a read if this node had no leader before or after handling it.
pub(super) async fn mark_leaderless(
    State(context): State<ApiContext>,
    request: Request,
    next: Next,
) -> Response {
    if request.method() != Method::GET {
        return next.run(request).await;
    }
    let before = context.local_view().mark();
    let mut response = next.run(request).await;
    if let Some(mark) = context.local_view().mark().or(before)
        && let Ok(value) = HeaderValue::try_from(mark.to_string())
    {
        response.headers_mut().insert(LEADERLESS_HEADER, value);
    }
    response
}

/// Forwards a request to the leader and relays the response. The URI is passed verbatim, because
/// decoding and re-encoding the names in it could change it.
async fn forward_to_leader(
    context: &ApiContext,
    request: Request,
) -> Result<Response, ApiRejection> {
    let (parts, body) = request.into_parts();
    if is_forwarded(&parts.headers) {
        return Err(ApiRejection::no_leader("the leader has just changed; try again"));
    }
    let body = axum::body::to_bytes(body, super::CREATION_BYTES_MAX).await;
    let body =
        body.map_err(|error| ApiRejection::new(StatusCode::PAYLOAD_TOO_LARGE, error.to_string()))?;
    let none = || ApiRejection::no_leader("the cluster has no leader at the moment");
    let leader = context.leader_listing().filter(|leader| leader.id() != Some(context.id()));
    let address = leader.ok_or_else(none)?.member.address.clone();
    let path_and_query = parts.uri.path_and_query().map_or("/", |whole| whole.as_str());
    let [user, from] = Caller::from_parts(&parts).headers();
    let headers = [(FORWARDED_HEADER, "1".to_owned()), user, from];
    let peers = context.peers();
    let changes = parts.method != Method::GET;
    match peers.open(&address, parts.method, path_and_query, &headers, body, LEADER_TIMEOUT).await {
        Err(error @ (LinkError::TimedOut { .. } | LinkError::Broken { .. })) if changes => {
            Err(ApiRejection::unknown_outcome(format!("no response from the leader: {error}")))
        }
        result => relay(result),
    }
}

fn relay(
    result: Result<http::Response<hyper::body::Incoming>, LinkError>,
) -> Result<Response, ApiRejection> {
    match result {
        Ok(upstream) => {
            let (parts, body) = upstream.into_parts();
            let mut response = Response::new(Body::new(body));
            *response.status_mut() = parts.status;
            for (name, value) in &parts.headers {
                let describes_body = name == header::CONTENT_TYPE || name == header::CONTENT_LENGTH;
                if describes_body || name == LEADERLESS_HEADER {
                    response.headers_mut().insert(name.clone(), value.clone());
                }
            }
            Ok(response)
        }
        Err(LinkError::Rejected { status, message, .. }) => Err(ApiRejection::new(status, message)),
        Err(error) => Err(ApiRejection::no_leader(format!("the leader does not respond: {error}"))),
    }
}

/// Serves `GET /v1/blobs/…?anywhere=1` from any node that has the blob or from the mirror, and names that node in a
/// header. `&not=NODE` excludes a node whose copy is corrupt.
pub(super) async fn anywhere(
    State(context): State<ApiContext>,
    request: Request,
    next: Next,
) -> Response {
    let uri = request.uri().clone();
    let parts: Vec<&str> = uri.query().unwrap_or_default().split('&').collect();
    let wanted = parts.contains(&"anywhere=1");
    if !wanted || request.method() != Method::GET || is_forwarded(request.headers()) {
        return next.run(request).await;
    }
    let is_excluded = |name: &str| parts.iter().any(|part| part.strip_prefix("not=") == Some(name));
    let (head, _) = request.into_parts();
    let serve = || next.clone().run(Request::from_parts(head.clone(), Default::default()));
    if !is_excluded(context.name()) {
        let response = serve().await;
        if response.status() != StatusCode::NOT_FOUND {
            return with_source(context.name(), response);
        }
    }
    // Unreachable nodes that may have the blob.
    let mut silent = Vec::new();
    for entry in context.directory().all() {
        let member = &entry.member;
        if member.name == context.name() || is_excluded(&member.name) {
            continue;
        }
        if entry.liveness == NodeLiveness::Left {
            silent.push(entry);
            continue;
        }
        let peers = context.peers();
        let headers = [(FORWARDED_HEADER, "1".to_owned())];
        let response = peers.open(
            &member.address,
            Method::GET,
            uri.path(),
            &headers,
            Bytes::new(),
            BLOB_TIMEOUT,
        );
        match response.await {
            Err(LinkError::Rejected { status: StatusCode::NOT_FOUND, .. }) => {}
            Err(_) => silent.push(entry),
            found => return with_source(&member.name, relay(found).into_response()),
        }
    }
    if !is_excluded(context.name()) {
        match super::mirror::download(&context, uri.path().rsplit('/').next().unwrap_or_default())
            .await
        {
            Ok(true) => return with_source(context.name(), serve().await),
            Ok(false) => {}
            Err(rejection) => return rejection.into_response(),
        }
    }
    // Gossip still lists removed members.
    if silent.iter().any(|entry| entry.liveness == NodeLiveness::Left)
        && let Some(MembersInfo { members, .. }) = members_from_leader(&context).await
    {
        silent.retain(|entry| members.iter().any(|member| member.name == entry.member.name));
    }
    let silent: Vec<String> = silent.into_iter().map(|entry| entry.member.name.clone()).collect();
    if let Some(first) = silent.first() {
        let error = format!(
            "{} may have it, and is unreachable; if {first} is gone for good, run `wallaby members \
             remove {first}`",
            silent.join(", ")
        );
        return ApiRejection::no_leader(error).into_response();
    }
    if !context.is_leader() && context.directory().leader().is_none() {
        let error = format!("{} has not found all other nodes yet", context.name());
        return ApiRejection::no_leader(error).into_response();
    }
    ApiRejection::new(StatusCode::NOT_FOUND, "no live node has this blob").into_response()
}

async fn members_from_leader(context: &ApiContext) -> Option<MembersInfo> {
    let leader =
        context.leader_listing().filter(|leader| leader.liveness == NodeLiveness::Alive)?;
    let path = operations::list_members().path;
    let address = &leader.member.address;
    let response =
        context.peers().request(address, Method::GET, &path, Bytes::new(), MEMBERS_TIMEOUT);
    serde_json::from_slice(&response.await.ok()?.body).ok()
}

/// Adds the header that names the blob's source node.
fn with_source(name: &str, mut response: Response) -> Response {
    if let Ok(name) = HeaderValue::from_str(name) {
        response.headers_mut().insert(BLOB_FROM_HEADER, name);
    }
    response
}
