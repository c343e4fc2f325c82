//! Tests which events are logged, and which are only counted.

use super::*;
use crate::cluster::diary::{Absence, Author, Happening, MemberChange};
use crate::cluster::user::{Rights, User};

impl World {
    /// The time and repeat count of each event log entry of this kind.
    fn noted(&self, kind: &str) -> Vec<(u64, u32)> {
        let entries = self.catalog.diary().entries_from(0);
        let of_kind = entries.filter(|entry| entry.what.kind() == kind);
        of_kind.map(|entry| (entry.at.0, entry.repeats)).collect()
    }

    /// Ends a node's incarnation without a known reason.
    fn lose(&mut self, id: NodeId) {
        let boot = self.nodes[&id].boot;
        let name = format!("node{}", id.0);
        let left = Happening::NodeLeft { node: id, boot, name, why: Absence::Silent };
        self.tell(ClusterEvent::Happened(left, None));
        self.kill(id);
    }

    fn at(&mut self, seconds: u64) {
        self.now = seconds * 1_000;
        self.tell(ClusterEvent::Ticked);
    }
}

#[test]
fn a_node_that_flaps_is_noted_three_times_and_then_counted() {
    let mut world = World::new(2);
    for _ in 0..50 {
        world.now += 1_000;
        world.lose(NodeId(2));
        world.join(NodeId(2));
    }
    let first: Vec<_> = [1_000, 2_000, 3_000].map(|at| (at, 0)).into();
    assert_eq!(world.noted("node-left"), first);
    world.at(599);
    assert_eq!(world.noted("node-left"), first);
    world.at(700);
    assert_eq!(world.noted("node-left")[3..], [(50_000, 46)], "the last of 47, when it happened");
    // The flapping has stopped.
    world.at(1_400);
    world.lose(NodeId(2));
    assert_eq!(world.noted("node-left")[4..], [(1_400_000, 0)]);
}

#[test]
fn who_votes_from_now_on_and_who_no_more_is_noted() {
    let mut world = World::new(3);
    let vote = |world: &mut World, nodes: [u64; 2]| {
        world.tell(ClusterEvent::Voting(nodes.map(NodeId).into()));
    };
    vote(&mut world, [1, 2]);
    assert_eq!(world.noted("member-changed"), []);
    vote(&mut world, [1, 3]);
    let entries = world.catalog.diary().entries_from(0).map(|entry| entry.what.to_string());
    let told: Vec<String> = entries.filter(|told| told.contains("vote")).collect();
    assert_eq!(told, ["node node3 was promoted to voter", "node node2 was demoted to non-voter"]);
}

#[test]
fn whoever_asks_is_named_if_anything_comes_of_it() {
    let mut world = World::new(2);
    let study = world.submit("study", 4, 4, PRIORITY);
    let by = Author::new("ann@desk", "10.0.0.7");
    let ask = |world: &mut World, event: ClusterEvent| {
        world.tell(ClusterEvent::Asked { by: by.clone(), event: Box::new(event) });
    };
    for _ in 0..3 {
        ask(&mut world, ClusterEvent::Prioritised { study, priority: 40 });
        // No effect, because the study is running.
        ask(&mut world, ClusterEvent::Removed(study));
    }
    world.finish();
    ask(&mut world, ClusterEvent::Removed(study));
    let entries = world.catalog.diary().entries_from(0).filter(|entry| entry.by.is_some());
    let told: Vec<String> = entries.map(|entry| entry.what.to_string()).collect();
    assert_eq!(told, ["the priority of study was set to 40", "study was deleted"]);
}

#[test]
fn users_are_known_until_they_are_removed() {
    let mut world = World::new(2);
    let user =
        User { rights: Rights::User, token: Digest::of(b"token"), until: crate::ids::Moment(1) };
    let by = Author::new("eve@desk", "10.0.0.8");
    for (user, known) in [(Some(user), 1), (None, 0)] {
        let event = Box::new(ClusterEvent::UserSet { name: "ann".to_owned(), user });
        world.tell(ClusterEvent::Asked { by: by.clone(), event });
        assert_eq!(world.catalog.users().len(), known);
    }
    let entries = world.catalog.diary().entries_from(0).filter(|entry| entry.by.is_some());
    let told: Vec<String> = entries.map(|entry| entry.what.to_string()).collect();
    assert_eq!(told, ["ann has the role user", "user ann was removed"]);
}

#[test]
fn the_next_leader_goes_on_with_the_diary_and_misses_who_left_meanwhile() {
    let mut world = World::new(3);
    let changed = Happening::MemberChanged { name: "node3".into(), change: MemberChange::Promoted };
    world.tell(ClusterEvent::Happened(changed, None));
    let now = Moment(world.now);
    world.coordinator = Coordinator::new(&world.catalog, Term(2), CLASS, 2, now);
    world.obey();
    // The same incarnations rejoin, which is not logged.
    for id in [1, 2] {
        world.nodes.get_mut(&NodeId(id)).unwrap().boot -= 1;
        world.join(NodeId(id));
    }
    assert_eq!(world.noted("node-joined").len(), 3);
    world.at(14);
    assert_eq!(world.noted("node-left"), []);
    world.at(15);
    assert_eq!(world.noted("node-left"), [(15_000, 0)]);
    let numbers = world.catalog.diary().entries_from(0).map(|entry| entry.number);
    assert!(numbers.eq(0..5));
}
