//! What the handlers of a node's HTTP interface work with.

use super::answers::Refusal;
use super::shards::DataRoots;
use crate::directory::{Directory, Listing, Presence, keys};
use crate::history::History;
use crate::lead::{Lead, Unanswered};
use crate::scheduler::Question;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use tokio::sync::{oneshot, watch};
use wallaby_blobs::BlobStore;
use wallaby_core::cluster::ClusterId;
use wallaby_core::ids::NodeId;
use wallaby_journal::{Journal, Leadership};
use wallaby_links::peers::Peers;

/// How often it is looked for a leader.
const LOOK: Duration = Duration::from_millis(50);

/// What a node has that keeps the journal.
pub(crate) struct VoterSide {
    pub(crate) journal: Journal,
    pub(crate) history: History,
    lead: watch::Receiver<Lead>,
}

struct Inner {
    id: NodeId,
    name: String,
    boot: u64,
    began: Instant,
    version: String,
    peers: Peers,
    directory: Directory,
    blobs: Arc<BlobStore>,
    roots: DataRoots,
    voter: OnceLock<VoterSide>,
    /// The cluster whose leader has written to this node's journal, which is not there.
    invited: watch::Sender<Option<ClusterId>>,
}

/// The context; clones are the same one.
#[derive(Clone)]
pub(crate) struct ApiContext(Arc<Inner>);

impl ApiContext {
    /// The context of a node that keeps no journal yet.
    pub(crate) fn new(
        id: NodeId,
        (name, boot, version): (String, u64, String),
        (peers, directory, blobs): (Peers, Directory, Arc<BlobStore>),
        roots: DataRoots,
    ) -> Self {
        let (began, voter, invited) = (Instant::now(), OnceLock::new(), watch::Sender::new(None));
        let inner = Inner {
            id,
            name,
            boot,
            began,
            version,
            peers,
            directory,
            blobs,
            roots,
            voter,
            invited,
        };
        Self(Arc::new(inner))
    }

    /// The node keeps the journal from now on.
    pub(crate) fn keep_journal(
        &self,
        journal: Journal,
        history: History,
        lead: watch::Receiver<Lead>,
    ) {
        // Set once: it is kept until the node ends.
        let _ = self.0.voter.set(VoterSide { journal, history, lead });
    }

    /// The leader of a cluster has written to this node's journal.
    pub(crate) fn invite(&self, cluster: ClusterId) {
        self.0.invited.send_if_modified(|invited| invited.replace(cluster) != Some(cluster));
    }

    /// The cluster that wants this node to keep its journal.
    pub(crate) fn invitations(&self) -> watch::Receiver<Option<ClusterId>> {
        self.0.invited.subscribe()
    }

    pub(crate) fn name(&self) -> &str {
        &self.0.name
    }

    pub(crate) fn boot(&self) -> u64 {
        self.0.boot
    }

    pub(crate) fn version(&self) -> &str {
        &self.0.version
    }

    /// How long the node has run.
    pub(crate) fn uptime(&self) -> Duration {
        self.0.began.elapsed()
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

    pub(crate) fn voter(&self) -> Option<&VoterSide> {
        self.0.voter.get()
    }

    pub(crate) fn journal(&self) -> Option<&Journal> {
        self.voter().map(|voter| &voter.journal)
    }

    pub(crate) fn leadership(&self) -> Option<Leadership> {
        self.journal().map(|journal| journal.leadership().borrow().clone())
    }

    /// Whether this node leads.
    pub(crate) fn leads(&self) -> bool {
        self.voter().is_some_and(|voter| voter.lead.borrow().term().is_some())
    }

    /// Who leads, as far as this node knows.
    pub(crate) fn leader_listing(&self) -> Option<Listing> {
        let told = self.leadership().and_then(|now| now.leader);
        let told = told.and_then(|leader| self.directory().numbered(leader));
        // Gossip may still tell of the leader of an earlier term.
        let term = self.leadership().map_or(0, |now| now.term.0);
        let current = |leader: &Listing| leader.number::<u64>(keys::TERM) >= Some(term);
        told.or_else(|| self.directory().leader().filter(current))
    }

    /// All who vote by their names, each with whether it is heard. Nobody if this node keeps no
    /// journal.
    pub(crate) fn voters_heard(&self) -> Vec<(String, bool)> {
        let voters = self.leadership().map(|now| now.voters).unwrap_or_default();
        let alive = |id| {
            let listing = self.directory().numbered(id);
            listing.is_some_and(|listing| listing.presence == Presence::Alive)
        };
        let heard = |id| self.id() == id || alive(id);
        voters.into_iter().map(|id| (self.name_of(id), heard(id))).collect()
    }

    /// The name of a node, or its number if the name is not known.
    pub(crate) fn name_of(&self, id: NodeId) -> String {
        let gossiped = self.directory().numbered(id).map(|listing| listing.member.name);
        let recorded = || {
            let voter = self.voter()?;
            voter.history.read(|catalog| catalog.node_name(id).map(str::to_owned))
        };
        gossiped.or_else(recorded).unwrap_or_else(|| id.0.to_string())
    }

    /// Asks the leader, which is here.
    pub(crate) async fn ask<T>(
        &self,
        question: impl FnOnce(oneshot::Sender<T>) -> Question,
    ) -> Result<T, Refusal> {
        self.ask_lead(question).await.map_err(|error| Refusal::no_leader(error.to_string()))
    }

    async fn ask_lead<T>(
        &self,
        question: impl FnOnce(oneshot::Sender<T>) -> Question,
    ) -> Result<T, Unanswered> {
        let lead = self.voter().map(|voter| voter.lead.borrow().clone()).unwrap_or_default();
        lead.ask(question).await
    }

    /// As [`ApiContext::ask`], of what changes the journal: whoever has the answer finds the change in
    /// this node's history. Without an answer it may be made all the same, and that is said.
    pub(crate) async fn change<T>(
        &self,
        question: impl FnOnce(oneshot::Sender<T>) -> Question,
    ) -> Result<T, Refusal> {
        let answer = self.ask_lead(question).await.map_err(|error| match error.may_be_done() {
            true => Refusal::unknown_outcome(error.to_string()),
            false => Refusal::no_leader(error.to_string()),
        })?;
        if let Some(voter) = self.voter() {
            let applied = *voter.journal.applied().borrow();
            // A history that ends ends the node.
            voter.history.reach(applied).await;
        }
        Ok(answer)
    }

    /// Whether somebody leads, and a node is there that could vote in place of this one.
    pub(crate) fn is_replaceable(&self) -> bool {
        let voters = self.leadership().map(|now| now.voters).unwrap_or_default();
        let spare = |listing: &Listing| {
            listing.presence == Presence::Alive
                && listing.value(keys::STANDING) != Some("draining")
                && listing.id().is_some_and(|id| !voters.contains(&id))
        };
        self.is_led() && self.directory().all().iter().any(spare)
    }

    /// Whether somebody leads, as far as this node knows.
    fn is_led(&self) -> bool {
        self.leads() || self.directory().leader().is_some()
    }

    /// Waits until somebody leads.
    pub(crate) async fn wait_for_leader(&self) {
        while !self.is_led() {
            tokio::time::sleep(LOOK).await;
        }
    }

    /// Waits until nobody has led for so long.
    pub(crate) async fn wait_until_leaderless(&self, length: Duration) {
        let mut led = Instant::now();
        while led.elapsed() < length {
            tokio::time::sleep(LOOK).await;
            if self.is_led() {
                led = Instant::now();
            }
        }
    }
}
