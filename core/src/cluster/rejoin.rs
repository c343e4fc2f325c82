//! The decisions of a node that returns with a folder that may be incomplete, stale, corrupt or
//! copied, or whose cluster has been replaced by a forced recovery.
//!
//! Others rely on the votes and entries that a node has stored under its id. A node that may have
//! lost any of them therefore takes a new id, and votes again only when the leader promotes it.

use super::bootstrap::{ClusterId, ClusterStatus};
use super::record::ClusterRecord;
use crate::ids::{NodeId, Term};
use std::collections::BTreeSet;

/// How long a cluster must be leaderless before a node moves to its recovered successor.
pub const LEADERLESS_MILLIS: u64 = 5_000;

/// For this long after its start, a node moves to a successor without that wait, because abandoned
/// voters may elect a leader at once.
pub const STARTUP_MILLIS: u64 = 60_000;

/// What a node does with the identity in its folder when it starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IdentityAction {
    /// Continue as the same node.
    Keep,
    /// Take a new id in the same cluster, because the journal is gone.
    Renew,
    /// Start as a node without a cluster, and set any journal aside.
    Create,
}

/// `had_journal` is what the stored identity says, or `None` if the folder has no identity.
pub fn identity_action(had_journal: Option<bool>, has_journal: bool) -> IdentityAction {
    match had_journal {
        None => IdentityAction::Create,
        Some(true) if !has_journal => IdentityAction::Renew,
        Some(_) => IdentityAction::Keep,
    }
}

/// One process of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NodeProcess {
    pub node: NodeId,
    /// Its incarnation number.
    pub incarnation_number: u64,
}

/// Whether a starting process has a copy of the folder of one that is running.
pub fn is_copy(starting: NodeProcess, running: NodeProcess) -> bool {
    starting.node == running.node && starting.incarnation_number != running.incarnation_number
}

/// How many entries a journal must have, given what each peer remembers of it.
pub fn required_entries(remembered: impl IntoIterator<Item = Option<u64>>) -> u64 {
    remembered.into_iter().flatten().max().unwrap_or(0)
}

/// Whether a journal is an old copy; see [`required_entries`].
pub fn is_stale(entries: u64, required: u64) -> bool {
    entries < required
}

/// What a member of the cluster reports about the leadership.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeaderReport {
    /// The member that reports.
    pub node: NodeId,
    /// Empty if it has no journal.
    pub voters: BTreeSet<NodeId>,
    pub leader: Option<NodeId>,
    pub term: Term,
}

/// Whether `me` may set its corrupt journal aside: a majority of the voters, not counting `me`,
/// follows one leader, which has every committed record. Otherwise the file may be needed. A
/// leader's word alone is not enough, because one that has lost its quorum still claims to lead.
pub fn others_have_quorum(me: NodeId, reports: &[LeaderReport]) -> bool {
    let others = || reports.iter().filter(|report| report.node != me && !report.voters.is_empty());
    others().filter(|report| report.leader == Some(report.node)).any(|leader| {
        let followers = others()
            .filter(|report| (report.leader, report.term) == (leader.leader, leader.term))
            .map(|report| report.node);
        followers.collect::<BTreeSet<_>>().intersection(&leader.voters).count() * 2
            > leader.voters.len()
    })
}

/// What a live node gossips about its cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lineage {
    pub status: ClusterStatus,
    /// A cluster that its own has replaced in a forced recovery.
    pub after: Option<ClusterId>,
}

impl Lineage {
    /// A node's lineages: one for each cluster that its own has replaced, directly or not. A node
    /// that has missed several recoveries thus follows the latest.
    pub fn all(
        status: ClusterStatus,
        ancestors: impl IntoIterator<Item = ClusterId>,
    ) -> impl Iterator<Item = Self> {
        ancestors.into_iter().map(move |cluster| Self { status, after: Some(cluster) })
    }
}

/// Whether one of `peers` is in a recovered cluster that replaces `cluster`.
fn has_successor(cluster: ClusterId, peers: &[Lineage]) -> bool {
    peers.iter().any(|peer| {
        matches!(peer.status, ClusterStatus::Member(other) if other != cluster)
            && peer.after == Some(cluster)
    })
}

/// Whether a node that looks for a cluster ignores a peer with this status, because its cluster has
/// been replaced. Otherwise nodes that leave a large cluster for its successor would rejoin it.
pub fn is_superseded(status: ClusterStatus, peers: &[Lineage]) -> bool {
    matches!(status, ClusterStatus::Member(cluster) if has_successor(cluster, peers))
}

/// Whether a member of `cluster` leaves it for a recovered cluster that replaces it.
/// `is_leaderless` says that it has seen no leader for [`LEADERLESS_MILLIS`].
pub fn should_follow_successor(
    cluster: ClusterId,
    peers: &[Lineage],
    uptime_millis: u64,
    is_leaderless: bool,
) -> bool {
    (is_leaderless || uptime_millis < STARTUP_MILLIS) && has_successor(cluster, peers)
}

/// The cluster whose nodes are to follow a recovered one. They follow a surviving voter, but not a
/// backup, which may be restored beside a cluster that still runs.
pub fn predecessor(earlier: Option<ClusterId>, is_survivor: bool) -> Option<ClusterId> {
    earlier.filter(|_| is_survivor)
}

/// Whether a journal that ends with this record was recovered and has not been used since. It is
/// not recovered again.
pub fn is_freshly_recovered(newest: &ClusterRecord) -> bool {
    matches!(newest, ClusterRecord::Bootstrapped { after: Some(_), .. })
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: ClusterId = ClusterId(1);
    const NEW: ClusterId = ClusterId(2);

    #[test]
    fn id_is_kept_unless_its_journal_is_gone() {
        assert_eq!(identity_action(Some(true), true), IdentityAction::Keep);
        assert_eq!(identity_action(Some(false), false), IdentityAction::Keep);
        assert_eq!(identity_action(Some(true), false), IdentityAction::Renew);
        assert_eq!(identity_action(None, true), IdentityAction::Create);
    }

    #[test]
    fn copy_is_another_process_with_the_same_id() {
        let process =
            |node, incarnation_number| NodeProcess { node: NodeId(node), incarnation_number };
        assert!(is_copy(process(1, 7), process(1, 6)));
        assert!(!is_copy(process(1, 7), process(1, 7)), "it has reached itself");
        assert!(!is_copy(process(1, 7), process(2, 6)));
    }

    #[test]
    fn journal_is_stale_if_any_peer_remembers_more() {
        let required = required_entries([Some(4), None, Some(9)]);
        assert_eq!([8, 9, 10].map(|entries| is_stale(entries, required)), [true, false, false]);
        assert!(!is_stale(0, required_entries([None])));
    }

    /// The report of a member of a cluster whose voters are 1, 2 and 3.
    fn report(node: u64, leader: u64, term: u64) -> LeaderReport {
        let voters = [1, 2, 3].map(NodeId).into();
        LeaderReport { node: NodeId(node), voters, leader: Some(NodeId(leader)), term: Term(term) }
    }

    #[test]
    fn corrupt_journal_is_dispensable_only_if_a_majority_of_others_follows_a_leader() {
        let has_quorum = |reports: &[LeaderReport]| others_have_quorum(NodeId(3), reports);
        let leader = || report(1, 1, 4);
        assert!(has_quorum(&[leader(), report(2, 1, 4)]));
        assert!(!has_quorum(&[]));
        assert!(!has_quorum(&[leader(), leader()]), "one node at two addresses");
        assert!(!has_quorum(&[leader(), report(3, 1, 4)]), "the node itself");
        assert!(!has_quorum(&[leader(), report(4, 1, 4)]), "a learner");
        assert!(!has_quorum(&[leader(), report(2, 1, 3)]), "another term");
        assert!(!has_quorum(&[report(1, 3, 4), report(2, 3, 4)]), "they still follow this node");
        let no_journal = LeaderReport { voters: BTreeSet::new(), ..report(2, 1, 4) };
        assert!(!has_quorum(&[leader(), no_journal]), "another corrupt voter");
    }

    #[test]
    fn node_follows_a_successor_at_startup_or_without_a_leader() {
        let successor = [Lineage { status: ClusterStatus::Member(NEW), after: Some(OLD) }];
        assert!(should_follow_successor(OLD, &successor, STARTUP_MILLIS - 1, false));
        assert!(should_follow_successor(OLD, &successor, STARTUP_MILLIS, true));
        assert!(!should_follow_successor(OLD, &successor, STARTUP_MILLIS, false));
        assert!(!should_follow_successor(NEW, &successor, 0, true), "it has followed already");
    }

    #[test]
    fn members_of_a_replaced_cluster_attract_no_node() {
        let successor = [Lineage { status: ClusterStatus::Member(NEW), after: Some(OLD) }];
        assert!(is_superseded(ClusterStatus::Member(OLD), &successor));
        assert!(!is_superseded(ClusterStatus::Member(NEW), &successor));
        assert!(!is_superseded(ClusterStatus::Member(OLD), &[]));
    }

    #[test]
    fn node_that_has_missed_two_recoveries_follows_the_latest_but_no_restored_backup() {
        let (latest, restored) = (ClusterId(3), ClusterId(4));
        let mut members = crate::cluster::members::Members::default();
        let mut follows = |cluster, after| {
            members.bootstrap(cluster, 3, after);
            let ancestors = members.ancestors().iter().copied();
            let peers: Vec<_> = Lineage::all(ClusterStatus::Member(cluster), ancestors).collect();
            [OLD, NEW].map(|own| should_follow_successor(own, &peers, 0, true))
        };
        assert_eq!(follows(OLD, None), [false, false]);
        assert_eq!(follows(NEW, Some(OLD)), [true, false]);
        assert_eq!(follows(latest, Some(NEW)), [true, true]);
        assert_eq!(follows(restored, None), [false, false]);
    }

    #[test]
    fn no_node_follows_a_restored_backup() {
        let follows = |is_survivor| {
            let after = predecessor(Some(OLD), is_survivor);
            let peer = Lineage { status: ClusterStatus::Member(NEW), after };
            should_follow_successor(OLD, &[peer], 0, true)
        };
        assert_eq!([follows(true), follows(false)], [true, false]);
    }

    #[test]
    fn only_a_successor_that_has_recorded_nothing_is_freshly_recovered() {
        let founded = |after| ClusterRecord::Bootstrapped { cluster: NEW, voters: 3, after };
        assert!(is_freshly_recovered(&founded(Some(OLD))));
        assert!(!is_freshly_recovered(&founded(None)));
    }
}
