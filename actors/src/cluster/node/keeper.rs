//! Opens and runs the cluster's journal on this node. The bootstrap node creates it, a node that
//! had one reopens it, and any other node creates it when the leader starts replicating to it.

use super::gossiping::{Death, Values};
use super::node_folder::NodeFolder;
use super::voters::{Voters, VotersArgs};
use super::{ClusterNodeError, boot};
use crate::assembly::Assembly;
use crate::cluster::api::ApiContext;
use crate::cluster::transport::RaftLinks;
use crate::directory::{Directory, Listing, Presence, keys};
use crate::history::{History, HistoryError};
use crate::lead::Lead;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use wallaby_core::cluster::{Belonging, ClusterId};
use wallaby_journal::{Journal, JournalError};
use wallaby_links::peers::Peers;

/// How long the cluster must be leaderless before a node moves to its recovered successor.
const SUCCESSION: Duration = Duration::from_secs(5);

/// For this long after a start, a node moves to a successor without that wait, because abandoned
/// voters may elect a leader at once.
const RETURNING: Duration = Duration::from_secs(60);

/// How often it checks for a successor during that period.
const LOOK: Duration = Duration::from_millis(100);

/// Manages this node's journal and the tasks that depend on it.
pub(in crate::cluster) struct Keeper {
    pub(in crate::cluster) assembly: Assembly,
    pub(in crate::cluster) folder: Arc<NodeFolder>,
    pub(in crate::cluster) peers: Peers,
    pub(in crate::cluster) directory: Directory,
    /// How many journal entries its peers knew it to have when it started.
    pub(in crate::cluster) known_entries: u64,
    pub(in crate::cluster) gossip: Values,
    pub(in crate::cluster) api: ApiContext,
    pub(in crate::cluster) lead: watch::Receiver<Lead>,
    /// The number of voters, if this node bootstraps a cluster.
    pub(in crate::cluster) voters: u32,
    /// A voter that has been offline this long is replaced.
    pub(in crate::cluster) replace_after: Duration,
    /// Nodes whose processes have exited. Taken when the journal is opened.
    pub(in crate::cluster) deaths: Mutex<Option<mpsc::Receiver<Death>>>,
    pub(in crate::cluster) fail: mpsc::Sender<ClusterNodeError>,
}

impl Keeper {
    /// The journal, if there is one here.
    pub(in crate::cluster) fn journal(&self) -> Option<&Journal> {
        self.api.journal()
    }

    /// The cluster's id, if the journal records that bootstrap is complete.
    pub(in crate::cluster) fn founded(&self) -> Option<ClusterId> {
        self.assembly.history()?.read(|catalog| catalog.members().cluster)
    }

    /// Opens or creates a cluster's journal, and starts the tasks that depend on it.
    pub(in crate::cluster) async fn open(
        self: &Arc<Self>,
        cluster: ClusterId,
    ) -> Result<Journal, ClusterNodeError> {
        let me = self.folder.me();
        let known = if me.journal { self.known_entries } else { 0 };
        self.directory.belong_to(cluster);
        let transport = RaftLinks { peers: self.peers.clone(), directory: self.directory.clone() };
        let joined =
            Journal::join(&self.folder.journal(), me.node(), Arc::new(transport), known).await;
        let (journal, recovery) = match joined {
            Err(error @ JournalError::Outdated { .. }) => {
                // Others rely on the missing entries, so this id must not be used again.
                self.folder.begin_again(boot(), Some(cluster))?;
                return Err(ClusterNodeError::BeginsAgain(format!(
                    "{error}; this node joins as a new one"
                )));
            }
            joined => joined?,
        };
        if let Some(torn) = recovery.torn {
            tracing::warn!(torn, "the journal was not closed cleanly");
        }
        // Only now, because a node that is marked as having a journal and has none discards its id.
        self.folder.belong_to(cluster, true)?;
        let told = self.fail.clone();
        let on_error = move |error: HistoryError| {
            let _ = told.try_send(ClusterNodeError::Died(error.to_string()));
        };
        // Wait for everything that was committed before the restart, to know the voters and whether
        // the cluster exists.
        let history = self.assembly.replay(&journal, on_error).await;
        self.gossip.set(keys::CLUSTER, cluster.to_string());
        self.api.keep_journal(journal.clone(), history.clone(), self.lead.clone());
        self.follow(cluster, journal.clone(), history);
        Ok(journal)
    }

    /// Starts the voter management and leadership tasks.
    fn follow(self: &Arc<Self>, cluster: ClusterId, journal: Journal, history: History) {
        let deaths = self.deaths.lock().unwrap_or_else(PoisonError::into_inner).take();
        let voters = Voters::new(VotersArgs {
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
        tokio::spawn(voters.keep());
        let keeper = Arc::clone(self);
        tokio::spawn(async move {
            keeper.assembly.lead_when_elected(journal, history).await;
            let ended = ClusterNodeError::Died("its journal has stopped".to_owned());
            let _ = keeper.fail.send(ended).await;
        });
    }

    /// Creates the journal when a leader first replicates to this node, unless it has one by then.
    pub(in crate::cluster) async fn accept_invitation(self: Arc<Self>) {
        let mut invited = self.api.invitations();
        let Ok(cluster) = invited.wait_for(Option::is_some).await.map(|it| *it) else { return };
        let Some(cluster) = cluster.filter(|_| self.journal().is_none()) else { return };
        if let Err(error) = self.open(cluster).await {
            let _ = self.fail.send(error).await;
        }
    }

    /// Restarts the node as a new member of a recovered cluster that replaces its own, keeping its
    /// blobs. It does so once its own cluster is leaderless, or if it has only just started.
    pub(super) async fn follow_successor(self: Arc<Self>, cluster: ClusterId) {
        let of_ours = |listing: &Listing| {
            let after = listing.value(keys::AFTER).and_then(|after| after.parse().ok());
            matches!(listing.belonging(), Belonging::Member(other) if other != cluster)
                && listing.presence == Presence::Alive
                && after == Some(cluster)
        };
        loop {
            tokio::select! {
                () = self.api.wait_until_leaderless(SUCCESSION) => {}
                () = tokio::time::sleep(LOOK), if self.api.uptime() < RETURNING => {}
            }
            if self.directory.everybody().iter().any(of_ours) {
                break;
            }
        }
        let begun = self.folder.begin_again(boot(), None).map_err(ClusterNodeError::from);
        let why =
            format!("cluster {cluster} was replaced by a recovered cluster, which this node joins");
        let _ = self.fail.send(begun.err().unwrap_or(ClusterNodeError::BeginsAgain(why))).await;
    }
}
