//! Voter management. The leader periodically makes one membership change at a time, until the
//! target number of live nodes vote. A voter that has been offline for long, or has lost its disk,
//! is replaced by a live node, but only after its successor has caught up.

use super::members::Members;
use crate::ids::NodeId;
use std::collections::BTreeSet;

/// The leader's view of one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Seen {
    pub node: NodeId,
    /// How long it has been unresponsive; `None` if it is live.
    pub gone_millis: Option<u64>,
    /// Whether its disk is lost: its process is dead, and another node has its name.
    pub replaced: bool,
    pub draining: bool,
    /// Whether it has all of the journal but the newest entries.
    pub caught_up: bool,
}

/// The inputs from which the leader decides who should vote.
#[derive(Debug, Clone)]
pub struct Polls<'a> {
    /// The leader itself.
    pub me: NodeId,
    /// The current voters.
    pub voters: &'a BTreeSet<NodeId>,
    /// The nodes that replicate the journal without voting.
    pub learners: &'a BTreeSet<NodeId>,
    /// All live nodes, and all voters.
    pub seen: &'a [Seen],
    /// The operators' promotions, demotions and removals.
    pub members: &'a Members,
    /// The target number of voters.
    pub wanted: u32,
    /// The timeout after which an offline voter is replaced.
    pub patience_millis: u64,
}

/// A change of the Raft membership.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum VoterChange {
    /// Add this node as a learner.
    Follow(NodeId),
    /// Make these nodes the voters. Former voters become learners.
    Vote(BTreeSet<NodeId>),
    /// Remove this learner, which is gone.
    Forget(NodeId),
    /// Transfer leadership, because this node should not vote.
    HandOver,
}

impl Polls<'_> {
    /// The next change that is needed and possible. `None` if none is needed, or none is possible
    /// now.
    pub fn next_change(&self) -> Option<VoterChange> {
        let chosen = self.choose();
        let new = |node: &&NodeId| !self.voters.contains(node);
        if let Some(stranger) = chosen.iter().filter(new).find(|it| !self.learners.contains(it)) {
            return Some(VoterChange::Follow(*stranger));
        }
        if chosen == *self.voters {
            return self.gone_learner().map(VoterChange::Forget);
        }
        let ready = |node: &NodeId| self.voters.contains(node) || self.of(*node).caught_up;
        let there = chosen.iter().filter(|node| self.of(**node).gone_millis.is_none()).count();
        if !chosen.iter().all(ready) || there * 2 <= chosen.len() {
            return None;
        }
        if chosen.contains(&self.me) {
            return Some(VoterChange::Vote(chosen));
        }
        // The leader first makes the others voters, and is then demoted by the next leader.
        let with_me: BTreeSet<NodeId> = chosen.into_iter().chain([self.me]).collect();
        let done = with_me == *self.voters;
        Some(if done { VoterChange::HandOver } else { VoterChange::Vote(with_me) })
    }

    /// The set of nodes that should vote.
    fn choose(&self) -> BTreeSet<NodeId> {
        let mut able: Vec<&Seen> = self.seen.iter().filter(|seen| self.may_vote(seen)).collect();
        able.sort_by_key(|seen| self.rank(seen));
        able.truncate(self.wanted as usize);
        // An even number of voters tolerates no more failures than the odd number below it.
        let grows = able.len() > self.voters.len();
        if able.len().is_multiple_of(2) && grows && able.len() < self.wanted as usize {
            able.pop();
        }
        let mut chosen: BTreeSet<NodeId> = able.into_iter().map(|seen| seen.node).collect();
        // A voter without a successor keeps its vote, or the cluster would tolerate fewer failures.
        let kept = self.voters.iter().filter(|node| !self.members.is_removed(**node));
        for node in kept {
            if chosen.len() >= (self.wanted as usize).min(self.voters.len()) {
                break;
            }
            chosen.insert(*node);
        }
        chosen
    }

    fn may_vote(&self, seen: &Seen) -> bool {
        let votes = self.voters.contains(&seen.node);
        let there = seen.gone_millis.is_none_or(|gone| votes && gone < self.patience_millis);
        there && !self.members.is_removed(seen.node) && !seen.replaced && !seen.draining
    }

    /// The preference for a node as a voter, lowest first: promoted nodes, then current voters with
    /// the leader first, then those with most of the journal. Demoted nodes vote only if there are
    /// too few others.
    fn rank(&self, seen: &Seen) -> impl Ord + use<> {
        (
            self.members.is_demoted(seen.node),
            !self.members.is_promoted(seen.node),
            seen.node != self.me,
            !self.voters.contains(&seen.node),
            seen.gone_millis.is_some(),
            !self.learners.contains(&seen.node),
            !seen.caught_up,
            seen.node,
        )
    }

    fn gone_learner(&self) -> Option<NodeId> {
        let gone = |node: &&NodeId| {
            let seen = self.of(**node);
            seen.replaced
                || self.members.is_removed(**node)
                || seen.gone_millis.is_some_and(|gone| gone >= self.patience_millis)
        };
        self.learners.iter().find(gone).copied()
    }

    /// The observation of a node. One that was never seen counts as permanently gone.
    fn of(&self, node: NodeId) -> Seen {
        let seen = self.seen.iter().find(|seen| seen.node == node).cloned();
        let gone_millis = Some(u64::MAX);
        let never = Seen { node, gone_millis, replaced: false, draining: false, caught_up: false };
        seen.unwrap_or(never)
    }
}

#[cfg(test)]
#[path = "voters_tests.rs"]
mod tests;
