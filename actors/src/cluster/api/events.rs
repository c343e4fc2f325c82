//! Serves the event log from this node's journal.

use super::super::api_types::EventInfo;
use super::context::ApiContext;
use super::rejection::ApiRejection;
use axum::extract::{Query, State};
use axum::response::Json;
use serde::Deserialize;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// How long a reader may wait for the next entry.
const WAIT_MAX: Duration = Duration::from_secs(30);

/// The maximum number of entries per response.
const ENTRIES_MAX: usize = 1_000;

/// A long-poll query: the entries from number `from` on, waiting up to `wait` milliseconds if there
/// are none yet.
#[derive(Deserialize)]
pub(super) struct EventsQuery {
    #[serde(default)]
    from: u64,
    #[serde(default)]
    wait: u64,
}

pub(super) async fn list(
    State(context): State<ApiContext>,
    Query(query): Query<EventsQuery>,
) -> Result<Json<Vec<EventInfo>>, ApiRejection> {
    let none = || ApiRejection::no_leader("this node has no journal");
    let history = &context.voter().ok_or_else(none)?.history;
    let deadline = Instant::now() + Duration::from_millis(query.wait).min(WAIT_MAX);
    let mut folded = history.applied();
    loop {
        folded.borrow_and_update();
        let events: Vec<EventInfo> = history.read(|catalog| {
            let entries = catalog.event_log().entries_from(query.from);
            entries.take(ENTRIES_MAX).map(EventInfo::from).collect()
        });
        let changed = timeout_at(deadline, folded.changed());
        if !events.is_empty() || !matches!(changed.await, Ok(Ok(()))) {
            return Ok(Json(events));
        }
    }
}
