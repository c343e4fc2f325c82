//! Opens and runs the cluster's journal on this node. The bootstrap node creates it, a node that
//! had one reopens it, and any other node creates it when the leader starts replicating to it.

use super::gossip_service::{Death, GossipPublisher};
use super::mirror_watch::MirrorView;
use super::node_folder::{NodeFolder, SetAside};
use super::rejoining;
use super::voters::{VoterManager, VotersArgs};
use super::{ClusterNodeError, new_incarnation_number};
use crate::assembly::Assembly;
use crate::cluster::api::ApiContext;
use crate::cluster::raft_transport::RaftTransport;
use crate::directory::{Directory, NodeLiveness, keys};
use crate::history::{History, HistoryError};
use crate::scheduler_handle::SchedulerHandle;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use wallaby_core::cluster::ClusterId;
use wallaby_core::cluster::rejoin::{self, Lineage};
use wallaby_journal::{Journal, JournalError};
use wallaby_links::peers::Peers;

/// How often a node that has just started checks for a recovered successor of its cluster.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The advice for a corrupt journal that may have the only copy of some records.
const CORRUPT_ADVICE: &str = "the file was kept, because the other voters have no quorum without \
    this node; start them and then this node, which rejoins as a new one; if they cannot form a \
    quorum, run `wallaby recover` on a voter whose journal is intact and move this file away, or \
    run `wallaby restore` with a backup";

/// Manages this node's journal and the tasks that depend on it.
pub(in crate::cluster) struct JournalManager {
    pub(in crate::cluster) assembly: Assembly,
    pub(in crate::cluster) folder: Arc<NodeFolder>,
    pub(in crate::cluster) peers: Peers,
    pub(in crate::cluster) directory: Directory,
    /// How many journal entries its peers knew it to have when it started.
    pub(in crate::cluster) known_entries: u64,
    pub(in crate::cluster) gossip: GossipPublisher,
    pub(in crate::cluster) api: ApiContext,
    pub(in crate::cluster) lead: watch::Receiver<SchedulerHandle>,
    /// The number of voters, if this node bootstraps a cluster.
    pub(in crate::cluster) voters: u32,
    /// A voter that has been offline this long is replaced.
    pub(in crate::cluster) replace_after: Duration,
    pub(in crate::cluster) mirror: Option<wallaby_mirror::Location>,
    pub(in crate::cluster) mirror_view: watch::Sender<MirrorView>,
    /// After this long without a quorum, the survivors continue from the mirror.
    pub(in crate::cluster) recover_after: Option<Duration>,
    /// Nodes whose processes have exited. Taken when the journal is opened.
    pub(in crate::cluster) deaths: Mutex<Option<mpsc::Receiver<Death>>>,
    pub(in crate::cluster) fail: mpsc::Sender<ClusterNodeError>,
}

impl JournalManager {
    /// The journal, if there is one here.
    pub(in crate::cluster) fn journal(&self) -> Option<&Journal> {
        self.api.journal()
    }

    /// The cluster's id, if the journal records that bootstrap is complete.
    pub(in crate::cluster) fn established_cluster(&self) -> Option<ClusterId> {
        self.assembly.history()?.read(|catalog| catalog.members().cluster)
    }

    /// Whether this node has joined an established cluster.
    pub(super) fn is_member(&self) -> bool {
        let own = self.directory.by_id(self.api.id());
        own.is_some_and(|own| own.value(keys::BOOTSTRAPPED).is_some())
    }

    /// Opens or creates a cluster's journal, and starts the tasks that depend on it.
    pub(in crate::cluster) async fn open(
        self: &Arc<Self>,
        cluster: ClusterId,
    ) -> Result<Journal, ClusterNodeError> {
        let me = self.folder.identity();
        let known = if me.journal { self.known_entries } else { 0 };
        self.directory.set_cluster(cluster);
        let transport =
            RaftTransport { peers: self.peers.clone(), directory: self.directory.clone() };
        let joined =
            Journal::join(&self.folder.journal(), me.node(), Arc::new(transport), known).await;
        let (journal, recovery) = match joined {
            Ok(joined) => joined,
            Err(error) => return Err(self.discard_if_unusable(cluster, error).await),
        };
        if let Some(torn) = recovery.torn {
            tracing::warn!(torn, "the journal was not closed cleanly");
        }
        // Only now, because a node that is marked as having a journal and has none discards its id.
        self.folder.set_cluster(cluster, true)?;
        let fail = self.fail.clone();
        let replayed = journal.clone();
        let on_error = move |error: HistoryError| {
            let symptom = ClusterNodeError::Died(error.to_string());
            let _ = fail.try_send(replayed.failure().map_or(symptom, ClusterNodeError::Journal));
        };
        // Wait for everything that was committed before the restart, to know the voters and whether
        // the cluster exists.
        let history = self.assembly.replay(&journal, on_error).await;
        self.gossip.set(keys::CLUSTER, cluster.to_string());
        self.api.attach_journal(journal.clone(), history.clone(), self.lead.clone());
        self.spawn_journal_tasks(cluster, journal.clone(), history);
        Ok(journal)
    }

    /// Sets a stale or corrupt journal aside, if the cluster can do without it. Returns the error
    /// with which the process restarts or exits.
    async fn discard_if_unusable(
        &self,
        cluster: ClusterId,
        mut error: JournalError,
    ) -> ClusterNodeError {
        let me = self.folder.identity().node();
        let reason = match &mut error {
            JournalError::Outdated { .. } => SetAside::Outdated,
            JournalError::Corrupt { found, .. } => {
                tracing::warn!(found, "the journal is corrupt: waiting for a quorum of the others");
                if !rejoining::await_quorum_of_others(&self.peers, &self.directory, cluster, me)
                    .await
                {
                    *found = format!("{found}; {CORRUPT_ADVICE}");
                    return error.into();
                }
                SetAside::Corrupt
            }
            _ => return error.into(),
        };
        // Others rely on the missing entries, so this id must not be used again.
        match self.folder.reset_identity(new_incarnation_number(), Some(cluster), reason) {
            Ok(()) => {
                ClusterNodeError::MustRestart(format!("{error}; this node joins as a new one"))
            }
            Err(error) => error.into(),
        }
    }

    /// Starts the voter management and leadership tasks.
    fn spawn_journal_tasks(
        self: &Arc<Self>,
        cluster: ClusterId,
        journal: Journal,
        history: History,
    ) {
        let deaths = self.deaths.lock().unwrap_or_else(PoisonError::into_inner).take();
        let voters = VoterManager::new(VotersArgs {
            cluster,
            journal: journal.clone(),
            history: history.clone(),
            directory: self.directory.clone(),
            gossip: self.gossip.clone(),
            lead: self.lead.clone(),
            voters: self.voters,
            replace_after: self.replace_after,
            deaths: deaths.unwrap_or_else(|| mpsc::channel(1).1),
        });
        tokio::spawn(voters.run());
        if let Some(location) = self.mirror.clone() {
            tokio::spawn(super::mirroring::mirror_while_leader(
                Arc::clone(self),
                location,
                journal.clone(),
                history.clone(),
            ));
        }
        let manager = Arc::clone(self);
        tokio::spawn(async move {
            manager.assembly.lead_when_elected(journal.clone(), history).await;
            // Otherwise the Supervisor or the replay has stopped, which reports its own cause.
            if journal.has_stopped() {
                let symptom = ClusterNodeError::Died("its journal has stopped".to_owned());
                let cause = journal.failure().map_or(symptom, ClusterNodeError::Journal);
                let _ = manager.fail.send(cause).await;
            }
        });
    }

    /// Creates the journal when a leader first replicates to this node, unless it has one by then.
    pub(in crate::cluster) async fn accept_invitation(self: Arc<Self>) {
        let mut invited = self.api.invitations();
        let Ok(cluster) = invited.wait_for(Option::is_some).await.map(|cluster| *cluster) else {
            return;
        };
        let Some(cluster) = cluster.filter(|_| self.journal().is_none()) else { return };
        if let Err(error) = self.open(cluster).await {
            let _ = self.fail.send(error).await;
        }
    }

    /// Restarts the node as a new member of a recovered cluster that replaces its own, keeping its
    /// blobs. It does so once its own cluster is leaderless, or if it has only just started.
    pub(super) async fn follow_successor(self: Arc<Self>, cluster: ClusterId) {
        let leaderless_wait = Duration::from_millis(rejoin::LEADERLESS_MILLIS);
        let uptime_millis = || self.api.uptime().as_millis() as u64;
        loop {
            let is_starting = uptime_millis() < rejoin::STARTUP_MILLIS;
            let is_leaderless = tokio::select! {
                () = self.api.wait_until_leaderless(leaderless_wait) => true,
                () = tokio::time::sleep(POLL_INTERVAL), if is_starting => false,
            };
            let peers = lineages(&self.directory);
            if rejoin::should_follow_successor(cluster, &peers, uptime_millis(), is_leaderless) {
                break;
            }
        }
        let _ = self.fail.send(self.leave_replaced(cluster)).await;
    }

    /// Sets the identity and the journal aside. Returns the error with which the process restarts.
    pub(super) fn leave_replaced(&self, cluster: ClusterId) -> ClusterNodeError {
        let reset = self
            .folder
            .reset_identity(new_incarnation_number(), None, SetAside::Outdated)
            .map_err(ClusterNodeError::from);
        let why =
            format!("cluster {cluster} was replaced by a recovered cluster, which this node joins");
        reset.err().unwrap_or(ClusterNodeError::MustRestart(why))
    }
}

/// What the live nodes of all clusters gossip about their cluster.
pub(in crate::cluster) fn lineages(directory: &Directory) -> Vec<Lineage> {
    let listings = directory.all_clusters();
    let alive = listings.iter().filter(|listing| listing.liveness == NodeLiveness::Alive);
    let lineages = alive.flat_map(|listing| {
        let list = listing.value(keys::ANCESTORS);
        let ancestors = list.unwrap_or_default().split(',').filter_map(|id| id.parse().ok());
        Lineage::all(listing.cluster_status(), ancestors)
    });
    lineages.collect()
}
