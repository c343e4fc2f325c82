//! Checkpoints are kept while a trial may resume from them, and released once it is durable that
//! none will.

use super::*;

/// The checkpoints that these commands release.
fn released(commands: &[Command]) -> Vec<Digest> {
    let release = |command: &Command| match command {
        Command::ReleaseState(state) => Some(*state),
        _ => None,
    };
    commands.iter().filter_map(release).collect()
}

fn kept(leader: &Leader) -> Vec<Digest> {
    sorted(leader.engine.kept_states().collect::<Vec<_>>())
}

fn sorted(states: impl Into<Vec<Digest>>) -> Vec<Digest> {
    let mut states = states.into();
    states.sort();
    states
}

/// A single trial over four partitions on one node after `units` units, and its next attempt.
fn after(units: usize) -> (Leader, UnitAttempt) {
    let (mut leader, attempts) = Leader::with_nodes(creation(1, 3, 4), [offer(1, 0..4)]);
    let attempt = leader.advance(attempts[0], units, 0.5);
    (leader, attempt)
}

#[test]
fn a_checkpoint_is_released_when_the_second_one_after_it_is_durable() {
    let (mut leader, attempt) = after(2);
    assert_eq!(kept(&leader), sorted([state(0, 1, 1), state(0, 1, 2)]));
    let commands = leader.finish(attempt, 0.5);
    assert_eq!(released(&commands), [], "the journal does not have it yet");
    let before = Seq(leader.journal.len() as u64 - 2);
    assert_eq!(released(&leader.send(Event::Appended(before))), [], "only what came before it");
    assert_eq!(released(&leader.persist()), [state(0, 1, 1)]);
    assert_eq!(kept(&leader), sorted([state(0, 1, 2), state(0, 1, 3)]));
}

#[test]
fn a_checkpoint_with_a_pending_release_still_counts_as_kept() {
    let (mut leader, attempt) = after(2);
    leader.finish(attempt, 0.5);
    let all = sorted([state(0, 1, 1), state(0, 1, 2), state(0, 1, 3)]);
    assert_eq!(sorted(kept(&leader)), all);
}

#[test]
fn an_epochs_input_checkpoint_is_kept_until_the_next_epoch_has_its_own() {
    // The best epoch is the first one; later ones are worse.
    let (mut leader, mut attempt) = after(5);
    for visited in 1..=4 {
        attempt = leader.complete(attempt, 0.9)[0];
        assert!(kept(&leader).contains(&state(0, 1, 4)), "{visited} visited in epoch 2");
    }
    attempt = leader.complete(attempt, 0.1)[0];
    assert_eq!(attempt.unit, train(0, 3, 0));
    let commands = leader.finish(attempt, 0.9);
    assert_eq!(released(&commands), []);
    assert_eq!(released(&leader.persist()), [state(0, 1, 4), state(0, 2, 3)]);
}

#[test]
fn the_best_checkpoint_outlives_its_trial_until_a_better_one_is_durable() {
    let mut creation = creation(2, 1, 1);
    creation.spec.search.concurrency = Some(1);
    let (mut leader, attempts) = Leader::with_nodes(creation, [offer(1, [0])]);
    let first = state(0, 1, 1);
    let second = state(1, 1, 1);
    let next = leader.advance(attempts[0], 2, 0.5);
    assert_eq!((next.unit, kept(&leader)), (train(1, 1, 0), vec![first]));

    let validation = leader.advance(next, 1, 0.5);
    assert_eq!(kept(&leader), sorted([first, second]));
    leader.engine.checkpoints.free_space(&leader.engine.study, Seq(0), &leader.engine.view);
    assert_eq!(released(&leader.finish(validation, 0.25)), []);
    assert_eq!(leader.persist(), [Command::ReleaseState(first), Command::Rest]);
    assert_eq!(kept(&leader), [second]);
}

#[test]
fn a_completed_trial_keeps_its_last_checkpoint_while_there_is_space() {
    let mut creation = creation(3, 1, 2);
    creation.spec.search.concurrency = Some(1);
    let (mut leader, attempts) = Leader::with_nodes(creation, [offer(1, [0, 1])]);
    let next = leader.advance(attempts[0], 3, 0.5);
    let next = leader.advance(next, 3, 0.75);
    assert!(kept(&leader).contains(&state(1, 1, 2)) && !kept(&leader).contains(&state(1, 1, 1)));
    let full = Failure::StorageFull("no space".to_owned());
    let commands = leader.send(Event::UnitFailed(next, full));
    assert_eq!(released(&commands), [state(1, 1, 2)]);
    assert_eq!(kept(&leader), [state(0, 1, 2)]);
}

#[test]
fn a_failed_trial_keeps_its_best_checkpoint_if_that_is_the_best_overall() {
    let (mut leader, attempt) = after(6);
    leader.finish(attempt, f64::NAN);
    let commands = leader.persist();
    assert_eq!(released(&commands), [state(0, 2, 1)]);
    assert_eq!(kept(&leader), [state(0, 1, 4)]);
}

#[test]
fn a_shared_checkpoint_is_released_when_neither_trial_needs_it() {
    let (mut leader, attempts) = Leader::with_nodes(creation(2, 1, 2), [offer(2, [0, 1])]);
    let shared = Digest::of(b"the same bits");
    for attempt in attempts {
        leader.send(Event::UnitFinished(attempt, output(shared, 0.5)));
    }
    let attempts = started(&leader.persist());
    assert_eq!(kept(&leader), [shared]);
    leader.finish(attempts[0], f64::NAN);
    assert_eq!(released(&leader.persist()), [], "the other trial goes on from it");
    leader.finish(attempts[1], f64::NAN);
    assert_eq!(leader.persist(), [Command::ReleaseState(shared), Command::Rest]);
}

#[test]
fn a_rollback_does_not_release_checkpoints_that_will_be_recomputed() {
    let nodes = [offer(1, [0, 1, 2]), offer(1, [3])];
    let (mut leader, attempts) = Leader::with_nodes(creation(1, 2, 4), nodes);
    leader.advance(attempts[0], 4, 0.5);
    let commands = leader.send(left(2, 1));
    assert_eq!(released(&commands), []);
    assert_eq!(released(&leader.persist()), [], "a release could meet the new copy");
    assert_eq!(kept(&leader), [state(0, 1, 3)]);
}

/// A single trial after `units` units. Node 1 holds all six partitions, and node 2 none.
fn beside_another_node(units: usize) -> (Leader, UnitAttempt) {
    let (mut leader, attempts) =
        Leader::with_nodes(creation(1, 2, 6), [offer(1, 0..6), offer(1, [])]);
    let attempt = leader.advance(attempts[0], units, 0.5);
    (leader, attempt)
}

#[test]
fn the_newest_replicated_checkpoint_is_kept_until_a_newer_one_is_replicated() {
    let (mut leader, attempt) = beside_another_node(1);
    leader.send(Event::StateStored { node: NodeId(2), state: state(0, 1, 1) });
    let attempt = leader.advance(attempt, 3, 0.5);
    let uncopied = [state(0, 1, 1), state(0, 1, 3), state(0, 1, 4)];
    assert_eq!(kept(&leader), sorted(uncopied), "3 and 4 are on node 1 alone");
    leader.send(Event::StateStored { node: NodeId(2), state: state(0, 1, 4) });
    leader.finish(attempt, 0.5);
    let released = released(&leader.persist());
    assert_eq!(sorted(released), sorted([state(0, 1, 1), state(0, 1, 3)]));
}

#[test]
fn nothing_is_released_until_a_checkpoint_is_replicated() {
    let (leader, _) = beside_another_node(5);
    let all: Vec<Digest> = (1..=5).map(|visited| state(0, 1, visited)).collect();
    assert_eq!(kept(&leader), sorted(all));
}

#[test]
fn a_trial_without_a_replicated_checkpoint_keeps_the_one_that_was_kept_as_the_best() {
    let (mut leader, attempts) =
        Leader::with_nodes(creation(1, 3, 4), [offer(1, 0..4), offer(1, [])]);
    let attempt = leader.advance(attempts[0], 1, 0.5);
    leader.send(Event::StateStored { node: NodeId(2), state: state(0, 1, 1) });
    let attempt = leader.advance(attempt, 4, 0.5);
    // Later epochs are worse, and the replicated checkpoint becomes too old to resume from.
    leader.advance(attempt, 7, 0.9);
    assert!(!kept(&leader).contains(&state(0, 1, 1)));
    assert_eq!(leader.engine.checkpoints.owners(&state(0, 1, 4)), [TrialId(0)]);
}

#[test]
fn a_new_leader_waits_for_the_other_nodes_before_it_calls_anything_safe() {
    let (mut leader, attempt) = beside_another_node(1);
    leader.send(Event::StateStored { node: NodeId(2), state: state(0, 1, 1) });
    leader.advance(attempt, 2, 0.5);
    let (mut second, _) = leader.successor();
    second.engine.expect_nodes(2);
    second.send(joined(1, 1, offer(1, 0..6)));
    second.send(Event::StateStored { node: NodeId(1), state: state(0, 1, 3) });
    let next = only(&second.persist());
    second.complete(next, 0.5);
    assert!(kept(&second).contains(&state(0, 1, 1)), "node 2 is still to tell that it has it");
}

#[test]
fn losing_several_unreplicated_checkpoints_costs_only_those() {
    let (mut leader, attempt) = beside_another_node(2);
    leader.send(Event::StateStored { node: NodeId(2), state: state(0, 1, 2) });
    let attempt = leader.advance(attempt, 3, 0.5);
    let records = appended(&leader.send(left(1, 1)));
    assert_eq!(records, [failed(attempt, Failure::TrainerLost), rolled_back(0, 1, 2)]);
}

#[test]
fn a_released_checkpoint_is_not_kept_again_after_a_rollback() {
    let (mut leader, attempt) = beside_another_node(2);
    leader.send(Event::StateStored { node: NodeId(2), state: state(0, 1, 2) });
    let attempt = leader.advance(attempt, 1, 0.5);
    let newest = state(0, 1, 3);
    let failure = Failure::StateUnusable { state: newest, detail: "bad hash".to_owned() };
    leader.send(Event::UnitFailed(attempt, failure));
    leader.persist();
    assert_eq!(kept(&leader), [state(0, 1, 2)], "1 is gone");
}

#[test]
fn copies_from_before_a_rollback_do_not_make_a_recomputed_checkpoint_safe() {
    let (mut leader, attempt) = beside_another_node(1);
    leader.send(Event::StateStored { node: NodeId(2), state: state(0, 1, 1) });
    let attempt = leader.advance(attempt, 1, 0.5);
    let abandoned = state(0, 1, 2);
    leader.send(Event::StateStored { node: NodeId(2), state: abandoned });
    let failure = Failure::StateUnusable { state: abandoned, detail: "bad hash".to_owned() };
    let again = leader.settle(Event::UnitFailed(attempt, failure))[0];
    leader.advance(again, 4, 0.5);
    assert_eq!(kept(&leader), sorted([state(0, 1, 1), state(0, 1, 4), state(0, 1, 5)]));
}

#[test]
fn a_checkpoint_that_only_the_archive_has_does_not_replace_a_replicated_one() {
    let (mut leader, attempt) = beside_another_node(2);
    leader.engine.archive_on(NodeId(2));
    for visited in [1, 2] {
        leader.send(Event::StateStored { node: NodeId(2), state: state(0, 1, visited) });
    }
    leader.engine.copy_lost(NodeId(1), &state(0, 1, 2));
    leader.advance(attempt, 3, 0.5);
    assert_eq!(kept(&leader), sorted([state(0, 1, 1), state(0, 1, 4), state(0, 1, 5)]));
}
