//! Tracks every session of this node, and the nodes to dial. It is a single task, so changes are
//! reported in one order.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ractor::{ActorId, ActorRef};
use ractor_cluster::node::NodeServerSessionInformation;
use ractor_cluster::{NodeEventSubscription, NodeServerMessage, NodeSessionMessage};
use tokio::sync::{mpsc, watch};
use tokio::task::AbortHandle;
use wallaby_links::peers::Peers;
use wallaby_links::port::ActorStream;
use wallaby_links::warning_limiter::WarningLimiter;

use super::SessionChange;
use super::dialler::Dialler;
use super::session_stream::{StreamCounter, StreamGuard};
use crate::cluster::messenger;

/// How long to wait before redialling when a different incarnation responded at the address. The
/// expected one never returns, so [`super::Sessions::disconnect`] follows soon.
const OTHER_NODE_PAUSE: Duration = Duration::from_secs(30);

/// How long an accepted connection may take to become a session.
const READY_TIMEOUT: Duration = Duration::from_secs(10);

/// The maximum number of such pending connections. Each may hold a frame in memory.
const PENDING_MAX: usize = 32;

/// A command from the [`super::Sessions`] handle.
pub(super) enum ManagerCommand {
    Connect { name: String, address: String },
    Disconnect { name: String },
    Subscribe(mpsc::UnboundedSender<SessionChange>),
}

/// An event of a stream or its session.
pub(super) enum SessionEvent {
    /// A stream to a node was dialled. Its session follows.
    Dialled {
        label: String,
        expected: String,
        guard: StreamGuard,
    },
    /// The session of a dialled stream did not become ready in time.
    DialTimedOut {
        label: String,
    },
    /// An accepted stream has reached its deadline. It is aborted if it has no session yet.
    AcceptTimedOut {
        label: String,
    },
    Opened(NodeServerSessionInformation),
    Authenticated(NodeServerSessionInformation),
    Ready(NodeServerSessionInformation),
    Ended(NodeServerSessionInformation),
}

/// Forwards the session events of the `ractor_cluster` node.
pub(super) struct Subscription(mpsc::UnboundedSender<SessionEvent>);

impl Subscription {
    pub(super) fn new(events: mpsc::UnboundedSender<SessionEvent>) -> Self {
        Self(events)
    }
}

impl NodeEventSubscription for Subscription {
    fn node_session_opened(&self, session: NodeServerSessionInformation) {
        let _ = self.0.send(SessionEvent::Opened(session));
    }

    fn node_session_authenticated(&self, session: NodeServerSessionInformation) {
        let _ = self.0.send(SessionEvent::Authenticated(session));
    }

    fn node_session_ready(&self, session: NodeServerSessionInformation) {
        let _ = self.0.send(SessionEvent::Ready(session));
    }

    fn node_session_disconnected(&self, session: NodeServerSessionInformation) {
        let _ = self.0.send(SessionEvent::Ended(session));
    }
}

/// The state of all sessions.
pub(super) struct SessionManager {
    me: String,
    node: ActorRef<NodeServerMessage>,
    peers: Peers,
    stream_counter: StreamCounter,
    events: mpsc::UnboundedSender<SessionEvent>,
    observers: Vec<mpsc::UnboundedSender<SessionChange>>,
    dial_targets: BTreeMap<String, DialTarget>,
    /// The open streams, by label.
    streams: HashMap<String, OpenStream>,
    /// The peer addresses of accepted streams that have no session yet, by label.
    pending: BTreeMap<String, IpAddr>,
    warnings: WarningLimiter<IpAddr>,
    sessions: HashMap<ActorId, Session>,
    /// The nodes whose sessions are ready.
    up: BTreeSet<String>,
}

/// A node to dial. Its dialler task is aborted on drop.
struct DialTarget {
    address: String,
    up: watch::Sender<bool>,
    dialler: AbortHandle,
}

impl Drop for DialTarget {
    fn drop(&mut self) {
        self.dialler.abort();
    }
}

/// An open stream, and the node that it was dialled for, if any.
struct OpenStream {
    guard: StreamGuard,
    expected: Option<String>,
}

struct Session {
    actor: ActorRef<NodeSessionMessage>,
    label: String,
    name: Option<String>,
    ready: bool,
}

impl SessionManager {
    pub(super) fn new(
        me: String,
        node: ActorRef<NodeServerMessage>,
        peers: Peers,
        events: mpsc::UnboundedSender<SessionEvent>,
    ) -> Self {
        Self {
            me,
            node,
            peers,
            stream_counter: Arc::default(),
            events,
            observers: Vec::new(),
            dial_targets: BTreeMap::new(),
            streams: HashMap::new(),
            pending: BTreeMap::new(),
            warnings: WarningLimiter::default(),
            sessions: HashMap::new(),
            up: BTreeSet::new(),
        }
    }

    pub(super) async fn run(
        mut self,
        mut commands: mpsc::UnboundedReceiver<ManagerCommand>,
        mut events: mpsc::UnboundedReceiver<SessionEvent>,
        mut streams: mpsc::Receiver<ActorStream>,
    ) {
        loop {
            tokio::select! {
                command = commands.recv() => match command {
                    Some(command) => self.handle_command(command),
                    None => return,
                },
                Some(note) = events.recv() => self.handle_event(note),
                Some(stream) = streams.recv() => self.accept(stream),
            }
        }
    }

    fn handle_command(&mut self, command: ManagerCommand) {
        match command {
            ManagerCommand::Connect { name, address } => self.connect(name, address),
            ManagerCommand::Disconnect { name } => self.disconnect(&name),
            ManagerCommand::Subscribe(observer) => {
                let is_listening = self
                    .up
                    .iter()
                    .all(|name| observer.send(SessionChange::Up(name.clone())).is_ok());
                if is_listening {
                    self.observers.push(observer);
                }
            }
        }
    }

    fn handle_event(&mut self, event: SessionEvent) {
        match event {
            SessionEvent::Dialled { label, expected, guard } => {
                self.track_stream(label, Some(expected), guard)
            }
            SessionEvent::DialTimedOut { label } => self.abort_stream(&label),
            SessionEvent::AcceptTimedOut { label } => self.accept_timed_out(&label),
            SessionEvent::Opened(session) => self.opened(session),
            SessionEvent::Authenticated(session) => self.authenticated(&session),
            SessionEvent::Ready(session) => self.ready(&session),
            SessionEvent::Ended(session) => self.ended(&session),
        }
    }

    fn connect(&mut self, name: String, address: String) {
        let known = self.dial_targets.get(&name).is_some_and(|target| target.address == address);
        // Only the node with the smaller name dials.
        if !known && self.me < name {
            self.dial(name, address, Duration::ZERO);
        }
    }

    /// Starts dialling a node, replacing any earlier dialler.
    fn dial(&mut self, name: String, address: String, pause: Duration) {
        let (up, is_up) = watch::channel(self.up.contains(&name));
        let dialler = Dialler {
            name: name.clone(),
            address: address.clone(),
            node: self.node.clone(),
            peers: self.peers.clone(),
            stream_counter: Arc::clone(&self.stream_counter),
            events: self.events.clone(),
        };
        let dialler = tokio::spawn(dialler.run(is_up, pause)).abort_handle();
        self.dial_targets.insert(name, DialTarget { address, up, dialler });
    }

    fn disconnect(&mut self, name: &str) {
        self.dial_targets.remove(name);
        self.streams.retain(|_, open_stream| open_stream.expected.as_deref() != Some(name));
        let mut labels = Vec::new();
        for session in self.sessions.values_mut() {
            if session.name.as_deref() == Some(name) {
                session.ready = false;
                session.actor.stop(Some("dropped".to_owned()));
                labels.push(session.label.clone());
            }
        }
        for label in labels {
            self.abort_stream(&label);
        }
        self.publish_change(name);
    }

    fn accept(&mut self, stream: ActorStream) {
        let peer = stream.peer.ip();
        if self.pending.len() >= PENDING_MAX {
            return self.warn_closed(peer, "too many pending handshakes");
        }
        let (session_stream, guard) =
            super::session_stream::open(&self.stream_counter, stream.stream);
        let label = session_stream.label().to_owned();
        self.pending.insert(label.clone(), peer);
        self.track_stream(label.clone(), None, guard);
        let events = self.events.clone();
        tokio::spawn(async move {
            tokio::time::sleep(READY_TIMEOUT).await;
            let _ = events.send(SessionEvent::AcceptTimedOut { label });
        });
        let stream = Box::new(session_stream);
        let _ =
            self.node.cast(NodeServerMessage::ConnectionOpenedExternal { stream, is_server: true });
    }

    fn track_stream(&mut self, label: String, expected: Option<String>, guard: StreamGuard) {
        self.streams.retain(|_, open_stream| !open_stream.guard.is_closed());
        self.streams.insert(label, OpenStream { guard, expected });
    }

    fn abort_stream(&mut self, label: &str) {
        self.streams.remove(label);
    }

    fn accept_timed_out(&mut self, label: &str) {
        if let Some(peer) = self.pending.remove(label) {
            self.abort_stream(label);
            self.warn_closed(peer, "the session handshake timed out");
        }
    }

    fn warn_closed(&mut self, peer: IpAddr, why: &str) {
        let Some(due) = self.warnings.record(Instant::now(), peer) else { return };
        let from = due.key.map_or_else(|| "many".to_owned(), |peer| peer.to_string());
        tracing::warn!(times = due.times, "closed an actor connection from {from}: {why}");
    }

    fn opened(&mut self, session: NodeServerSessionInformation) {
        let actor = session.actor;
        let label = session.peer_addr;
        let id = actor.get_id();
        self.sessions.insert(id, Session { actor, label, name: None, ready: false });
    }

    fn authenticated(&mut self, report: &NodeServerSessionInformation) {
        let Some(session) = self.sessions.get_mut(&report.actor.get_id()) else { return };
        let Some(name) = name_of(report) else { return };
        session.name = Some(name.clone());
        let Some(open_stream) = self.streams.get_mut(&session.label) else { return };
        let Some(expected) = open_stream.expected.take_if(|expected| *expected != name) else {
            return;
        };
        // Keep the session, as if the other node had dialled it.
        tracing::info!("connected to {name}, expected {expected}");
        if let Some(address) = self.dial_targets.get(&expected).map(|target| target.address.clone())
        {
            self.dial(expected, address, OTHER_NODE_PAUSE);
        }
    }

    fn ready(&mut self, report: &NodeServerSessionInformation) {
        let Some(name) = name_of(report) else { return };
        let Some(session) = self.sessions.get_mut(&report.actor.get_id()) else { return };
        self.pending.remove(&session.label);
        // A stream that was aborted meanwhile is no longer tracked.
        session.ready = self.streams.contains_key(&session.label);
        session.name = Some(name.clone());
        self.publish_change(&name);
    }

    fn ended(&mut self, report: &NodeServerSessionInformation) {
        let Some(session) = self.sessions.remove(&report.actor.get_id()) else { return };
        self.abort_stream(&session.label);
        let unready = self.pending.remove(&session.label);
        match (session.name, unready) {
            (Some(name), _) => {
                messenger::leave(&name, report.node_id);
                self.publish_change(&name);
            }
            // The peer never identified itself.
            (None, Some(peer)) => self.warn_closed(peer, "it does not use the session protocol"),
            (None, None) => {}
        }
    }

    /// Notifies the observers if the node's session came up or went down.
    fn publish_change(&mut self, name: &str) {
        let up = self
            .sessions
            .values()
            .any(|session| session.ready && session.name.as_deref() == Some(name));
        let change = match (self.up.contains(name), up) {
            (false, true) => {
                self.up.insert(name.to_owned());
                SessionChange::Up(name.to_owned())
            }
            (true, false) => {
                self.up.remove(name);
                SessionChange::Down(name.to_owned())
            }
            _ => return,
        };
        tracing::info!(?change, "session");
        if let Some(target) = self.dial_targets.get(name) {
            target.up.send_replace(up);
        }
        self.observers.retain(|observer| observer.send(change.clone()).is_ok());
    }
}

/// The peer's `NAME#BOOT`, which a session has before `@` and its host name.
fn name_of(session: &NodeServerSessionInformation) -> Option<String> {
    let full = &session.peer_name.as_ref()?.name;
    Some(full.rsplit_once('@').map_or(full.as_str(), |(name, _)| name).to_owned())
}
