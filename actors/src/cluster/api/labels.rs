//! Handlers for study labels and webhook notifications.

use super::super::api_types::WebhookNotification;
use super::binding::JsonBody;
use super::caller::Caller;
use super::context::ApiContext;
use super::rejection::ApiRejection;
use super::studies::study_named;
use crate::scheduler::LeaderRequest;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use wallaby_core::cluster::label::{LABEL_CHARS_MAX, LabelChange};

/// The maximum length of a webhook error in the event log.
const ERROR_CHARS_MAX: usize = 200;

pub(super) async fn label(
    State(context): State<ApiContext>,
    Path(name): Path<String>,
    caller: Caller,
    JsonBody(change): JsonBody<LabelChange>,
) -> Result<StatusCode, ApiRejection> {
    let study = caller.study_to_change(&context, &name)?;
    let request = |reply| caller.attribute(LeaderRequest::Label { study, change, reply });
    match context.mutate(request).await? {
        true => Ok(StatusCode::NO_CONTENT),
        false => {
            let error =
                format!("all notes and tags: expected at most {LABEL_CHARS_MAX} characters");
            Err(ApiRejection::new(StatusCode::BAD_REQUEST, error))
        }
    }
}

pub(super) async fn record_notification(
    State(context): State<ApiContext>,
    Path(name): Path<String>,
    JsonBody(mut notification): JsonBody<WebhookNotification>,
) -> Result<StatusCode, ApiRejection> {
    notification.why = notification.why.map(|why| why.chars().take(ERROR_CHARS_MAX).collect());
    let study = study_named(&context, &name)?;
    context.mutate(|reply| LeaderRequest::WebhookNotified { study, notification, reply }).await?;
    Ok(StatusCode::NO_CONTENT)
}
