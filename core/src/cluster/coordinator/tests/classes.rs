//! A study outlives its numerics class, and leaves it only when it must.

use super::*;

const OTHER: Digest = Digest([8; 32]);
const STUDY: StudyId = StudyId(0);

impl TestCluster {
    fn halfway(nodes: u64) -> Self {
        let mut cluster = TestCluster::new(nodes);
        cluster.submit("study", 6, 4, DEFAULT_PRIORITY);
        for _ in 0..20 {
            cluster.step();
        }
        cluster
    }

    fn start_in_other_class(&mut self, node: u64) {
        self.nodes.entry(NodeId(node)).or_default().class = Some(OTHER);
        self.join(NodeId(node));
    }

    fn idle_for(&mut self, millis: u64) {
        let until = self.now + millis;
        while self.now < until {
            self.step();
        }
    }

    fn the_study(&self) -> &Study {
        &self.catalog.study(STUDY).unwrap().study
    }

    fn assert_ends_without_repeating_a_unit(mut self) {
        self.finish();
        assert_eq!(self.the_study().numerics, [CLASS, OTHER]);
        assert_eq!(self.last_checkpoints(STUDY), baseline_checkpoints(6, 4));
        assert_eq!(self.the_study().commits, 6 * 2 * 5);
    }
}

#[test]
fn nodes_that_restart_in_another_class_resume_immediately() {
    let mut cluster = TestCluster::halfway(3);
    let commits = cluster.the_study().commits;
    cluster.coordinator =
        Coordinator::new(&cluster.catalog, Term(2), OTHER, 2, Timestamp(cluster.now));
    for node in 1..=3 {
        cluster.start_in_other_class(node);
    }
    assert_eq!(cluster.the_study().numerics_since, [0, commits]);
    cluster.assert_ends_without_repeating_a_unit();
}

#[test]
fn nodes_that_change_class_one_by_one_lose_no_work() {
    for (nodes, death_is_noticed) in [(1, true), (2, true), (3, true), (3, false)] {
        let mut cluster = TestCluster::halfway(nodes);
        for node in 1..=nodes {
            if death_is_noticed {
                cluster.kill(NodeId(node));
            }
            cluster.start_in_other_class(node);
            cluster.now += 1_000;
            cluster.send(ClusterEvent::Ticked);
            for _ in 0..6 {
                cluster.step();
            }
        }
        cluster.assert_ends_without_repeating_a_unit();
    }
}

#[test]
fn draining_the_last_node_of_a_class_moves_the_study_after_a_wait() {
    let mut cluster = TestCluster::halfway(1);
    cluster.start_in_other_class(2);
    cluster.send(ClusterEvent::NodeDraining(NodeId(1)));
    cluster.idle_for(CLASS_WAIT_MILLIS - 2_000);
    assert_eq!(cluster.the_study().numerics, [CLASS]);
    cluster.idle_for(5_000);
    assert!(cluster.coordinator.is_drained(NodeId(1)));
    cluster.assert_ends_without_repeating_a_unit();
}

#[test]
fn a_study_waits_for_the_absent_node_that_has_its_data() {
    let mut cluster = TestCluster::halfway(1);
    cluster.start_in_other_class(2);
    cluster.kill(NodeId(1));
    cluster.idle_for(3 * CLASS_WAIT_MILLIS);
    cluster.join(NodeId(1));
    cluster.finish();
    assert_eq!(cluster.the_study().numerics, [CLASS]);
}
