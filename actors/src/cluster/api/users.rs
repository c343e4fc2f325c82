//! Handlers for dashboard users. Every caller here already holds the cluster's secret.

use super::answers::Refusal;
use super::asker::Asker;
use super::binding::JsonBody;
use super::context::ApiContext;
use super::studies::history;
use crate::scheduler::Question;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::Json;
use std::collections::BTreeMap;
use wallaby_core::cluster::user::User;
use wallaby_core::spec::is_name;

pub(super) async fn list(
    State(context): State<ApiContext>,
) -> Result<Json<BTreeMap<String, User>>, Refusal> {
    Ok(Json(history(&context)?.read(|catalog| catalog.users().clone())))
}

pub(super) async fn set(
    State(context): State<ApiContext>,
    Path(name): Path<String>,
    asker: Asker,
    JsonBody(user): JsonBody<User>,
) -> Result<StatusCode, Refusal> {
    if !is_name(&name) {
        let error = format!("user {name:?}: expected letters, digits, - and _");
        return Err(Refusal::new(StatusCode::BAD_REQUEST, error));
    }
    change(&context, name, Some(user), asker).await
}

pub(super) async fn remove(
    State(context): State<ApiContext>,
    Path(name): Path<String>,
    asker: Asker,
) -> Result<StatusCode, Refusal> {
    if !history(&context)?.read(|catalog| catalog.users().contains_key(&name)) {
        return Err(Refusal::new(StatusCode::NOT_FOUND, format!("there is no user {name:?}")));
    }
    change(&context, name, None, asker).await
}

async fn change(
    context: &ApiContext,
    name: String,
    user: Option<User>,
    asker: Asker,
) -> Result<StatusCode, Refusal> {
    let question = |answer| asker.asks(Question::SetUser { name: name.clone(), user, answer });
    context.change(question).await?;
    Ok(StatusCode::NO_CONTENT)
}
