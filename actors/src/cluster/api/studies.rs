//! Questions about studies, as the leader answers them; without a leader, a voter answers some of
//! them from its own history.

use super::super::api_types::{
    BestInfo, CauseInfo, Created, FailureGroup, Holder, PlanAnswer, PlanRequest, PriorityBody,
    RunningInfo, StudyInfo, StudyPhase, UnitInfo,
};
use super::answers::Refusal;
use super::asker::Asker;
use super::context::ApiContext;
use crate::cluster::api_types::ExcludedNode;
use crate::cluster::upgrade::upgrade_required;
use crate::exchange::STAMP;
use crate::history::History;
use crate::scheduler::{Found, Lacking, Question, Submitted};
use axum::extract::{Path, Query, State};
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Json, Response};
use bytes::Bytes;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::task::JoinSet;
use wallaby_core::cluster::Catalog;
use wallaby_core::cluster::{
    Cause, Listed, Moved, PRIORITIES, PRIORITY, StudyId, want_of_majority,
};
use wallaby_core::encoding::{Format, decode, encode};
use wallaby_core::engine::{Event, Try};
use wallaby_core::ids::{Digest, Moment, NodeId, Stamp, TrialId};
use wallaby_core::record::{Conclusion, Creation, Pause};
use wallaby_core::record::{DecodeError, Entry};
use wallaby_core::spec::{Budget, Spec, SpecError};
use wallaby_core::study::Phase;
use wallaby_core::value::Config;

/// How long a reader may wait for the next record.
const WAIT_MAX: Duration = Duration::from_secs(30);

/// About how many bytes of records one answer holds.
const RECORDS_BYTES_MAX: usize = 4 << 20;

/// How long a node may take to say whether it has a blob.
const HAS: Duration = Duration::from_secs(5);

type Running = Vec<(StudyId, Try, Moment)>;

/// What this node's journal tells. Requests that need it are passed on by nodes that keep none.
pub(super) fn history(context: &ApiContext) -> Result<&History, Refusal> {
    let none = || Refusal::no_leader("this node has no journal");
    context.voter().map(|voter| &voter.history).ok_or_else(none)
}

pub(super) async fn list(State(context): State<ApiContext>) -> Result<Response, Refusal> {
    let history = history(&context)?;
    let volatile = Volatile::ask(&context).await;
    let infos = history.read(|catalog| {
        let studies = catalog.studies();
        studies.map(|(id, listed)| info(catalog, id, listed, &volatile)).collect::<Vec<_>>()
    });
    Ok(Json(infos).into_response())
}

pub(super) async fn show(
    State(context): State<ApiContext>,
    Path(name): Path<String>,
) -> Result<Response, Refusal> {
    let history = history(&context)?;
    let volatile = Volatile::ask(&context).await;
    let found = history.read(|catalog| {
        catalog.named(&name).map(|(id, listed)| info(catalog, id, listed, &volatile))
    });
    Ok(Json(found.ok_or_else(|| unknown(&context, &name))?).into_response())
}

/// A study that this node does not know. Without a leader it may only not know it yet.
fn unknown(context: &ApiContext, name: &str) -> Refusal {
    if context.leads() {
        return Refusal::no_study(name);
    }
    Refusal::no_leader(format!(
        "the cluster has no leader, and study {name:?} is not known here yet"
    ))
}

/// What only a leader knows; nothing if there is none here.
struct Volatile {
    running: Running,
    moved: BTreeMap<StudyId, Moved>,
    lacking: Option<BTreeMap<StudyId, Lacking>>,
    causes: BTreeMap<StudyId, Vec<Cause>>,
    slow: BTreeMap<StudyId, Vec<(String, f64)>>,
    /// Why no study at all gets any further.
    of_all: Option<Cause>,
}

impl Volatile {
    async fn ask(context: &ApiContext) -> Self {
        Self {
            running: context.ask(Question::Running).await.unwrap_or_default(),
            moved: context.ask(Question::Traffic).await.unwrap_or_default(),
            lacking: context.ask(Question::Lacking).await.ok(),
            causes: context.ask(Question::Causes).await.unwrap_or_default(),
            slow: context.ask(Question::SlowNodes).await.unwrap_or_default(),
            of_all: want_of_majority(&context.voters_heard()),
        }
    }
}

/// What a study waits for. Without a majority nothing else matters.
fn causes(id: StudyId, listed: &Listed, volatile: &Volatile) -> Vec<CauseInfo> {
    if matches!(listed.study.phase, Phase::Ended(_)) {
        return Vec::new();
    }
    let own = volatile.causes.get(&id).map(Vec::as_slice).unwrap_or_default();
    let causes = volatile.of_all.as_ref().map_or(own, std::slice::from_ref);
    causes.iter().map(CauseInfo::from).collect()
}

/// Whether an address wants to hear that a study has come to rest, and has not heard of it.
fn untold(listed: &Listed) -> bool {
    let study = &listed.study;
    let document = || serde_json::from_str::<serde_json::Value>(&study.creation.document);
    let rests = study.phase != Phase::Running && listed.told < listed.rested;
    rests && document().is_ok_and(|document| document["run"]["webhook"].is_string())
}

fn excluded(
    catalog: &Catalog,
    id: StudyId,
    listed: &Listed,
    volatile: &Volatile,
) -> Vec<ExcludedNode> {
    let node =
        |node, reason: &str, detail| ExcludedNode { node, reason: reason.to_owned(), detail };
    // A node that is no member any more has no name.
    let name = |id: NodeId| Some(catalog.members().named(id)?.name.clone());
    let quarantined = listed.study.health.quarantined();
    let quarantined = quarantined
        .filter_map(|(id, error)| Some(node(name(id)?, "quarantined", error.to_owned())));
    let slow = volatile.slow.get(&id).into_iter().flatten().map(|(name, times)| {
        node(name.clone(), "slow", format!("about {times:.0} times slower than others"))
    });
    quarantined.chain(slow).collect()
}

fn info(catalog: &Catalog, id: StudyId, listed: &Listed, volatile: &Volatile) -> StudyInfo {
    let study = &listed.study;
    let (phase, cause) = match &study.phase {
        Phase::Running => (StudyPhase::Running, None),
        Phase::Paused(cause) => (StudyPhase::Paused, Some(pause_words(cause))),
        Phase::Ended(_) if study.gave_up() => {
            (StudyPhase::Ended, Some("its first trials all failed with the same error".to_owned()))
        }
        Phase::Ended(cause) => (StudyPhase::Ended, Some(end_words(*cause).to_owned())),
    };
    let moved = volatile.moved.get(&id).copied().unwrap_or_default();
    let (best, (done, all)) = (study.best(), study.extent());
    let lacking = volatile.lacking.as_ref().and_then(|lacking| lacking.get(&id));
    let failures = FailureGroup::all_of(study);
    StudyInfo {
        id: u64::from(id.0),
        name: study.creation.spec.name.clone(),
        phase,
        cause,
        wanted: listed.wanted.into(),
        causes: causes(id, listed, volatile),
        priority: listed.priority,
        trials_done: study.trials.iter().filter(|trial| trial.end.is_some()).count() as u64,
        trials_failed: failures.iter().map(|group| group.trials.len() as u64).sum(),
        failures,
        excluded: excluded(catalog, id, listed, volatile),
        trials_max: study.trials_max(),
        lag_limit: study.lag_limit(),
        units_done: study.commits,
        metric: study.creation.spec.objective.metric.clone(),
        best: best.map(|(trial, best)| BestInfo { trial: trial.0, objective: best.value }),
        slots_in_use: volatile.running.iter().filter(|(study, ..)| *study == id).count() as u32,
        bytes_hopped: moved.hopped,
        bytes_copied: moved.copied,
        data_lacking: lacking.map(|lacking| lacking.copies),
        nodes_lacking: lacking.map(|lacking| lacking.nodes),
        done: done / all.max(1.0),
        seconds: study.active_millis as f64 / 1000.0,
        label: listed.label.clone(),
        untold: untold(listed) && !volatile.running.iter().any(|(study, ..)| *study == id),
        curve: study.best_so_far(),
        created_at: listed.created.0,
        records: listed.records,
    }
}

fn pause_words(cause: &Pause) -> String {
    match cause {
        Pause::Requested => "a user paused it".to_owned(),
        Pause::StorageFull(words)
        | Pause::DataLost(words)
        | Pause::StorageBroken(words)
        | Pause::CodeChanged(words) => words.clone(),
    }
}

fn end_words(cause: Conclusion) -> &'static str {
    match cause {
        Conclusion::TrialsSpent => "all trials have ended",
        Conclusion::WallClockSpent => "the wall-clock budget is spent",
        Conclusion::ComputeSpent => "the budget of computing time is spent",
        Conclusion::TargetReached => "a trial has reached the target",
        Conclusion::Cancelled => "a user cancelled it",
        Conclusion::Misread => "the output of its program is ambiguous",
    }
}

/// What a reader of records asks for.
#[derive(Deserialize)]
pub(super) struct Reading {
    #[serde(default)]
    from: u64,
    #[serde(default)]
    wait: u64,
    /// The newest record format that it reads. In the query, because proxies drop headers.
    #[serde(default)]
    format: u16,
}

impl Reading {
    /// An entry of the history in the reader's format.
    fn convert(&self, entry: &[u8]) -> Vec<u8> {
        match Format::at_most(self.format) {
            Format::NEWEST => entry.to_vec(),
            older => encode(&Entry::decode(entry).expect("the history encoded it"), older),
        }
    }
}

pub(super) async fn records(
    State(context): State<ApiContext>,
    Path(name): Path<String>,
    Query(reading): Query<Reading>,
) -> Result<Response, Refusal> {
    let wait = Duration::from_millis(reading.wait).min(WAIT_MAX);
    let history = history(&context)?;
    let id = history.read(|catalog| catalog.named(&name).map(|(id, _)| id));
    let id = id.ok_or_else(|| unknown(&context, &name))?;
    let mut folded = history.folded();
    let deadline = tokio::time::Instant::now() + wait;
    let entries = loop {
        folded.borrow_and_update();
        let entries = history.entries(id, reading.from, RECORDS_BYTES_MAX);
        let over = tokio::time::timeout_at(deadline, folded.changed());
        if !entries.is_empty() || !matches!(over.await, Ok(Ok(()))) {
            break entries;
        }
    };
    let entries: Vec<Vec<u8>> = entries.iter().map(|entry| reading.convert(entry)).collect();
    let body = postcard::to_stdvec(&entries).expect("bytes have a binary form");
    Ok(body.into_response())
}

pub(super) async fn creation(
    State(context): State<ApiContext>,
    Path(id): Path<u32>,
    Query(reading): Query<Reading>,
) -> Result<Response, Refusal> {
    let none = || Refusal::new(StatusCode::NOT_FOUND, "this node does not know the study");
    let voter = context.voter().ok_or_else(none)?;
    let first = voter.history.entries(StudyId(id), 0, 1).into_iter().next().ok_or_else(none)?;
    Ok(reading.convert(&first).into_response())
}

pub(super) async fn running(
    State(context): State<ApiContext>,
    Path(name): Path<String>,
) -> Result<Response, Refusal> {
    let id = study_named(&context, &name)?;
    let running = context.ask(Question::Running).await?;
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
    Ok(Json(infos).into_response())
}

pub(super) async fn command(
    State(context): State<ApiContext>,
    Path((name, command)): Path<(String, String)>,
    asker: Asker,
) -> Result<Response, Refusal> {
    let event = match command.as_str() {
        "pause" => Event::PauseRequested,
        "resume" => Event::ResumeRequested,
        "cancel" => Event::CancelRequested,
        _ => {
            let error = format!("{command:?} is not a command, expected pause, resume or cancel");
            return Err(Refusal::new(StatusCode::NOT_FOUND, error));
        }
    };
    let study = study_named(&context, &name)?;
    let expected = format!("study {name:?} has ended, expected one that is running");
    tell(&context, study, event, asker, expected).await
}

/// Tells a study something; `expected` says what is wrong if it is over.
async fn tell(
    context: &ApiContext,
    study: StudyId,
    event: Event,
    asker: Asker,
    expected: String,
) -> Result<Response, Refusal> {
    let event = |answer| asker.asks(Question::Tell { study, event: event.clone(), answer });
    if context.change(event).await? {
        return Ok(StatusCode::NO_CONTENT.into_response());
    }
    Err(Refusal::new(StatusCode::CONFLICT, expected))
}

/// Makes a change count once, however often it is sent.
#[derive(Deserialize)]
pub(super) struct Idempotency {
    key: Option<String>,
}

impl Idempotency {
    fn key(&self) -> Result<Option<Digest>, Refusal> {
        self.key.as_deref().map(read_digest).transpose()
    }
}

pub(super) async fn extend(
    State(context): State<ApiContext>,
    Path(name): Path<String>,
    Query(once): Query<Idempotency>,
    asker: Asker,
    body: Bytes,
) -> Result<Response, Refusal> {
    let budget: Budget = read_json(&body)?;
    if budget.trial_timeout_seconds.is_some() {
        require_format_3(&context, "budget.trial_timeout")?;
    }
    if budget.lag.is_some() {
        require_format_3(&context, "a change of search.lag")?;
    }
    let study = study_named(&context, &name)?;
    let spec = history(&context)?
        .read(|catalog| Some(catalog.study(study)?.study.creation.spec.clone()))
        .ok_or_else(|| Refusal::no_study(&name))?;
    let refused = |error: SpecError| Refusal::new(StatusCode::BAD_REQUEST, error.to_string());
    Spec { budget, ..spec }.check().map_err(refused)?;
    tell(&context, study, Event::BudgetWanted(budget).once(once.key()?), asker, cancelled(&name))
        .await
}

pub(super) async fn enqueue(
    State(context): State<ApiContext>,
    Path(name): Path<String>,
    Query(once): Query<Idempotency>,
    asker: Asker,
    body: Bytes,
) -> Result<Response, Refusal> {
    let refused = |error: DecodeError| {
        let error = format!("{error}, expected a configuration");
        Refusal::new(StatusCode::BAD_REQUEST, error)
    };
    let config: Config = decode(&body).map_err(refused)?;
    let study = study_named(&context, &name)?;
    tell(&context, study, Event::ConfigWanted(config).once(once.key()?), asker, cancelled(&name))
        .await
}

pub(super) async fn retry(
    State(context): State<ApiContext>,
    Path(name): Path<String>,
    asker: Asker,
    body: Bytes,
) -> Result<Response, Refusal> {
    let trials: Vec<TrialId> = read_json(&body)?;
    require_format_3(&context, "retry")?;
    let study = study_named(&context, &name)?;
    tell(&context, study, Event::RetryWanted(trials), asker, cancelled(&name)).await
}

/// During a rolling upgrade the journal is written in format 2, which would drop these features.
fn require_format_3(context: &ApiContext, feature: &str) -> Result<(), Refusal> {
    if context.directory().record_format() >= Format::V3 {
        return Ok(());
    }
    let error = upgrade_required(feature, 2, &context.directory().outdated());
    Err(Refusal::new(StatusCode::CONFLICT, error))
}

fn cancelled(name: &str) -> String {
    format!("study {name:?} was cancelled, expected one that can be resumed")
}

pub(super) async fn remove(
    State(context): State<ApiContext>,
    Path(name): Path<String>,
    asker: Asker,
) -> Result<Response, Refusal> {
    let study = study_named(&context, &name)?;
    if context.change(|answer| asker.asks(Question::Remove { study, answer })).await? {
        return Ok(StatusCode::NO_CONTENT.into_response());
    }
    let error = format!("study {name:?} is running: cancel it first");
    Err(Refusal::new(StatusCode::CONFLICT, error))
}

pub(super) async fn prioritise(
    State(context): State<ApiContext>,
    Path(name): Path<String>,
    asker: Asker,
    body: Bytes,
) -> Result<Response, Refusal> {
    let asked: PriorityBody = read_json(&body)?;
    let priority = checked_priority(asked.priority)?;
    let study = study_named(&context, &name)?;
    let question = |answer| asker.asks(Question::Prioritise { study, priority, answer });
    context.change(question).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

fn checked_priority(priority: u32) -> Result<u32, Refusal> {
    if PRIORITIES.contains(&priority) {
        return Ok(priority);
    }
    let (first, last) = (PRIORITIES.start(), PRIORITIES.end());
    let error = format!("priority = {priority}: expected {first} to {last}");
    Err(Refusal::new(StatusCode::BAD_REQUEST, error))
}

pub(super) async fn plan(
    State(context): State<ApiContext>,
    body: Bytes,
) -> Result<Response, Refusal> {
    let request: PlanRequest = read_json(&body)?;
    let mut blobs = Vec::with_capacity(request.blobs.len());
    for blob in &request.blobs {
        blobs.push((read_digest(&blob.digest)?, blob.bytes));
    }
    let fingerprint = read_digest(&request.fingerprint)?;
    let study = history(&context)?.read(|catalog| {
        let (_, listed) = catalog.named(&request.name)?;
        Some(listed.study.creation.fingerprint)
    });
    if study.is_some_and(|known| known != fingerprint) {
        return Err(name_taken(&request.name));
    }
    let planned = context.ask(|answer| Question::Plan { blobs, answer }).await?;
    let holder = |id: &NodeId| {
        let listing = context.directory().numbered(*id)?;
        Some(Holder { name: listing.member.name, api: listing.member.address })
    };
    let holders: Vec<Vec<Holder>> =
        planned.placement.iter().map(|nodes| nodes.iter().filter_map(holder).collect()).collect();
    if holders.iter().any(Vec::is_empty) {
        let error = "no node has disk space for all the data: free some space, or add a node";
        return Err(Refusal::new(StatusCode::INSUFFICIENT_STORAGE, error));
    }
    let missing = planned.held.iter().map(Vec::is_empty).collect();
    let study = study.map(|_| request.name);
    Ok(Json(PlanAnswer { study, holders, missing }).into_response())
}

/// How a study is submitted.
#[derive(Deserialize)]
pub(super) struct Submission {
    name: Option<String>,
    priority: Option<u32>,
}

pub(super) async fn submit(
    State(context): State<ApiContext>,
    Query(submission): Query<Submission>,
    asker: Asker,
    body: Bytes,
) -> Result<Response, Refusal> {
    let bad = |error: String| Refusal::new(StatusCode::BAD_REQUEST, error);
    let mut creation: Creation =
        decode(&body).map_err(|error| bad(format!("not a study: {error}")))?;
    if let Some(name) = submission.name {
        creation.spec.name = name;
    }
    let name = creation.spec.name.clone();
    // Before it is recorded: what no leader can run would end every leader after this one too.
    creation.check().map_err(|error| bad(format!("not a study that can be run: {error}")))?;
    let spec = &creation.spec;
    if spec.keep.is_some() || spec.budget.trial_timeout_seconds.is_some() {
        require_format_3(
            &context,
            "a study with a program, objective.epoch, objective.keep or budget.trial_timeout",
        )?;
    }
    let priority = checked_priority(submission.priority.unwrap_or(PRIORITY))?;
    let held = find_data(&context, &creation).await?;
    let creation = Box::new(creation);
    let question = |answer| asker.asks(Question::Submit { creation, priority, held, answer });
    let (status, id) = match context.change(question).await? {
        Submitted::Begun(id) => (StatusCode::CREATED, id),
        Submitted::Known(id) => (StatusCode::OK, id),
        Submitted::NameTaken => return Err(name_taken(&name)),
        Submitted::DataMissing(blobs) => {
            let error = format!("{blobs} partitions of {name:?} are on no node: send them first");
            return Err(Refusal::new(StatusCode::CONFLICT, error));
        }
    };
    Ok((status, Json(Created { name, id: u64::from(id.0) })).into_response())
}

/// Where the data of a study lies that its submitter has sent.
async fn find_data(context: &ApiContext, creation: &Creation) -> Result<Vec<Found>, Refusal> {
    let blobs: Vec<(Digest, u64)> =
        creation.manifest.blobs().map(|blob| (blob.digest, blob.bytes)).collect();
    let digests: Vec<Digest> = blobs.iter().map(|(digest, _)| *digest).collect();
    let planned = context.ask(|answer| Question::Plan { blobs, answer }).await?;
    if creation.manifest.is_in_place() {
        return Ok(super::shards::find_all(context, digests.into_iter().collect()).await);
    }
    let all: Vec<NodeId> = context.directory().all().iter().filter_map(|l| l.id()).collect();
    let mut asking = JoinSet::new();
    for ((digest, holders), held) in digests.iter().zip(planned.placement).zip(planned.held) {
        if held.is_empty() {
            let others = all.iter().filter(|id| !holders.contains(id)).copied();
            let nodes = holders.iter().copied().chain(others).collect();
            asking.spawn(find_blob(context.clone(), *digest, nodes));
        }
    }
    let found = asking.join_all().await;
    Ok(found.into_iter().flatten().collect())
}

/// The first of these nodes that has a blob.
async fn find_blob(context: ApiContext, digest: Digest, nodes: Vec<NodeId>) -> Option<Found> {
    for node in nodes {
        let Some(listing) = context.directory().numbered(node) else { continue };
        let path = format!("/v1/blobs/{digest}");
        let (address, nothing) = (&listing.member.address, Bytes::new());
        let asked = context.peers().request(address, Method::HEAD, &path, nothing, HAS);
        if let Ok(answer) = asked.await {
            let stamp = answer.headers.get(STAMP).and_then(|stamp| stamp.to_str().ok());
            let stamp = stamp.and_then(|stamp| stamp.parse().ok()).unwrap_or_default();
            return Some((node, digest, Stamp(stamp)));
        }
    }
    None
}

fn name_taken(name: &str) -> Refusal {
    let error = format!(
        "a different study named {name:?} exists: its study file, its seed, its code or its data differs; choose \
         another name with --name"
    );
    Refusal::new(StatusCode::CONFLICT, error)
}

pub(super) fn study_named(context: &ApiContext, name: &str) -> Result<StudyId, Refusal> {
    let found = history(context)?.read(|catalog| catalog.named(name).map(|(id, _)| id));
    found.ok_or_else(|| Refusal::no_study(name))
}

pub(super) fn read_json<T: serde::de::DeserializeOwned>(body: &[u8]) -> Result<T, Refusal> {
    let read = serde_json::from_slice(body);
    read.map_err(|error| {
        Refusal::new(StatusCode::BAD_REQUEST, format!("not the JSON expected: {error}"))
    })
}

fn read_digest(text: &str) -> Result<Digest, Refusal> {
    let bad = || format!("{text:?} is not a digest: expected 64 hexadecimal digits");
    Digest::from_hex(text).ok_or_else(|| Refusal::new(StatusCode::BAD_REQUEST, bad()))
}
