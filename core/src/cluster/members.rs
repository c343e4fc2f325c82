//! The cluster's members and its target number of voters, derived from the journal. The current
//! voters are in Raft's own membership.

use super::bootstrap::ClusterId;
use crate::ids::{NodeId, Timestamp};
use minicbor::{Decode, Encode};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

/// The allowed numbers of voters. The number must also be odd.
pub const VOTERS: RangeInclusive<u32> = 1..=7;

/// Whether this number of voters is allowed. An even number tolerates no more failures than the odd
/// number below it.
pub fn is_valid_voter_count(count: u32) -> bool {
    VOTERS.contains(&count) && count % 2 == 1
}

/// An operator's membership command.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub enum MembershipCommand {
    /// Sets the target number of voters.
    #[n(0)]
    Voters(#[n(0)] u32),
    /// Makes a node a voter, replacing another if necessary.
    #[n(1)]
    Promoted(#[n(0)] NodeId),
    /// Prevents a node from being a voter.
    #[n(2)]
    Demoted(#[n(0)] NodeId),
    /// Removes a node permanently.
    #[n(3)]
    Removed(#[n(0)] NodeId),
}

/// A member of the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NamedMember {
    pub name: String,
    /// When it first had this name.
    pub since: Timestamp,
}

/// The cluster's membership.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Members {
    /// The cluster, once it exists.
    pub cluster: Option<ClusterId>,
    /// The cluster that it replaces after a forced recovery.
    pub after: Option<ClusterId>,
    /// The target number of voters.
    pub voters: u32,
    ancestors: Vec<ClusterId>,
    by_id: BTreeMap<NodeId, NamedMember>,
    /// Nodes that are preferred as voters.
    promoted: BTreeSet<NodeId>,
    /// Nodes that must not vote.
    demoted: BTreeSet<NodeId>,
    /// Nodes that were removed and have not come back.
    removed: BTreeSet<NodeId>,
}

impl Members {
    pub(super) fn bootstrap(&mut self, cluster: ClusterId, voters: u32, after: Option<ClusterId>) {
        (self.cluster, self.voters, self.after) = (Some(cluster), voters, after);
        match after {
            Some(after) => self.ancestors.push(after),
            None => self.ancestors.clear(),
        }
    }

    /// The clusters that it replaces through an unbroken chain of forced recoveries, oldest first.
    pub fn ancestors(&self) -> &[ClusterId] {
        &self.ancestors
    }

    /// Records a node's name. A previous owner of the name has lost its disk or is misconfigured.
    /// It is dropped, and recorded again if it returns.
    pub(super) fn set_name(&mut self, node: NodeId, name: String, since: Timestamp) {
        self.removed.remove(&node);
        self.by_id.retain(|_, known| known.name != name);
        self.by_id.insert(node, NamedMember { name, since });
    }

    pub(super) fn apply(&mut self, command: MembershipCommand) {
        match command {
            MembershipCommand::Voters(voters) => self.voters = voters,
            MembershipCommand::Promoted(node) => {
                self.demoted.remove(&node);
                self.promoted.insert(node);
            }
            MembershipCommand::Demoted(node) => {
                self.promoted.remove(&node);
                self.demoted.insert(node);
            }
            MembershipCommand::Removed(node) => {
                self.by_id.remove(&node);
                self.promoted.remove(&node);
                self.demoted.remove(&node);
                self.removed.insert(node);
            }
        }
    }

    /// The member with this id.
    pub fn get(&self, node: NodeId) -> Option<&NamedMember> {
        self.by_id.get(&node)
    }

    /// All members that were not removed.
    pub fn all(&self) -> impl Iterator<Item = (NodeId, &NamedMember)> {
        self.by_id.iter().map(|(id, member)| (*id, member))
    }

    /// Whether a node is preferred as a voter.
    pub(crate) fn is_promoted(&self, node: NodeId) -> bool {
        self.promoted.contains(&node)
    }

    /// Whether a node must not vote.
    pub fn is_demoted(&self, node: NodeId) -> bool {
        self.demoted.contains(&node)
    }

    /// Whether a node was removed, and has not come back since.
    pub fn is_removed(&self, node: NodeId) -> bool {
        self.removed.contains(&node)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_belongs_to_the_node_that_claimed_it_last() {
        let mut members = Members::default();
        for (node, name) in [(1, "a"), (2, "b"), (3, "a")] {
            members.set_name(NodeId(node), name.to_owned(), Timestamp(node));
        }
        let named: Vec<_> = members.all().map(|(node, named)| (node.0, &*named.name)).collect();
        assert_eq!(named, [(2, "b"), (3, "a")]);
        assert_eq!(members.get(NodeId(1)), None);
    }
}
