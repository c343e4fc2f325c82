//! Tests which events are logged, and which are only counted.

use super::*;
use crate::cluster::event_log::{Author, EventKind, LeaveReason, MemberChange};
use crate::cluster::user::{User, UserRole};

impl TestCluster {
    /// The time and repeat count of each event log entry of this kind.
    fn logged(&self, kind: &str) -> Vec<(u64, u32)> {
        let entries = self.catalog.event_log().entries_from(0);
        let of_kind = entries.filter(|entry| entry.what.kind() == kind);
        of_kind.map(|entry| (entry.at.0, entry.repeats)).collect()
    }

    /// Ends a node's incarnation without a known reason.
    fn lose(&mut self, id: NodeId) {
        let incarnation = self.nodes[&id].incarnation;
        let name = format!("node{}", id.0);
        let left = EventKind::NodeLeft {
            node: id,
            incarnation_number: incarnation,
            name,
            why: LeaveReason::Silent,
        };
        self.send(ClusterEvent::Happened(left, None));
        self.kill(id);
    }

    fn tick_at(&mut self, seconds: u64) {
        self.now = seconds * 1_000;
        self.send(ClusterEvent::Ticked);
    }
}

#[test]
fn flapping_node_is_logged_three_times_and_then_counted() {
    let mut cluster = TestCluster::new(2);
    for _ in 0..50 {
        cluster.now += 1_000;
        cluster.lose(NodeId(2));
        cluster.join(NodeId(2));
    }
    let first: Vec<_> = [1_000, 2_000, 3_000].map(|at| (at, 0)).into();
    assert_eq!(cluster.logged("node-left"), first);
    cluster.tick_at(599);
    assert_eq!(cluster.logged("node-left"), first);
    cluster.tick_at(700);
    assert_eq!(
        cluster.logged("node-left")[3..],
        [(50_000, 46)],
        "the last of 47, when it happened"
    );
    // The flapping has stopped.
    cluster.tick_at(1_400);
    cluster.lose(NodeId(2));
    assert_eq!(cluster.logged("node-left")[4..], [(1_400_000, 0)]);
}

#[test]
fn voter_promotions_and_demotions_are_logged() {
    let mut cluster = TestCluster::new(3);
    let vote = |cluster: &mut TestCluster, nodes: [u64; 2]| {
        cluster.send(ClusterEvent::Voting(nodes.map(NodeId).into()));
    };
    vote(&mut cluster, [1, 2]);
    assert_eq!(cluster.logged("member-changed"), []);
    vote(&mut cluster, [1, 3]);
    let entries = cluster.catalog.event_log().entries_from(0).map(|entry| entry.what.to_string());
    let messages: Vec<String> = entries.filter(|message| message.contains("vote")).collect();
    assert_eq!(
        messages,
        ["node node3 was promoted to voter", "node node2 was demoted to non-voter"]
    );
}

#[test]
fn user_request_is_logged_with_its_author_only_if_it_has_an_effect() {
    let mut cluster = TestCluster::new(2);
    let study = cluster.submit("study", 4, 4, DEFAULT_PRIORITY);
    let by = Author::new("ann@desk", "10.0.0.7");
    let request = |cluster: &mut TestCluster, event: ClusterEvent| {
        cluster.send(ClusterEvent::Asked { by: by.clone(), event: Box::new(event) });
    };
    for _ in 0..3 {
        request(&mut cluster, ClusterEvent::Prioritised { study, priority: 40 });
        // No effect, because the study is running.
        request(&mut cluster, ClusterEvent::Removed(study));
    }
    cluster.finish();
    request(&mut cluster, ClusterEvent::Removed(study));
    let entries = cluster.catalog.event_log().entries_from(0).filter(|entry| entry.by.is_some());
    let messages: Vec<String> = entries.map(|entry| entry.what.to_string()).collect();
    assert_eq!(messages, ["the priority of study was set to 40", "study was deleted"]);
}

#[test]
fn users_are_known_until_they_are_removed() {
    let mut cluster = TestCluster::new(2);
    let user =
        User { role: UserRole::User, token: Digest::of(b"token"), until: crate::ids::Timestamp(1) };
    let by = Author::new("eve@desk", "10.0.0.8");
    for (user, known) in [(Some(user), 1), (None, 0)] {
        let event = Box::new(ClusterEvent::UserSet { name: "ann".to_owned(), user });
        cluster.send(ClusterEvent::Asked { by: by.clone(), event });
        assert_eq!(cluster.catalog.users().len(), known);
    }
    let entries = cluster.catalog.event_log().entries_from(0).filter(|entry| entry.by.is_some());
    let messages: Vec<String> = entries.map(|entry| entry.what.to_string()).collect();
    assert_eq!(messages, ["ann has the role user", "user ann was removed"]);
}

#[test]
fn new_leader_continues_the_event_log_and_logs_nodes_that_left() {
    let mut cluster = TestCluster::new(3);
    let changed = EventKind::MemberChanged { name: "node3".into(), change: MemberChange::Promoted };
    cluster.send(ClusterEvent::Happened(changed, None));
    let now = Timestamp(cluster.now);
    cluster.coordinator = Coordinator::new(&cluster.catalog, Term(2), CLASS, 2, now);
    cluster.apply_commands();
    // The same incarnations rejoin, which is not logged.
    for id in [1, 2] {
        cluster.nodes.get_mut(&NodeId(id)).unwrap().incarnation -= 1;
        cluster.join(NodeId(id));
    }
    assert_eq!(cluster.logged("node-joined").len(), 3);
    cluster.tick_at(14);
    assert_eq!(cluster.logged("node-left"), []);
    cluster.tick_at(15);
    assert_eq!(cluster.logged("node-left"), [(15_000, 0)]);
    let numbers = cluster.catalog.event_log().entries_from(0).map(|entry| entry.number);
    assert!(numbers.eq(0..5));
}
