//! Handlers for dashboard users. Every caller here already holds the cluster's secret.

use super::binding::JsonBody;
use super::caller::Caller;
use super::context::ApiContext;
use super::rejection::ApiRejection;
use super::studies::history;
use crate::scheduler::LeaderRequest;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::Json;
use std::collections::BTreeMap;
use wallaby_core::cluster::user::User;
use wallaby_core::spec::is_name;

pub(super) async fn list(
    State(context): State<ApiContext>,
) -> Result<Json<BTreeMap<String, User>>, ApiRejection> {
    Ok(Json(history(&context)?.read(|catalog| catalog.users().clone())))
}

pub(super) async fn set(
    State(context): State<ApiContext>,
    Path(name): Path<String>,
    caller: Caller,
    JsonBody(user): JsonBody<User>,
) -> Result<StatusCode, ApiRejection> {
    if !is_name(&name) {
        let error = format!("user {name:?}: expected letters, digits, - and _");
        return Err(ApiRejection::new(StatusCode::BAD_REQUEST, error));
    }
    change(&context, name, Some(user), caller).await
}

pub(super) async fn remove(
    State(context): State<ApiContext>,
    Path(name): Path<String>,
    caller: Caller,
) -> Result<StatusCode, ApiRejection> {
    if !history(&context)?.read(|catalog| catalog.users().contains_key(&name)) {
        return Err(ApiRejection::new(StatusCode::NOT_FOUND, format!("there is no user {name:?}")));
    }
    change(&context, name, None, caller).await
}

async fn change(
    context: &ApiContext,
    name: String,
    user: Option<User>,
    caller: Caller,
) -> Result<StatusCode, ApiRejection> {
    let request =
        |reply| caller.attribute(LeaderRequest::SetUser { name: name.clone(), user, reply });
    context.mutate(request).await?;
    Ok(StatusCode::NO_CONTENT)
}
