//! A handle to the scheduler, which exists while this node is the leader.

use crate::scheduler::{Question, SchedulerMsg};
use ractor::ActorRef;
use std::time::Duration;
use thiserror::Error;
use tokio::sync::oneshot;
use wallaby_core::ids::Term;

/// How long the scheduler may take to respond.
const ANSWER: Duration = Duration::from_secs(12);

/// This node's term as leader and its scheduler; `None` while it is not the leader.
#[derive(Clone, Default)]
pub(crate) struct Lead(Option<(Term, ActorRef<SchedulerMsg>)>);

/// Why a request to the leader has no response.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum Unanswered {
    /// Another node is the leader, or there is none.
    #[error("this node is not the leader")]
    NotHere,
    /// The leader stepped down before the request was delivered.
    #[error("the leader has just stepped down; try again")]
    SteppedDown,
    /// The leader stepped down after receiving the request, and before responding.
    #[error("the leader stepped down before responding")]
    BrokenOff,
    /// Too few voters are reachable to commit anything.
    #[error("the leader gets no response from the other voters")]
    NoQuorum,
}

impl Unanswered {
    /// Whether the request may take effect anyway: the leader received it, and what it has appended
    /// is committed if a quorum ever stores it.
    pub fn may_be_done(self) -> bool {
        matches!(self, Unanswered::BrokenOff | Unanswered::NoQuorum)
    }
}

impl Lead {
    pub(crate) fn of(term: Term, scheduler: ActorRef<SchedulerMsg>) -> Self {
        Self(Some((term, scheduler)))
    }

    /// The term in which this node is the leader.
    pub(crate) fn term(&self) -> Option<Term> {
        self.0.as_ref().map(|(term, _)| *term)
    }

    /// Sends a message to the scheduler, if there is one. Delivery to one that has just stopped
    /// does not matter.
    pub(crate) fn tell(&self, message: SchedulerMsg) {
        if let Some((_, scheduler)) = &self.0 {
            let _ = scheduler.cast(message);
        }
    }

    /// Stops the scheduler, and waits for it.
    pub(crate) async fn end(&self) {
        if let Some((_, scheduler)) = &self.0 {
            // It may already have stopped.
            let _ = scheduler.stop_and_wait(None, None).await;
        }
    }

    /// Sends a request to the scheduler, and waits for its response.
    pub(crate) async fn ask<T>(
        &self,
        question: impl FnOnce(oneshot::Sender<T>) -> Question,
    ) -> Result<T, Unanswered> {
        let (_, scheduler) = self.0.as_ref().ok_or(Unanswered::NotHere)?;
        let (answer, answered) = oneshot::channel();
        let asked = scheduler.cast(SchedulerMsg::Asked(question(answer)));
        asked.map_err(|_| Unanswered::SteppedDown)?;
        match tokio::time::timeout(ANSWER, answered).await {
            Ok(answered) => answered.map_err(|_| Unanswered::BrokenOff),
            Err(_) => Err(Unanswered::NoQuorum),
        }
    }
}
