//! Submitting a study: the leader plans where its data goes, and creates it once the data is there.
//! A revision is submitted in the same way.

use super::super::api_types::{Created, Holder, PlanRequest, PlanResponse};
use super::binding::JsonBody;
use super::caller::Caller;
use super::changes::checked_priority;
use super::context::ApiContext;
use super::operations;
use super::rejection::ApiRejection;
use super::studies::{history, read_digest};
use crate::scheduler::{HeldBlob, LeaderRequest, Submitted};
use axum::extract::{Query, State};
use axum::http::{Method, StatusCode};
use axum::response::Json;
use bytes::Bytes;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::task::JoinSet;
use wallaby_blobs::exchange::STAMP;
use wallaby_core::cluster::DEFAULT_PRIORITY;
use wallaby_core::encoding::decode;
use wallaby_core::ids::{Digest, NodeId, Stamp};
use wallaby_core::record::Creation;

/// The timeout for asking a node whether it has a blob.
const BLOB_PROBE_TIMEOUT: Duration = Duration::from_secs(5);

/// A submitter with a token does not have the secret.
pub(super) async fn encrypt(
    State(context): State<ApiContext>,
    JsonBody(mut variables): JsonBody<BTreeMap<String, String>>,
) -> Json<BTreeMap<String, String>> {
    for value in variables.values_mut() {
        *value = context.secret().encrypt(value);
    }
    Json(variables)
}

pub(super) async fn plan(
    State(context): State<ApiContext>,
    caller: Caller,
    JsonBody(request): JsonBody<PlanRequest>,
) -> Result<Json<PlanResponse>, ApiRejection> {
    let mut blobs = Vec::with_capacity(request.blobs.len());
    for blob in &request.blobs {
        blobs.push((read_digest(&blob.digest)?, blob.bytes));
    }
    let fingerprint = read_digest(&request.fingerprint)?;
    let study = history(&context)?.read(|catalog| {
        let (_, listed) = catalog.study_by_name(&request.name)?;
        Some(listed.study.creation.fingerprint)
    });
    if study.is_some_and(|known| known != fingerprint) {
        return Err(history(&context)?.read(|catalog| caller.name_taken(catalog, &request.name)));
    }
    let planned = context.query(|reply| LeaderRequest::Plan { blobs, reply }).await?;
    let holder = |id: &NodeId| {
        let listing = context.directory().by_id(*id)?;
        Some(Holder { name: listing.member.name.clone(), api: listing.member.address.clone() })
    };
    let holders: Vec<Vec<Holder>> =
        planned.placement.iter().map(|nodes| nodes.iter().filter_map(holder).collect()).collect();
    if holders.iter().any(Vec::is_empty) {
        let error = "no node has disk space for all the data: free some space, or add a node";
        return Err(ApiRejection::new(StatusCode::INSUFFICIENT_STORAGE, error));
    }
    let missing = planned.held.iter().map(Vec::is_empty).collect();
    let study = study.map(|_| request.name);
    Ok(Json(PlanResponse { study, holders, missing }))
}

/// The query parameters of a submission.
#[derive(Deserialize)]
pub(super) struct Submission {
    name: Option<String>,
    priority: Option<u32>,
}

pub(super) async fn submit(
    State(context): State<ApiContext>,
    Query(submission): Query<Submission>,
    caller: Caller,
    body: Bytes,
) -> Result<(StatusCode, Json<Created>), ApiRejection> {
    let bad = |error: String| ApiRejection::new(StatusCode::BAD_REQUEST, error);
    let mut creation: Creation =
        decode(&body).map_err(|error| bad(format!("not a study: {error}")))?;
    if let Some(name) = submission.name {
        creation.spec.name = name;
    }
    let name = creation.spec.name.clone();
    // Validate before recording: a study that crashes a leader would crash every later leader too.
    creation.check().map_err(|error| bad(format!("not a study that can be run: {error}")))?;
    let priority = checked_priority(submission.priority.unwrap_or(DEFAULT_PRIORITY))?;
    if creation.revision.is_some() {
        caller.study_to_change(&context, &name)?;
    }
    let held = find_data(&context, &creation).await?;
    let creation = Box::new(creation);
    let request =
        |reply| caller.clone().attribute(LeaderRequest::Submit { creation, priority, held, reply });
    let (status, id) = match context.mutate(request).await? {
        Submitted::Created(id) => (StatusCode::CREATED, id),
        Submitted::Existing(id) => (StatusCode::OK, id),
        Submitted::NameTaken => {
            return Err(history(&context)?.read(|it| caller.name_taken(it, &name)));
        }
        Submitted::RevisionRejected(why) => {
            return Err(bad(format!("{name:?} cannot be revised: {why}")));
        }
        Submitted::DataMissing(blobs) => {
            let error = format!("{blobs} partitions of {name:?} are on no node: send them first");
            return Err(ApiRejection::new(StatusCode::CONFLICT, error));
        }
    };
    Ok((status, Json(Created { name, id: u64::from(id.0) })))
}

/// Locates the data that a study's submitter has uploaded.
async fn find_data(
    context: &ApiContext,
    creation: &Creation,
) -> Result<Vec<HeldBlob>, ApiRejection> {
    let blobs: Vec<(Digest, u64)> =
        creation.manifest.blobs().map(|blob| (blob.digest, blob.bytes)).collect();
    let digests: Vec<Digest> = blobs.iter().map(|(digest, _)| *digest).collect();
    let planned = context.query(|reply| LeaderRequest::Plan { blobs, reply }).await?;
    if creation.manifest.is_in_place() {
        return Ok(super::shards::find_all(context, digests.into_iter().collect()).await);
    }
    let all: Vec<NodeId> = context.directory().all().iter().filter_map(|l| l.id()).collect();
    let mut requests = JoinSet::new();
    for ((digest, holders), held) in digests.iter().zip(planned.placement).zip(planned.held) {
        if held.is_empty() {
            let others = all.iter().filter(|id| !holders.contains(id)).copied();
            let nodes = holders.iter().copied().chain(others).collect();
            requests.spawn(find_blob(context.clone(), *digest, nodes));
        }
    }
    let found = requests.join_all().await;
    Ok(found.into_iter().flatten().collect())
}

/// The first of these nodes that has a blob.
async fn find_blob(context: ApiContext, digest: Digest, nodes: Vec<NodeId>) -> Option<HeldBlob> {
    for node in nodes {
        let Some(listing) = context.directory().by_id(node) else { continue };
        let path = operations::probe_blob(digest).path;
        let address = &listing.member.address;
        let empty_body = Bytes::new();
        let request =
            context.peers().request(address, Method::HEAD, &path, empty_body, BLOB_PROBE_TIMEOUT);
        if let Ok(response) = request.await {
            let stamp = response.headers.get(STAMP).and_then(|stamp| stamp.to_str().ok());
            let stamp = stamp.and_then(|stamp| stamp.parse().ok()).unwrap_or_default();
            return Some((node, digest, Stamp(stamp)));
        }
    }
    None
}
