//! Cluster bootstrap: how nodes with empty disks form a cluster, and how a new node finds one.
//!
//! There is no configured member list. A node without a cluster gossips which node it *backs*: the
//! lowest id that it sees. A node that is backed by as many nodes as there are to be voters
//! bootstraps the cluster, at first alone. The cluster **exists** once all its initial voters have
//! persisted their membership, and accepts nothing before that. A node votes in only one cluster,
//! so fewer than twice that many nodes cannot form two clusters, whatever each of them sees.

use crate::ids::{NodeId, Timestamp};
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
pub enum ClusterStatus {
    /// It has no cluster yet.
    None {
        /// The node that it backs as the bootstrap node.
        backs: Option<NodeId>,
    },
    /// It stores the journal of a cluster that is still bootstrapping.
    Bootstrapping(ClusterId),
    /// It is a member of an established cluster.
    Member(ClusterId),
}

/// The next action for a node without a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BootstrapAction {
    /// Poll again later.
    Wait,
    /// Bootstrap a new cluster.
    Found,
    /// Join this cluster.
    Join(ClusterId),
}

/// The bootstrap state machine of a node without a cluster.
#[derive(Debug, Clone)]
pub struct Bootstrap {
    me: NodeId,
    voters: u32,
    backed: Option<(NodeId, Timestamp)>,
}

impl Bootstrap {
    /// The state of node `me`. Bootstrapping takes `voters` nodes.
    pub fn new(me: NodeId, voters: u32) -> Self {
        Self { me, voters, backed: None }
    }

    /// The node that it backs.
    pub fn backs(&self) -> Option<NodeId> {
        self.backed.map(|(node, _)| node)
    }

    /// Decides the next action from the visible peers. The caller then gossips [`Bootstrap::backs`].
    /// A node may bootstrap alone only after it has heard from all its seeds (`heard_from_seeds`), because one
    /// of them may know a cluster.
    pub fn poll(
        &mut self,
        now: Timestamp,
        others: &BTreeMap<NodeId, ClusterStatus>,
        heard_from_seeds: bool,
    ) -> BootstrapAction {
        if let Some(cluster) = established_cluster(others) {
            return BootstrapAction::Join(cluster);
        }
        if let Some(cluster) = bootstrapping_cluster(others) {
            // A bootstrapping cluster recruits its voters among the nodes that back one of its
            // members.
            let bootstrap_nodes = others
                .iter()
                .filter(|(_, status)| **status == ClusterStatus::Bootstrapping(cluster));
            self.backed = bootstrap_nodes.map(|(node, _)| (*node, now)).min();
            return BootstrapAction::Wait;
        }
        if others.len() + 1 < self.voters as usize || (self.voters == 1 && !heard_from_seeds) {
            self.backed = None;
            return BootstrapAction::Wait;
        }
        let is_still_valid = |(backed, since): &(NodeId, Timestamp)| {
            let is_visible = *backed == self.me || others.contains_key(backed);
            is_visible && now.millis_since(*since) < BACKING_MILLIS
        };
        if !self.backed.as_ref().is_some_and(is_still_valid) {
            let first = others.keys().copied().chain([self.me]).min();
            self.backed = first.map(|first| (first, now));
        }
        let backs_me =
            |status: &&ClusterStatus| **status == ClusterStatus::None { backs: Some(self.me) };
        let backing = others.values().filter(backs_me).count();
        match self.backs() {
            Some(backed) if backed == self.me && backing + 1 >= self.voters as usize => {
                BootstrapAction::Found
            }
            _ => BootstrapAction::Wait,
        }
    }
}

/// Whether a node should abandon the bootstrap of `mine` and start over, because another cluster
/// exists or is bootstrapping with a lower id. Must not be used once the node is a voter that
/// others may rely on.
pub(crate) fn should_abandon_bootstrap(
    mine: ClusterId,
    others: &BTreeMap<NodeId, ClusterStatus>,
) -> bool {
    established_cluster(others).is_some_and(|other| other != mine)
        || bootstrapping_cluster(others).is_some_and(|other| other < mine)
}

/// The established cluster. If several share the secret, the one with the most members, then the
/// lowest id.
fn established_cluster(others: &BTreeMap<NodeId, ClusterStatus>) -> Option<ClusterId> {
    let mut members: BTreeMap<ClusterId, usize> = BTreeMap::new();
    for status in others.values() {
        if let ClusterStatus::Member(cluster) = status {
            *members.entry(*cluster).or_default() += 1;
        }
    }
    // `max_by_key` returns the last maximum, so reversing prefers the lowest id.
    members.into_iter().rev().max_by_key(|(_, count)| *count).map(|(cluster, _)| cluster)
}

/// The bootstrapping cluster with the lowest id.
fn bootstrapping_cluster(others: &BTreeMap<NodeId, ClusterStatus>) -> Option<ClusterId> {
    let clusters = others.values().filter_map(|status| match status {
        ClusterStatus::Bootstrapping(cluster) => Some(*cluster),
        _ => None,
    });
    clusters.min()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peers(others: &[(u64, ClusterStatus)]) -> BTreeMap<NodeId, ClusterStatus> {
        others.iter().map(|(node, status)| (NodeId(*node), *status)).collect()
    }

    fn backs(node: u64) -> ClusterStatus {
        ClusterStatus::None { backs: Some(NodeId(node)) }
    }

    #[test]
    fn lowest_id_bootstraps_once_enough_nodes_back_it() {
        let mut one = Bootstrap::new(NodeId(1), 3);
        let undecided = ClusterStatus::None { backs: None };
        assert_eq!(one.poll(Timestamp(0), &peers(&[(2, undecided)]), true), BootstrapAction::Wait);
        assert_eq!(one.backs(), None, "too few nodes are visible");
        assert_eq!(
            one.poll(Timestamp(1), &peers(&[(2, undecided), (3, undecided)]), true),
            BootstrapAction::Wait
        );
        assert_eq!(one.backs(), Some(NodeId(1)));
        assert_eq!(
            one.poll(Timestamp(2), &peers(&[(2, backs(1)), (3, backs(2))]), true),
            BootstrapAction::Wait
        );
        assert_eq!(
            one.poll(Timestamp(3), &peers(&[(2, backs(1)), (3, backs(1))]), true),
            BootstrapAction::Found
        );
        let mut alone = Bootstrap::new(NodeId(9), 1);
        assert_eq!(alone.poll(Timestamp(0), &peers(&[]), false), BootstrapAction::Wait);
        assert_eq!(alone.poll(Timestamp(0), &peers(&[]), true), BootstrapAction::Found);
    }

    #[test]
    fn backing_is_sticky_until_it_times_out() {
        let undecided = ClusterStatus::None { backs: None };
        let mut three = Bootstrap::new(NodeId(3), 2);
        three.poll(Timestamp(0), &peers(&[(2, undecided)]), true);
        three.poll(Timestamp(10), &peers(&[(1, undecided), (2, undecided)]), true);
        assert_eq!(three.backs(), Some(NodeId(2)));
        three.poll(Timestamp(20), &peers(&[(1, undecided)]), true);
        assert_eq!(three.backs(), Some(NodeId(1)), "node 2 is gone");
        three.poll(Timestamp(30), &peers(&[(0, undecided), (1, undecided)]), true);
        assert_eq!(three.backs(), Some(NodeId(1)));
        three.poll(Timestamp(20 + BACKING_MILLIS), &peers(&[(0, undecided), (1, undecided)]), true);
        assert_eq!(three.backs(), Some(NodeId(0)));
    }

    #[test]
    fn no_node_bootstraps_beside_another_cluster() {
        let mut one = Bootstrap::new(NodeId(1), 1);
        let bootstrapping =
            peers(&[(7, ClusterStatus::Bootstrapping(ClusterId(5))), (2, backs(1))]);
        assert_eq!(one.poll(Timestamp(0), &bootstrapping, true), BootstrapAction::Wait);
        assert_eq!(one.backs(), Some(NodeId(7)));
        let both = peers(&[
            (7, ClusterStatus::Bootstrapping(ClusterId(5))),
            (8, ClusterStatus::Member(ClusterId(9))),
            (9, ClusterStatus::Member(ClusterId(9))),
            (4, ClusterStatus::Member(ClusterId(6))),
        ]);
        assert_eq!(one.poll(Timestamp(1), &both, true), BootstrapAction::Join(ClusterId(9)));
        let even = peers(&[
            (8, ClusterStatus::Member(ClusterId(9))),
            (4, ClusterStatus::Member(ClusterId(6))),
        ]);
        assert_eq!(one.poll(Timestamp(2), &even, true), BootstrapAction::Join(ClusterId(6)));
    }

    #[test]
    fn bootstrap_yields_to_an_established_cluster_or_a_lower_id() {
        let mine = ClusterId(5);
        assert!(!should_abandon_bootstrap(
            mine,
            &peers(&[(2, backs(1)), (3, ClusterStatus::Bootstrapping(mine))])
        ));
        assert!(!should_abandon_bootstrap(
            mine,
            &peers(&[(3, ClusterStatus::Bootstrapping(ClusterId(6)))])
        ));
        assert!(should_abandon_bootstrap(
            mine,
            &peers(&[(3, ClusterStatus::Bootstrapping(ClusterId(4)))])
        ));
        assert!(should_abandon_bootstrap(
            mine,
            &peers(&[(3, ClusterStatus::Member(ClusterId(6)))])
        ));
        assert!(!should_abandon_bootstrap(mine, &peers(&[(3, ClusterStatus::Member(mine))])));
    }

    #[test]
    fn cluster_id_round_trips_through_text() {
        let id = ClusterId(0x0123_4567_89ab_cdef);
        assert_eq!(id.to_string(), "0123456789abcdef");
        assert_eq!(id.to_string().parse(), Ok(id));
    }
}
