//! A handle to the scheduler, which exists while this node is the leader.

use crate::scheduler::{LeaderRequest, SchedulerMsg};
use ractor::ActorRef;
use std::time::Duration;
use thiserror::Error;
use tokio::sync::oneshot;
use wallaby_core::ids::Term;

/// How long the scheduler may take to respond.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(12);

/// This node's term as leader and its scheduler; `None` while it is not the leader.
#[derive(Clone, Default)]
pub(crate) struct SchedulerHandle(Option<(Term, ActorRef<SchedulerMsg>)>);

/// Why a request to the leader has no response.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum LeaderError {
    /// Another node is the leader, or there is none.
    #[error("this node is not the leader")]
    NotLeader,
    /// The leader stepped down before the request was delivered.
    #[error("the leader has just stepped down; try again")]
    SteppedDown,
    /// The leader stepped down after receiving the request, and before responding.
    #[error("the leader stepped down before responding")]
    Interrupted,
    /// Too few voters are reachable to commit anything.
    #[error("the leader gets no response from the other voters")]
    NoQuorum,
}

impl LeaderError {
    /// Whether the request may take effect anyway: the leader received it, and what it has appended
    /// is committed if a quorum ever stores it.
    pub(crate) fn is_outcome_unknown(self) -> bool {
        matches!(self, LeaderError::Interrupted | LeaderError::NoQuorum)
    }
}

impl SchedulerHandle {
    pub(crate) fn new(term: Term, scheduler: ActorRef<SchedulerMsg>) -> Self {
        Self(Some((term, scheduler)))
    }

    /// The term in which this node is the leader.
    pub(crate) fn term(&self) -> Option<Term> {
        self.0.as_ref().map(|(term, _)| *term)
    }

    /// Sends a message to the scheduler, if there is one. Delivery to one that has just stopped
    /// does not matter.
    pub(crate) fn send(&self, message: SchedulerMsg) {
        if let Some((_, scheduler)) = &self.0 {
            let _ = scheduler.cast(message);
        }
    }

    /// Stops the scheduler, and waits for it.
    pub(crate) async fn stop(&self) {
        if let Some((_, scheduler)) = &self.0 {
            // It may already have stopped.
            let _ = scheduler.stop_and_wait(None, None).await;
        }
    }

    /// Sends a request to the scheduler, and waits for its response.
    pub(crate) async fn request<T>(
        &self,
        make_request: impl FnOnce(oneshot::Sender<T>) -> LeaderRequest,
    ) -> Result<T, LeaderError> {
        let (_, scheduler) = self.0.as_ref().ok_or(LeaderError::NotLeader)?;
        let (reply, response) = oneshot::channel();
        let sent = scheduler.cast(SchedulerMsg::Request(make_request(reply)));
        sent.map_err(|_| LeaderError::SteppedDown)?;
        match tokio::time::timeout(RESPONSE_TIMEOUT, response).await {
            Ok(result) => result.map_err(|_| LeaderError::Interrupted),
            Err(_) => Err(LeaderError::NoQuorum),
        }
    }
}
