//! The way to the scheduler, while this node leads.

use crate::scheduler::{Question, SchedulerMsg};
use ractor::ActorRef;
use std::time::Duration;
use thiserror::Error;
use tokio::sync::oneshot;
use wallaby_core::ids::Term;

/// How long a leader may take to answer.
const ANSWER: Duration = Duration::from_secs(12);

/// Whether this node leads, in which term, and by whom.
#[derive(Clone, Default)]
pub(crate) struct Lead(Option<(Term, ActorRef<SchedulerMsg>)>);

/// Why a question has no answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum Unanswered {
    /// Another node leads, or none.
    #[error("this node is not the leader")]
    NotHere,
    /// It has just stopped leading, and was not asked.
    #[error("the leader has just stepped down; try again")]
    SteppedDown,
    /// It has stopped leading before it answered.
    #[error("the leader stepped down before responding")]
    BrokenOff,
    /// Too few voters are there to record anything.
    #[error("the leader gets no response from the other voters")]
    NoQuorum,
}

impl Unanswered {
    /// Whether what was asked for may happen nevertheless: a leader has heard of it, and what it has
    /// written down becomes durable if more than half of the voters hear of it some time.
    pub fn may_be_done(self) -> bool {
        matches!(self, Unanswered::BrokenOff | Unanswered::NoQuorum)
    }
}

impl Lead {
    pub(crate) fn of(term: Term, scheduler: ActorRef<SchedulerMsg>) -> Self {
        Self(Some((term, scheduler)))
    }

    /// The term in which this node leads.
    pub(crate) fn term(&self) -> Option<Term> {
        self.0.as_ref().map(|(term, _)| *term)
    }

    /// Tells the scheduler something, if there is one. One that has just ended needs to know nothing.
    pub(crate) fn tell(&self, message: SchedulerMsg) {
        if let Some((_, scheduler)) = &self.0 {
            let _ = scheduler.cast(message);
        }
    }

    /// Ends the scheduler, and waits until it has.
    pub(crate) async fn end(&self) {
        if let Some((_, scheduler)) = &self.0 {
            // One that has ended already is no error.
            let _ = scheduler.stop_and_wait(None, None).await;
        }
    }

    /// Asks the scheduler.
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
