//! The transport that a journal needs between its members: send bytes and return the response. The
//! interface knows neither what the bytes mean nor members' addresses.

use std::future::Future;
use std::pin::Pin;
use std::time::Duration;
use thiserror::Error;
use wallaby_core::ids::NodeId;

/// A future that can be moved between threads.
pub type BoxFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// The kinds of RPC between members.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Call {
    /// Raft's AppendEntries; without entries, a heartbeat.
    Append,
    /// Raft's RequestVote.
    Vote,
    /// Pre-Vote: asks whether the receiver would grant its vote.
    PreVote,
    /// Leadership transfer (TimeoutNow): the leader asks the receiver to start an election.
    Abdicate,
    /// A piece of a snapshot, for a member that is behind the start of the log.
    Snapshot,
    /// An out-of-band heartbeat, answered without waiting for the log.
    Heartbeat,
}

impl Call {
    /// All users, by name.
    pub const ALL: [Self; 6] =
        [Self::Append, Self::Vote, Self::PreVote, Self::Abdicate, Self::Snapshot, Self::Heartbeat];
}

/// Sends RPCs to the other members of a journal. The receiver passes the body to
/// [`Journal::handle_rpc`](super::Journal::handle_rpc).
///
/// A body is at most 1 MiB plus the largest single append. The journal tolerates lost, delayed,
/// duplicated and reordered calls, but not corrupted bodies.
pub trait Transport: Send + Sync + 'static {
    /// Sends a request to a member. Returns its response, or an error after `timeout` at the
    /// latest.
    fn send(
        &self,
        to: NodeId,
        call: Call,
        body: Vec<u8>,
        timeout: Duration,
    ) -> BoxFuture<Result<Vec<u8>, TransportError>>;
}

/// Why an RPC has no response. Only `Unreachable` guarantees that the request was not delivered.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum TransportError {
    /// The member cannot be reached; Raft backs off before retrying.
    #[error("cannot be reached: {0}")]
    Unreachable(String),
    /// The member did not respond in time.
    #[error("did not respond in time")]
    TimedOut,
    /// The member responded with an error.
    #[error("rejected: {0}")]
    Rejected(String),
}

/// The transport of a single-member journal.
pub(super) struct NoPeers;

impl Transport for NoPeers {
    fn send(
        &self,
        _: NodeId,
        _: Call,
        _: Vec<u8>,
        _: Duration,
    ) -> BoxFuture<Result<Vec<u8>, TransportError>> {
        let found = "this journal has one member".to_owned();
        Box::pin(async { Err(TransportError::Unreachable(found)) })
    }
}
