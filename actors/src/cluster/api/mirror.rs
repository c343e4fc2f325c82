//! Reports and flushes the cluster's mirror, which the leader writes.

use super::context::ApiContext;
use super::rejection::ApiRejection;
use crate::cluster::api_types::MirrorInfo;
use crate::directory::keys;
use axum::extract::State;
use axum::response::Json;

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
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    }
    Ok(Json(mirror.info()))
}
