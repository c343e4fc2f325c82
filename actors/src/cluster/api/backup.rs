//! Streams a consistent snapshot of all journal records, for a backup. Each record is prefixed with
//! its length as a little-endian `u32`. Only a few chunks are held in memory.

use super::context::ApiContext;
use super::rejection::ApiRejection;
use crate::pieces::ChannelBody;
use axum::body::Body;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use bytes::Bytes;
use tokio::sync::mpsc;
use wallaby_journal::{Export, JournalError};

/// How many chunks are read ahead.
const CHUNKS_MAX: usize = 2;

pub(super) async fn records(State(context): State<ApiContext>) -> Result<Response, ApiRejection> {
    let none = || ApiRejection::no_leader("this node has no journal");
    let export = context.journal().ok_or_else(none)?.export().await;
    let reject = |error: JournalError| {
        ApiRejection::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string())
    };
    let (chunks, receiver) = mpsc::channel(CHUNKS_MAX);
    tokio::spawn(send(export.map_err(reject)?, chunks));
    Ok(Response::new(Body::new(ChannelBody(receiver))))
}

/// Sends chunks until the export ends or the client disconnects.
async fn send(mut export: Export, chunks: mpsc::Sender<Result<Bytes, JournalError>>) {
    loop {
        let chunk = match export.next().await {
            Ok(records) if records.is_empty() => return,
            Ok(records) => {
                let mut chunk = Vec::new();
                for (_, record) in records {
                    chunk.extend((record.len() as u32).to_le_bytes());
                    chunk.extend(record);
                }
                Ok(Bytes::from(chunk))
            }
            Err(error) => Err(error),
        };
        let failed = chunk.is_err();
        if chunks.send(chunk).await.is_err() || failed {
            return;
        }
    }
}
