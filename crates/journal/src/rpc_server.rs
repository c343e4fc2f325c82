//! The server side of the journal's RPCs: decodes another member's request, handles it, and encodes
//! the response. Never sends requests.

use super::elections::{accept_leadership_transfer, vote, would_vote};
use super::error::JournalError;
use super::member::Member;
use super::messages::AppendResponse;
use super::raft::{LogId, Snapshot, Types};
use super::snapshot::{PieceResponse, SnapshotBody, SnapshotPiece};
use super::tables::encode;
use super::transport::Call;
use openraft::raft::AppendEntriesRequest;
use serde::de::DeserializeOwned;

impl Member {
    /// Handles one RPC from another member.
    pub(super) async fn handle_rpc(
        &self,
        call: Call,
        body: &[u8],
    ) -> Result<Vec<u8>, JournalError> {
        match call {
            Call::Append => {
                let request: AppendEntriesRequest<Types> = self.decode(body)?;
                check_order(&request).map_err(|found| self.undecodable(found))?;
                let last = request.last_log_id();
                let result = self.raft.append_entries(request).await;
                let result = result.map_err(|error| self.stopped(&error))?;
                Ok(encode(&AppendResponse::new(result, last)))
            }
            Call::Vote => {
                let response = vote(&self.raft, &self.pulse, self.decode(body)?).await;
                response.map(|response| encode(&response)).map_err(|error| self.stopped(&error))
            }
            Call::PreVote => {
                let last: Option<LogId> = self.decode(body)?;
                Ok(encode(&would_vote(&self.raft, &self.pulse, last).await))
            }
            Call::Abdicate => {
                let succeeded =
                    accept_leadership_transfer(&self.raft, &self.pulse, self.decode(body)?).await;
                succeeded.map_err(|error| self.stopped(&error))?;
                Ok(Vec::new())
            }
            Call::Heartbeat => Ok(encode(&self.pulse.receive(&self.raft, &self.decode(body)?))),
            Call::Snapshot => {
                self.receive_snapshot_piece(self.decode(body)?).await.map(|taken| encode(&taken))
            }
        }
    }

    /// Receives a piece of a snapshot, and installs the snapshot after the last piece.
    async fn receive_snapshot_piece(
        &self,
        piece: SnapshotPiece,
    ) -> Result<PieceResponse, JournalError> {
        let mut arrivals = self.arrivals.lock().await;
        let vote = self.raft.with_raft_state(|state| *state.vote_ref()).await;
        let vote = vote.map_err(|error| self.stopped(&error))?;
        // Votes are only partially ordered; reject incomparable ones too.
        if !matches!(piece.vote.partial_cmp(&vote), Some(order) if order.is_ge()) {
            return Ok(PieceResponse::Nothing(vote));
        }
        let next = arrivals.receive(&self.store, piece.extent, piece.part).await?;
        if next < piece.extent.records {
            return Ok(PieceResponse::UpTo(next));
        }
        let snapshot =
            Snapshot { meta: piece.meta, snapshot: SnapshotBody::Incoming(piece.extent) };
        self.store.set_installing(true);
        let installed = self.raft.install_full_snapshot(piece.vote, snapshot).await;
        self.store.set_installing(false);
        installed
            .map(|response| PieceResponse::All(response.vote))
            .map_err(|error| self.stopped(&error))
    }

    fn decode<T: DeserializeOwned>(&self, body: &[u8]) -> Result<T, JournalError> {
        decode_request(body).map_err(|found| self.undecodable(found))
    }

    fn undecodable(&self, found: String) -> JournalError {
        JournalError::Undecodable { path: self.store.path().to_owned(), found }
    }
}

/// Decodes a request, rejecting trailing bytes.
pub(super) fn decode_request<T: DeserializeOwned>(body: &[u8]) -> Result<T, String> {
    match postcard::take_from_bytes(body) {
        Ok((request, [])) => Ok(request),
        Ok((_, rest)) => Err(format!("{} trailing bytes", rest.len())),
        Err(error) => Err(error.to_string()),
    }
}

/// Checks that the entries have consecutive indices, which openraft assumes.
pub(super) fn check_order(request: &AppendEntriesRequest<Types>) -> Result<(), String> {
    let after = |log_id: LogId| log_id.index.saturating_add(1);
    let mut expected = request.prev_log_id.map_or(0, after);
    for entry in &request.entries {
        if entry.log_id.index != expected {
            return Err(format!("log entry {} instead of {expected}", entry.log_id.index));
        }
        expected = after(entry.log_id);
    }
    Ok(())
}
