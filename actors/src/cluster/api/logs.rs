//! Serves the output of trials' programs. Each node has what was printed on it, and copies of some
//! other nodes' logs.

use super::context::ApiContext;
use super::operations;
use super::rejection::ApiRejection;
use super::studies::{history, read_json, study_named};
use crate::cluster::api_types::LogPart;
use crate::directory::NodeLiveness;
use crate::logs::{LogId, LogOrigin, LogStore};
use crate::mirror::OUTAGE_MAX;
use axum::extract::{Path, Query, State};
use axum::http::{Method, StatusCode};
use axum::response::Json;
use bytes::Bytes;
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::task::{JoinSet, block_in_place, spawn_blocking};
use wallaby_core::cluster::StudyId;
use wallaby_core::ids::{NodeId, TrialId};
use wallaby_core::record::{JournalEntry, Record};

/// How long a node may take to respond.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

/// A position in a log.
#[derive(Deserialize)]
pub(super) struct OffsetQuery {
    /// The byte offset.
    #[serde(default)]
    after: u64,
    /// Selects the copy of this origin's log.
    origin: Option<String>,
}

fn no_log() -> ApiRejection {
    ApiRejection::new(StatusCode::NOT_FOUND, "no logs for this trial on this node")
}

fn log_id(study: u32, trial: u32, origin: Option<&str>) -> Result<LogId, ApiRejection> {
    let invalid = |text| ApiRejection::new(StatusCode::BAD_REQUEST, format!("{text:?} is no node"));
    let origin = origin.map(|text| LogOrigin::parse(text).ok_or_else(|| invalid(text)));
    Ok(LogId { study: StudyId(study), trial: TrialId(trial), origin: origin.transpose()? })
}

/// A log on this node.
pub(super) async fn local(
    State(context): State<ApiContext>,
    Path((study, trial)): Path<(u32, u32)>,
    Query(OffsetQuery { after, origin }): Query<OffsetQuery>,
) -> Result<Bytes, ApiRejection> {
    let log = log_id(study, trial, origin.as_deref())?;
    let read = block_in_place(|| LogStore::beside(&context.blobs()).read(&log, after));
    Ok(read.map_err(|_| no_log())?.into())
}

/// The length of each copy of a trial's logs on this node, by origin.
pub(super) async fn copies(
    State(context): State<ApiContext>,
    Path((study, trial)): Path<(u32, u32)>,
) -> Json<BTreeMap<String, u64>> {
    let store = LogStore::beside(&context.blobs());
    let (study, trial) = (StudyId(study), TrialId(trial));
    let with_length = |origin: LogOrigin| {
        let key = origin.to_string();
        Some((key, store.length(&LogId { study, trial, origin: Some(origin) })?))
    };
    Json(block_in_place(|| store.origins(study).into_iter().filter_map(with_length).collect()))
}

/// Appends to the copy of another node's log, and returns the copy's length.
pub(super) async fn append(
    State(context): State<ApiContext>,
    Path((study, trial, origin)): Path<(u32, u32, String)>,
    Query(OffsetQuery { after, .. }): Query<OffsetQuery>,
    bytes: Bytes,
) -> Result<Json<u64>, ApiRejection> {
    let log = log_id(study, trial, Some(&origin))?;
    // It may already have handed over its own copies. A mirror gets its last update after that.
    let own = context.directory().by_id(context.id());
    let is_kept = context.directory().is_shutting_down() || context.mirror().borrow().is_some();
    if own.is_some_and(|own| own.is_draining()) && !is_kept {
        return Err(ApiRejection::new(StatusCode::CONFLICT, "this node is draining"));
    }
    let length = block_in_place(|| LogStore::beside(&context.blobs()).append(&log, after, &bytes));
    let failed = |error| ApiRejection::new(StatusCode::INSUFFICIENT_STORAGE, format!("{error}"));
    Ok(Json(length.map_err(failed)?))
}

/// Those of the given studies that were deleted.
pub(super) async fn deleted_studies(
    State(context): State<ApiContext>,
    body: Bytes,
) -> Result<Json<Vec<u32>>, ApiRejection> {
    let mut ids: Vec<u32> = read_json(&body)?;
    history(&context)?.read(|catalog| {
        ids.retain(|id| *id < catalog.next_study().0 && catalog.study(StudyId(*id)).is_none());
    });
    Ok(Json(ids))
}

async fn get(context: &ApiContext, address: &str, path: &str) -> Option<Bytes> {
    let peers = context.peers();
    let response = peers.request(address, Method::GET, path, Bytes::new(), RESPONSE_TIMEOUT).await;
    Some(response.ok().filter(|response| response.status.is_success())?.body)
}

/// The complete lines among `bytes`, which start at the offset `after`.
fn complete_lines(node: String, bytes: &[u8], after: u64) -> LogPart {
    let end = bytes.iter().rposition(|byte| *byte == b'\n').map_or(0, |index| index + 1);
    let text = String::from_utf8_lossy(&bytes[..end]).into_owned();
    LogPart { node, text, after: after + end as u64 }
}

/// A trial's logs from all nodes, or from their copies. `?NODE=BYTES` skips what the client already
/// has from a node.
pub(super) async fn from_all_nodes(
    State(context): State<ApiContext>,
    Path((name, trial)): Path<(String, u32)>,
    Query(offsets): Query<BTreeMap<String, u64>>,
) -> Result<Json<Vec<LogPart>>, ApiRejection> {
    let study = study_named(&context, &name)?;
    restore_from_mirror(&context, study, TrialId(trial)).await?;
    let offset_of = |node: &String| offsets.get(node).copied().unwrap_or_default();
    let read = |after| operations::read_node_log(study.0, trial).query("after", after);
    let mut requests = JoinSet::new();
    for listing in
        context.directory().all().into_iter().filter(|it| it.liveness != NodeLiveness::Left)
    {
        let context = context.clone();
        let after = offset_of(&listing.member.name);
        let (own, copies) = (read(after).path, operations::list_log_copies(study.0, trial).path);
        requests.spawn(async move {
            let address = &listing.member.address;
            let (own, copies) =
                tokio::join!(get(&context, address, &own), get(&context, address, &copies));
            let own = own.map(|bytes| complete_lines(listing.member.name.clone(), &bytes, after));
            let copies: Option<BTreeMap<String, u64>> =
                copies.and_then(|body| serde_json::from_slice(&body).ok());
            (listing, own, copies.unwrap_or_default())
        });
    }
    let mut parts = Vec::new();
    let mut found = BTreeSet::new();
    let mut copies = Vec::new();
    for (listing, own, lengths) in requests.join_all().await {
        found.extend(listing.id().filter(|_| own.is_some()));
        parts.extend(own);
        let address = &listing.member.address;
        copies
            .extend(lengths.into_iter().map(|(origin, length)| (length, origin, address.clone())));
    }
    copies.sort();
    for (_, key, address) in copies.into_iter().rev() {
        let origin = LogOrigin::parse(&key).filter(|origin| !found.contains(&origin.node));
        let Some(LogOrigin { node, name }) = origin else { continue };
        let is_taken = parts.iter().any(|part| part.node == name);
        let label = if is_taken { format!("{name} (ID {})", node.0) } else { name };
        let after = offset_of(&label);
        if let Some(bytes) = get(&context, &address, &read(after).query("origin", key).path).await {
            found.insert(node);
            parts.push(complete_lines(label, &bytes, after));
        }
    }
    if parts.is_empty() {
        super::studies::load(&context, study).await?;
        require_reachable(&context, study, TrialId(trial))?;
    }
    parts.sort_by(|a, b| a.node.cmp(&b.node));
    Ok(Json(parts))
}

/// After a restore, the leader downloads the logs in the background. This one is needed now.
async fn restore_from_mirror(
    context: &ApiContext,
    study: StudyId,
    trial: TrialId,
) -> Result<(), ApiRejection> {
    let is_restored = history(context)?.read(|it| !it.members().ancestors().is_empty());
    let access =
        context.mirror_access().filter(|it| is_restored && context.is_leader() && !it.has_logs());
    let Some(access) = access.cloned() else { return Ok(()) };
    let directory = context.directory().clone();
    let restore = spawn_blocking(move || {
        access.restore_logs(&*access.reader.snapshot(|_| false)?, &directory, Some((study, trial)))
    });
    let why = match tokio::time::timeout(OUTAGE_MAX, restore).await {
        Ok(Ok(Ok(()))) => return Ok(()),
        Ok(Ok(Err(error))) => error.to_string(),
        _ => "the store does not respond".to_owned(),
    };
    let error = format!("the output of {trial} has not been restored from the mirror yet: {why}");
    Err(ApiRejection::new(StatusCode::CONFLICT, error))
}

/// Fails if an ended trial's program has run on a node that is now down, with the names of those.
fn require_reachable(
    context: &ApiContext,
    study: StudyId,
    trial: TrialId,
) -> Result<(), ApiRejection> {
    let history = history(context)?;
    let has_ended_program = history.read(|catalog| {
        let study = &catalog.study(study)?.study;
        Some(study.creation.spec.program.is_some() && study.trial(trial)?.end.is_some())
    });
    if has_ended_program != Some(true) {
        return Ok(());
    }
    let node_of = |bytes: &[u8]| match JournalEntry::decode(bytes).ok()?.record {
        Record::UnitCommitted(commit) if commit.unit.trial == trial => Some(commit.slot.node),
        Record::UnitFailed { unit, slot, .. } if unit.trial == trial => Some(slot.node),
        _ => None,
    };
    let entries = history.entries(study, 0, usize::MAX);
    let nodes: BTreeSet<NodeId> =
        block_in_place(|| entries.iter().filter_map(|bytes| node_of(bytes)).collect());
    let is_down = |node: &NodeId| {
        context.directory().by_id(*node).is_none_or(|entry| entry.liveness != NodeLiveness::Alive)
    };
    let down: Vec<String> =
        nodes.into_iter().filter(is_down).map(|id| context.name_of(id)).collect();
    if down.is_empty() {
        return Ok(());
    }
    let error = format!(
        "the output of {trial} is on {}, and no live node has a copy; start that node with its data \
         folder to read it",
        down.join(" and ")
    );
    Err(ApiRejection::new(StatusCode::CONFLICT, error))
}
