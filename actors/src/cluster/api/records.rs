//! Serves a study's records from this node's history.

use super::context::ApiContext;
use super::rejection::ApiRejection;
use super::studies::{history, unknown_study};
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde::Deserialize;
use std::time::Duration;
use wallaby_core::cluster::StudyId;
use wallaby_core::ids::Timestamp;
use wallaby_core::record::{JournalEntry, Record};

/// How long a reader may wait for the next record.
const WAIT_MAX: Duration = Duration::from_secs(30);

/// The approximate maximum size of the records in one response.
const RECORDS_BYTES_MAX: usize = 4 << 20;

/// A long-poll query for a study's records.
#[derive(Deserialize)]
pub(super) struct Reading {
    #[serde(default)]
    from: u64,
    #[serde(default)]
    wait: u64,
    /// For a study's definition: which revision of it. Default: the first.
    revision: Option<u32>,
}

pub(super) async fn records(
    State(context): State<ApiContext>,
    Path(name): Path<String>,
    Query(query): Query<Reading>,
) -> Result<Response, ApiRejection> {
    let wait = Duration::from_millis(query.wait).min(WAIT_MAX);
    let history = history(&context)?;
    let id = history.read(|catalog| catalog.study_by_name(&name).map(|(id, _)| id));
    let id = id.ok_or_else(|| unknown_study(&context, &name))?;
    let mut folded = history.applied();
    let deadline = tokio::time::Instant::now() + wait;
    let entries = loop {
        folded.borrow_and_update();
        super::studies::load(&context, id).await?;
        let entries = history.entries(id, query.from, RECORDS_BYTES_MAX);
        let changed = tokio::time::timeout_at(deadline, folded.changed());
        if !entries.is_empty() || !matches!(changed.await, Ok(Ok(()))) {
            break entries;
        }
    };
    let entries: Vec<Vec<u8>> = entries.iter().map(|entry| entry.to_vec()).collect();
    let body = postcard::to_vec(&entries).expect("bytes have a binary form");
    Ok(body.into_response())
}

pub(super) async fn creation(
    State(context): State<ApiContext>,
    Path(id): Path<u32>,
    Query(query): Query<Reading>,
) -> Result<Response, ApiRejection> {
    let none = || ApiRejection::new(StatusCode::NOT_FOUND, "this node does not know the study");
    let voter = context.voter().ok_or_else(none)?;
    if let Some(revision) = query.revision.filter(|revision| *revision > 1) {
        let definition = voter
            .history
            .read(|catalog| catalog.study(StudyId(id))?.study.definition(revision).cloned());
        let record = Record::StudyCreated(Box::new(definition.ok_or_else(none)?));
        return Ok(JournalEntry { at: Timestamp(0), record }.encode().into_response());
    }
    let first = voter.history.entries(StudyId(id), 0, 1).into_iter().next().ok_or_else(none)?;
    Ok(first.to_vec().into_response())
}
