//! Streams a consistent snapshot of all journal records, for a backup. Each record is prefixed with
//! its length as a little-endian `u32`. Only a few chunks are held in memory.

use super::answers::Refusal;
use super::context::ApiContext;
use crate::pieces::Pieces;
use axum::body::Body;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use bytes::Bytes;
use tokio::sync::mpsc;
use wallaby_journal::{Export, JournalError};

/// How many chunks are read ahead.
const PIECES_MAX: usize = 2;

pub(super) async fn records(State(context): State<ApiContext>) -> Result<Response, Refusal> {
    let none = || Refusal::no_leader("this node has no journal");
    let export = context.journal().ok_or_else(none)?.export().await;
    let refuse =
        |error: JournalError| Refusal::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string());
    let (pieces, taken) = mpsc::channel(PIECES_MAX);
    tokio::spawn(send(export.map_err(refuse)?, pieces));
    Ok(Response::new(Body::new(Pieces(taken))))
}

/// Sends chunks until the export ends or the client disconnects.
async fn send(mut export: Export, pieces: mpsc::Sender<Result<Bytes, JournalError>>) {
    loop {
        let piece = match export.next().await {
            Ok(records) if records.is_empty() => return,
            Ok(records) => {
                let mut piece = Vec::new();
                for (_, record) in records {
                    piece.extend((record.len() as u32).to_le_bytes());
                    piece.extend(record);
                }
                Ok(Bytes::from(piece))
            }
            Err(error) => Err(error),
        };
        let failed = piece.is_err();
        if pieces.send(piece).await.is_err() || failed {
            return;
        }
    }
}
