//! Reports and flushes the cluster's mirror, which the leader writes, and moves single blobs to and from it.

use super::binding::JsonBody;
use super::context::ApiContext;
use super::rejection::ApiRejection;
use crate::cluster::api_types::MirrorInfo;
use crate::directory::keys;
use crate::mirror::MirrorAccess;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::Json;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use wallaby_core::ids::Digest;
use wallaby_mirror::{Layout, MirrorError, UploadOrder};

/// How long a client's request waits for the mirror's index, and then for a blob.
const CLIENT_WAIT: Duration = Duration::from_secs(2);

pub(super) fn info(context: &ApiContext) -> Option<MirrorInfo> {
    if let Some(mirror) = &*context.mirror().borrow() {
        return Some(mirror.info());
    }
    let mut configured = context.directory().alive();
    configured.retain(|it| it.value(keys::MIRROR).is_some());
    let is_unset = context.is_leader()
        && !configured.is_empty()
        && configured.iter().all(|it| it.id() != Some(context.id()));
    let error =
        format!("the leader, {}, has no cluster.mirror; set it on every node", context.name());
    is_unset.then(|| MirrorInfo { error: Some(error), ..MirrorInfo::default() })
}

pub(super) async fn flush(
    State(context): State<ApiContext>,
) -> Result<Json<MirrorInfo>, ApiRejection> {
    let mirror = context.mirror().borrow().clone();
    let mirror =
        mirror.ok_or_else(|| ApiRejection::no_leader("this node does not write the mirror"))?;
    mirror.flush(false).await;
    // If the node left first, its trials would roll back, and the leader's last update would have that.
    let is_leaving =
        || context.directory().by_id(context.id()).is_some_and(|own| own.is_draining());
    while is_leaving() && context.mirror().borrow().is_some() && !mirror.is_released() {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    Ok(Json(mirror.info()))
}

fn parse<'a>(
    context: &'a ApiContext,
    digest: &str,
) -> Result<(&'a MirrorAccess, Digest), ApiRejection> {
    let bad = |why| ApiRejection::new(StatusCode::BAD_REQUEST, why);
    let access = context.mirror_access().ok_or_else(|| bad("this node has no cluster.mirror"))?;
    Ok((access, Digest::from_hex(digest).ok_or_else(|| bad("expected a blob's digest"))?))
}

/// A corrupt copy counts as none, so that the leader turns to another holder.
fn respond(
    layout: Result<Option<Layout>, MirrorError>,
) -> Result<Json<Option<Layout>>, ApiRejection> {
    match layout {
        Err(MirrorError::Blob(_)) => Ok(Json(None)),
        layout => layout
            .map(Json)
            .map_err(|it| ApiRejection::new(StatusCode::BAD_GATEWAY, it.to_string())),
    }
}

pub(super) async fn cut(
    State(context): State<ApiContext>,
    Path(digest): Path<String>,
) -> Result<Json<Option<Layout>>, ApiRejection> {
    let (access, blob) = parse(&context, &digest)?;
    respond(access.layout(blob).await)
}

pub(super) async fn upload(
    State(context): State<ApiContext>,
    Path(digest): Path<String>,
    JsonBody(order): JsonBody<UploadOrder>,
) -> Result<Json<Option<Layout>>, ApiRejection> {
    let (access, blob) = parse(&context, &digest)?;
    respond(access.upload(blob, order).await)
}

/// Downloads a blob that a client wants and no node has. Returns whether this node has it now.
///
/// # Errors
/// The download goes on, and the client must ask again.
pub(super) async fn download(context: &ApiContext, digest: &str) -> Result<bool, ApiRejection> {
    let (Some(access), Some(blob)) = (context.mirror_access(), Digest::from_hex(digest)) else {
        return Ok(false);
    };
    let (lookup, access) = (Arc::clone(access), Arc::clone(access));
    let is_listed = timeout(CLIENT_WAIT, spawn_blocking(move || lookup.reader.has(blob))).await;
    if !matches!(is_listed, Ok(Ok(Ok(true)))) {
        return Ok(false);
    }
    match timeout(CLIENT_WAIT, spawn_blocking(move || access.download(blob))).await {
        Ok(downloaded) => Ok(matches!(downloaded, Ok(Ok(())))),
        Err(_) => Err(ApiRejection::no_leader("it is still being downloaded from the mirror")),
    }
}
