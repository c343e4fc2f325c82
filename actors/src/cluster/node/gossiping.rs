//! Connects gossip to the node: keeps the directory, the sessions and the leader up to date, and
//! publishes this node's activity.

use super::super::api_types::Hello;
use super::super::sessions::{SessionChange, Sessions};
use super::ClusterNodeError;
use crate::cluster::operations;
use crate::directory::protocols_of;
use crate::directory::{Directory, keys};
use crate::lead::Lead;
use crate::scheduler::SchedulerMsg;
use crate::supervisor::Activity;
use crate::workbenches::Workbenches;
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::MissedTickBehavior;
use wallaby_blobs::BlobStore;
use wallaby_core::cluster::Life;
use wallaby_core::ids::NodeId;
use wallaby_links::gossip::{Change, Gossip, Member};
use wallaby_links::peers::{LinkError, Peers};
use wallaby_links::protocol::Protocols;

/// The timeout for probing a node whose session has ended. After that, gossip decides.
const PROBE: Duration = Duration::from_millis(500);

/// The timeout for contacting another node that has this node's name.
const NAMESAKE: Duration = Duration::from_secs(3);

/// How often that is tried.
const NAMESAKE_ATTEMPTS: usize = 10;

/// How often disk usage is measured and gossiped.
const STOCKTAKING: Duration = Duration::from_secs(5);

/// A cloneable handle that sets this node's gossiped values.
#[derive(Clone)]
pub(crate) struct Values(mpsc::UnboundedSender<Saying>);

enum Saying {
    Set(&'static str, String),
    Leave(oneshot::Sender<()>),
}

impl Values {
    /// Gossips a value.
    pub(crate) fn set(&self, key: &'static str, value: String) {
        // Gossip ends only with the node.
        let _ = self.0.send(Saying::Set(key, value));
    }
}

/// The node's gossip tasks.
pub(super) struct Gossiping(Values);

/// The id and incarnation number of a node whose process has exited.
pub(super) type Death = (NodeId, u64);

type Led = watch::Receiver<Lead>;

impl Gossiping {
    /// Takes ownership of `gossip`. `me` is this node's incarnation. Nodes whose processes have
    /// exited are also sent to `deaths`, and a fatal name conflict to `fail`.
    pub(super) fn start(
        mut gossip: Gossip,
        directory: Directory,
        sessions: Arc<Sessions>,
        (me, id, peers, led): (Life, NodeId, Peers, Led),
        (deaths, fail): (mpsc::Sender<Death>, mpsc::Sender<ClusterNodeError>),
    ) -> Self {
        let changes = gossip.changes();
        let ups = sessions.events();
        let (values, sayings) = mpsc::unbounded_channel();
        tokio::spawn(say(gossip, sayings));
        let began = Instant::now();
        let peers_of_names = peers.clone();
        let namesakes =
            Namesakes { began, id, directory: directory.clone(), peers: peers_of_names, fail };
        tokio::spawn(follow(changes, directory.clone(), sessions, (me, namesakes), led.clone()));
        tokio::spawn(probe(ups, directory, peers, led, deaths));
        Self(Values(values))
    }

    pub(super) fn set(&self, key: &'static str, value: String) {
        self.0.set(key, value);
    }

    pub(super) fn values(&self) -> Values {
        self.0.clone()
    }

    /// Starts gossiping the node's activity and disk usage.
    pub(super) fn tell_of(
        &self,
        mut activity: watch::Receiver<Activity>,
        workbenches: Workbenches,
        blobs: Arc<BlobStore>,
    ) {
        let values = self.0.clone();
        let more = self.0.clone();
        tokio::spawn(async move {
            loop {
                let now = activity.borrow_and_update().clone();
                values.set(keys::RUNNING, now.running.to_string());
                let standing = match (now.draining, now.full) {
                    (true, _) => "draining",
                    (false, true) => "full",
                    (false, false) => "",
                };
                values.set(keys::STANDING, standing.to_owned());
                if activity.changed().await.is_err() {
                    return;
                }
            }
        });
        tokio::spawn(async move {
            let mut tick = tokio::time::interval(STOCKTAKING);
            tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
            while !more.0.is_closed() {
                tick.tick().await;
                let workbenches = workbenches.clone();
                let blobs = Arc::clone(&blobs);
                let counted = tokio::task::spawn_blocking(move || {
                    (workbenches.partitions(), blobs.bytes_used().unwrap_or_default())
                });
                let Ok((partitions, bytes)) = counted.await else { return };
                more.set(keys::PARTITIONS, partitions.to_string());
                more.set(keys::BYTES, bytes.to_string());
            }
        });
    }

    /// Announces that this node is leaving.
    pub(super) async fn leave(&self) {
        let (done, gone) = oneshot::channel();
        if self.0.0.send(Saying::Leave(done)).is_ok() {
            let _ = gone.await;
        }
    }
}

/// Owns the gossip handle and executes commands on it.
async fn say(gossip: Gossip, mut sayings: mpsc::UnboundedReceiver<Saying>) {
    while let Some(saying) = sayings.recv().await {
        match saying {
            Saying::Set(key, value) => gossip.set(key, value),
            Saying::Leave(done) => {
                gossip.leave().await;
                let _ = done.send(());
                return;
            }
        }
    }
}

/// Applies membership changes to the directory and the sessions, and notifies the leader.
async fn follow(
    mut changes: mpsc::UnboundedReceiver<Change>,
    directory: Directory,
    sessions: Arc<Sessions>,
    (me, namesakes): (Life, Namesakes),
    led: Led,
) {
    while let Some(change) = changes.recv().await {
        if let Change::Joined(member) = &change
            && let Some(protocol) = other_protocol(member)
        {
            let node = &member.name;
            let address = &member.address;
            tracing::warn!(
                node,
                address,
                "rejected a node: it uses {protocol}, expected {}",
                Protocols::own()
            );
            continue;
        }
        directory.note(&change);
        match &change {
            Change::Joined(member) => {
                let life = Life::new(&member.name, member.boot);
                if life != me {
                    tracing::info!(node = member.name, address = member.address, "a node is up");
                    if member.name != me.name.as_ref() && namesakes.is_number_of(member) {
                        tokio::spawn(namesakes.clone().meet(member.clone()));
                    }
                    sessions.keep(life.to_string(), member.address.clone());
                }
            }
            Change::Updated(_) | Change::Trusted { .. } => {}
            Change::Namesake(member) => _ = tokio::spawn(namesakes.clone().meet(member.clone())),
            Change::Suspected { name, .. } => tracing::warn!(node = name, "a node is unresponsive"),
            Change::Left { name, boot } => {
                tracing::warn!(node = name, "a node is down");
                Sessions::drop(&sessions, &Life::new(name, *boot).to_string());
            }
        }
        led.borrow().tell(SchedulerMsg::Look);
    }
}

/// Resolves conflicts with another node that has this node's name or id.
#[derive(Clone)]
struct Namesakes {
    began: Instant,
    id: NodeId,
    directory: Directory,
    peers: Peers,
    fail: mpsc::Sender<ClusterNodeError>,
}

impl Namesakes {
    /// Whether a member has this node's id, which means that one runs on a copy of the other's data
    /// folder.
    fn is_number_of(&self, member: &Member) -> bool {
        member.values.get(keys::ID).is_some_and(|id| *id == self.id.0.to_string())
    }

    /// Asks the node at an address for its identity. Gossip reports a conflict only once, so a
    /// timeout is retried.
    async fn hello_at(&self, address: &str) -> Option<Hello> {
        let path = operations::hello().path;
        for _ in 0..NAMESAKE_ATTEMPTS {
            let method = http::Method::GET;
            let body = Default::default();
            match self.peers.request(address, method, &path, body, NAMESAKE).await {
                Err(LinkError::TimedOut { .. } | LinkError::Broken { .. }) => {}
                answer => return serde_json::from_slice(&answer.ok()?.body).ok(),
            }
        }
        None
    }

    /// Stops this node if the other one is alive and started earlier. Compares uptimes, because
    /// clocks may differ.
    async fn meet(self, other: Member) {
        let Some(hello) = self.hello_at(&other.address).await else { return };
        if hello.boot != other.boot {
            return;
        }
        let ours = self.directory.cluster().map(|cluster| cluster.to_string());
        let copied = hello.id == self.id.0;
        let name = other.name;
        let address = other.address;
        if ours.is_some() && hello.cluster.is_some() && ours != hello.cluster {
            return tracing::warn!(name, address, "a node of another cluster has this node's name");
        }
        if u128::from(hello.uptime_millis) <= self.began.elapsed().as_millis() {
            return tracing::warn!(
                name,
                address,
                "rejected another node with this node's name or ID"
            );
        }
        let taken = match copied {
            true => ClusterNodeError::Copied { name, address },
            false => ClusterNodeError::NameTaken { name, address },
        };
        let _ = self.fail.send(taken).await;
    }
}

/// The protocol versions of a node, if it has none in common with this one.
fn other_protocol(member: &Member) -> Option<Protocols> {
    protocols_of(member).filter(|theirs| Protocols::own().agree(*theirs).is_none())
}

/// Probes a node when its session ends. A refused connection proves that its process has exited.
async fn probe(
    mut changes: mpsc::UnboundedReceiver<SessionChange>,
    directory: Directory,
    peers: Peers,
    led: Led,
    deaths: mpsc::Sender<Death>,
) {
    while let Some(change) = changes.recv().await {
        let session = match change {
            SessionChange::Up(_) => {
                // Messages get through now, so the leader can request a missing report.
                led.borrow().tell(SchedulerMsg::Look);
                continue;
            }
            SessionChange::Down(session) => session,
        };
        let life = Life::parse(&session);
        let Some(listing) = life.and_then(|life| directory.living(&life)) else { continue };
        let peers = peers.clone();
        let led = led.clone();
        let deaths = deaths.clone();
        let directory = directory.clone();
        tokio::spawn(async move {
            let id = listing.id();
            let life = listing.life();
            let member = listing.member;
            let path = operations::hello().path;
            let hello =
                peers.request(&member.address, http::Method::GET, &path, Default::default(), PROBE);
            let Err(LinkError::Unreachable { source, .. }) = hello.await else { return };
            // Only a refused connection proves an exit. Other errors may be on this node's side.
            if let (ErrorKind::ConnectionRefused, Some(id)) = (source.kind(), id) {
                directory.note_death(id);
                // Nothing reads the channel on a node without a journal.
                let _ = deaths.try_send((id, member.boot));
            }
            led.borrow().tell(SchedulerMsg::Gone(life));
        });
    }
}
