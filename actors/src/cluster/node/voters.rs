//! What a node with a journal does beside training and leading: tells others of its role, has another
//! leader elected when the leader is dead, and makes the changes of voters that core wants while it
//! leads.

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

/// How often a leader looks whether the voters are those that should vote.
const LOOK: Duration = Duration::from_millis(250);

/// The same as long as the cluster is being founded.
const LOOK_WHILE_FOUNDED: Duration = Duration::from_millis(50);

/// While the cluster is being founded, a voter that has been gone for so long is replaced.
const REPLACE_WHILE_FOUNDED: Duration = Duration::from_secs(10);

/// Whoever lacks fewer entries of the log has caught up: they come within a moment.
const BEHIND_MAX: u64 = 64;

/// What a voter needs for that.
pub(super) struct VotersArgs {
    pub(super) cluster: ClusterId,
    pub(super) journal: Journal,
    pub(super) history: History,
    pub(super) directory: Directory,
    pub(super) gossip: Values,
    pub(super) lead: watch::Receiver<Lead>,
    /// How many nodes are to vote, if nothing else is recorded.
    pub(super) voters: u32,
    /// A voter that has been gone for so long is replaced.
    pub(super) replace_after: Duration,
    /// Nodes whose processes were found dead.
    pub(super) deaths: mpsc::Receiver<Death>,
}

/// How often it is said that a change cannot be made.
const SAY: Duration = Duration::from_secs(30);

/// The task.
pub(super) struct Voters {
    args: VotersArgs,
    since: Instant,
    /// When a change was last begun of which it is said if it fails.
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
                        // A journal that has stopped says so above.
                        let _ = self.args.journal.elect().await;
                    },
                    None => deadly = false,
                },
                () = tokio::time::sleep(if founded { LOOK } else { LOOK_WHILE_FOUNDED }) => {
                    if now.me && change.as_ref().is_none_or(JoinHandle::is_finished) {
                        // On its own: a change that is dropped halfway stays halfway.
                        change = self.next_step(&now, founded);
                    }
                }
            }
        }
    }

    /// Tells others what this node is, so that they find the leader.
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

    /// Whether this node should stand for election because this life of another is dead. The news may
    /// be older than another start. Of more than three voters several could be elected one after the
    /// other in the same term if all stood at once: they wait until the leader is missed.
    fn should_succeed(&self, now: &Leadership, dead: NodeId, boot: u64) -> bool {
        let newest = self.args.directory.numbered(dead).map(|listing| listing.member.boot);
        let current = newest.is_none_or(|newest| newest == boot);
        now.leader == Some(dead) && current && now.voters.len() <= 3
    }

    /// Makes the next change of voters, or records that the cluster exists.
    fn next_step(&mut self, now: &Leadership, founded: bool) -> Option<JoinHandle<()>> {
        let members = self.args.history.read(|catalog| catalog.members().clone());
        let wanted = if founded { members.voters } else { self.args.voters };
        let journal = self.args.journal.clone();
        if !founded && now.voters.len() == wanted as usize && journal.is_settled() {
            let (cluster, after) = (self.args.cluster, None);
            let record = ClusterRecord::Founded { cluster, voters: wanted, after };
            let (term, record) = (now.term, encode(&record, self.args.directory.record_format()));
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

    /// All nodes that could vote, and all that do.
    fn seen(&self, now: &Leadership, founded: bool) -> Vec<Seen> {
        let everybody = self.args.directory.everybody();
        let belongs = |listing: &Listing| match listing.belonging() {
            Belonging::Member(cluster) | Belonging::Founding(cluster) => {
                cluster == self.args.cluster
            }
            // Whoever waits for a cluster that is being founded backs somebody who founds it.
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
                    // Not since this node has looked, at least.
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

/// Makes a change. Must not be dropped on the way: a change of voters has two halves, and between them
/// both the old and the new voters are needed. What a leader that died has left halfway, its successor
/// completes.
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
