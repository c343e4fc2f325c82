//! The background task of a node with a journal. It gossips the node's role, starts an election
//! when the leader's process has exited, and, on the leader, applies the voter changes that core
//! plans.

use super::gossip_service::{Death, GossipPublisher};
use crate::directory::{Directory, DirectoryEntry, NodeLiveness, keys};
use crate::history::History;
use crate::scheduler_handle::SchedulerHandle;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use wallaby_core::cluster::{
    ClusterId, ClusterRecord, NodeObservation, VoterChange, VoterPlanner, forming,
};
use wallaby_core::ids::NodeId;
use wallaby_journal::{Journal, JournalError, Leadership};
use wallaby_links::gossip::LISTED_IDS_MAX;

/// How often a leader checks the set of voters.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

const BOOTSTRAP_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A node that lacks at most this many log entries counts as caught up.
const BEHIND_MAX: u64 = 64;

/// A learner that gossips, but has stored nothing after this long, may be unreachable. Another node
/// is then tried as a voter.
const SILENCE_MAX: Duration = Duration::from_secs(10);

pub(super) struct VotersArgs {
    pub(super) cluster: ClusterId,
    pub(super) journal: Journal,
    pub(super) history: History,
    pub(super) directory: Directory,
    pub(super) gossip: GossipPublisher,
    pub(super) lead: watch::Receiver<SchedulerHandle>,
    /// The target number of voters until bootstrap has recorded one.
    pub(super) voters: u32,
    /// A voter that has been offline this long is replaced.
    pub(super) replace_after: Duration,
    /// Nodes whose processes have exited.
    pub(super) deaths: mpsc::Receiver<Death>,
}

/// The minimum interval between warnings about a failed change.
const WARN_INTERVAL: Duration = Duration::from_secs(30);

/// The state of the voter management task.
pub(super) struct VoterManager {
    args: VotersArgs,
    since: Instant,
    /// When the last change whose failure is logged as a warning was started.
    warned_at: Option<Instant>,
    /// Since when each learner that has stored nothing has been one.
    silent_learners: BTreeMap<NodeId, Instant>,
}

impl VoterManager {
    pub(super) fn new(args: VotersArgs) -> Self {
        Self { args, since: Instant::now(), warned_at: None, silent_learners: BTreeMap::new() }
    }

    /// Runs until the journal ends.
    pub(super) async fn run(mut self) {
        let mut leadership = self.args.journal.leadership();
        let mut change: Option<JoinHandle<()>> = None;
        let mut deaths_open = true;
        loop {
            let now = leadership.borrow_and_update().clone();
            let is_established =
                self.args.history.read(|catalog| catalog.members().cluster.is_some());
            self.publish_role(&now, is_established);
            tokio::select! {
                changed = leadership.changed() => if changed.is_err() { return },
                changed = self.args.lead.changed() => if changed.is_err() { return },
                death = self.args.deaths.recv(), if deaths_open => match death {
                    Some((dead, incarnation_number)) => if self.should_start_election(&now, dead, incarnation_number) {
                        tracing::info!(leader = dead.0, "the leader is dead: starting an election");
                        // A stopped journal ends the loop above.
                        let _ = self.args.journal.elect().await;
                    },
                    None => deaths_open = false,
                },
                () = tokio::time::sleep(if is_established { POLL_INTERVAL } else { BOOTSTRAP_POLL_INTERVAL }) => {
                    if now.is_leader && change.as_ref().is_none_or(JoinHandle::is_finished) {
                        // In its own task, because a cancelled change would stay half done.
                        change = self.next_step(&now, is_established);
                    }
                }
            }
        }
    }

    /// Gossips this node's role, so that others find the leader.
    fn publish_role(&self, now: &Leadership, is_established: bool) {
        let VotersArgs { journal, gossip, lead, .. } = &self.args;
        gossip.set(keys::STORED, journal.committed().to_string());
        let ancestors: Vec<String> = self.args.history.read(|catalog| {
            catalog.members().ancestors().iter().map(ToString::to_string).collect()
        });
        if !ancestors.is_empty() {
            gossip.set(
                keys::ANCESTORS,
                ancestors[ancestors.len().saturating_sub(LISTED_IDS_MAX)..].join(","),
            );
        }
        // After the ancestors, without which a client would reject the cluster.
        gossip.set(keys::BOOTSTRAPPED, if is_established { keys::YES } else { "no" }.to_owned());
        if let Some(term) = lead.borrow().term() {
            let voters: Vec<String> = now.voters.iter().map(|id| id.0.to_string()).collect();
            gossip.set(keys::VOTING, voters.join(","));
            gossip.set(keys::TERM, term.0.to_string());
            gossip.set(keys::ROLE, "leader".to_owned());
        } else if !now.is_leader {
            let votes = now.voters.contains(&journal.node());
            gossip.set(keys::ROLE, if votes { "voter" } else { "learner" }.to_owned());
        }
    }

    /// Whether this node should start an election because this incarnation of the leader has
    /// exited. The report may predate a restart. With more than three voters, simultaneous
    /// candidates could be elected one after another in the same term, so they wait for the
    /// election timeout instead.
    fn should_start_election(
        &self,
        now: &Leadership,
        dead: NodeId,
        incarnation_number: u64,
    ) -> bool {
        let newest =
            self.args.directory.by_id(dead).map(|listing| listing.member.incarnation_number);
        let current = newest.is_none_or(|newest| newest == incarnation_number);
        now.leader == Some(dead) && current && now.voters.len() <= 3
    }

    /// Starts the next voter change, or records that bootstrap is complete.
    fn next_step(&mut self, now: &Leadership, is_established: bool) -> Option<JoinHandle<()>> {
        let members = self.args.history.read(|catalog| catalog.members().clone());
        let wanted = if is_established { members.voters } else { self.args.voters };
        let journal = self.args.journal.clone();
        if !is_established && forming::is_complete(now.voters.len(), wanted, journal.is_settled()) {
            let cluster = self.args.cluster;
            let after = None;
            let record = ClusterRecord::Bootstrapped { cluster, voters: wanted, after };
            let term = now.term;
            let record = record.encode();
            return Some(tokio::spawn(async move {
                match journal.append_in(term, vec![record]).await {
                    Ok(_) => tracing::info!(voters = wanted, "the cluster is bootstrapped"),
                    Err(error) => tracing::warn!(%error, "the cluster cannot bootstrap yet"),
                }
            }));
        }
        let patience_millis = match is_established {
            true => self.args.replace_after.as_millis() as u64,
            false => forming::REPLACE_AFTER_MILLIS,
        };
        let silent = now.learners.iter().filter(|it| journal.stored_by(**it).unwrap_or(0) == 0);
        let since = |node| self.silent_learners.get(node).copied().unwrap_or_else(Instant::now);
        self.silent_learners = silent.map(|node| (*node, since(node))).collect();
        let seen = self.observations(now, is_established);
        let planner = VoterPlanner {
            me: journal.node(),
            voters: &now.voters.iter().copied().collect(),
            learners: &now.learners.iter().copied().collect(),
            seen: &seen,
            members: &members,
            wanted,
            patience_millis,
        };
        // A member that was dropped while it was away would otherwise go by its outdated journal.
        let returned = || {
            let is_outside = |id: &NodeId| {
                !now.voters.contains(id) && !now.learners.contains(id) && !members.is_removed(*id)
            };
            let alive = self.args.directory.alive().into_iter();
            alive
                .filter(|it| is_established && it.has_journal())
                .filter_map(|it| it.id())
                .find(is_outside)
        };
        let change = planner.next_change().or_else(|| returned().map(VoterChange::Follow))?;
        let logs_failure = self.warned_at.is_none_or(|at| at.elapsed() >= WARN_INTERVAL);
        self.warned_at = if logs_failure { Some(Instant::now()) } else { self.warned_at };
        Some(tokio::spawn(apply_change(journal, change, logs_failure)))
    }

    /// Observations of all voters and all candidates.
    fn observations(&self, now: &Leadership, is_established: bool) -> Vec<NodeObservation> {
        let everybody = self.args.directory.all_clusters();
        let members = now.voters.iter().chain(&now.learners).copied();
        let initial_members = if is_established { BTreeSet::new() } else { members.collect() };
        let belongs = |listing: &DirectoryEntry| {
            forming::is_candidate(listing.cluster_status(), self.args.cluster, &initial_members)
        };
        let known = everybody.iter().filter(|listing| belongs(listing));
        let known: BTreeMap<NodeId, &DirectoryEntry> =
            known.filter_map(|listing| Some((listing.id()?, listing))).collect();
        let newest = self.args.journal.stored_by(self.args.journal.node()).unwrap_or_default();
        let all: BTreeSet<NodeId> =
            known.keys().chain(&now.voters).chain(&now.learners).copied().collect();
        let seen = all.into_iter().map(|node| {
            let listing = known.get(&node);
            let stored = self.args.journal.stored_by(node).unwrap_or_default();
            let is_silent =
                self.silent_learners.get(&node).is_some_and(|it| it.elapsed() > SILENCE_MAX);
            NodeObservation {
                node,
                gone_millis: match listing {
                    // It stays a learner, and is a candidate again once it answers.
                    Some(listing) if listing.liveness == NodeLiveness::Alive && is_silent => {
                        Some(0)
                    }
                    Some(listing) if listing.liveness == NodeLiveness::Alive => None,
                    Some(listing) => Some(listing.time_in_state().as_millis() as u64),
                    // Never seen, so it has been gone at least since this task started.
                    None => Some(self.since.elapsed().as_millis() as u64),
                },
                replaced: self.args.directory.is_replaced(node),
                draining: listing
                    .is_some_and(|listing| listing.value(keys::STANDING) == Some("draining")),
                caught_up: stored > 0 && stored + BEHIND_MAX >= newest,
            }
        });
        seen.collect()
    }
}

/// Applies a change. It must not be cancelled: a voter change goes through joint consensus, during
/// which both the old and the new voters are needed. If the leader dies halfway, its successor
/// finishes or reverts the change.
async fn apply_change(journal: Journal, change: VoterChange, logs_failure: bool) {
    let result: Result<(), JournalError> = match change.clone() {
        VoterChange::Follow(node) => journal.add_learner(node).await,
        VoterChange::Vote(voters) => journal.change_voters(voters).await,
        VoterChange::Forget(node) => journal.remove_learner(node).await,
        VoterChange::HandOver => {
            journal.step_down().await;
            Ok(())
        }
    };
    match result {
        Ok(()) => tracing::info!(?change, "changing the voters"),
        Err(error) if logs_failure => {
            tracing::warn!(%error, ?change, "the voters cannot be changed yet")
        }
        Err(error) => tracing::debug!(%error, ?change, "the voters cannot be changed yet"),
    }
}
