//! Cluster bootstrap: how nodes with empty disks form a cluster, and how a new node finds one.
//!
//! There is no configured member list. A node without a cluster gossips which node it *backs*: the
//! lowest id that it sees. A node that is backed by as many nodes as there are to be voters
//! bootstraps the cluster, at first alone. The cluster **exists** once all its initial voters have
//! persisted their membership, and accepts nothing before that. A node votes in only one cluster,
//! so fewer than twice that many nodes cannot form two clusters, whatever each of them sees.

use crate::ids::{Moment, NodeId};
use minicbor::{Decode, Encode};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

/// How long a node keeps backing a candidate that does not bootstrap a cluster.
const BACKING_MILLIS: u64 = 5_000;

/// A cluster's random id, chosen at bootstrap and stored by every node.
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Default,
    Serialize,
    Deserialize,
    Encode,
    Decode,
)]
#[serde(transparent)]
#[cbor(transparent)]
pub struct ClusterId(pub u64);

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl FromStr for ClusterId {
    type Err = std::num::ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        u64::from_str_radix(text, 16).map(Self)
    }
}

/// A node's cluster membership, as gossiped to others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Belonging {
    /// It has no cluster yet.
    None {
        /// The node that it backs as the bootstrap node.
        backs: Option<NodeId>,
    },
    /// It stores the journal of a cluster that is still bootstrapping.
    Founding(ClusterId),
    /// It is a member of an established cluster.
    Member(ClusterId),
}

/// The next action for a node without a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Poll again later.
    Wait,
    /// Bootstrap a new cluster.
    Found,
    /// Join this cluster.
    Join(ClusterId),
}

/// The bootstrap state machine of a node without a cluster.
#[derive(Debug, Clone)]
pub struct Founding {
    me: NodeId,
    voters: u32,
    backed: Option<(NodeId, Moment)>,
}

impl Founding {
    /// The state of node `me`. Bootstrapping takes `voters` nodes.
    pub fn new(me: NodeId, voters: u32) -> Self {
        Self { me, voters, backed: None }
    }

    /// The node that it backs.
    pub fn backs(&self) -> Option<NodeId> {
        self.backed.map(|(node, _)| node)
    }

    /// Decides the next action from the visible peers. The caller then gossips [`Founding::backs`].
    /// A node may bootstrap alone only after it has heard from all its seeds (`heard`), because one
    /// of them may know a cluster.
    pub fn look(&mut self, now: Moment, others: &BTreeMap<NodeId, Belonging>, heard: bool) -> Step {
        if let Some(cluster) = existing(others) {
            return Step::Join(cluster);
        }
        if let Some(cluster) = begun(others) {
            // A bootstrapping cluster recruits its voters among the nodes that back one of its
            // members.
            let founders = others.iter().filter(|(_, it)| **it == Belonging::Founding(cluster));
            self.backed = founders.map(|(node, _)| (*node, now)).min();
            return Step::Wait;
        }
        if others.len() + 1 < self.voters as usize || (self.voters == 1 && !heard) {
            self.backed = None;
            return Step::Wait;
        }
        let stays = |(backed, since): &(NodeId, Moment)| {
            let there = *backed == self.me || others.contains_key(backed);
            there && now.millis_since(*since) < BACKING_MILLIS
        };
        if !self.backed.as_ref().is_some_and(stays) {
            let first = others.keys().copied().chain([self.me]).min();
            self.backed = first.map(|first| (first, now));
        }
        let backs_me = |it: &&Belonging| **it == Belonging::None { backs: Some(self.me) };
        let backing = others.values().filter(backs_me).count();
        match self.backs() {
            Some(backed) if backed == self.me && backing + 1 >= self.voters as usize => Step::Found,
            _ => Step::Wait,
        }
    }
}

/// Whether a node should abandon the bootstrap of `mine` and start over, because another cluster
/// exists or is bootstrapping with a lower id. Must not be used once the node is a voter that
/// others may rely on.
pub fn is_given_up(mine: ClusterId, others: &BTreeMap<NodeId, Belonging>) -> bool {
    existing(others).is_some_and(|other| other != mine)
        || begun(others).is_some_and(|other| other < mine)
}

/// The established cluster. If several share the secret, the one with the most members, then the
/// lowest id.
fn existing(others: &BTreeMap<NodeId, Belonging>) -> Option<ClusterId> {
    let mut members: BTreeMap<ClusterId, usize> = BTreeMap::new();
    for belonging in others.values() {
        if let Belonging::Member(cluster) = belonging {
            *members.entry(*cluster).or_default() += 1;
        }
    }
    // `max_by_key` returns the last maximum, so reversing prefers the lowest id.
    members.into_iter().rev().max_by_key(|(_, count)| *count).map(|(cluster, _)| cluster)
}

/// The bootstrapping cluster with the lowest id.
fn begun(others: &BTreeMap<NodeId, Belonging>) -> Option<ClusterId> {
    let begun = others.values().filter_map(|belonging| match belonging {
        Belonging::Founding(cluster) => Some(*cluster),
        _ => None,
    });
    begun.min()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seen(others: &[(u64, Belonging)]) -> BTreeMap<NodeId, Belonging> {
        others.iter().map(|(node, belonging)| (NodeId(*node), *belonging)).collect()
    }

    fn backs(node: u64) -> Belonging {
        Belonging::None { backs: Some(NodeId(node)) }
    }

    #[test]
    fn the_lowest_number_founds_once_enough_back_it() {
        let mut one = Founding::new(NodeId(1), 3);
        let nobody = Belonging::None { backs: None };
        assert_eq!(one.look(Moment(0), &seen(&[(2, nobody)]), true), Step::Wait);
        assert_eq!(one.backs(), None, "too few nodes are visible");
        assert_eq!(one.look(Moment(1), &seen(&[(2, nobody), (3, nobody)]), true), Step::Wait);
        assert_eq!(one.backs(), Some(NodeId(1)));
        assert_eq!(one.look(Moment(2), &seen(&[(2, backs(1)), (3, backs(2))]), true), Step::Wait);
        assert_eq!(one.look(Moment(3), &seen(&[(2, backs(1)), (3, backs(1))]), true), Step::Found);
        let mut alone = Founding::new(NodeId(9), 1);
        assert_eq!(alone.look(Moment(0), &seen(&[]), false), Step::Wait);
        assert_eq!(alone.look(Moment(0), &seen(&[]), true), Step::Found);
    }

    #[test]
    fn whoever_is_backed_stays_so_for_a_while() {
        let nobody = Belonging::None { backs: None };
        let mut three = Founding::new(NodeId(3), 2);
        three.look(Moment(0), &seen(&[(2, nobody)]), true);
        three.look(Moment(10), &seen(&[(1, nobody), (2, nobody)]), true);
        assert_eq!(three.backs(), Some(NodeId(2)));
        three.look(Moment(20), &seen(&[(1, nobody)]), true);
        assert_eq!(three.backs(), Some(NodeId(1)), "node 2 is gone");
        three.look(Moment(30), &seen(&[(0, nobody), (1, nobody)]), true);
        assert_eq!(three.backs(), Some(NodeId(1)));
        three.look(Moment(20 + BACKING_MILLIS), &seen(&[(0, nobody), (1, nobody)]), true);
        assert_eq!(three.backs(), Some(NodeId(0)));
    }

    #[test]
    fn nobody_founds_beside_a_cluster_that_exists_or_begins() {
        let mut one = Founding::new(NodeId(1), 1);
        let begun = seen(&[(7, Belonging::Founding(ClusterId(5))), (2, backs(1))]);
        assert_eq!(one.look(Moment(0), &begun, true), Step::Wait);
        assert_eq!(one.backs(), Some(NodeId(7)));
        let both = seen(&[
            (7, Belonging::Founding(ClusterId(5))),
            (8, Belonging::Member(ClusterId(9))),
            (9, Belonging::Member(ClusterId(9))),
            (4, Belonging::Member(ClusterId(6))),
        ]);
        assert_eq!(one.look(Moment(1), &both, true), Step::Join(ClusterId(9)));
        let even =
            seen(&[(8, Belonging::Member(ClusterId(9))), (4, Belonging::Member(ClusterId(6)))]);
        assert_eq!(one.look(Moment(2), &even, true), Step::Join(ClusterId(6)));
    }

    #[test]
    fn what_is_begun_gives_way_to_what_exists_or_began_with_a_lower_number() {
        let mine = ClusterId(5);
        assert!(!is_given_up(mine, &seen(&[(2, backs(1)), (3, Belonging::Founding(mine))])));
        assert!(!is_given_up(mine, &seen(&[(3, Belonging::Founding(ClusterId(6)))])));
        assert!(is_given_up(mine, &seen(&[(3, Belonging::Founding(ClusterId(4)))])));
        assert!(is_given_up(mine, &seen(&[(3, Belonging::Member(ClusterId(6)))])));
        assert!(!is_given_up(mine, &seen(&[(3, Belonging::Member(mine))])));
    }

    #[test]
    fn a_cluster_is_read_as_it_is_shown() {
        let id = ClusterId(0x0123_4567_89ab_cdef);
        assert_eq!(id.to_string(), "0123456789abcdef");
        assert_eq!(id.to_string().parse(), Ok(id));
    }
}
