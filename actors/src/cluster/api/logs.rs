//! Serves the output of trials' programs. Each node has only what was printed on it.

use super::context::ApiContext;
use super::operations;
use super::rejection::ApiRejection;
use super::studies::study_named;
use crate::cluster::api_types::LogPart;
use crate::logs;
use axum::extract::{Path, Query, State};
use axum::http::{Method, StatusCode};
use axum::response::Json;
use bytes::Bytes;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::task::JoinSet;
use wallaby_core::cluster::StudyId;
use wallaby_core::ids::TrialId;

/// How long a node may take to respond.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

/// The byte offset from which to read.
#[derive(Deserialize)]
pub(super) struct OffsetQuery {
    #[serde(default)]
    after: u64,
}

/// The log on this node.
pub(super) async fn local(
    State(context): State<ApiContext>,
    Path((study, trial)): Path<(u32, u32)>,
    Query(OffsetQuery { after }): Query<OffsetQuery>,
) -> Result<Bytes, ApiRejection> {
    let read = move || logs::read(&context.blobs(), StudyId(study), TrialId(trial), after);
    let read = tokio::task::spawn_blocking(read).await;
    let none = || ApiRejection::new(StatusCode::NOT_FOUND, "no logs for this trial on this node");
    Ok(read.map_err(|_| none())?.map_err(|_| none())?.into())
}

/// The logs of all reachable nodes. `?NODE=BYTES` skips what the client already has from a node.
pub(super) async fn from_all_nodes(
    State(context): State<ApiContext>,
    Path((name, trial)): Path<(String, u32)>,
    Query(offsets): Query<BTreeMap<String, u64>>,
) -> Result<Json<Vec<LogPart>>, ApiRejection> {
    let study = study_named(&context, &name)?.0;
    let mut requests = JoinSet::new();
    for listing in context.directory().all() {
        let peers = context.peers().clone();
        let node = listing.member.name;
        let address = listing.member.address;
        let after = offsets.get(&node).copied().unwrap_or_default();
        let path = operations::read_node_log(study, trial).query("after", after).path;
        requests.spawn(async move {
            let response =
                peers.request(&address, Method::GET, &path, Bytes::new(), RESPONSE_TIMEOUT).await;
            let bytes = response.ok()?.body;
            let end = bytes.iter().rposition(|byte| *byte == b'\n').map_or(0, |index| index + 1);
            let text = String::from_utf8_lossy(&bytes[..end]).into_owned();
            Some(LogPart { node, text, after: after + end as u64 })
        });
    }
    let mut parts: Vec<LogPart> = requests.join_all().await.into_iter().flatten().collect();
    parts.sort_by(|a, b| a.node.cmp(&b.node));
    Ok(Json(parts))
}
