//! Requests that another node must answer: passed on, and the answer passed back.

use super::super::api_types::BLOB_FROM_HEADER;
use super::answers::Refusal;
use super::asker::Asker;
use super::context::ApiContext;
use crate::directory::{Listing, Presence};
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use std::time::Duration;
use wallaby_links::peers::LinkError;

/// How long the leader may take to answer. A reader of records waits up to 30 s for the next one.
const ANSWER: Duration = Duration::from_secs(45);

/// The header of a request that was passed on: it is not passed on again.
const PASSED_ON: &str = "wallaby-passed-on";

/// How long a node may take to say whether it has a blob.
const HAS: Duration = Duration::from_secs(5);

/// Whether a request was passed on by another node.
fn was_passed_on(headers: &HeaderMap) -> bool {
    headers.contains_key(PASSED_ON)
}

/// Has the leader answer a request: here, if this node leads.
pub(super) async fn by_leader(
    State(context): State<ApiContext>,
    request: Request,
    next: Next,
) -> Result<Response, Refusal> {
    match context.leads() {
        true => Ok(next.run(request).await),
        false => to_leader(&context, request).await,
    }
}

/// As [`by_leader`]; when nobody leads, a voter answers from its own history.
pub(super) async fn by_leader_or_voter(
    State(context): State<ApiContext>,
    request: Request,
    next: Next,
) -> Result<Response, Refusal> {
    let elsewhere =
        context.leader_listing().is_some_and(|leader| leader.id() != Some(context.id()));
    match context.leads() || (context.voter().is_some() && !elsewhere) {
        true => Ok(next.run(request).await),
        false => to_leader(&context, request).await,
    }
}

/// Passes a request on to the leader, and its answer back. The address stays as it is: taken apart
/// and put together again it might be another one, because names in it are decoded.
async fn to_leader(context: &ApiContext, request: Request) -> Result<Response, Refusal> {
    let (parts, body) = request.into_parts();
    if was_passed_on(&parts.headers) {
        return Err(Refusal::no_leader("the leader has just changed; try again"));
    }
    let body = axum::body::to_bytes(body, super::CREATION_BYTES_MAX).await;
    let body =
        body.map_err(|error| Refusal::new(StatusCode::PAYLOAD_TOO_LARGE, error.to_string()))?;
    let none = || Refusal::no_leader("the cluster has no leader at the moment");
    let leader = context.leader_listing().filter(|leader| leader.id() != Some(context.id()));
    let address = leader.ok_or_else(none)?.member.address;
    let path_and_query = parts.uri.path_and_query().map_or("/", |whole| whole.as_str());
    let [user, from] = Asker::of(&parts).headers();
    let marks = [(PASSED_ON, "1".to_owned()), user, from];
    let (peers, changes) = (context.peers(), parts.method != Method::GET);
    match peers.open(&address, parts.method, path_and_query, &marks, body, ANSWER).await {
        Err(error @ (LinkError::TimedOut { .. } | LinkError::Broken { .. })) if changes => {
            Err(Refusal::unknown_outcome(format!("no response from the leader: {error}")))
        }
        asked => pass_back(asked),
    }
}

fn pass_back(
    asked: Result<http::Response<hyper::body::Incoming>, LinkError>,
) -> Result<Response, Refusal> {
    match asked {
        Ok(answer) => {
            let (parts, body) = answer.into_parts();
            let mut response = Response::new(Body::new(body));
            *response.status_mut() = parts.status;
            for (name, value) in &parts.headers {
                if name == header::CONTENT_TYPE || name == header::CONTENT_LENGTH {
                    response.headers_mut().insert(name.clone(), value.clone());
                }
            }
            Ok(response)
        }
        Err(LinkError::Refused { status, words, .. }) => Err(Refusal::new(status, words)),
        Err(error) => Err(Refusal::no_leader(format!("the leader does not respond: {error}"))),
    }
}

/// Answers `GET /v1/blobs/…?anywhere=1` from whichever node has the blob, and tells which one it was.
/// With `&not=NODE` it is not taken from that node, whose copy is damaged.
pub(super) async fn anywhere(
    State(context): State<ApiContext>,
    request: Request,
    next: Next,
) -> Response {
    let uri = request.uri().clone();
    let parts: Vec<&str> = uri.query().unwrap_or_default().split('&').collect();
    let wanted = parts.contains(&"anywhere=1");
    if !wanted || request.method() != Method::GET || was_passed_on(request.headers()) {
        return next.run(request).await;
    }
    let is_out = |name: &str| parts.iter().any(|part| part.strip_prefix("not=") == Some(name));
    if !is_out(context.name()) {
        let answer = next.run(request).await;
        if answer.status() != StatusCode::NOT_FOUND {
            return from(context.name(), answer);
        }
    }
    // Who may have it, and does not say.
    let mut silent = Vec::new();
    for Listing { member, presence, .. } in context.directory().all() {
        if member.name == context.name() || is_out(&member.name) {
            continue;
        }
        if presence == Presence::Left {
            silent.push(member.name);
            continue;
        }
        let (peers, marks) = (context.peers(), [(PASSED_ON, "1".to_owned())]);
        let asked = peers.open(&member.address, Method::GET, uri.path(), &marks, Bytes::new(), HAS);
        match asked.await {
            Err(LinkError::Refused { status: StatusCode::NOT_FOUND, .. }) => {}
            Err(_) => silent.push(member.name),
            found => return from(&member.name, pass_back(found).into_response()),
        }
    }
    if !silent.is_empty() {
        let error = format!("{} may have it, and is unreachable", silent.join(", "));
        return Refusal::no_leader(error).into_response();
    }
    Refusal::new(StatusCode::NOT_FOUND, "no live node has this blob").into_response()
}

/// An answer that tells which node it comes from.
fn from(name: &str, mut answer: Response) -> Response {
    if let Ok(name) = HeaderValue::from_str(name) {
        answer.headers_mut().insert(BLOB_FROM_HEADER, name);
    }
    answer
}
