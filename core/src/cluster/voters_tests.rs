//! Tests of voter selection, and that it converges whatever nodes do.

use super::*;
use crate::cluster::members::MembershipCommand;
use crate::ids::Timestamp;
use proptest::prelude::*;

const TIMEOUT_MILLIS: u64 = 600_000;

/// A cluster whose leader is node 1.
struct Cluster {
    voters: BTreeSet<NodeId>,
    learners: BTreeSet<NodeId>,
    seen: Vec<NodeObservation>,
    members: Members,
    wanted: u32,
    me: NodeId,
}

fn nodes(numbers: impl IntoIterator<Item = u64>) -> BTreeSet<NodeId> {
    numbers.into_iter().map(NodeId).collect()
}

impl Cluster {
    /// `all` live nodes, of which `voters` vote.
    fn of(voters: u64, all: u64, wanted: u32) -> Self {
        let seen = |number| NodeObservation {
            node: NodeId(number),
            gone_millis: None,
            replaced: false,
            draining: false,
            caught_up: number <= voters,
        };
        let mut members = Members::default();
        for node in 1..=all {
            members.set_name(NodeId(node), format!("node{node}"), Timestamp(0));
        }
        Self {
            voters: nodes(1..=voters),
            learners: nodes([]),
            seen: (1..=all).map(seen).collect(),
            members,
            wanted,
            me: NodeId(1),
        }
    }

    fn next(&self) -> Option<VoterChange> {
        let planner = VoterPlanner {
            me: self.me,
            voters: &self.voters,
            learners: &self.learners,
            seen: &self.seen,
            members: &self.members,
            wanted: self.wanted,
            patience_millis: TIMEOUT_MILLIS,
        };
        planner.next_change()
    }

    fn observation_mut(&mut self, node: u64) -> &mut NodeObservation {
        self.seen.iter_mut().find(|seen| seen.node == NodeId(node)).unwrap()
    }

    fn with_command(mut self, order: MembershipCommand) -> Self {
        self.members.apply(order);
        if let MembershipCommand::Voters(voters) = order {
            self.wanted = voters;
        }
        self
    }

    /// Applies changes until none is due, and returns their number.
    fn settle(&mut self) -> usize {
        for changes in 0..50 {
            match self.next() {
                None => return changes,
                Some(VoterChange::Follow(node)) => {
                    self.learners.insert(node);
                    self.observation_mut(node.0).caught_up = true;
                }
                Some(VoterChange::Forget(node)) => _ = self.learners.remove(&node),
                Some(VoterChange::Vote(voters)) => {
                    let majority = |set: &BTreeSet<NodeId>| {
                        let is_live = |node: &&NodeId| {
                            self.seen.iter().any(|s| s.node == **node && s.gone_millis.is_none())
                        };
                        set.iter().filter(is_live).count() * 2 > set.len()
                    };
                    assert!(majority(&voters), "{voters:?} would have no quorum");
                    self.learners.extend(self.voters.difference(&voters));
                    self.learners.retain(|node| !voters.contains(node));
                    self.voters = voters;
                }
                Some(VoterChange::HandOver) => {
                    let others = self.voters.iter().filter(|node| **node != self.me);
                    let is_live = |node: &&NodeId| {
                        self.seen.iter().any(|s| s.node == **node && s.gone_millis.is_none())
                    };
                    self.me = *others.clone().find(is_live).expect("another voter can lead");
                }
            }
        }
        panic!("the membership does not converge: {:?}", self.next());
    }
}

#[test]
fn a_cluster_grows_from_one_to_three_at_once_and_not_to_two() {
    let mut cluster = Cluster::of(1, 2, 3);
    assert_eq!(cluster.next(), None, "two voters are less available than one");
    cluster = Cluster::of(1, 4, 3);
    assert_eq!(cluster.next(), Some(VoterChange::Follow(NodeId(2))));
    cluster.settle();
    assert_eq!(cluster.voters, nodes([1, 2, 3]));
}

#[test]
fn a_voter_that_is_gone_for_long_is_replaced_once_its_successor_has_caught_up() {
    let mut cluster = Cluster::of(3, 4, 3);
    cluster.observation_mut(2).gone_millis = Some(TIMEOUT_MILLIS - 1);
    assert_eq!(cluster.next(), None);
    cluster.observation_mut(2).gone_millis = Some(TIMEOUT_MILLIS);
    assert_eq!(cluster.next(), Some(VoterChange::Follow(NodeId(4))));
    cluster.learners = nodes([4]);
    assert_eq!(cluster.next(), None, "it has not caught up");
    cluster.observation_mut(4).caught_up = true;
    assert_eq!(cluster.next(), Some(VoterChange::Vote(nodes([1, 3, 4]))));
    cluster.settle();
    assert_eq!((cluster.voters, cluster.learners), (nodes([1, 3, 4]), nodes([])));
}

#[test]
fn a_voter_without_a_successor_keeps_its_vote() {
    let mut cluster = Cluster::of(3, 3, 3);
    cluster.observation_mut(3).gone_millis = Some(u64::MAX);
    assert_eq!(cluster.next(), None);
}

#[test]
fn voter_that_lost_its_disk_is_replaced_at_once() {
    let mut cluster = Cluster::of(3, 4, 3);
    cluster.observation_mut(3).gone_millis = Some(10);
    cluster.observation_mut(3).replaced = true;
    cluster.settle();
    assert_eq!(cluster.voters, nodes([1, 2, 4]));
}

#[test]
fn operators_choose_how_many_vote_and_who() {
    let mut cluster = Cluster::of(3, 6, 3).with_command(MembershipCommand::Voters(5));
    cluster.settle();
    assert_eq!(cluster.voters, nodes([1, 2, 3, 4, 5]));
    cluster = cluster.with_command(MembershipCommand::Promoted(NodeId(6)));
    cluster.settle();
    assert_eq!(cluster.voters, nodes([1, 2, 3, 4, 6]));
    cluster = cluster.with_command(MembershipCommand::Demoted(NodeId(2)));
    cluster.settle();
    assert_eq!(cluster.voters, nodes([1, 3, 4, 5, 6]));
    cluster = cluster.with_command(MembershipCommand::Voters(1));
    cluster.settle();
    assert_eq!(cluster.voters, nodes([6]), "the one that was promoted stays");
}

#[test]
fn demoted_leader_transfers_leadership_first() {
    let mut cluster = Cluster::of(3, 4, 3).with_command(MembershipCommand::Demoted(NodeId(1)));
    cluster.settle();
    assert_eq!((cluster.voters, cluster.me), (nodes([2, 3, 4]), NodeId(2)));
    let mut alone = Cluster::of(1, 2, 1).with_command(MembershipCommand::Demoted(NodeId(1)));
    alone.settle();
    assert_eq!((alone.voters, alone.me), (nodes([2]), NodeId(2)));
}

#[test]
fn a_removed_voter_leaves_even_without_a_successor() {
    let mut cluster = Cluster::of(3, 3, 3);
    cluster.observation_mut(3).gone_millis = Some(5);
    let mut cluster = cluster.with_command(MembershipCommand::Removed(NodeId(3)));
    cluster.settle();
    assert_eq!(cluster.voters, nodes([1, 2]));
}

proptest! {
    #[test]
    fn it_comes_to_rest_with_as_many_voters_as_can_be(
        voters in prop::sample::select(vec![1u64, 3, 5]),
        wanted in prop::sample::select(vec![1u32, 3, 5, 7]),
        more in 0u64..5,
        gone in prop::collection::vec(any::<prop::sample::Index>(), 0..3),
        demoted in prop::collection::vec(any::<prop::sample::Index>(), 0..2),
    ) {
        let all = voters + more;
        let mut cluster = Cluster::of(voters, all, wanted);
        let mut away = BTreeSet::new();
        for index in gone {
            let node = index.index(all as usize) as u64 + 1;
            // More than half of the voters stay, the leader among them.
            let lost = away.iter().filter(|it| **it <= voters).count() as u64 + 1;
            if node != 1 && (node > voters || lost * 2 < voters) {
                cluster.observation_mut(node).gone_millis = Some(u64::MAX);
                away.insert(node);
            }
        }
        for index in demoted {
            let node = NodeId(index.index(all as usize) as u64 + 1);
            cluster.members.apply(MembershipCommand::Demoted(node));
        }
        cluster.settle();
        let there = cluster.voters.iter().filter(|node| !away.contains(&node.0)).count();
        prop_assert!(there * 2 > cluster.voters.len());
        let able = (1..=all).filter(|node| {
            !away.contains(node) && !cluster.members.is_demoted(NodeId(*node))
        }).count();
        if able >= wanted as usize {
            prop_assert_eq!(cluster.voters.len(), wanted as usize);
            prop_assert_eq!(there, wanted as usize);
        }
    }
}

#[test]
fn a_demoted_node_votes_only_as_long_as_others_are_too_few() {
    let mut cluster = Cluster::of(3, 4, 3).with_command(MembershipCommand::Demoted(NodeId(2)));
    cluster.settle();
    assert_eq!(cluster.voters, nodes([1, 3, 4]));
    cluster.observation_mut(3).gone_millis = Some(u64::MAX);
    cluster.settle();
    assert_eq!(cluster.voters, nodes([1, 2, 4]));
}
