//! Dials one node until there is a session with it, and redials when that session ends.

use std::time::Duration;

use ractor::ActorRef;
use ractor_cluster::NodeServerMessage;
use tokio::sync::{mpsc, watch};
use tokio::time::{sleep, timeout};
use wallaby_links::peers::{LinkError, Peers};

use super::manager::SessionEvent;
use super::session_stream::{self, StreamCounter};
use wallaby_util::backoff::Backoff;

/// The timeouts for opening a connection and, below, for its session to become ready.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const READY_TIMEOUT: Duration = Duration::from_secs(5);
/// The initial and the maximum backoff. Up to as much again is added as jitter, so that nodes do
/// not redial in lockstep.
const BACKOFF_MIN: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(1);

/// The task that dials one node.
pub(super) struct Dialler {
    pub(super) name: String,
    pub(super) address: String,
    pub(super) node: ActorRef<NodeServerMessage>,
    pub(super) peers: Peers,
    pub(super) stream_counter: StreamCounter,
    pub(super) events: mpsc::UnboundedSender<SessionEvent>,
}

impl Dialler {
    /// Dials whenever the session is down, starting after the delay `first`. Ends with the manager.
    pub(super) async fn run(self, mut up: watch::Receiver<bool>, first: Duration) {
        let mut wait = first;
        let mut backoff = Backoff::exponential(BACKOFF_MIN, BACKOFF_MAX).with_jitter();
        let mut has_warned = false;
        while up.wait_for(|up| !up).await.is_ok() {
            sleep(wait).await;
            if *up.borrow() {
                continue;
            }
            match self.dial().await {
                Ok(label) => {
                    if timeout(READY_TIMEOUT, up.wait_for(|up| *up)).await.is_ok() {
                        backoff.reset();
                    } else {
                        tracing::debug!("no session with {} within {READY_TIMEOUT:?}", self.name);
                        let _ = self.events.send(SessionEvent::DialTimedOut { label });
                    }
                }
                Err(error) => self.log_error(&error, &mut has_warned),
            }
            wait = backoff.next_delay();
        }
    }

    async fn dial(&self) -> Result<String, LinkError> {
        let stream = self.peers.dial_actors(&self.address, CONNECT_TIMEOUT).await?;
        let (session_stream, guard) = session_stream::open(&self.stream_counter, stream);
        let label = session_stream.label().to_owned();
        let expected = self.name.clone();
        let _ = self.events.send(SessionEvent::Dialled { label: label.clone(), expected, guard });
        let stream = Box::new(session_stream);
        let _ = self
            .node
            .cast(NodeServerMessage::ConnectionOpenedExternal { stream, is_server: false });
        Ok(label)
    }

    /// Warns once about a permanent error. Other errors are logged at debug level.
    fn log_error(&self, error: &LinkError, has_warned: &mut bool) {
        let is_permanent =
            matches!(error, LinkError::OtherSecret { .. } | LinkError::OtherProtocol { .. });
        if is_permanent && !*has_warned {
            *has_warned = true;
            tracing::warn!("no session with {}: {error}", self.name);
        } else {
            tracing::debug!("no session with {}: {error}", self.name);
        }
    }
}
