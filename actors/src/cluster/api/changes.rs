//! Requests that change an existing study. The leader handles them.

use super::super::api_types::PriorityBody;
use super::answers::Refusal;
use super::asker::Asker;
use super::binding::JsonBody;
use super::context::ApiContext;
use super::operations::{self, Request};
use super::studies::{history, read_digest, study_named};
use crate::cluster::upgrade::upgrade_required;
use crate::scheduler::Question;
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use bytes::Bytes;
use serde::Deserialize;
use wallaby_core::cluster::{PRIORITIES, StudyId};
use wallaby_core::encoding::{Format, decode};
use wallaby_core::engine::Event;
use wallaby_core::ids::{Digest, TrialId};
use wallaby_core::record::DecodeError;
use wallaby_core::spec::{Budget, Spec, SpecError};
use wallaby_core::value::Config;

/// The request whose handler below passes `event` to the study. `None` if users cannot send it.
pub fn event_request<'a>(study: &str, event: &'a Event) -> Option<Request<'a, ()>> {
    Some(match event {
        Event::Once(key, event) => event_request(study, event)?.query("key", key),
        Event::PauseRequested => operations::pause_study(study),
        Event::ResumeRequested => operations::resume_study(study),
        Event::CancelRequested => operations::cancel_study(study),
        Event::BudgetWanted(budget) => operations::set_budget(study, budget),
        Event::ConfigWanted(config) => operations::enqueue_trial(study, config),
        Event::RetryWanted(trials) => operations::retry_trials(study, trials),
        _ => return None,
    })
}

pub(super) async fn pause(
    State(context): State<ApiContext>,
    Path(name): Path<String>,
    asker: Asker,
) -> Result<StatusCode, Refusal> {
    change_phase(&context, &name, Event::PauseRequested, asker).await
}

pub(super) async fn resume(
    State(context): State<ApiContext>,
    Path(name): Path<String>,
    asker: Asker,
) -> Result<StatusCode, Refusal> {
    change_phase(&context, &name, Event::ResumeRequested, asker).await
}

pub(super) async fn cancel(
    State(context): State<ApiContext>,
    Path(name): Path<String>,
    asker: Asker,
) -> Result<StatusCode, Refusal> {
    change_phase(&context, &name, Event::CancelRequested, asker).await
}

pub(super) async fn unknown_command(Path((_, command)): Path<(String, String)>) -> Refusal {
    let error = format!("{command:?} is not a command, expected pause, resume or cancel");
    Refusal::new(StatusCode::NOT_FOUND, error)
}

async fn change_phase(
    context: &ApiContext,
    name: &str,
    event: Event,
    asker: Asker,
) -> Result<StatusCode, Refusal> {
    let study = study_named(context, name)?;
    let expected = format!("study {name:?} has ended, expected one that is running");
    tell(context, study, event, asker, expected).await
}

/// Sends an event to a study. `expected` is the error message if the study cannot accept it.
async fn tell(
    context: &ApiContext,
    study: StudyId,
    event: Event,
    asker: Asker,
    expected: String,
) -> Result<StatusCode, Refusal> {
    let event = |answer| asker.asks(Question::Tell { study, event: event.clone(), answer });
    if context.change(event).await? {
        return Ok(StatusCode::NO_CONTENT);
    }
    Err(Refusal::new(StatusCode::CONFLICT, expected))
}

/// An idempotency key, so that a repeated request is applied only once.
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
    JsonBody(budget): JsonBody<Budget>,
) -> Result<StatusCode, Refusal> {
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
) -> Result<StatusCode, Refusal> {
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
    JsonBody(trials): JsonBody<Vec<TrialId>>,
) -> Result<StatusCode, Refusal> {
    require_format_3(&context, "retry")?;
    let study = study_named(&context, &name)?;
    tell(&context, study, Event::RetryWanted(trials), asker, cancelled(&name)).await
}

/// During a rolling upgrade the journal is written in format 2, which would drop these features.
pub(super) fn require_format_3(context: &ApiContext, feature: &str) -> Result<(), Refusal> {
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
) -> Result<StatusCode, Refusal> {
    let study = study_named(&context, &name)?;
    if context.change(|answer| asker.asks(Question::Remove { study, answer })).await? {
        return Ok(StatusCode::NO_CONTENT);
    }
    let error = format!("study {name:?} is running: cancel it first");
    Err(Refusal::new(StatusCode::CONFLICT, error))
}

pub(super) async fn prioritise(
    State(context): State<ApiContext>,
    Path(name): Path<String>,
    asker: Asker,
    JsonBody(asked): JsonBody<PriorityBody>,
) -> Result<StatusCode, Refusal> {
    let priority = checked_priority(asked.priority)?;
    let study = study_named(&context, &name)?;
    let question = |answer| asker.asks(Question::Prioritise { study, priority, answer });
    context.change(question).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(super) fn checked_priority(priority: u32) -> Result<u32, Refusal> {
    if PRIORITIES.contains(&priority) {
        return Ok(priority);
    }
    let first = PRIORITIES.start();
    let last = PRIORITIES.end();
    let error = format!("priority = {priority}: expected {first} to {last}");
    Err(Refusal::new(StatusCode::BAD_REQUEST, error))
}
