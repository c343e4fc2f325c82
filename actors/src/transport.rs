//! The transport of messages between supervisors and schedulers, within one node or across nodes.

use crate::scheduler::SchedulerMsg;
use crate::scheduler_handle::SchedulerHandle;
use crate::supervisor::SupervisorMsg;
use ractor::ActorRef;
use std::sync::OnceLock;
use tokio::sync::watch;
use wallaby_core::cluster::node::NodeEvent;
use wallaby_core::cluster::{Incarnation, Message, NodeMessage};

/// Sends messages to nodes.
pub(crate) trait MessageTransport: Send + Sync + 'static {
    /// Sends a message to an incarnation of a node. Returns `false` if it was not sent.
    fn send(&self, to: &Incarnation, message: &Message) -> bool;

    /// Whether this incarnation of a node is currently reachable.
    fn is_reachable(&self, to: &Incarnation) -> bool;
}

/// Routes a message to the local supervisor or scheduler. Returns `false` if the node has stopped.
pub(crate) fn deliver(
    message: Message,
    from: Incarnation,
    supervisor: &ActorRef<SupervisorMsg>,
    lead: &SchedulerHandle,
    transport: &dyn MessageTransport,
) -> bool {
    match message {
        // Answer heartbeats here, because the supervisor may be busy with something slow.
        Message::Heartbeat(term, number) => {
            transport.send(&from, &Message::FromNode(term, NodeMessage::Heartbeat(number)));
        }
        Message::FromLeader(term, order) => {
            let event = NodeEvent::Ordered { from, term, order };
            return supervisor.cast(SupervisorMsg::Event(event)).is_ok();
        }
        // If this node is not the leader, the message is stale and is dropped.
        Message::FromNode(term, message) => {
            lead.send(SchedulerMsg::Message { from, term, message })
        }
    }
    true
}

/// The transport of a standalone node, which only sends messages to itself.
pub(crate) struct LocalTransport {
    pub(crate) me: Incarnation,
    pub(crate) supervisor: OnceLock<ActorRef<SupervisorMsg>>,
    pub(crate) lead: watch::Receiver<SchedulerHandle>,
}

impl MessageTransport for LocalTransport {
    fn send(&self, to: &Incarnation, message: &Message) -> bool {
        let lead = self.lead.borrow().clone();
        if !self.is_reachable(to) {
            return false;
        }
        let Some(supervisor) = self.supervisor.get() else { return false };
        deliver(message.clone(), self.me.clone(), supervisor, &lead, self)
    }

    fn is_reachable(&self, to: &Incarnation) -> bool {
        *to == self.me
    }
}
