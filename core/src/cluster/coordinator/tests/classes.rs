//! A study outlives its numerics class, and leaves it only when it must.

use super::*;

const OTHER: Digest = Digest([8; 32]);
const STUDY: StudyId = StudyId(0);

impl World {
    fn halfway(nodes: u64) -> Self {
        let mut world = World::new(nodes);
        world.submit("study", 6, 4, PRIORITY);
        (0..20).for_each(|_| _ = world.step());
        world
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

    fn ends_without_repeating_a_unit(mut self) {
        self.finish();
        assert_eq!(self.the_study().numerics, [CLASS, OTHER]);
        assert_eq!(self.last_states(STUDY), undisturbed(6, 4));
        assert_eq!(self.the_study().commits, 6 * 2 * 5);
    }
}

#[test]
fn nodes_that_restart_in_another_class_resume_immediately() {
    let mut world = World::halfway(3);
    let commits = world.the_study().commits;
    world.coordinator = Coordinator::new(&world.catalog, Term(2), OTHER, 2, Moment(world.now));
    for node in 1..=3 {
        world.start_in_other_class(node);
    }
    assert_eq!(world.the_study().numerics_since, [0, commits]);
    world.ends_without_repeating_a_unit();
}

#[test]
fn nodes_that_change_class_one_by_one_lose_no_work() {
    for (nodes, death_is_noticed) in [(1, true), (2, true), (3, true), (3, false)] {
        let mut world = World::halfway(nodes);
        for node in 1..=nodes {
            if death_is_noticed {
                world.kill(NodeId(node));
            }
            world.start_in_other_class(node);
            world.now += 1_000;
            world.tell(ClusterEvent::Ticked);
            (0..6).for_each(|_| _ = world.step());
        }
        world.ends_without_repeating_a_unit();
    }
}

#[test]
fn draining_the_last_node_of_a_class_moves_the_study_after_a_wait() {
    let mut world = World::halfway(1);
    world.start_in_other_class(2);
    world.tell(ClusterEvent::NodeDraining(NodeId(1)));
    world.idle_for(CLASS_WAIT_MILLIS - 2_000);
    assert_eq!(world.the_study().numerics, [CLASS]);
    world.idle_for(5_000);
    assert!(world.coordinator.is_drained(NodeId(1)));
    world.ends_without_repeating_a_unit();
}

#[test]
fn a_study_waits_for_the_absent_node_that_has_its_data() {
    let mut world = World::halfway(1);
    world.start_in_other_class(2);
    world.kill(NodeId(1));
    world.idle_for(3 * CLASS_WAIT_MILLIS);
    world.join(NodeId(1));
    world.finish();
    assert_eq!(world.the_study().numerics, [CLASS]);
}
