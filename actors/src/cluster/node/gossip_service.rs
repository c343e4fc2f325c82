//! Connects gossip to the node: keeps the directory, the sessions and the leader up to date, and
//! publishes this node's activity.

use super::super::api_types::Hello;
use super::super::sessions::{SessionChange, Sessions};
use super::ClusterNodeError;
use crate::cluster::operations;
use crate::directory::protocols_of;
use crate::directory::{Directory, NodeLiveness, keys};
use crate::executors::Executors;
use crate::scheduler::SchedulerMsg;
use crate::scheduler_handle::SchedulerHandle;
use crate::supervisor::Activity;
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::MissedTickBehavior;
use wallaby_blobs::BlobStore;
use wallaby_core::cluster::Incarnation;
use wallaby_core::ids::NodeId;
use wallaby_links::gossip::{Gossip, Member, MembershipChange};
use wallaby_links::peers::{LinkError, Peers};
use wallaby_links::protocol::Protocols;

/// The timeout for probing a node whose session has ended. After that, gossip decides.
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);

/// The timeout for contacting another node that has this node's name.
const CONFLICT_TIMEOUT: Duration = Duration::from_secs(3);

/// How often that is tried.
const CONFLICT_ATTEMPTS: usize = 10;

/// How often disk usage is measured and gossiped.
const DISK_USAGE_INTERVAL: Duration = Duration::from_secs(5);

/// A cloneable handle that sets this node's gossiped values.
#[derive(Clone)]
pub(crate) struct GossipPublisher(mpsc::UnboundedSender<GossipCommand>);

enum GossipCommand {
    Set(&'static str, String),
    LookAt(Vec<SocketAddr>),
    Leave(oneshot::Sender<()>),
}

impl GossipPublisher {
    /// Gossips a value.
    pub(crate) fn set(&self, key: &'static str, value: String) {
        // Gossip ends only with the node.
        let _ = self.0.send(GossipCommand::Set(key, value));
    }

    /// Looks for members at these addresses, besides the seeds.
    pub(crate) fn look_at(&self, addresses: Vec<String>) {
        for address in addresses {
            let commands = self.0.clone();
            tokio::spawn(async move {
                let resolved = tokio::net::lookup_host(address).await.into_iter().flatten();
                let _ = commands.send(GossipCommand::LookAt(resolved.collect()));
            });
        }
    }

    /// Whether gossip has ended.
    pub(super) fn is_closed(&self) -> bool {
        self.0.is_closed()
    }
}

/// The node's gossip tasks.
pub(super) struct GossipService(GossipPublisher);

/// The id and incarnation number of a node whose process has exited.
pub(super) type Death = (NodeId, u64);

type LeadWatch = watch::Receiver<SchedulerHandle>;

impl GossipService {
    /// Takes ownership of `gossip`. `me` is this node's incarnation. Nodes whose processes have
    /// exited are also sent to `deaths`, and a fatal name conflict to `fail`.
    pub(super) fn start(
        mut gossip: Gossip,
        directory: Directory,
        sessions: Arc<Sessions>,
        (me, id, peers, lead_watch): (Incarnation, NodeId, Peers, LeadWatch),
        (deaths, fail): (mpsc::Sender<Death>, mpsc::Sender<ClusterNodeError>),
    ) -> Self {
        let changes = gossip.changes();
        let session_changes = sessions.events();
        let (values, commands) = mpsc::unbounded_channel();
        tokio::spawn(run_commands(gossip, commands));
        let started_at = Instant::now();
        let peers_of_names = peers.clone();
        let conflicts = IdentityConflicts {
            started_at,
            id,
            directory: directory.clone(),
            peers: peers_of_names,
            fail,
        };
        tokio::spawn(follow_membership(
            changes,
            directory.clone(),
            sessions,
            (me, conflicts),
            lead_watch.clone(),
        ));
        tokio::spawn(probe(session_changes, directory, peers, lead_watch, deaths));
        Self(GossipPublisher(values))
    }

    pub(super) fn set(&self, key: &'static str, value: String) {
        self.0.set(key, value);
    }

    pub(super) fn publisher(&self) -> GossipPublisher {
        self.0.clone()
    }

    /// Starts gossiping the node's activity and disk usage.
    pub(super) fn publish_activity(
        &self,
        mut activity: watch::Receiver<Activity>,
        executors: Executors,
        blobs: Arc<BlobStore>,
    ) {
        let values = self.0.clone();
        let usage_values = self.0.clone();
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
            let mut tick = tokio::time::interval(DISK_USAGE_INTERVAL);
            tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
            while !usage_values.0.is_closed() {
                tick.tick().await;
                let executors = executors.clone();
                let blobs = Arc::clone(&blobs);
                let counted = tokio::task::spawn_blocking(move || {
                    (
                        executors.partitions(),
                        blobs.bytes_used().unwrap_or_default(),
                        blobs.free_space(),
                    )
                });
                let Ok((partitions, bytes, free)) = counted.await else { return };
                usage_values.set(keys::PARTITIONS, partitions.to_string());
                usage_values.set(keys::BYTES, bytes.to_string());
                // Rounded, so that other programs' writes cause no gossip.
                usage_values.set(keys::FREE_BYTES, (free >> 26 << 26).to_string());
            }
        });
    }

    /// Announces that this node is leaving.
    pub(super) async fn leave(&self) {
        let (done, gone) = oneshot::channel();
        if self.0.0.send(GossipCommand::Leave(done)).is_ok() {
            let _ = gone.await;
        }
    }
}

/// Owns the gossip handle and executes commands on it.
async fn run_commands(gossip: Gossip, mut commands: mpsc::UnboundedReceiver<GossipCommand>) {
    let mut values = BTreeMap::new();
    while let Some(command) = commands.recv().await {
        match command {
            GossipCommand::Set(key, value) => {
                if values.insert(key, value.clone()).as_ref() != Some(&value) {
                    gossip.set(key, value);
                }
            }
            GossipCommand::LookAt(addresses) => gossip.look_at(addresses),
            GossipCommand::Leave(done) => {
                gossip.leave().await;
                let _ = done.send(());
                return;
            }
        }
    }
}

/// Applies membership changes to the directory and the sessions, and notifies the leader.
async fn follow_membership(
    mut changes: mpsc::UnboundedReceiver<MembershipChange>,
    directory: Directory,
    sessions: Arc<Sessions>,
    (me, conflicts): (Incarnation, IdentityConflicts),
    lead_watch: LeadWatch,
) {
    while let Some(change) = changes.recv().await {
        if let MembershipChange::Joined(member) = &change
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
        let had_journal = directory.by_name(&me.name).is_some_and(|own| own.has_journal());
        directory.apply(&change);
        if let MembershipChange::Joined(member) | MembershipChange::Updated(member) = &change {
            connect(&sessions, &directory, &me, member, had_journal);
        }
        match &change {
            MembershipChange::Joined(member) => {
                let incarnation = Incarnation::new(&member.name, member.incarnation_number);
                if incarnation != me {
                    tracing::info!(node = member.name, address = member.address, "a node is up");
                    if member.name != me.name.as_ref() && conflicts.has_same_id(member) {
                        tokio::spawn(conflicts.clone().resolve(member.clone()));
                    }
                }
            }
            MembershipChange::Updated(_) | MembershipChange::Trusted { .. } => {}
            MembershipChange::NameConflict(member) => {
                _ = tokio::spawn(conflicts.clone().resolve(member.clone()))
            }
            MembershipChange::Suspected { name, .. } => {
                tracing::warn!(node = name, "a node is unresponsive")
            }
            MembershipChange::Left { name, incarnation_number } => {
                tracing::warn!(node = name, "a node is down");
                Sessions::disconnect(
                    &sessions,
                    &Incarnation::new(name, *incarnation_number).to_string(),
                );
            }
        }
        lead_watch.borrow().send(SchedulerMsg::NodesChanged);
    }
}

/// Messages go only to and from the leader, so two nodes need a session only if one of them may lead.
fn connect(
    sessions: &Sessions,
    directory: &Directory,
    me: &Incarnation,
    changed: &Member,
    had_journal: bool,
) {
    let dial = |to: &Member| {
        sessions.connect(
            Incarnation::new(&to.name, to.incarnation_number).to_string(),
            to.address.clone(),
        )
    };
    let may_lead = changed.values.contains_key(keys::STORED);
    if changed.name != me.name.as_ref() {
        if may_lead || had_journal {
            dial(changed);
        }
    } else if may_lead && !had_journal {
        let others =
            directory.all_clusters().into_iter().filter(|it| it.liveness != NodeLiveness::Left);
        others.for_each(|it| dial(&it.member));
    }
}

/// Resolves conflicts with another node that has this node's name or id.
#[derive(Clone)]
struct IdentityConflicts {
    started_at: Instant,
    id: NodeId,
    directory: Directory,
    peers: Peers,
    fail: mpsc::Sender<ClusterNodeError>,
}

impl IdentityConflicts {
    /// Whether a member has this node's id, which means that one runs on a copy of the other's data
    /// folder.
    fn has_same_id(&self, member: &Member) -> bool {
        member.values.get(keys::ID).is_some_and(|id| *id == self.id.0.to_string())
    }

    /// Asks the node at an address for its identity. Gossip reports a conflict only once, so a
    /// timeout is retried.
    async fn request_identity(&self, address: &str) -> Option<Hello> {
        let path = operations::hello().path;
        for _ in 0..CONFLICT_ATTEMPTS {
            let method = http::Method::GET;
            let body = Default::default();
            match self.peers.request(address, method, &path, body, CONFLICT_TIMEOUT).await {
                Err(LinkError::TimedOut { .. } | LinkError::Broken { .. }) => {}
                response => return serde_json::from_slice(&response.ok()?.body).ok(),
            }
        }
        None
    }

    /// Stops this node if the other one is alive and started earlier. Compares uptimes, because
    /// clocks may differ.
    async fn resolve(self, other: Member) {
        let Some(hello) = self.request_identity(&other.address).await else { return };
        if hello.incarnation_number != other.incarnation_number {
            return;
        }
        let ours = self.directory.cluster().map(|cluster| cluster.to_string());
        let copied = hello.id == self.id.0;
        let name = other.name;
        let address = other.address;
        if ours.is_some() && hello.cluster.is_some() && ours != hello.cluster {
            return tracing::warn!(name, address, "a node of another cluster has this node's name");
        }
        if u128::from(hello.uptime_millis) <= self.started_at.elapsed().as_millis() {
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
    lead_watch: LeadWatch,
    deaths: mpsc::Sender<Death>,
) {
    while let Some(change) = changes.recv().await {
        let session = match change {
            SessionChange::Up(_) => {
                // Messages get through now, so the leader can request a missing report.
                lead_watch.borrow().send(SchedulerMsg::NodesChanged);
                continue;
            }
            SessionChange::Down(session) => session,
        };
        let incarnation = Incarnation::parse(&session);
        let Some(listing) =
            incarnation.and_then(|incarnation| directory.by_incarnation(&incarnation))
        else {
            continue;
        };
        let peers = peers.clone();
        let lead_watch = lead_watch.clone();
        let deaths = deaths.clone();
        let directory = directory.clone();
        tokio::spawn(async move {
            let id = listing.id();
            let incarnation = listing.incarnation();
            let member = listing.member;
            let path = operations::hello().path;
            let hello = peers.probe(&member.address, &path, PROBE_TIMEOUT);
            let Err(LinkError::Unreachable { source, .. }) = hello.await else { return };
            // Only a refused connection proves an exit. Other errors may be on this node's side.
            if let (ErrorKind::ConnectionRefused, Some(id)) = (source.kind(), id) {
                directory.mark_dead(id);
                // Nothing reads the channel on a node without a journal.
                let _ = deaths.try_send((id, member.incarnation_number));
            }
            lead_watch.borrow().send(SchedulerMsg::ProcessGone(incarnation));
        });
    }
}
