//! Dials one node until there is a session with it, and redials when that session ends.

use std::time::Duration;

use ractor::ActorRef;
use ractor_cluster::NodeServerMessage;
use tokio::sync::{mpsc, watch};
use tokio::time::{sleep, timeout};
use wallaby_links::peers::{LinkError, Peers};

use super::line::{self, Lines};
use super::manager::Note;
use wallaby_util::backoff::Backoff;

/// The timeouts for opening a connection and, below, for its session to become ready.
const CONNECT_MAX: Duration = Duration::from_secs(3);
const READY_MAX: Duration = Duration::from_secs(5);
/// The initial and the maximum backoff. Up to as much again is added as jitter, so that nodes do
/// not redial in lockstep.
const PAUSE_FIRST: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// The task that dials one node.
pub(super) struct Dialler {
    pub(super) name: String,
    pub(super) address: String,
    pub(super) node: ActorRef<NodeServerMessage>,
    pub(super) peers: Peers,
    pub(super) lines: Lines,
    pub(super) notes: mpsc::UnboundedSender<Note>,
}

impl Dialler {
    /// Dials whenever the session is down, starting after the delay `first`. Ends with the manager.
    pub(super) async fn run(self, mut up: watch::Receiver<bool>, first: Duration) {
        let mut wait = first;
        let mut backoff = Backoff::exponential(PAUSE_FIRST, PAUSE_MAX).with_jitter();
        let mut complained = false;
        while up.wait_for(|up| !up).await.is_ok() {
            sleep(wait).await;
            if *up.borrow() {
                continue;
            }
            match self.dial().await {
                Ok(label) => {
                    if timeout(READY_MAX, up.wait_for(|up| *up)).await.is_ok() {
                        backoff.reset();
                    } else {
                        tracing::debug!("no session with {} within {READY_MAX:?}", self.name);
                        let _ = self.notes.send(Note::GivenUp { label });
                    }
                }
                Err(error) => self.complain(&error, &mut complained),
            }
            wait = backoff.next_delay();
        }
    }

    async fn dial(&self) -> Result<String, LinkError> {
        let stream = self.peers.dial_actors(&self.address, CONNECT_MAX).await?;
        let (line, cut) = line::open(&self.lines, stream);
        let label = line.label().to_owned();
        let expected = self.name.clone();
        let _ = self.notes.send(Note::Dialled { label: label.clone(), expected, cut });
        let stream = Box::new(line);
        let _ = self
            .node
            .cast(NodeServerMessage::ConnectionOpenedExternal { stream, is_server: false });
        Ok(label)
    }

    /// Warns once about a permanent error. Other errors are logged at debug level.
    fn complain(&self, error: &LinkError, complained: &mut bool) {
        let lasting =
            matches!(error, LinkError::OtherSecret { .. } | LinkError::OtherProtocol { .. });
        if lasting && !*complained {
            *complained = true;
            tracing::warn!("no session with {}: {error}", self.name);
        } else {
            tracing::debug!("no session with {}: {error}", self.name);
        }
    }
}
