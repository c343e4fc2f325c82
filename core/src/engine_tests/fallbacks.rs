//! A trial that trains faster than its checkpoints are replicated.

use super::*;
use crate::ids::Epoch;

/// Node 1 has trained 20 epochs, of which only the first has reached node 2.
fn far_ahead_of_its_replica() -> Leader {
    let nodes = [offer(1, [0]), offer(0, [0])];
    let (mut leader, attempts) = Leader::with_nodes(creation(1, 30, 1), nodes);
    let validation = leader.advance(attempts[0], 1, 1.0);
    leader.send(Event::StateStored { node: NodeId(2), state: state(0, 1, 1) });
    // The first epoch is not the best, which would be kept anyway.
    let next = leader.advance(validation, 1, 1.0);
    leader.advance(next, 38, 0.5);
    leader
}

fn rolled_back_to_first_epoch() -> Record {
    let (trial, epoch) = (TrialId(0), Epoch(2));
    Record::TrialRolledBack { trial, epoch, visited: 0, snapshot: None }
}

#[test]
fn it_keeps_its_last_replicated_epoch_and_resumes_from_it() {
    let mut leader = far_ahead_of_its_replica();
    assert!(leader.engine.keeps(&state(0, 1, 1)));
    assert!(!leader.engine.keeps(&state(0, 5, 1)), "other old checkpoints are released");
    assert!(appended(&leader.send(left(1, 1))).contains(&rolled_back_to_first_epoch()));
    let next = leader.settle(joined(2, 1, offer(1, [0])));
    assert_eq!(next[0].input, Some(state(0, 1, 1)));
}

#[test]
fn the_next_leader_keeps_it_too() {
    let (mut leader, _) = far_ahead_of_its_replica().successor();
    leader.send(joined(2, 1, offer(1, [0])));
    leader.settle(Event::StateStored { node: NodeId(2), state: state(0, 1, 1) });
    let commands = leader.wait(STALL_MILLIS_MAX + 1).send(Event::Ticked);
    assert!(appended(&commands).contains(&rolled_back_to_first_epoch()), "{commands:?}");
}

#[test]
fn a_newer_replica_replaces_it() {
    let mut leader = far_ahead_of_its_replica();
    leader.send(Event::StateStored { node: NodeId(2), state: state(0, 20, 1) });
    let running = *leader.engine.running().next().unwrap();
    leader.advance(running, 1, 0.5);
    assert!(!leader.engine.keeps(&state(0, 1, 1)));
}

/// Node 1 has trained 14 of 20 partitions, and only the second checkpoint has reached node 2.
fn far_ahead_within_an_epoch() -> Leader {
    let nodes = [offer(1, 0..20), offer(0, 0..20)];
    let (mut leader, attempts) = Leader::with_nodes(creation(1, 3, 20), nodes);
    let third = leader.advance(attempts[0], 2, 1.0);
    leader.send(Event::StateStored { node: NodeId(2), state: state(0, 1, 2) });
    leader.advance(third, 12, 1.0);
    leader
}

fn rolled_back_to_second_unit() -> Record {
    let (trial, epoch) = (TrialId(0), Epoch(1));
    Record::TrialRolledBack { trial, epoch, visited: 2, snapshot: None }
}

#[test]
fn it_keeps_its_last_replicated_unit_and_resumes_from_it() {
    let mut leader = far_ahead_within_an_epoch();
    assert!(!leader.engine.keeps(&state(0, 1, 3)), "other old checkpoints are released");
    assert!(appended(&leader.send(left(1, 1))).contains(&rolled_back_to_second_unit()));
    let next = leader.settle(joined(2, 1, offer(1, 0..20)));
    assert_eq!(next[0].input, Some(state(0, 1, 2)));
}

#[test]
fn the_next_leader_keeps_the_replicated_unit_too() {
    let (mut leader, _) = far_ahead_within_an_epoch().successor();
    leader.send(joined(2, 1, offer(1, 0..20)));
    leader.settle(Event::StateStored { node: NodeId(2), state: state(0, 1, 2) });
    let commands = leader.wait(STALL_MILLIS_MAX + 1).send(Event::Ticked);
    assert!(appended(&commands).contains(&rolled_back_to_second_unit()), "{commands:?}");
}

#[test]
fn a_replicated_unit_is_preferred_to_the_start_of_its_epoch() {
    let mut leader = far_ahead_within_an_epoch();
    let running = *leader.engine.running().next().unwrap();
    let validation = leader.advance(running, 6, 1.0);
    leader.send(Event::StateStored { node: NodeId(2), state: state(0, 1, 20) });
    let third = leader.advance(validation, 3, 1.0);
    leader.send(Event::StateStored { node: NodeId(2), state: state(0, 2, 2) });
    leader.advance(third, 12, 1.0);
    assert!(!leader.engine.keeps(&state(0, 1, 2)));
    leader.send(left(1, 1));
    let next = leader.settle(joined(2, 1, offer(1, 0..20)));
    assert_eq!(next[0].input, Some(state(0, 2, 2)));
}

#[test]
fn a_replicated_unit_is_released_once_it_is_too_old_to_resume_from() {
    let mut leader = far_ahead_within_an_epoch();
    let running = *leader.engine.running().next().unwrap();
    let last_of_second_epoch = leader.advance(running, 26, 1.0);
    assert!(leader.engine.keeps(&state(0, 1, 2)));
    leader.advance(last_of_second_epoch, 3, 1.0);
    assert!(!leader.engine.keeps(&state(0, 1, 2)));
}
