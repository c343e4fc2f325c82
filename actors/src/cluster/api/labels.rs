//! Handlers for study labels and webhook notifications.

use super::super::api_types::WebhookTold;
use super::answers::Refusal;
use super::asker::Asker;
use super::binding::JsonBody;
use super::context::ApiContext;
use super::studies::study_named;
use crate::scheduler::Question;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use wallaby_core::cluster::label::{LABEL_CHARS_MAX, LabelChange};

/// The maximum length of a webhook error in the event log.
const WHY_CHARS_MAX: usize = 200;

pub(super) async fn label(
    State(context): State<ApiContext>,
    Path(name): Path<String>,
    asker: Asker,
    JsonBody(change): JsonBody<LabelChange>,
) -> Result<StatusCode, Refusal> {
    let study = study_named(&context, &name)?;
    let ask = |answer| asker.asks(Question::Label { study, change, answer });
    match context.change(ask).await? {
        true => Ok(StatusCode::NO_CONTENT),
        false => {
            let error =
                format!("all notes and tags: expected at most {LABEL_CHARS_MAX} characters");
            Err(Refusal::new(StatusCode::BAD_REQUEST, error))
        }
    }
}

pub(super) async fn told(
    State(context): State<ApiContext>,
    Path(name): Path<String>,
    JsonBody(mut told): JsonBody<WebhookTold>,
) -> Result<StatusCode, Refusal> {
    told.why = told.why.map(|why| why.chars().take(WHY_CHARS_MAX).collect());
    let study = study_named(&context, &name)?;
    context.change(|answer| Question::Told { study, told, answer }).await?;
    Ok(StatusCode::NO_CONTENT)
}
