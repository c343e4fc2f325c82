//! Keeps the cluster's journal on this node, from whatever moment on: a founder begins it, a node that
//! had one goes on with it, and any other one begins when the leader writes to it.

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

/// For how long nobody must lead before a node goes over to a cluster that continues its own.
const SUCCESSION: Duration = Duration::from_secs(5);

/// For how long a node has only just come back: voters that were given up may elect a leader at once.
const RETURNING: Duration = Duration::from_secs(60);

/// How often such a node looks.
const LOOK: Duration = Duration::from_millis(100);

/// What keeping the journal needs.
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
    /// How many nodes are to vote in a cluster that this node founds.
    pub(in crate::cluster) voters: u32,
    /// A voter that has been gone for so long is replaced.
    pub(in crate::cluster) replace_after: Duration,
    /// Nodes whose processes were found dead; taken when the journal begins.
    pub(in crate::cluster) deaths: Mutex<Option<mpsc::Receiver<Death>>>,
    pub(in crate::cluster) fail: mpsc::Sender<ClusterNodeError>,
}

impl Keeper {
    /// The journal, if there is one here.
    pub(in crate::cluster) fn journal(&self) -> Option<&Journal> {
        self.api.journal()
    }

    /// The cluster, if the journal tells that it exists.
    pub(in crate::cluster) fn founded(&self) -> Option<ClusterId> {
        self.assembly.history()?.read(|catalog| catalog.members().cluster)
    }

    /// Opens the journal of a cluster, or begins it, and does all that follows from having one.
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
                // Others count on what is missing: what is left is of no use under this number.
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
        // Only now: without its journal the number would be given up.
        self.folder.belong_to(cluster, true)?;
        let told = self.fail.clone();
        let on_error = move |error: HistoryError| {
            let _ = told.try_send(ClusterNodeError::Died(error.to_string()));
        };
        // Everything that was committed before the last end, at once: who votes, and whether the
        // cluster exists.
        let history = self.assembly.replay(&journal, on_error).await;
        self.gossip.set(keys::CLUSTER, cluster.to_string());
        self.api.keep_journal(journal.clone(), history.clone(), self.lead.clone());
        self.follow(cluster, journal.clone(), history);
        Ok(journal)
    }

    /// Starts what a node with a journal does beside training.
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

    /// Begins to keep the journal when a leader writes to this node, until it has one.
    pub(in crate::cluster) async fn accept_invitation(self: Arc<Self>) {
        let mut invited = self.api.invitations();
        let Ok(cluster) = invited.wait_for(Option::is_some).await.map(|it| *it) else { return };
        let Some(cluster) = cluster.filter(|_| self.journal().is_none()) else { return };
        if let Err(error) = self.open(cluster).await {
            let _ = self.fail.send(error).await;
        }
    }

    /// Ends the node when another cluster continues its own, from a voter that survived, and nobody
    /// leads its own, or it has only just come back: it begins again as a new node of the other one,
    /// with the blobs that it has.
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
