//! The background task of a node with a journal. It gossips the node's role, starts an election
//! when the leader's process has exited, and, on the leader, applies the voter changes that core
//! plans.

use super::gossiping::{Death, Values};
use crate::directory::{Directory, Listing, Presence, keys};
use crate::history::History;
use crate::lead::Lead;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use wallaby_core::cluster::{Belonging, ClusterId, ClusterRecord, Polls, Seen, VoterChange};
use wallaby_core::encoding::encode;
use wallaby_core::ids::NodeId;
use wallaby_journal::{Journal, JournalError, Leadership};

/// How often a leader checks the set of voters.
const LOOK: Duration = Duration::from_millis(250);

const LOOK_WHILE_FOUNDED: Duration = Duration::from_millis(50);

/// During bootstrap, a voter that has been offline this long is replaced.
const REPLACE_WHILE_FOUNDED: Duration = Duration::from_secs(10);

/// A node that lacks at most this many log entries counts as caught up.
const BEHIND_MAX: u64 = 64;

pub(super) struct VotersArgs {
    pub(super) cluster: ClusterId,
    pub(super) journal: Journal,
    pub(super) history: History,
    pub(super) directory: Directory,
    pub(super) gossip: Values,
    pub(super) lead: watch::Receiver<Lead>,
    /// The target number of voters until bootstrap has recorded one.
    pub(super) voters: u32,
    /// A voter that has been offline this long is replaced.
    pub(super) replace_after: Duration,
    /// Nodes whose processes have exited.
    pub(super) deaths: mpsc::Receiver<Death>,
}

/// The minimum interval between warnings about a failed change.
const SAY: Duration = Duration::from_secs(30);

/// The state of the voter management task.
pub(super) struct Voters {
    args: VotersArgs,
    since: Instant,
    /// When the last change whose failure is logged as a warning was started.
    said: Option<Instant>,
}

impl Voters {
    pub(super) fn new(args: VotersArgs) -> Self {
        Self { args, since: Instant::now(), said: None }
    }

    /// Runs until the journal ends.
    pub(super) async fn keep(mut self) {
        let mut leadership = self.args.journal.leadership();
        let mut change: Option<JoinHandle<()>> = None;
        let mut deadly = true;
        loop {
            let now = leadership.borrow_and_update().clone();
            let founded = self.args.history.read(|catalog| catalog.members().cluster.is_some());
            self.tell(&now, founded);
            tokio::select! {
                changed = leadership.changed() => if changed.is_err() { return },
                changed = self.args.lead.changed() => if changed.is_err() { return },
                death = self.args.deaths.recv(), if deadly => match death {
                    Some((dead, boot)) => if self.should_succeed(&now, dead, boot) {
                        tracing::info!(leader = dead.0, "the leader is dead: starting an election");
                        // A stopped journal ends the loop above.
                        let _ = self.args.journal.elect().await;
                    },
                    None => deadly = false,
                },
                () = tokio::time::sleep(if founded { LOOK } else { LOOK_WHILE_FOUNDED }) => {
                    if now.me && change.as_ref().is_none_or(JoinHandle::is_finished) {
                        // In its own task, because a cancelled change would stay half done.
                        change = self.next_step(&now, founded);
                    }
                }
            }
        }
    }

    /// Gossips this node's role, so that others find the leader.
    fn tell(&self, now: &Leadership, founded: bool) {
        let VotersArgs { journal, gossip, lead, .. } = &self.args;
        gossip.set(keys::FOUNDED, if founded { keys::YES } else { "no" }.to_owned());
        gossip.set(keys::STORED, journal.committed().to_string());
        if let Some(after) = self.args.history.read(|catalog| catalog.members().after) {
            gossip.set(keys::AFTER, after.to_string());
        }
        if let Some(term) = lead.borrow().term() {
            gossip.set(keys::TERM, term.0.to_string());
            gossip.set(keys::ROLE, "leader".to_owned());
        } else if !now.me {
            let votes = now.voters.contains(&journal.node());
            gossip.set(keys::ROLE, if votes { "voter" } else { "learner" }.to_owned());
        }
    }

    /// Whether this node should start an election because this incarnation of the leader has
    /// exited. The report may predate a restart. With more than three voters, simultaneous
    /// candidates could be elected one after another in the same term, so they wait for the
    /// election timeout instead.
    fn should_succeed(&self, now: &Leadership, dead: NodeId, boot: u64) -> bool {
        let newest = self.args.directory.numbered(dead).map(|listing| listing.member.boot);
        let current = newest.is_none_or(|newest| newest == boot);
        now.leader == Some(dead) && current && now.voters.len() <= 3
    }

    /// Starts the next voter change, or records that bootstrap is complete.
    fn next_step(&mut self, now: &Leadership, founded: bool) -> Option<JoinHandle<()>> {
        let members = self.args.history.read(|catalog| catalog.members().clone());
        let wanted = if founded { members.voters } else { self.args.voters };
        let journal = self.args.journal.clone();
        if !founded && now.voters.len() == wanted as usize && journal.is_settled() {
            let cluster = self.args.cluster;
            let after = None;
            let record = ClusterRecord::Founded { cluster, voters: wanted, after };
            let term = now.term;
            let record = encode(&record, self.args.directory.record_format());
            return Some(tokio::spawn(async move {
                match journal.append_in(term, vec![record]).await {
                    Ok(_) => tracing::info!(voters = wanted, "the cluster is bootstrapped"),
                    Err(error) => tracing::warn!(%error, "the cluster cannot bootstrap yet"),
                }
            }));
        }
        let replace_after = if founded { self.args.replace_after } else { REPLACE_WHILE_FOUNDED };
        let seen = self.seen(now, founded);
        let polls = Polls {
            me: journal.node(),
            voters: &now.voters.iter().copied().collect(),
            learners: &now.learners.iter().copied().collect(),
            seen: &seen,
            members: &members,
            wanted,
            patience_millis: replace_after.as_millis() as u64,
        };
        let change = polls.next_change()?;
        let says = self.said.is_none_or(|at| at.elapsed() >= SAY);
        self.said = if says { Some(Instant::now()) } else { self.said };
        Some(tokio::spawn(make(journal, change, says)))
    }

    /// Observations of all voters and all candidates.
    fn seen(&self, now: &Leadership, founded: bool) -> Vec<Seen> {
        let everybody = self.args.directory.everybody();
        let belongs = |listing: &Listing| match listing.belonging() {
            Belonging::Member(cluster) | Belonging::Founding(cluster) => {
                cluster == self.args.cluster
            }
            // During bootstrap, a node that backs one of our members is a candidate.
            Belonging::None { backs } => {
                !founded
                    && backs
                        .is_some_and(|it| now.voters.contains(&it) || now.learners.contains(&it))
            }
        };
        let known = everybody.iter().filter(|listing| belongs(listing));
        let known: BTreeMap<NodeId, &Listing> =
            known.filter_map(|listing| Some((listing.id()?, listing))).collect();
        let newest = self.args.journal.stored_by(self.args.journal.node()).unwrap_or_default();
        let all: BTreeSet<NodeId> =
            known.keys().chain(&now.voters).chain(&now.learners).copied().collect();
        let seen = all.into_iter().map(|node| {
            let listing = known.get(&node);
            let stored = self.args.journal.stored_by(node).unwrap_or_default();
            Seen {
                node,
                gone_millis: match listing {
                    Some(listing) if listing.presence == Presence::Alive => None,
                    Some(listing) => Some(listing.since().as_millis() as u64),
                    // Never seen, so it has been gone at least since this task started.
                    None => Some(self.since.elapsed().as_millis() as u64),
                },
                replaced: self.args.directory.is_replaced(node),
                draining: listing.is_some_and(|it| it.value(keys::STANDING) == Some("draining")),
                caught_up: stored > 0 && stored + BEHIND_MAX >= newest,
            }
        });
        seen.collect()
    }
}

/// Applies a change. It must not be cancelled: a voter change goes through joint consensus, during
/// which both the old and the new voters are needed. If the leader dies halfway, its successor
/// completes the change.
async fn make(journal: Journal, change: VoterChange, says: bool) {
    let made: Result<(), JournalError> = match change.clone() {
        VoterChange::Follow(node) => journal.add_learner(node).await,
        VoterChange::Vote(voters) => journal.change_voters(voters).await,
        VoterChange::Forget(node) => journal.forget(node).await,
        VoterChange::HandOver => {
            journal.abdicate().await;
            Ok(())
        }
    };
    match made {
        Ok(()) => tracing::info!(?change, "changing the voters"),
        Err(error) if says => tracing::warn!(%error, ?change, "the voters cannot be changed yet"),
        Err(error) => tracing::debug!(%error, ?change, "the voters cannot be changed yet"),
    }
}
