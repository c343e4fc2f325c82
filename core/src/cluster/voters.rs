//! Voter management. The leader periodically makes one membership change at a time, until the
//! target number of live nodes vote. A voter that has been offline for long, or has lost its disk,
//! is replaced by a live node, but only after its successor has caught up.

use super::members::Members;
use crate::ids::NodeId;
use std::collections::BTreeSet;

/// The leader's view of one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeObservation {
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
pub struct VoterPlanner<'a> {
    /// The leader itself.
    pub me: NodeId,
    /// The current voters.
    pub voters: &'a BTreeSet<NodeId>,
    /// The nodes that replicate the journal without voting.
    pub learners: &'a BTreeSet<NodeId>,
    /// All live nodes, and all voters.
    pub seen: &'a [NodeObservation],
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

impl VoterPlanner<'_> {
    /// The next change that is needed and possible. `None` if none is needed, or none is possible
    /// now.
    pub fn next_change(&self) -> Option<VoterChange> {
        let chosen = self.choose();
        let new = |node: &&NodeId| !self.voters.contains(node);
        if let Some(candidate) =
            chosen.iter().filter(new).find(|node| !self.learners.contains(node))
        {
            return Some(VoterChange::Follow(*candidate));
        }
        if chosen == *self.voters {
            return self.gone_learner().map(VoterChange::Forget);
        }
        let ready =
            |node: &NodeId| self.voters.contains(node) || self.observation_of(*node).caught_up;
        let live_count =
            chosen.iter().filter(|node| self.observation_of(**node).gone_millis.is_none()).count();
        if !chosen.iter().all(ready) || live_count * 2 <= chosen.len() {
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
        let mut eligible: Vec<&NodeObservation> =
            self.seen.iter().filter(|seen| self.may_vote(seen)).collect();
        eligible.sort_by_key(|seen| self.rank(seen));
        eligible.truncate(self.wanted as usize);
        // An even number of voters tolerates no more failures than the odd number below it.
        let grows = eligible.len() > self.voters.len();
        if eligible.len().is_multiple_of(2) && grows && eligible.len() < self.wanted as usize {
            eligible.pop();
        }
        let mut chosen: BTreeSet<NodeId> = eligible.into_iter().map(|seen| seen.node).collect();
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

    fn may_vote(&self, seen: &NodeObservation) -> bool {
        let votes = self.voters.contains(&seen.node);
        let is_available = seen.gone_millis.is_none_or(|gone| votes && gone < self.patience_millis);
        is_available && !self.members.is_removed(seen.node) && !seen.replaced && !seen.draining
    }

    /// The preference for a node as a voter, lowest first: promoted nodes, then current voters with
    /// the leader first, then those with most of the journal. Demoted nodes vote only if there are
    /// too few others.
    fn rank(&self, seen: &NodeObservation) -> impl Ord + use<> {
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
            let seen = self.observation_of(**node);
            seen.replaced
                || self.members.is_removed(**node)
                || seen.gone_millis.is_some_and(|gone| gone >= self.patience_millis)
        };
        self.learners.iter().find(gone).copied()
    }

    /// The observation of a node. One that was never seen counts as permanently gone.
    fn observation_of(&self, node: NodeId) -> NodeObservation {
        let seen = self.seen.iter().find(|seen| seen.node == node).cloned();
        let gone_millis = Some(u64::MAX);
        let never = NodeObservation {
            node,
            gone_millis,
            replaced: false,
            draining: false,
            caught_up: false,
        };
        seen.unwrap_or(never)
    }
}

#[cfg(test)]
#[path = "voters_tests.rs"]
mod tests;
