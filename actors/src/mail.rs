//! The transport of messages between supervisors and schedulers, within one node or across nodes.

use crate::lead::Lead;
use crate::scheduler::SchedulerMsg;
use crate::supervisor::SupervisorMsg;
use ractor::ActorRef;
use std::sync::OnceLock;
use tokio::sync::watch;
use wallaby_core::cluster::node::NodeEvent;
use wallaby_core::cluster::{Letter, Life, News};

/// Sends messages to nodes.
pub(crate) trait Mail: Send + Sync + 'static {
    /// Sends a message to an incarnation of a node. Returns `false` if it was not sent.
    fn send(&self, to: &Life, letter: &Letter) -> bool;

    /// Whether this incarnation of a node is currently reachable.
    fn reaches(&self, to: &Life) -> bool;
}

/// Routes a message to the local supervisor or scheduler. Returns `false` if the node has stopped.
pub(crate) fn deliver(
    letter: Letter,
    from: Life,
    supervisor: &ActorRef<SupervisorMsg>,
    lead: &Lead,
    mail: &dyn Mail,
) -> bool {
    match letter {
        // Answer heartbeats here, because the supervisor may be busy with something slow.
        Letter::Beat(term, number) => {
            mail.send(&from, &Letter::News(term, News::Beat(number)));
        }
        Letter::Order(term, order) => {
            let event = NodeEvent::Ordered { from, term, order };
            return supervisor.cast(SupervisorMsg::Happened(event)).is_ok();
        }
        // If this node is not the leader, the message is stale and is dropped.
        Letter::News(term, news) => lead.tell(SchedulerMsg::News { from, term, news }),
    }
    true
}

/// The transport of a standalone node, which only sends messages to itself.
pub(crate) struct Alone {
    pub(crate) me: Life,
    pub(crate) supervisor: OnceLock<ActorRef<SupervisorMsg>>,
    pub(crate) lead: watch::Receiver<Lead>,
}

impl Mail for Alone {
    fn send(&self, to: &Life, letter: &Letter) -> bool {
        let lead = self.lead.borrow().clone();
        if !self.reaches(to) {
            return false;
        }
        let Some(supervisor) = self.supervisor.get() else { return false };
        deliver(letter.clone(), self.me.clone(), supervisor, &lead, self)
    }

    fn reaches(&self, to: &Life) -> bool {
        *to == self.me
    }
}
