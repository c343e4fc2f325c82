//! The shared state of a node's HTTP handlers.

use super::rejection::ApiRejection;
use super::shards::DataRoots;
use crate::directory::{Directory, DirectoryEntry, NodeLiveness, keys};
use crate::history::History;
use crate::mirror::{MirrorAccess, Mirroring};
use crate::scheduler::LeaderRequest;
use crate::scheduler_handle::{LeaderError, SchedulerHandle};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use tokio::sync::{oneshot, watch};
use wallaby_blobs::BlobStore;
use wallaby_core::cluster::ClusterId;
use wallaby_core::cluster::leaderless::{KnownLeader, LocalView};
use wallaby_core::ids::NodeId;
use wallaby_journal::{Journal, Leadership};
use wallaby_links::peers::Peers;
use wallaby_links::secret::Secret;

/// The polling interval while waiting for a leader.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The state that only a node with a journal has.
pub(crate) struct VoterState {
    pub(crate) journal: Journal,
    pub(crate) history: History,
    lead: watch::Receiver<SchedulerHandle>,
}

struct Inner {
    id: NodeId,
    name: String,
    incarnation_number: u64,
    started_at: Instant,
    version: String,
    peers: Peers,
    directory: Directory,
    blobs: Arc<BlobStore>,
    roots: DataRoots,
    secret: Secret,
    voter: OnceLock<VoterState>,
    mirror: watch::Sender<Option<Mirroring>>,
    mirror_access: Option<Arc<MirrorAccess>>,
    /// The cluster whose leader has tried to replicate to this node, which has no journal yet.
    invited: watch::Sender<Option<ClusterId>>,
}

/// A cheaply cloneable handle to the shared state.
#[derive(Clone)]
pub(crate) struct ApiContext(Arc<Inner>);

impl ApiContext {
    /// The context of a node that keeps no journal yet.
    pub(crate) fn new(
        id: NodeId,
        (name, incarnation_number, version): (String, u64, String),
        (peers, directory, blobs): (Peers, Directory, Arc<BlobStore>),
        roots: DataRoots,
        secret: Secret,
        mirror: Option<wallaby_mirror::Location>,
    ) -> Self {
        let mirror_access = mirror.map(|location| MirrorAccess::new(location, Arc::clone(&blobs)));
        let started_at = Instant::now();
        let voter = OnceLock::new();
        let invited = watch::Sender::new(None);
        let inner = Inner {
            id,
            name,
            incarnation_number,
            started_at,
            version,
            peers,
            directory,
            blobs,
            roots,
            secret,
            voter,
            invited,
            mirror: watch::Sender::new(None),
            mirror_access,
        };
        Self(Arc::new(inner))
    }

    /// Attaches the journal once the node has one.
    pub(crate) fn attach_journal(
        &self,
        journal: Journal,
        history: History,
        lead: watch::Receiver<SchedulerHandle>,
    ) {
        // Set once: it is kept until the node ends.
        let _ = self.0.voter.set(VoterState { journal, history, lead });
    }

    /// Records that a cluster's leader has tried to replicate to this node.
    pub(crate) fn invite(&self, cluster: ClusterId) {
        self.0.invited.send_if_modified(|invited| invited.replace(cluster) != Some(cluster));
    }

    /// Watches for a cluster that wants this node to store its journal.
    pub(crate) fn invitations(&self) -> watch::Receiver<Option<ClusterId>> {
        self.0.invited.subscribe()
    }

    /// The mirror, while this node writes it.
    pub(crate) fn mirror(&self) -> &watch::Sender<Option<Mirroring>> {
        &self.0.mirror
    }

    /// `None` without `cluster.mirror`.
    pub(crate) fn mirror_access(&self) -> Option<&Arc<MirrorAccess>> {
        self.0.mirror_access.as_ref()
    }

    pub(super) fn secret(&self) -> &Secret {
        &self.0.secret
    }

    pub(crate) fn name(&self) -> &str {
        &self.0.name
    }

    pub(crate) fn incarnation_number(&self) -> u64 {
        self.0.incarnation_number
    }

    pub(crate) fn version(&self) -> &str {
        &self.0.version
    }

    /// How long the node has run.
    pub(crate) fn uptime(&self) -> Duration {
        self.0.started_at.elapsed()
    }

    pub(crate) fn id(&self) -> NodeId {
        self.0.id
    }

    pub(crate) fn peers(&self) -> &Peers {
        &self.0.peers
    }

    pub(crate) fn directory(&self) -> &Directory {
        &self.0.directory
    }

    pub(crate) fn blobs(&self) -> Arc<BlobStore> {
        Arc::clone(&self.0.blobs)
    }

    pub(crate) fn data_roots(&self) -> &DataRoots {
        &self.0.roots
    }

    pub(crate) fn voter(&self) -> Option<&VoterState> {
        self.0.voter.get()
    }

    pub(crate) fn journal(&self) -> Option<&Journal> {
        self.voter().map(|voter| &voter.journal)
    }

    pub(crate) fn leadership(&self) -> Option<Leadership> {
        self.journal().map(|journal| journal.leadership().borrow().clone())
    }

    /// Whether this node is the leader.
    pub(crate) fn is_leader(&self) -> bool {
        self.voter().is_some_and(|voter| voter.lead.borrow().term().is_some())
    }

    /// The leader, as far as this node knows.
    pub(crate) fn leader_listing(&self) -> Option<DirectoryEntry> {
        let raft_leader = self.leadership().and_then(|leadership| leadership.leader);
        let raft_leader = raft_leader.and_then(|leader| self.directory().by_id(leader));
        // Gossip may still name the leader of an earlier term.
        let term = self.leadership().map_or(0, |leadership| leadership.term.0);
        let current = |leader: &DirectoryEntry| leader.number::<u64>(keys::TERM) >= Some(term);
        raft_leader.or_else(|| self.directory().leader().filter(current))
    }

    /// Each voter's name and whether it is alive. Empty if this node has no journal.
    pub(crate) fn voter_liveness(&self) -> Vec<(String, bool)> {
        let voters = self.leadership().map(|leadership| leadership.voters).unwrap_or_default();
        let alive = |id| {
            let listing = self.directory().by_id(id);
            listing.is_some_and(|listing| listing.liveness == NodeLiveness::Alive)
        };
        let is_reachable = |id| self.id() == id || alive(id);
        voters.into_iter().map(|id| (self.name_of(id), is_reachable(id))).collect()
    }

    /// What this node knows about the leader and the quorum.
    pub(crate) fn local_view(&self) -> LocalView {
        let is_other = |leader: DirectoryEntry| leader.id() != Some(self.id());
        let leader = if self.is_leader() {
            KnownLeader::ThisNode
        } else if self.leader_listing().is_some_and(is_other) {
            KnownLeader::Other
        } else {
            KnownLeader::Unknown
        };
        let voters = self.voter_liveness();
        LocalView {
            leader,
            records: self.journal().map(|journal| *journal.applied().borrow()),
            voters: voters.len(),
            voters_online: voters.iter().filter(|(_, is_online)| *is_online).count(),
        }
    }

    /// The name of a node, or its id if the name is unknown.
    pub(crate) fn name_of(&self, id: NodeId) -> String {
        let gossiped = self.directory().by_id(id).map(|listing| listing.member.name.clone());
        let recorded = || {
            let voter = self.voter()?;
            voter.history.read(|catalog| catalog.node_name(id).map(str::to_owned))
        };
        gossiped.or_else(recorded).unwrap_or_else(|| id.0.to_string())
    }

    /// Sends a request to this node's Scheduler. Fails if this node is not the leader.
    pub(crate) async fn query<T>(
        &self,
        request: impl FnOnce(oneshot::Sender<T>) -> LeaderRequest,
    ) -> Result<T, ApiRejection> {
        self.call_scheduler(request)
            .await
            .map_err(|error| ApiRejection::no_leader(error.to_string()))
    }

    async fn call_scheduler<T>(
        &self,
        request: impl FnOnce(oneshot::Sender<T>) -> LeaderRequest,
    ) -> Result<T, LeaderError> {
        let lead = self.voter().map(|voter| voter.lead.borrow().clone()).unwrap_or_default();
        lead.request(request).await
    }

    /// Like [`ApiContext::query`], for a request that changes the journal. Provides read-your-writes:
    /// on success, the change is visible in this node's history. If there is no response, the error
    /// says whether the change may still have been applied.
    pub(crate) async fn mutate<T>(
        &self,
        request: impl FnOnce(oneshot::Sender<T>) -> LeaderRequest,
    ) -> Result<T, ApiRejection> {
        let response = self.call_scheduler(request).await.map_err(|error| {
            match error.is_outcome_unknown() {
                true => ApiRejection::unknown_outcome(error.to_string()),
                false => ApiRejection::no_leader(error.to_string()),
            }
        })?;
        if let Some(voter) = self.voter() {
            let applied = *voter.journal.applied().borrow();
            // If the history stops, the node shuts down anyway.
            voter.history.wait_for(applied).await;
        }
        Ok(response)
    }

    /// Whether there is a leader, and a live node that could replace this one as a voter.
    pub(crate) fn is_replaceable(&self) -> bool {
        let voters = self.leadership().map(|leadership| leadership.voters).unwrap_or_default();
        let spare = |listing: &DirectoryEntry| {
            listing.liveness == NodeLiveness::Alive
                && listing.value(keys::STANDING) != Some("draining")
                && listing.id().is_some_and(|id| !voters.contains(&id))
        };
        self.has_leader() && self.directory().all().iter().any(spare)
    }

    /// Whether there is a leader, as far as this node knows.
    fn has_leader(&self) -> bool {
        self.is_leader() || self.directory().leader().is_some()
    }

    /// Waits until there is a leader.
    pub(crate) async fn wait_for_leader(&self) {
        while !self.has_leader() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits until there has been no leader for `length`.
    pub(crate) async fn wait_until_leaderless(&self, length: Duration) {
        let mut last_seen = Instant::now();
        while last_seen.elapsed() < length {
            tokio::time::sleep(length / 10).await;
            if self.has_leader() {
                last_seen = Instant::now();
            }
        }
    }
}
