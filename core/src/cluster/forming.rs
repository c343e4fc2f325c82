//! The decisions of a node that stores the journal of a cluster that is still forming: whom its
//! leader recruits, when the cluster is complete, and when the node gives it up.
//!
//! Giving up discards the node's id and journal. A cluster exists once a majority of its voters has
//! stored its first record, so a voter that has stored no record can leave without taking an
//! acknowledged record, or the majority, from a cluster that exists without its knowledge.

use super::bootstrap::{ClusterId, ClusterStatus, should_abandon_bootstrap};
use crate::ids::{NodeId, Timestamp};
use std::collections::{BTreeMap, BTreeSet};

/// While a cluster forms, a voter that has been offline this long is replaced.
pub const REPLACE_AFTER_MILLIS: u64 = 10_000;

/// How long a non-voter waits without seeing any voter.
const ORPHAN_MILLIS: u64 = 10_000;

/// How long a voter waits beside a better cluster. Its own has time to replace a voter first.
const RIVAL_MILLIS: u64 = REPLACE_AFTER_MILLIS + 5_000;

/// What a node knows of the cluster that it helps to form.
#[derive(Debug, Clone, Copy)]
pub struct FormingView<'a> {
    /// The voters according to its journal.
    pub voters: &'a BTreeSet<NodeId>,
    /// How many of them are known to have lost their disks.
    pub replaced_voters: usize,
    /// The other live nodes.
    pub others: &'a BTreeMap<NodeId, ClusterStatus>,
}

/// What a node does about a cluster that is still forming.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FormingAction {
    /// Poll again later.
    Wait,
    /// Discard the id and the journal, and look for a cluster again.
    Abandon,
    /// The same, unless the journal has a record, committed or not.
    AbandonIfEmpty,
}

/// The state of a node that waits for its cluster to form.
#[derive(Debug, Clone)]
pub struct Forming {
    me: NodeId,
    cluster: ClusterId,
    voter_seen_at: Timestamp,
    /// Since when a better cluster has been visible without interruption.
    rival_since: Option<Timestamp>,
}

impl Forming {
    /// The state of node `me`, which has just opened the journal of `cluster`.
    pub fn new(me: NodeId, cluster: ClusterId, now: Timestamp) -> Self {
        Self { me, cluster, voter_seen_at: now, rival_since: None }
    }

    /// Decides whether to keep waiting.
    pub fn poll(&mut self, now: Timestamp, view: FormingView<'_>) -> FormingAction {
        let FormingView { voters, replaced_voters, others } = view;
        if voters.iter().any(|voter| *voter == self.me || others.contains_key(voter)) {
            self.voter_seen_at = now;
        }
        let has_rival = should_abandon_bootstrap(self.cluster, others);
        let exists = others.values().any(|status| *status == ClusterStatus::Member(self.cluster));
        self.rival_since = (has_rival && !exists).then(|| self.rival_since.unwrap_or(now));

        // A replaced node has discarded its journal, and never votes here again.
        if replaced_voters > 0 && 2 * replaced_voters >= voters.len() {
            return FormingAction::Abandon;
        }
        let is_relied_on = voters.contains(&self.me) && voters.len() > 1;
        if is_relied_on {
            // Free nodes go to the rival, so a voter that is missing here is never replaced.
            let waited = self.rival_since.map_or(0, |since| now.millis_since(since));
            if waited >= RIVAL_MILLIS {
                return FormingAction::AbandonIfEmpty;
            }
        } else if has_rival || now.millis_since(self.voter_seen_at) >= ORPHAN_MILLIS {
            return FormingAction::Abandon;
        }
        FormingAction::Wait
    }
}

/// Whether the leader of `cluster` may make a node with this status a voter. `initial_members` are the
/// voters and learners while the cluster forms, and empty afterwards: a node without a cluster
/// volunteers by backing one of them.
pub fn is_candidate(
    status: ClusterStatus,
    cluster: ClusterId,
    initial_members: &BTreeSet<NodeId>,
) -> bool {
    match status {
        ClusterStatus::Member(other) | ClusterStatus::Bootstrapping(other) => other == cluster,
        ClusterStatus::None { backs } => {
            backs.is_some_and(|backed| initial_members.contains(&backed))
        }
    }
}

/// Whether the leader may record that the cluster exists. `is_settled` says that no change is in
/// progress and all voters have stored the membership.
pub fn is_complete(voters: usize, wanted: u32, is_settled: bool) -> bool {
    is_settled && voters == wanted as usize
}

#[cfg(test)]
mod tests {
    use super::FormingAction::{Abandon, AbandonIfEmpty, Wait};
    use super::*;

    const MINE: ClusterId = ClusterId(5);
    const FELLOW: (u64, ClusterStatus) = (2, ClusterStatus::Bootstrapping(MINE));
    const ESTABLISHED: (u64, ClusterStatus) = (9, ClusterStatus::Member(ClusterId(8)));

    fn node_one() -> Forming {
        Forming::new(NodeId(1), MINE, Timestamp(0))
    }

    fn poll(
        node: &mut Forming,
        millis: u64,
        voters: &[u64],
        others: &[(u64, ClusterStatus)],
    ) -> FormingAction {
        let voters = &voters.iter().copied().map(NodeId).collect();
        let others = &others.iter().map(|(node, status)| (NodeId(*node), *status)).collect();
        node.poll(Timestamp(millis), FormingView { voters, replaced_voters: 0, others })
    }

    #[test]
    fn voter_yields_to_a_rival_after_a_timeout_and_only_without_records() {
        for rival in [ESTABLISHED, (9, ClusterStatus::Bootstrapping(ClusterId(4)))] {
            let mut node = node_one();
            let mut at = |millis| poll(&mut node, millis, &[1, 2, 3], &[FELLOW, rival]);
            assert_eq!(
                [at(1), at(RIVAL_MILLIS), at(RIVAL_MILLIS + 1)],
                [Wait, Wait, AbandonIfEmpty]
            );
        }
    }

    #[test]
    fn timeout_restarts_when_the_rival_disappears() {
        let mut node = node_one();
        poll(&mut node, 0, &[1, 2, 3], &[ESTABLISHED]);
        poll(&mut node, 1, &[1, 2, 3], &[]);
        assert_eq!(poll(&mut node, RIVAL_MILLIS, &[1, 2, 3], &[ESTABLISHED]), Wait);
    }

    #[test]
    fn voter_stays_without_a_rival_or_if_its_cluster_exists() {
        let higher_id = (9, ClusterStatus::Bootstrapping(ClusterId(6)));
        let larger = [(2, ClusterStatus::Member(MINE)), ESTABLISHED, (10, ESTABLISHED.1)];
        for others in [&[][..], &[higher_id], &larger] {
            let mut node = node_one();
            poll(&mut node, 0, &[1, 2, 3], others);
            assert_eq!(poll(&mut node, 10 * RIVAL_MILLIS, &[1, 2, 3], others), Wait, "{others:?}");
        }
    }

    #[test]
    fn learner_or_sole_voter_yields_to_a_rival_at_once() {
        assert_eq!(poll(&mut node_one(), 0, &[2], &[FELLOW, ESTABLISHED]), Abandon);
        assert_eq!(poll(&mut node_one(), 0, &[1], &[ESTABLISHED]), Abandon);
    }

    #[test]
    fn learner_leaves_when_it_has_seen_no_voter_for_a_while() {
        let mut node = node_one();
        assert_eq!(poll(&mut node, ORPHAN_MILLIS, &[2], &[FELLOW]), Wait);
        assert_eq!(poll(&mut node, 2 * ORPHAN_MILLIS - 1, &[2], &[]), Wait);
        assert_eq!(poll(&mut node, 2 * ORPHAN_MILLIS, &[2], &[]), Abandon);
    }

    #[test]
    fn voter_leaves_when_no_majority_has_a_disk() {
        let voters = &[1, 2, 3].map(NodeId).into();
        let action = |replaced_voters| {
            let view = FormingView { voters, replaced_voters, others: &BTreeMap::new() };
            node_one().poll(Timestamp(0), view)
        };
        assert_eq!([action(1), action(2)], [Wait, Abandon]);
    }

    #[test]
    fn candidates_belong_to_the_cluster_or_back_an_initial_member() {
        let initial_members = BTreeSet::from([NodeId(1)]);
        let backs = |node| ClusterStatus::None { backs: Some(NodeId(node)) };
        let statuses = [FELLOW.1, ClusterStatus::Member(MINE), backs(1), backs(2), ESTABLISHED.1];
        let candidates = statuses.map(|status| is_candidate(status, MINE, &initial_members));
        assert_eq!(candidates, [true, true, true, false, false]);
    }
}
