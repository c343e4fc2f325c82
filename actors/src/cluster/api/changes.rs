//! Requests that change an existing study. The leader handles them.

use super::super::api_types::PriorityBody;
use super::binding::JsonBody;
use super::caller::Caller;
use super::context::ApiContext;
use super::operations::{self, Request};
use super::rejection::ApiRejection;
use super::studies::{history, read_digest};
use crate::scheduler::LeaderRequest;
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use bytes::Bytes;
use serde::Deserialize;
use wallaby_core::cluster::{PRIORITIES, StudyId};
use wallaby_core::encoding::decode;
use wallaby_core::engine::Event;
use wallaby_core::ids::{Digest, TrialId};
use wallaby_core::record::DecodeError;
use wallaby_core::spec::{Budget, Spec, SpecError};
use wallaby_core::study::Study;
use wallaby_core::value::Config;

/// The request whose handler below passes `event` to the study. `None` if users cannot send it.
pub fn event_request(study: &str, event: &Event) -> Option<Request<()>> {
    Some(match event {
        Event::Once(key, event) => event_request(study, event)?.query("key", key),
        Event::PauseRequested => operations::pause_study(study),
        Event::ResumeRequested => operations::resume_study(study),
        Event::CancelRequested => operations::cancel_study(study),
        Event::BudgetRequested(budget) => operations::set_budget(study, budget),
        Event::ConfigRequested(config) => operations::enqueue_trial(study, config),
        Event::RetryRequested(trials) => operations::retry_trials(study, trials),
        Event::SteeringRequested(..) => operations::steer_trial(study, event),
        _ => return None,
    })
}

pub(super) async fn pause(
    State(context): State<ApiContext>,
    Path(name): Path<String>,
    caller: Caller,
) -> Result<StatusCode, ApiRejection> {
    change_phase(&context, &name, Event::PauseRequested, caller).await
}

pub(super) async fn resume(
    State(context): State<ApiContext>,
    Path(name): Path<String>,
    caller: Caller,
) -> Result<StatusCode, ApiRejection> {
    change_phase(&context, &name, Event::ResumeRequested, caller).await
}

pub(super) async fn cancel(
    State(context): State<ApiContext>,
    Path(name): Path<String>,
    caller: Caller,
) -> Result<StatusCode, ApiRejection> {
    change_phase(&context, &name, Event::CancelRequested, caller).await
}

pub(super) async fn unknown_command(Path((_, command)): Path<(String, String)>) -> ApiRejection {
    let error = format!("{command:?} is not a command, expected pause, resume or cancel");
    ApiRejection::new(StatusCode::NOT_FOUND, error)
}

async fn change_phase(
    context: &ApiContext,
    name: &str,
    event: Event,
    caller: Caller,
) -> Result<StatusCode, ApiRejection> {
    let study = caller.study_to_change(context, name)?;
    let expected = format!("study {name:?} has ended, expected one that is running");
    send_event(context, study, event, caller, expected).await
}

/// Sends an event to a study. `conflict_message` is the error message if the study cannot accept it.
async fn send_event(
    context: &ApiContext,
    study: StudyId,
    event: Event,
    caller: Caller,
    conflict_message: String,
) -> Result<StatusCode, ApiRejection> {
    let event =
        |reply| caller.attribute(LeaderRequest::Control { study, event: event.clone(), reply });
    if context.mutate(event).await? {
        return Ok(StatusCode::NO_CONTENT);
    }
    Err(ApiRejection::new(StatusCode::CONFLICT, conflict_message))
}

/// An idempotency key, so that a repeated request is applied only once.
#[derive(Deserialize)]
pub(super) struct Idempotency {
    key: Option<String>,
}

impl Idempotency {
    fn key(&self) -> Result<Option<Digest>, ApiRejection> {
        self.key.as_deref().map(read_digest).transpose()
    }
}

pub(super) async fn extend(
    State(context): State<ApiContext>,
    Path(name): Path<String>,
    Query(idempotency): Query<Idempotency>,
    caller: Caller,
    JsonBody(budget): JsonBody<Budget>,
) -> Result<StatusCode, ApiRejection> {
    let study = caller.study_to_change(&context, &name)?;
    let spec = history(&context)?
        .read(|catalog| Some(catalog.study(study)?.study.creation.spec.clone()))
        .ok_or_else(|| ApiRejection::no_study(&name))?;
    let reject = |error: SpecError| ApiRejection::new(StatusCode::BAD_REQUEST, error.to_string());
    Spec { budget, ..spec }.check().map_err(reject)?;
    send_event(
        &context,
        study,
        Event::BudgetRequested(budget).once(idempotency.key()?),
        caller,
        cancelled(&name),
    )
    .await
}

pub(super) async fn enqueue(
    State(context): State<ApiContext>,
    Path(name): Path<String>,
    Query(idempotency): Query<Idempotency>,
    caller: Caller,
    body: Bytes,
) -> Result<StatusCode, ApiRejection> {
    let reject = |error: DecodeError| {
        let error = format!("{error}, expected a configuration");
        ApiRejection::new(StatusCode::BAD_REQUEST, error)
    };
    let config: Config = decode(&body).map_err(reject)?;
    let study = caller.study_to_change(&context, &name)?;
    send_event(
        &context,
        study,
        Event::ConfigRequested(config).once(idempotency.key()?),
        caller,
        cancelled(&name),
    )
    .await
}

pub(super) async fn retry(
    State(context): State<ApiContext>,
    Path(name): Path<String>,
    caller: Caller,
    JsonBody(trials): JsonBody<Vec<TrialId>>,
) -> Result<StatusCode, ApiRejection> {
    let study = caller.study_to_change(&context, &name)?;
    send_event(&context, study, Event::RetryRequested(trials), caller, cancelled(&name)).await
}

pub(super) async fn steer(
    State(context): State<ApiContext>,
    Path(name): Path<String>,
    Query(idempotency): Query<Idempotency>,
    caller: Caller,
    body: Bytes,
) -> Result<StatusCode, ApiRejection> {
    let Ok(Event::SteeringRequested(trial, steering)) = decode(&body) else {
        let error = "expected a request to steer a trial".to_owned();
        return Err(ApiRejection::new(StatusCode::BAD_REQUEST, error));
    };
    let key = idempotency.key()?;
    let id = caller.study_to_change(&context, &name)?;
    super::studies::load(&context, id).await?;
    let check = |study: &Study| match key {
        Some(key) if study.idempotency_keys.contains(&key) => None,
        _ => Some(study.check_steering(trial, &steering)),
    };
    let checked = history(&context)?
        .read(|catalog| Some(check(&catalog.study(id)?.study)))
        .ok_or_else(|| ApiRejection::no_study(&name))?;
    let Some(checked) = checked else { return Ok(StatusCode::NO_CONTENT) };
    checked.map_err(|error| ApiRejection::new(StatusCode::CONFLICT, error))?;
    let event = Event::SteeringRequested(trial, steering).once(key);
    send_event(&context, id, event, caller, format!("study {name:?} has ended")).await
}

fn cancelled(name: &str) -> String {
    format!("study {name:?} was cancelled, expected one that can be resumed")
}

pub(super) async fn remove(
    State(context): State<ApiContext>,
    Path(name): Path<String>,
    caller: Caller,
) -> Result<StatusCode, ApiRejection> {
    let study = caller.study_to_change(&context, &name)?;
    if context.mutate(|reply| caller.attribute(LeaderRequest::Remove { study, reply })).await? {
        return Ok(StatusCode::NO_CONTENT);
    }
    let error = format!("study {name:?} is running: cancel it first");
    Err(ApiRejection::new(StatusCode::CONFLICT, error))
}

pub(super) async fn clean(
    State(context): State<ApiContext>,
    Path(name): Path<String>,
    caller: Caller,
) -> Result<StatusCode, ApiRejection> {
    let study = caller.study_to_change(&context, &name)?;
    if context.mutate(|reply| caller.attribute(LeaderRequest::Clean { study, reply })).await? {
        return Ok(StatusCode::NO_CONTENT);
    }
    Err(ApiRejection::new(StatusCode::CONFLICT, format!("study {name:?} has not ended")))
}

pub(super) async fn prioritise(
    State(context): State<ApiContext>,
    Path(name): Path<String>,
    caller: Caller,
    JsonBody(request): JsonBody<PriorityBody>,
) -> Result<StatusCode, ApiRejection> {
    let priority = checked_priority(request.priority)?;
    let study = caller.study_to_change(&context, &name)?;
    let request = |reply| caller.attribute(LeaderRequest::Prioritise { study, priority, reply });
    context.mutate(request).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(super) fn checked_priority(priority: u32) -> Result<u32, ApiRejection> {
    if PRIORITIES.contains(&priority) {
        return Ok(priority);
    }
    let first = PRIORITIES.start();
    let last = PRIORITIES.end();
    let error = format!("priority = {priority}: expected {first} to {last}");
    Err(ApiRejection::new(StatusCode::BAD_REQUEST, error))
}
