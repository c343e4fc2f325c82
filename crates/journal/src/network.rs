//! The client side of the journal's RPCs: encodes Raft's requests and decodes the responses. It
//! touches storage only to read the records of a snapshot that it sends.

use super::heartbeat::Liveness;
use super::messages::{self, AppendResponse};
use super::raft::{LogId, Snapshot, SnapshotMeta, Types, Vote};
use super::snapshot::{PieceResponse, RecordRange, SnapshotBody, SnapshotPiece};
use super::tables::{DecodeError, encode};
use super::transport::{Call, Transport, TransportError};
use openraft::errors::ErrorSource;
use openraft::errors::{
    NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable,
};
use openraft::metrics::RaftServerMetrics;
use openraft::network::{RPCOption, RPCTypes};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, VoteRequest, VoteResponse,
};
use openraft::rt::WatchReceiver as _;
use openraft::type_config::alias::WatchReceiverOf;
use openraft::{
    BasicNode, EntryPayload, OptionalSend, RaftNetworkFactory, RaftNetworkV2, StorageError,
};
use serde::de::DeserializeOwned;
use std::future::Future;
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::time::Instant;
use wallaby_core::ids::NodeId;
use wallaby_util::backoff::Backoff;

/// How long to wait before retrying an unreachable member.
const BACKOFF: Duration = Duration::from_millis(200);
/// How many times a snapshot piece is sent before the failure is reported to Raft.
const PIECE_ATTEMPTS_MAX: u32 = 5;
/// The delay between those attempts.
const PIECE_RETRY_DELAY: Duration = Duration::from_millis(50);

/// How long to wait for a membership to be committed before offering it to a non-voter again.
const DEMOTION_RETRY_DELAY: Duration = Duration::from_millis(20);

/// Caps the exponential growth of the RPC timeout.
const DOUBLINGS_MAX: u32 = 4;

/// Larger requests are not sent twice: on a slow link, the copy would delay the original.
const RESEND_BYTES_MAX: usize = 16 << 10;
const OVERDUE_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Creates one member's connections to its peers.
pub(super) struct Connections {
    pub(super) node: NodeId,
    pub(super) transport: Arc<dyn Transport>,
    pub(super) pulse: Liveness,
    pub(super) metrics: SharedMetrics,
}

/// The member's metrics, which exist only once it has started.
pub(super) type SharedMetrics = Arc<OnceLock<WatchReceiverOf<Types, RaftServerMetrics<Types>>>>;

/// The connection to one other member.
pub(super) struct Peer {
    node: NodeId,
    peer: NodeId,
    transport: Arc<dyn Transport>,
    pulse: Liveness,
    metrics: SharedMetrics,
    /// How many calls in a row have timed out while the peer was alive.
    timeouts: u32,
}

/// How an RPC failed.
enum RpcFailure {
    NoResponse(TransportError, Call, Duration),
    Undecodable(DecodeError),
}

impl RaftNetworkFactory<Types> for Connections {
    type Network = Peer;

    async fn new_client(&mut self, target: u64, _: &BasicNode) -> Peer {
        let transport = Arc::clone(&self.transport);
        let pulse = self.pulse.clone();
        let metrics = Arc::clone(&self.metrics);
        Peer { node: self.node, peer: NodeId(target), transport, pulse, metrics, timeouts: 0 }
    }
}

impl Peer {
    async fn call<T: DeserializeOwned>(
        &self,
        call: Call,
        body: Vec<u8>,
        timeout: Duration,
    ) -> Result<T, RpcFailure> {
        let sent = self.transport.send(self.peer, call, body, timeout).await;
        let response = sent.map_err(|error| RpcFailure::NoResponse(error, call, timeout))?;
        postcard::from_bytes(&response).map_err(RpcFailure::Undecodable)
    }

    /// [`Peer::call`] with a timeout adapted to the link and the request's size. The timeout
    /// doubles while it proves too short, so that every call eventually succeeds.
    async fn paced_call<T: DeserializeOwned>(
        &mut self,
        call: Call,
        body: Vec<u8>,
    ) -> Result<T, RpcFailure> {
        let timeout = self.base_timeout(body.len()) * (1 << self.timeouts);
        let response = if body.len() <= RESEND_BYTES_MAX {
            tokio::select! {
                biased;
                response = self.call(call, body.clone(), timeout) => response,
                response = self.resend_while_overdue(call, &body, timeout) => Ok(response),
            }
        } else {
            self.call(call, body, timeout).await
        };
        let timed_out =
            matches!(response, Err(RpcFailure::NoResponse(TransportError::TimedOut, ..)));
        let too_short = timed_out && self.pulse.is_alive(self.peer);
        self.timeouts = if too_short { (self.timeouts + 1).min(DOUBLINGS_MAX) } else { 0 };
        response
    }

    fn base_timeout(&self, bytes: usize) -> Duration {
        self.pulse.paced(|pace, now| pace.call_timeout(self.peer, bytes, now))
    }

    /// Sends copies of a request that is in flight, until one is answered. Raft has one append in
    /// flight for each peer, so a lost one would block all others until its timeout, which can be
    /// minutes if it was chosen while the link was bad.
    async fn resend_while_overdue<T: DeserializeOwned>(
        &self,
        call: Call,
        body: &[u8],
        timeout: Duration,
    ) -> T {
        self.wait_until_overdue(body.len()).await;
        loop {
            tokio::select! {
                biased;
                Ok(response) = self.call(call, body.to_vec(), timeout) => return response,
                () = self.wait_until_overdue(body.len()) => {}
            }
        }
    }

    /// Waits until a request that is sent now is overdue by the latest measurements, although the
    /// peer answers heartbeats.
    async fn wait_until_overdue(&self, bytes: usize) {
        let sent_at = Instant::now();
        while sent_at.elapsed() <= self.base_timeout(bytes) || !self.pulse.is_alive(self.peer) {
            tokio::time::sleep(OVERDUE_POLL_INTERVAL).await;
        }
    }

    fn timed_out(&self, call: Call, timeout: Duration) -> Timeout<Types> {
        let action = match call {
            Call::Append | Call::Heartbeat => RPCTypes::AppendEntries,
            Call::Vote | Call::PreVote | Call::Abdicate => RPCTypes::Vote,
            Call::Snapshot => RPCTypes::InstallSnapshot,
        };
        Timeout { action, id: self.node.0, target: self.peer.0, timeout }
    }

    /// Converts a failure into openraft's error type.
    fn failed<E>(&self, failure: &RpcFailure) -> E
    where
        E: From<Timeout<Types>> + From<Unreachable<Types>> + From<NetworkError<Types>>,
    {
        match failure {
            RpcFailure::NoResponse(TransportError::TimedOut, call, timeout) => {
                self.timed_out(*call, *timeout).into()
            }
            RpcFailure::NoResponse(error @ TransportError::Unreachable(_), ..) => {
                Unreachable::new(error).into()
            }
            RpcFailure::NoResponse(error @ TransportError::Rejected(_), ..) => {
                NetworkError::new(error).into()
            }
            RpcFailure::Undecodable(error) => NetworkError::new(error).into(),
        }
    }

    /// Sends a snapshot piece by piece. The receiver says which record it needs next: records are
    /// immutable, so those that it has from any leader need not be sent.
    async fn stream(
        &self,
        vote: Vote,
        meta: SnapshotMeta,
        body: SnapshotBody,
        timeout: Duration,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let extent = body.extent();
        let part = RecordRange::default();
        let mut piece = SnapshotPiece { vote, meta, extent, part };
        loop {
            match self.send_piece(&piece, timeout).await? {
                PieceResponse::All(vote) | PieceResponse::Nothing(vote) => {
                    return Ok(SnapshotResponse::new(vote));
                }
                PieceResponse::UpTo(next) => {
                    let storage = |error| StorageError::read(ErrorSource::from_error(&error));
                    piece.part = body.part(next).await.map_err(storage)?;
                    if piece.part.end <= next {
                        let found = TransportError::Rejected(format!("it requested record {next}"));
                        return Err(NetworkError::new(&found).into());
                    }
                }
            }
        }
    }

    async fn send_piece(
        &self,
        piece: &SnapshotPiece,
        timeout: Duration,
    ) -> Result<PieceResponse, StreamingError<Types>> {
        let mut backoff =
            Backoff::constant(PIECE_RETRY_DELAY).with_max_retries(PIECE_ATTEMPTS_MAX - 1);
        loop {
            let failure = match self.call(Call::Snapshot, encode(piece), timeout).await {
                Ok(taken) => return Ok(taken),
                Err(failure) => failure,
            };
            let Some(delay) = backoff.try_next_delay() else { return Err(self.failed(&failure)) };
            tokio::time::sleep(delay).await;
        }
    }
}

/// Whether the request has an uncommitted membership in which `peer` does not vote.
///
/// Such a request is held back, which delays no commit. A member stops standing for election as
/// soon as it stores its demotion. If the leader then died, that member could have the longest log
/// and reject every candidate, while the joint configuration of the others still needs its vote.
///
/// Only the `latest` membership can be uncommitted. A new leader's commit index does not show that:
/// it is unset until the leader has committed an entry, for which it may need this peer.
fn has_uncommitted_demotion(
    request: &AppendEntriesRequest<Types>,
    latest: Option<LogId>,
    peer: NodeId,
) -> bool {
    let mut uncommitted = request
        .entries
        .iter()
        .filter(|entry| Some(entry.log_id) > request.leader_commit && Some(entry.log_id) >= latest);
    uncommitted.any(|entry| match &entry.payload {
        EntryPayload::Membership(membership) => membership.voter_ids().all(|id| id != peer.0),
        EntryPayload::Normal(_) | EntryPayload::Blank => false,
    })
}

impl RaftNetworkV2<Types> for Peer {
    type SnapshotData = SnapshotBody;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Result<AppendResult<Types>, RPCError<Types>> {
        let latest =
            self.metrics.get().and_then(|it| *it.borrow_watched().membership_config.log_id());
        if has_uncommitted_demotion(&request, latest, self.peer) {
            // Raft retries with its latest commit index.
            tokio::time::sleep(DEMOTION_RETRY_DELAY).await;
            return Err(self.timed_out(Call::Append, DEMOTION_RETRY_DELAY).into());
        }
        let response = self.paced_call(Call::Append, encode(&request)).await;
        let response: AppendResponse =
            response.map_err(|failure| self.failed::<RPCError<Types>>(&failure))?;
        let impossible = || NetworkError::from_string("it reported a conflict at the log's start");
        Ok(response.result(&request).ok_or_else(impossible)?)
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        _: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let request =
            messages::VoteRequest { vote: request.vote, last_log_id: request.last_log_id };
        let response = self.paced_call(Call::Vote, encode(&request)).await;
        response.map_err(|failure| self.failed(&failure))
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let stream = self.stream(vote, snapshot.meta, snapshot.snapshot, option.hard_ttl());
        tokio::select! {
            biased;
            closed = pin!(cancel) => Err(closed.into()),
            done = stream => done,
        }
    }

    fn backoff(&self) -> Option<openraft::network::Backoff> {
        Some(openraft::network::Backoff::new(std::iter::repeat(BACKOFF)))
    }
}
