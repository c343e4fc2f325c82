//! Manages the `ractor_cluster` sessions with other nodes: which are connected, which side dials,
//! and when a dead connection is closed. All streams are already authenticated by the port or the
//! client. Nothing else listens.

mod dialler;
mod manager;
mod session_stream;

use std::fmt;

use ractor::{Actor, ActorRef, SpawnErr};
use ractor_cluster::node::NodeConnectionMode;
use ractor_cluster::{NodeServer, NodeServerMessage};
use tokio::sync::mpsc;
use tokio::task::{AbortHandle, JoinHandle};
use wallaby_links::peers::Peers;
use wallaby_links::port::ActorStream;

use super::messenger::MESSAGE_BYTES_MAX;
use manager::{ManagerCommand, SessionManager, Subscription};

/// The maximum size of a session frame: a message and its envelope.
const FRAME_BYTES_MAX: u64 = 2 * MESSAGE_BYTES_MAX as u64;

/// The configuration of [`Sessions`].
#[derive(Debug)]
pub struct SessionsArgs {
    /// This node's incarnation, `NAME#BOOT`.
    pub name: String,
    /// The host part of this node's `ractor_cluster` name.
    pub hostname: String,
    /// The shared cookie that `ractor_cluster` checks after the TLS handshake.
    pub cookie: String,
    /// The client that dials.
    pub peers: Peers,
    /// Incoming connections.
    pub streams: mpsc::Receiver<ActorStream>,
}

/// Why sessions cannot be started.
#[derive(Debug, thiserror::Error)]
pub enum SessionsError {
    /// A name is empty or contains the `@` separator.
    #[error("{field} is {value:?}, expected a name that is not empty and has no @")]
    Name {
        /// Which name is invalid.
        field: &'static str,
        value: String,
    },
    /// The `ractor_cluster` node cannot be started.
    #[error("cannot start the actor node: {0}")]
    Start(#[from] SpawnErr),
}

/// A session with a node came up or went down.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SessionChange {
    /// Messages to this node (`NAME#BOOT`) get through from now on.
    Up(String),
    /// There is no session with this node any more.
    Down(String),
}

/// All sessions of this node. Ends them when dropped.
pub struct Sessions {
    commands: mpsc::UnboundedSender<ManagerCommand>,
    _shutdown: ShutdownGuard,
}

/// Stops the manager and the `ractor_cluster` node when dropped.
struct ShutdownGuard {
    manager: AbortHandle,
    node: ActorRef<NodeServerMessage>,
}

impl Drop for ShutdownGuard {
    fn drop(&mut self) {
        self.manager.abort();
        self.node.stop(None);
    }
}

impl Sessions {
    /// Starts the `ractor_cluster` node. It accepts the connections in `streams`, and dials the
    /// nodes passed to [`Sessions::connect`].
    ///
    /// # Errors
    /// A name is invalid, or the node cannot be started.
    pub async fn start(args: SessionsArgs) -> Result<Self, SessionsError> {
        let SessionsArgs { name, hostname, cookie, peers, streams } = args;
        for (field, value) in [("the node's name", &name), ("its host name", &hostname)] {
            if value.is_empty() || value.contains('@') {
                return Err(SessionsError::Name { field, value: value.clone() });
            }
        }
        let (node, ended) = start_node(&name, hostname, cookie).await?;
        let (events, event_receiver) = mpsc::unbounded_channel();
        let subscription = Box::new(Subscription::new(events.clone()));
        let id = "wallaby-sessions".to_owned();
        // The node has only just started, so this cannot fail.
        let _ = node.cast(NodeServerMessage::SubscribeToEvents { id, subscription });
        let (commands, command_receiver) = mpsc::unbounded_channel();
        let manager = SessionManager::new(name, node.clone(), peers, events);
        let manager = tokio::spawn(async move {
            tokio::select! {
                () = manager.run(command_receiver, event_receiver, streams) => {}
                _ = ended => tracing::error!("the actor node has stopped"),
            }
        });
        let manager = manager.abort_handle();
        Ok(Self { commands, _shutdown: ShutdownGuard { manager, node } })
    }

    /// Maintains a session with the node `name` (`NAME#BOOT`) at `address` (`host:port`) until
    /// [`Sessions::disconnect`]. Redials with jittered backoff, from 100–200 ms up to 2 s. Only the node
    /// with the smaller name dials, so a pair has one session.
    pub fn connect(&self, name: impl Into<String>, address: impl Into<String>) {
        let _ = self
            .commands
            .send(ManagerCommand::Connect { name: name.into(), address: address.into() });
    }

    /// Ends the session with the node `name` (`NAME#BOOT`) at once, and stops dialling it. That
    /// node may still dial this one.
    pub fn disconnect(&self, name: &str) {
        let _ = self.commands.send(ManagerCommand::Disconnect { name: name.to_owned() });
    }

    /// Subscribes to session changes, starting with a [`SessionChange::Up`] for each existing
    /// session. The channel closes if the `ractor_cluster` node stops, which ends every session.
    #[must_use]
    pub fn events(&self) -> mpsc::UnboundedReceiver<SessionChange> {
        let (observer, events) = mpsc::unbounded_channel();
        let _ = self.commands.send(ManagerCommand::Subscribe(observer));
        events
    }
}

impl fmt::Debug for Sessions {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Sessions").finish_non_exhaustive()
    }
}

/// Starts the `ractor_cluster` node without its own listener, which would accept any local process.
async fn start_node(
    name: &str,
    hostname: String,
    cookie: String,
) -> Result<(ActorRef<NodeServerMessage>, JoinHandle<()>), SpawnErr> {
    let mode = Some(NodeConnectionMode::Isolated);
    let server = NodeServer::new(0, cookie, name.to_owned(), hostname, None, mode)
        .with_listen_addr(std::net::Ipv4Addr::LOCALHOST.into())
        .with_max_inbound_frame_size(FRAME_BYTES_MAX);
    let (node, ended) = Actor::spawn(None, server, ()).await?;
    // Unlink the listener first, or the node would restart it.
    for listener in node.get_cell().get_children() {
        listener.unlink(node.get_cell());
        listener.kill();
    }
    Ok((node, ended))
}

#[cfg(test)]
#[path = "sessions_tests.rs"]
mod tests;
