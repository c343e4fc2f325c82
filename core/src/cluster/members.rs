//! Who belongs to the cluster, and how many of them vote, as the journal tells. Who votes at the
//! moment is known by the journal's own members.

use super::founding::ClusterId;
use crate::ids::{Moment, NodeId};
use minicbor::{Decode, Encode};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

/// How many nodes may vote: an odd number of these.
pub const VOTERS: RangeInclusive<u32> = 1..=7;

/// Whether so many nodes may vote. An even number would bear no more losses than one less.
pub fn is_voters(count: u32) -> bool {
    VOTERS.contains(&count) && count % 2 == 1
}

/// A command of the operator about members.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Encode, Decode)]
pub enum MemberOrder {
    /// So many nodes are to vote.
    #[n(0)]
    Voters(#[n(0)] u32),
    /// A node is to vote, in another one's place if need be.
    #[n(1)]
    Promoted(#[n(0)] NodeId),
    /// A node is not to vote.
    #[n(2)]
    Demoted(#[n(0)] NodeId),
    /// A node is gone for good, or is to leave for good.
    #[n(3)]
    Removed(#[n(0)] NodeId),
}

/// A node that was named.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Named {
    /// Its name.
    pub name: String,
    /// When it first had that.
    pub since: Moment,
}

/// The members.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Members {
    /// The cluster, once it exists.
    pub cluster: Option<ClusterId>,
    /// The cluster that it continues, if that had lost too many voters.
    pub after: Option<ClusterId>,
    /// How many nodes are to vote.
    pub voters: u32,
    named: BTreeMap<NodeId, Named>,
    /// Nodes that are to vote before others.
    promoted: BTreeSet<NodeId>,
    /// Nodes that are not to vote.
    demoted: BTreeSet<NodeId>,
    /// Nodes that were removed and have not come back.
    removed: BTreeSet<NodeId>,
}

impl Members {
    pub(super) fn found(&mut self, cluster: ClusterId, voters: u32, after: Option<ClusterId>) {
        (self.cluster, self.voters, self.after) = (Some(cluster), voters, after);
    }

    /// A node has a name. Whoever had it before has lost its disk, or is another node in the wrong
    /// place: it is named anew if it comes back.
    pub(super) fn name(&mut self, node: NodeId, name: String, since: Moment) {
        self.removed.remove(&node);
        self.named.retain(|_, known| known.name != name);
        self.named.insert(node, Named { name, since });
    }

    pub(super) fn obey(&mut self, order: MemberOrder) {
        match order {
            MemberOrder::Voters(voters) => self.voters = voters,
            MemberOrder::Promoted(node) => {
                self.demoted.remove(&node);
                self.promoted.insert(node);
            }
            MemberOrder::Demoted(node) => {
                self.promoted.remove(&node);
                self.demoted.insert(node);
            }
            MemberOrder::Removed(node) => {
                self.named.remove(&node);
                self.promoted.remove(&node);
                self.demoted.remove(&node);
                self.removed.insert(node);
            }
        }
    }

    /// A node, as far as it was named.
    pub fn named(&self, node: NodeId) -> Option<&Named> {
        self.named.get(&node)
    }

    /// All that were named and not removed.
    pub fn all(&self) -> impl Iterator<Item = (NodeId, &Named)> {
        self.named.iter().map(|(id, named)| (*id, named))
    }

    /// Whether a node is to vote before others.
    pub fn is_promoted(&self, node: NodeId) -> bool {
        self.promoted.contains(&node)
    }

    /// Whether a node is not to vote.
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
    fn a_name_is_that_of_the_node_which_had_it_last() {
        let mut members = Members::default();
        for (node, name) in [(1, "a"), (2, "b"), (3, "a")] {
            members.name(NodeId(node), name.to_owned(), Moment(node));
        }
        let named: Vec<_> = members.all().map(|(node, named)| (node.0, &*named.name)).collect();
        assert_eq!(named, [(2, "b"), (3, "a")]);
        assert_eq!(members.named(NodeId(1)), None);
    }
}
