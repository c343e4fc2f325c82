//! Registers shards that are under this node's data roots: files are linked, S3 objects are downloaded.

use super::super::api_types::{ShardsRequest, ShardsResponse};
use super::context::ApiContext;
use super::rejection::ApiRejection;
use super::studies::read_json;
use crate::directory::{DirectoryEntry, NodeLiveness};
use crate::origins::ShardReader;
use crate::scheduler::HeldBlob;
use axum::extract::{Path, State};
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Json, Response};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::timeout;
use wallaby_core::ids::{Digest, Stamp};
use wallaby_links::peers::LinkError;

/// How long a request waits for its result before it is answered with `done: false`.
const POLL: Duration = Duration::from_secs(5);

const FORWARD_TIMEOUT: Duration = Duration::from_secs(15);

type JobResult = watch::Receiver<Option<Result<ShardsResponse, String>>>;

/// The paths that a node may read, and its running registration jobs.
pub(crate) struct DataRoots {
    reader: Arc<dyn ShardReader>,
    jobs: Mutex<BTreeMap<Digest, JobResult>>,
}

impl DataRoots {
    pub(crate) fn new(reader: Arc<dyn ShardReader>) -> Self {
        Self { reader, jobs: Mutex::default() }
    }
}

pub(super) async fn register(
    State(context): State<ApiContext>,
    Path(name): Path<String>,
    body: Bytes,
) -> Result<Response, ApiRejection> {
    if name != context.name() {
        return forward(&context, &name, body).await;
    }
    let request: ShardsRequest = read_json(&body)?;
    let data = context.data_roots();
    if !data.reader.allows(&request.pattern) {
        return Ok(Json(ShardsResponse { done: true, ..ShardsResponse::default() }).into_response());
    }
    let jobs = || data.jobs.lock().unwrap_or_else(PoisonError::into_inner);
    let start = || {
        let context = context.clone();
        let (sender, outcome) = watch::channel(None);
        let key = Digest::of(&body);
        tokio::spawn(async move {
            let blobs = context.blobs();
            let reader = Arc::clone(&context.data_roots().reader);
            let result = spawn_blocking(move || reader.register(&request, &blobs)).await;
            sender.send_replace(Some(result.map_err(|error| error.to_string()).flatten()));
            // The result of a client that has gone must not answer a later submission.
            tokio::time::sleep(POLL).await;
            let mut jobs = context.data_roots().jobs.lock().unwrap_or_else(PoisonError::into_inner);
            jobs.retain(|other, job| *other != key || !job.same_channel(&sender.subscribe()));
        });
        outcome
    };
    let mut outcome = jobs().entry(Digest::of(&body)).or_insert_with(start).clone();
    let result = timeout(POLL, outcome.wait_for(Option::is_some)).await;
    let Some(result) = result.ok().and_then(|done| done.ok()?.clone()) else {
        return Ok(
            Json(ShardsResponse { allowed: true, ..ShardsResponse::default() }).into_response()
        );
    };
    jobs().remove(&Digest::of(&body));
    let failed =
        |why| ApiRejection::new(StatusCode::UNPROCESSABLE_ENTITY, format!("{name}: {why}"));
    Ok(Json(result.map_err(failed)?).into_response())
}

async fn forward(context: &ApiContext, name: &str, body: Bytes) -> Result<Response, ApiRejection> {
    let unavailable = |why: String| {
        ApiRejection::new(StatusCode::CONFLICT, format!("{name} cannot list its shards: {why}"))
    };
    let node = context
        .directory()
        .by_name(name)
        .ok_or_else(|| unavailable("there is no such node".to_owned()))?;
    let path = format!("/v1/nodes/{name}/shards");
    match context
        .peers()
        .request(&node.member.address, Method::POST, &path, body, FORWARD_TIMEOUT)
        .await
    {
        Ok(response) => Ok(response.body.into_response()),
        Err(LinkError::Rejected { status, message, .. }) => Err(ApiRejection::new(status, message)),
        Err(error) => Err(unavailable(error.to_string())),
    }
}

/// `POST /v1/held`: the stamp of each of these blobs, if this node has it.
pub(super) async fn held(
    State(context): State<ApiContext>,
    body: Bytes,
) -> Result<Response, ApiRejection> {
    let digests: Vec<String> = read_json(&body)?;
    let blobs = context.blobs();
    let stamps = spawn_blocking(move || {
        let stamp = |digest: &String| Some(blobs.renew(&Digest::from_hex(digest)?)?.0);
        digests.iter().map(stamp).collect::<Vec<_>>()
    });
    Ok(Json(stamps.await.unwrap_or_default()).into_response())
}

/// Every live node that has one of these blobs.
pub(super) async fn find_all(context: &ApiContext, digests: BTreeSet<Digest>) -> Vec<HeldBlob> {
    let names: Vec<String> = digests.iter().map(Digest::to_string).collect();
    let body = Bytes::from(serde_json::to_vec(&names).expect("texts are JSON"));
    let mut requests = JoinSet::new();
    for node in context
        .directory()
        .all()
        .into_iter()
        .filter(|listing| listing.liveness != NodeLiveness::Left)
    {
        let peers = context.peers().clone();
        let body = body.clone();
        requests.spawn(async move {
            let response =
                peers.request(&node.member.address, Method::POST, "/v1/held", body, POLL).await;
            Some((
                DirectoryEntry::id(&node)?,
                serde_json::from_slice::<Vec<Option<u64>>>(&response.ok()?.body).ok()?,
            ))
        });
    }
    let found = requests.join_all().await.into_iter().flatten().flat_map(|(node, stamps)| {
        digests
            .iter()
            .zip(stamps)
            .filter_map(move |(digest, stamp)| Some((node, *digest, Stamp(stamp?))))
    });
    found.collect()
}
