//! Carries messages between nodes over the actors' sessions, with credit-based flow control.
//! Sending never blocks: it fails at once instead. The window is needed because sessions would
//! buffer without limit for a frozen peer.

mod credits;
mod windows;

use std::sync::Arc;
use std::time::Instant;

use ractor::message::{BoxedDowncastErr, SerializedMessage};
use ractor::{Actor, ActorCell, ActorId, ActorProcessingErr, ActorRef, SpawnErr, pg};
use tokio::sync::mpsc;
use wallaby_links::warning_limiter::WarningLimiter;

use super::envelope::{Envelope, SENDER_BYTES_MAX};
use credits::Credits;
use windows::Windows;

/// The maximum size of a message. Larger payloads go over HTTP.
pub const MESSAGE_BYTES_MAX: usize = 1024 * 1024;
/// The flow-control window: the bytes in flight to one peer that it has not taken from its inbox.
pub(crate) const WINDOW_BYTES: u64 = 4 * 1024 * 1024;

/// A fixed cost per message, so that empty ones are bounded too.
const MESSAGE_OVERHEAD_BYTES: u64 = 64;
/// The receiver sends credit after consuming this many bytes. Uncredited bytes narrow the sender's
/// window, but light traffic needs no replies at all.
const CREDIT_BYTES: u64 = 256 * 1024;
/// The maximum queued bytes per sender: one window, plus another after a new session. Anything
/// beyond that is dropped.
const QUEUE_BYTES_MAX: u64 = 2 * WINDOW_BYTES;
/// Above this number of peers, the state of disconnected ones is pruned.
const PEERS_MAX: usize = 256;

/// Why a message was not sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MessengerError {
    /// There is no session with the peer or, for a message to this node, its inbox is closed.
    #[error("there is no session with the peer")]
    NoSession,
    /// The message is larger than [`MESSAGE_BYTES_MAX`].
    #[error("a message is limited to {MESSAGE_BYTES_MAX} bytes, this one has {bytes}")]
    TooLarge { bytes: usize },
    /// The peer's flow-control window is full.
    #[error("the peer has a backlog of {WINDOW_BYTES} bytes of messages")]
    Backlogged,
}

/// A node's message endpoint. It closes when the last clone is dropped.
#[derive(Clone, Debug)]
pub struct Messenger(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    me: String,
    actor: ActorRef<Wire>,
    windows: Arc<Windows>,
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.actor.stop(None);
    }
}

impl Messenger {
    /// Starts the endpoint of the node `me` (`NAME#BOOT`). Messages arrive in `inbox` with their
    /// sender. While it is full they are queued, and their senders get backpressure.
    ///
    /// # Errors
    /// The actor cannot be started.
    pub async fn start(me: &str, inbox: mpsc::Sender<(String, Vec<u8>)>) -> Result<Self, SpawnErr> {
        assert!(me.len() <= SENDER_BYTES_MAX);
        let windows = Arc::new(Windows::default());
        let credits = Arc::new(Credits::new(me, Arc::clone(&windows)));
        let (sender, messages) = mpsc::unbounded_channel();
        let receiver = Receiver {
            windows: Arc::clone(&windows),
            credits: Arc::clone(&credits),
            queue: sender,
            warnings: WarningLimiter::default(),
        };
        let (actor, _) = Actor::spawn(None, MessengerActor, receiver).await?;
        tokio::spawn(forward_to_inbox(credits, messages, inbox));
        pg::join(group(me), vec![actor.get_cell()]);
        Ok(Self(Arc::new(Inner { me: me.to_owned(), actor, windows })))
    }

    /// Whether there is a session with `to` (`NAME#BOOT`).
    pub fn reaches(&self, to: &str) -> bool {
        endpoint(to).is_some()
    }

    /// Sends a message to `to` (`NAME#BOOT`), without blocking. Delivery is at most once and in
    /// order per peer. A message is lost only if the session ends.
    ///
    /// # Errors
    /// It was not sent; see [`MessengerError`].
    pub fn send(&self, to: &str, bytes: Vec<u8>) -> Result<(), MessengerError> {
        if bytes.len() > MESSAGE_BYTES_MAX {
            return Err(MessengerError::TooLarge { bytes: bytes.len() });
        }
        let member = endpoint(to).ok_or(MessengerError::NoSession)?;
        let cost = cost(&bytes);
        if !self.0.windows.try_reserve(to, member.get_id(), cost) {
            return Err(MessengerError::Backlogged);
        }
        let wire = Wire(Envelope::Message(bytes).encode(&self.0.me));
        member.send_message(wire).map_err(|_| {
            self.0.windows.forget(to);
            MessengerError::NoSession
        })
    }
}

fn group(node: &str) -> String {
    format!("wallaby-post/{node}")
}

fn cost(message: &[u8]) -> u64 {
    message.len() as u64 + MESSAGE_OVERHEAD_BYTES
}

/// A node's endpoint actor: the local one, or the one on the newest session.
fn endpoint(node: &str) -> Option<ActorCell> {
    pg::get_members(&group(node)).into_iter().max_by_key(|cell| match cell.get_id() {
        ActorId::Local(_) => (1, 0),
        ActorId::Remote { node_id, .. } => (0, node_id),
    })
}

/// Unregisters a node's endpoint when its session ends. `ractor_cluster` notices a little later,
/// and messages sent in between would be lost silently.
pub(super) fn leave(node: &str, session: u64) {
    let is_gone = |cell: &ActorCell| matches!(cell.get_id(), ActorId::Remote { node_id, .. } if node_id == session);
    let members = pg::get_members(&group(node)).into_iter().filter(is_gone).collect();
    pg::leave(group(node), members);
}

/// The bytes of an [`Envelope`]. The trait is implemented by hand, because the derived one fails or
/// panics on unknown input. Here everything deserialises to bytes, which the handler validates.
pub(super) struct Wire(pub(super) Vec<u8>);

impl ractor::Message for Wire {
    fn serializable() -> bool {
        true
    }

    fn serialize(self) -> Result<SerializedMessage, BoxedDowncastErr> {
        Ok(SerializedMessage::Cast { variant: String::new(), args: self.0, metadata: None })
    }

    fn deserialize(message: SerializedMessage) -> Result<Self, BoxedDowncastErr> {
        Ok(Self(match message {
            SerializedMessage::Cast { args, .. }
            | SerializedMessage::Call { args, .. }
            | SerializedMessage::CallReply(_, args) => args,
        }))
    }
}

/// A message queued between the actor and the inbox.
struct QueuedMessage {
    from: String,
    body: Vec<u8>,
}

/// The actor's state.
struct Receiver {
    windows: Arc<Windows>,
    credits: Arc<Credits>,
    queue: mpsc::UnboundedSender<QueuedMessage>,
    warnings: WarningLimiter<Option<String>>,
}

struct MessengerActor;

impl Actor for MessengerActor {
    type Msg = Wire;
    type State = Receiver;
    type Arguments = Receiver;

    async fn pre_start(
        &self,
        _: ActorRef<Wire>,
        receiver: Receiver,
    ) -> Result<Receiver, ActorProcessingErr> {
        Ok(receiver)
    }

    async fn handle(
        &self,
        _: ActorRef<Wire>,
        Wire(bytes): Wire,
        receiver: &mut Receiver,
    ) -> Result<(), ActorProcessingErr> {
        receiver.receive(&bytes);
        Ok(())
    }
}

impl Receiver {
    fn receive(&mut self, bytes: &[u8]) {
        match Envelope::decode(bytes) {
            (Some(from), Ok(Envelope::Message(body))) => self.enqueue(from, body),
            (Some(from), Ok(Envelope::Credit(credited))) => self.windows.credit(&from, credited),
            (from, Err(error)) => self.warn_dropped(from, &error),
            (None, Ok(_)) => {}
        }
    }

    fn enqueue(&mut self, from: String, body: Vec<u8>) {
        if !self.credits.arrived(&from, cost(&body)) {
            return self.warn_dropped(Some(from), &"the sender exceeded its flow-control window");
        }
        // If the forwarding task has ended, the node is shutting down.
        let _ = self.queue.send(QueuedMessage { from, body });
    }

    fn warn_dropped(&mut self, from: Option<String>, why: &dyn std::fmt::Display) {
        let Some(due) = self.warnings.record(Instant::now(), from) else { return };
        // Logged as a field, which is quoted, because the name is untrusted input.
        let from = due.key.flatten().unwrap_or_else(|| "a peer".to_owned());
        tracing::warn!(from, times = due.times, "dropped a message: {why}");
    }
}

/// Forwards queued messages to the inbox until it closes.
async fn forward_to_inbox(
    credits: Arc<Credits>,
    mut messages: mpsc::UnboundedReceiver<QueuedMessage>,
    inbox: mpsc::Sender<(String, Vec<u8>)>,
) {
    while let Some(QueuedMessage { from, body }) = messages.recv().await {
        let cost = cost(&body);
        if inbox.send((from.clone(), body)).await.is_err() {
            return;
        }
        credits.taken(&from, cost);
    }
}

#[cfg(test)]
#[path = "messenger_tests.rs"]
mod tests;
