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
    Record::TrialRolledBack { trial, epoch, visited: 0, to_old_replica: Some(true) }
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

#[test]
fn during_an_upgrade_it_rolls_back_as_older_nodes_expect() {
    let mut leader = far_ahead_of_its_replica();
    leader.engine.set_outdated_nodes(true);
    assert!(appended(&leader.send(left(1, 1))).contains(&rolled_back(0, 1, 0)));
}
