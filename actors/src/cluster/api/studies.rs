//! Handlers for studies. They run on the leader. Without a leader, a voter serves some of them from
//! its own history.

use super::super::api_types::{
    BestInfo, CauseInfo, FailureGroup, MirrorInfo, RunningInfo, StudyInfo, StudyPhase, UnitInfo,
};
use super::caller::Caller;
use super::context::ApiContext;
use super::rejection::ApiRejection;
use crate::cluster::api_types::ExcludedNode;
use crate::directory::keys;
use crate::history::History;
use crate::scheduler::{LeaderRequest, ReplicaDeficit};
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::Json;
use std::collections::BTreeMap;
use wallaby_core::cluster::Catalog;
use wallaby_core::cluster::{CatalogEntry, StallCause, StudyId, TransferredBytes, no_quorum_cause};
use wallaby_core::engine::UnitAttempt;
use wallaby_core::ids::{Digest, NodeId, Timestamp};
use wallaby_core::record::{Conclusion, Pause};
use wallaby_core::study::{Baseline, Phase};

type RunningUnits = Vec<(StudyId, UnitAttempt, Timestamp)>;

/// This node's history. Nodes without a journal forward the requests that need it.
pub(super) fn history(context: &ApiContext) -> Result<&History, ApiRejection> {
    let none = || ApiRejection::no_leader("this node has no journal");
    context.voter().map(|voter| &voter.history).ok_or_else(none)
}

pub(super) async fn list(
    State(context): State<ApiContext>,
    caller: Caller,
) -> Result<Json<Vec<StudyInfo>>, ApiRejection> {
    let history = history(&context)?;
    let leader_state = LeaderState::fetch(&context).await;
    let infos = history.read(|catalog| {
        let studies = catalog.studies();
        studies
            .map(|(id, listed)| info(catalog, id, listed, &leader_state, &caller))
            .collect::<Vec<_>>()
    });
    Ok(Json(infos))
}

pub(super) async fn show(
    State(context): State<ApiContext>,
    Path(name): Path<String>,
    caller: Caller,
) -> Result<Json<StudyInfo>, ApiRejection> {
    let history = history(&context)?;
    let leader_state = LeaderState::fetch(&context).await;
    let found = history.read(|catalog| {
        catalog
            .study_by_name(&name)
            .map(|(id, listed)| info(catalog, id, listed, &leader_state, &caller))
    });
    Ok(Json(found.ok_or_else(|| unknown_study(&context, &name))?))
}

/// Loads the records and trials of a study that has ended a while ago.
pub(super) async fn load(context: &ApiContext, study: StudyId) -> Result<(), ApiRejection> {
    let Some(voter) = context.voter() else { return Ok(()) };
    voter
        .history
        .load(study, &voter.journal)
        .await
        .map_err(|error| ApiRejection::no_leader(error.to_string()))
}

/// The error for an unknown study. Without a leader, this node's history may only be stale.
pub(super) fn unknown_study(context: &ApiContext, name: &str) -> ApiRejection {
    if context.is_leader() {
        return ApiRejection::no_study(name);
    }
    ApiRejection::no_leader(format!(
        "the cluster has no leader, and study {name:?} is not known here yet"
    ))
}

/// State that only the leader has in memory. Empty if this node is not the leader.
struct LeaderState {
    running: RunningUnits,
    transferred: BTreeMap<StudyId, TransferredBytes>,
    missing_replicas: Option<BTreeMap<StudyId, ReplicaDeficit>>,
    causes: BTreeMap<StudyId, Vec<StallCause>>,
    slow: BTreeMap<StudyId, Vec<(String, f64)>>,
    /// The cause that stalls all studies, if there is no quorum.
    no_quorum: Option<StallCause>,
    idle: BTreeMap<StudyId, (u32, Vec<String>)>,
    mirror: Option<MirrorInfo>,
    clean_after_millis: Option<u64>,
}

impl LeaderState {
    async fn fetch(context: &ApiContext) -> Self {
        Self {
            running: context.query(LeaderRequest::Running).await.unwrap_or_default(),
            transferred: context.query(LeaderRequest::Traffic).await.unwrap_or_default(),
            missing_replicas: context.query(LeaderRequest::MissingReplicas).await.ok(),
            causes: context.query(LeaderRequest::Causes).await.unwrap_or_default(),
            slow: context.query(LeaderRequest::SlowNodes).await.unwrap_or_default(),
            idle: context.query(LeaderRequest::IdleSlots).await.unwrap_or_default(),
            mirror: super::mirror::info(context),
            clean_after_millis: context
                .leader_listing()
                .and_then(|it| it.number(keys::CLEAN_AFTER)),
            no_quorum: no_quorum_cause(&context.voter_liveness()),
        }
    }
}

/// Why a study is stalled. A lost quorum overrides all other causes.
fn causes(id: StudyId, listed: &CatalogEntry, leader_state: &LeaderState) -> Vec<CauseInfo> {
    if matches!(listed.study.phase, Phase::Ended(_)) {
        return Vec::new();
    }
    let own = leader_state.causes.get(&id).map(Vec::as_slice).unwrap_or_default();
    let causes = leader_state.no_quorum.as_ref().map_or(own, std::slice::from_ref);
    causes.iter().map(CauseInfo::from).collect()
}

/// Whether a study has paused or ended, and its webhook has not been notified yet.
fn is_webhook_pending(listed: &CatalogEntry) -> bool {
    let study = &listed.study;
    let document = || serde_json::from_str::<serde_json::Value>(&study.creation.document);
    let has_new_stop = study.phase != Phase::Running && listed.told < listed.rested;
    has_new_stop && document().is_ok_and(|document| document["run"]["webhook"].is_string())
}

fn excluded(
    catalog: &Catalog,
    id: StudyId,
    listed: &CatalogEntry,
    leader_state: &LeaderState,
) -> Vec<ExcludedNode> {
    let node =
        |node, reason: &str, detail| ExcludedNode { node, reason: reason.to_owned(), detail };
    // A former member has no name.
    let name = |id: NodeId| Some(catalog.members().get(id)?.name.clone());
    let quarantined = listed.study.health.quarantined();
    let quarantined = quarantined
        .filter_map(|(id, error)| Some(node(name(id)?, "quarantined", error.to_owned())));
    let slow = leader_state.slow.get(&id).into_iter().flatten().map(|(name, times)| {
        node(name.clone(), "slow", format!("about {times:.0} times slower than others"))
    });
    quarantined.chain(slow).collect()
}

fn info(
    catalog: &Catalog,
    id: StudyId,
    listed: &CatalogEntry,
    leader_state: &LeaderState,
    caller: &Caller,
) -> StudyInfo {
    let study = &listed.study;
    let cleanable = study.cleanable();
    let clean_after = leader_state.clean_after_millis.filter(|_| !cleanable.is_empty());
    let (phase, cause) = match &study.phase {
        Phase::Running => (StudyPhase::Running, None),
        Phase::Paused(cause) => (StudyPhase::Paused, Some(pause_reason(cause))),
        Phase::Ended(_) if study.gave_up() => {
            (StudyPhase::Ended, Some("its first trials all failed with the same error".to_owned()))
        }
        Phase::Ended(cause) => (StudyPhase::Ended, Some(end_reason(*cause).to_owned())),
    };
    let moved = leader_state.transferred.get(&id).copied().unwrap_or_default();
    let best = study.best();
    let (done, all) = study.progress_units();
    let left = (study.phase == Phase::Running)
        .then(|| study.estimate_time_left(Baseline::default()))
        .flatten();
    let lacking = leader_state.missing_replicas.as_ref().and_then(|lacking| lacking.get(&id));
    let failures = FailureGroup::all_of(study);
    let (idle_slots, idle_reasons) = leader_state.idle.get(&id).cloned().unwrap_or_default();
    StudyInfo {
        id: u64::from(id.0),
        name: study.creation.spec.name.clone(),
        phase,
        cause,
        wanted: listed.wanted.into(),
        causes: causes(id, listed, leader_state),
        priority: listed.priority,
        trials_done: study.trials.iter().filter(|trial| trial.end.is_some()).count() as u64,
        trials_failed: failures.iter().map(|group| group.trials.len() as u64).sum(),
        failures,
        excluded: excluded(catalog, id, listed, leader_state),
        trials_max: study.trials_max(),
        lag_limit: study.lag_limit().filter(|_| !study.creation.spec.reinvests()),
        units_done: study.commits,
        metric: study.creation.spec.objective.metric.clone(),
        best: best.map(|(trial, best)| BestInfo { trial: trial.0, objective: best.value }),
        slots_in_use: leader_state.running.iter().filter(|(study, ..)| *study == id).count() as u32,
        bytes_hopped: moved.hopped,
        bytes_copied: moved.copied,
        data_lacking: lacking.map(|lacking| lacking.copies),
        nodes_lacking: lacking.map(|lacking| lacking.nodes),
        intact_copies: lacking.and_then(|lacking| lacking.intact),
        idle_slots,
        idle_reasons,
        mirror: leader_state.mirror.clone(),
        done: done / all.max(1.0),
        seconds: study.active_millis as f64 / 1000.0,
        seconds_left: left.map(|it| it.seconds),
        seconds_left_range: left.and_then(|it| it.range),
        label: listed.label.clone(),
        untold: is_webhook_pending(listed)
            && !leader_state.running.iter().any(|(study, ..)| *study == id),
        curve: study.best_so_far(),
        created_at: listed.created.0,
        updated_at: Some(listed.updated.0),
        bytes_stored: Some(study.stored_bytes()),
        cleanable: Some((cleanable.len() as u64, cleanable.values().sum())),
        cleaned_at: clean_after.map(|after| listed.updated.0.saturating_add(after)),
        is_foreign: caller.is_not_owner_of(listed),
        records: listed.records,
    }
}

fn pause_reason(cause: &Pause) -> String {
    match cause {
        Pause::Requested => "a user paused it".to_owned(),
        Pause::StorageFull(message)
        | Pause::DataLost(message)
        | Pause::StorageBroken(message)
        | Pause::CodeChanged(message) => message.clone(),
    }
}

fn end_reason(cause: Conclusion) -> &'static str {
    match cause {
        Conclusion::TrialsSpent => "all trials have ended",
        Conclusion::WallClockSpent => "the wall-clock budget is spent",
        Conclusion::ComputeSpent => "the budget of computing time is spent",
        Conclusion::TargetReached => "a trial has reached the target",
        Conclusion::Cancelled => "a user cancelled it",
        Conclusion::Misread => "the output of its program is ambiguous",
    }
}

pub(super) async fn running(
    State(context): State<ApiContext>,
    Path(name): Path<String>,
) -> Result<Json<Vec<RunningInfo>>, ApiRejection> {
    let id = study_named(&context, &name)?;
    let running = context.query(LeaderRequest::Running).await?;
    let of_study = running.into_iter().filter(|(study, ..)| *study == id);
    let mut infos: Vec<RunningInfo> = of_study
        .map(|(_, attempt, since)| RunningInfo {
            slot: attempt.slot,
            node: context.name_of(attempt.slot.node),
            unit: UnitInfo::from(attempt.unit),
            since: since.0,
        })
        .collect();
    infos.sort_by_key(|info| info.slot);
    Ok(Json(infos))
}

pub(super) fn study_named(context: &ApiContext, name: &str) -> Result<StudyId, ApiRejection> {
    let found = history(context)?.read(|catalog| catalog.study_by_name(name).map(|(id, _)| id));
    found.ok_or_else(|| ApiRejection::no_study(name))
}

pub(super) fn read_json<T: serde::de::DeserializeOwned>(body: &[u8]) -> Result<T, ApiRejection> {
    let read = serde_json::from_slice(body);
    read.map_err(|error| {
        ApiRejection::new(StatusCode::BAD_REQUEST, format!("not the JSON expected: {error}"))
    })
}

pub(super) fn read_digest(text: &str) -> Result<Digest, ApiRejection> {
    let bad = || format!("{text:?} is not a digest: expected 64 hexadecimal digits");
    Digest::from_hex(text).ok_or_else(|| ApiRejection::new(StatusCode::BAD_REQUEST, bad()))
}
