//! Leader changes: what a successor adopts, and what it rejects.

use super::*;
use crate::spec::PolicyKind;

/// One trial over two partitions on a single-slot node. Returns its running first attempt, and a
/// successor that knows the node. None of the successor's records is durable.
fn after_leader_change() -> (UnitAttempt, Leader) {
    let (leader, attempts) = Leader::with_nodes(creation(1, 1, 2), [offer(1, [0, 1])]);
    let (mut second, commands) = leader.successor();
    assert_eq!(commands, [append(3, 0, [term_began(2)])]);
    assert_eq!(second.send(joined(1, 1, offer(1, [0, 1]))), []);
    (attempts[0], second)
}

/// The same attempt, restarted by the successor.
fn restarted(attempt: UnitAttempt) -> UnitAttempt {
    UnitAttempt { fence: fence(2, 1), ..attempt }
}

#[test]
fn a_successor_starts_nothing_before_its_term_is_durable() {
    let (attempt, mut second) = after_leader_change();
    assert_eq!(second.send(Event::Ticked), []);
    assert_eq!(started(&second.persist()), [restarted(attempt)]);
}

#[test]
fn a_successor_adopts_what_an_earlier_leader_started() {
    let (running, mut second) = after_leader_change();
    assert_eq!(second.send(Event::UnitRunning(running)), []);
    assert_eq!(second.persist(), [], "it is not started again");
    assert_eq!(second.engine.running().copied().collect::<Vec<_>>(), [running]);

    let result = second.output_of(running, 0.5);
    let commands = second.wait(70).send(Event::UnitFinished(running, result.clone()));
    assert_eq!(commands, [append(4, 70, [commit(running, 0, result)])]);
    let next = closing(start_from(slot(1, 0), train(0, 1, 1), fence(2, 1), state(0, 1, 1), 1));
    assert_eq!(second.persist(), [next]);
}

#[test]
fn an_adopted_unit_has_a_lease_like_any_other() {
    let (running, mut second) = after_leader_change();
    second.send(Event::UnitRunning(running));
    let records = appended(&second.wait(LEASE_MILLIS_MAX + 1).send(Event::Ticked));
    assert_eq!(records, [failed(running, Failure::TrainerLost)]);
}

#[test]
fn a_result_of_the_earlier_term_counts_without_a_prior_heartbeat() {
    let (running, mut second) = after_leader_change();
    let result = second.output_of(running, 0.5);
    let commands = second.wait(70).send(Event::UnitFinished(running, result.clone()));
    assert_eq!(commands, [append(4, 70, [commit(running, 70, result)])]);
}

#[test]
fn a_result_of_the_earlier_term_is_rejected_once_the_unit_has_restarted() {
    let (earlier, mut second) = after_leader_change();
    let again = only(&second.persist());
    let result = second.output_of(earlier, 0.5);
    assert_eq!(second.send(Event::UnitRunning(earlier)), [Command::StopUnit(earlier)]);
    assert_eq!(second.send(Event::UnitFinished(earlier, result.clone())), []);
    assert_eq!(appended(&second.finish(again, 0.5)), [commit(again, 0, result.clone())]);
    assert_eq!(second.send(Event::UnitFinished(earlier, result)), [], "committed already");
}

#[test]
fn attempts_that_do_not_match_the_trial_are_not_adopted() {
    let (earlier, mut second) = after_leader_change();
    let result = second.output_of(earlier, 0.5);
    let misfits = [
        UnitAttempt { fence: fence(3, 1), ..earlier },
        UnitAttempt { fence: fence(2, 1), ..earlier },
        UnitAttempt { unit: train(0, 2, 0), ..earlier },
        UnitAttempt { unit: train(0, 1, 2), ..earlier },
        UnitAttempt { unit: validation(0, 1), ..earlier },
        UnitAttempt { unit: train(1, 1, 0), ..earlier },
        UnitAttempt { input: Some(state(0, 1, 1)), ..earlier },
        UnitAttempt { slot: slot(2, 0), ..earlier },
    ];
    for misfit in misfits {
        assert_eq!(second.send(Event::UnitRunning(misfit)), [Command::StopUnit(misfit)]);
        assert_eq!(second.send(Event::UnitFinished(misfit, result.clone())), [], "{misfit:?}");
        assert_eq!(second.send(Event::UnitFailed(misfit, Failure::TrainerLost)), []);
    }
    assert_eq!(second.engine.running().count(), 0);
}

#[test]
fn a_unit_on_a_slot_that_is_gone_is_not_adopted() {
    let (leader, attempts) = Leader::with_nodes(creation(2, 1, 1), [offer(2, [0])]);
    assert_eq!(attempts[1].slot, slot(1, 1));
    let (mut second, _) = leader.successor();
    second.send(joined(1, 2, offer(1, [0])));
    second.send(Event::UnitRunning(attempts[1]));
    assert_eq!(second.engine.running().count(), 0);
}

#[test]
fn a_failure_under_an_earlier_leader_is_counted_once() {
    let (earlier, mut second) = after_leader_change();
    let panicked = Event::UnitFailed(earlier, Failure::Panicked("no".to_owned()));
    assert_eq!(appended(&second.send(panicked.clone())).len(), 1);
    for _ in 0..PANICS_MAX {
        assert_eq!(second.send(panicked.clone()), [], "told again");
    }
    let (mut third, _) = second.successor();
    third.send(joined(1, 1, offer(1, [0, 1])));
    assert_eq!(third.send(panicked), [], "told to the next leader");
}

#[test]
fn a_successor_decides_what_was_left_undecided() {
    let mut creation = creation(1, 2, 1);
    creation.spec.search.policy = PolicyKind::Asha { min_epochs: 1, eta: 2 };
    let (mut leader, attempts) = Leader::with_nodes(creation, [offer(1, [0])]);
    let validation = leader.advance(attempts[0], 1, 0.5);
    leader.finish(validation, 0.5);
    let decision = leader.journal.pop().map(|entry| entry.record);
    assert_eq!(decision, Some(decided(0, 1, Decision::Continue)));

    let (_, commands) = leader.successor();
    let records = [term_began(2), decided(0, 1, Decision::Continue)];
    assert_eq!(commands, [append(5, 0, records)]);
}

#[test]
fn a_successor_ends_a_trial_whose_last_epoch_was_left_undecided() {
    let (mut leader, attempts) = Leader::with_nodes(creation(1, 1, 1), [offer(1, [0])]);
    let validation = leader.advance(attempts[0], 1, 0.5);
    leader.finish(validation, 0.5);
    leader.journal.truncate(5);
    let (mut second, commands) = leader.successor();
    assert_eq!(commands, [append(5, 0, [term_began(2), ended(0, TrialEnd::Completed)])]);
    let over = Record::StudyEnded { cause: Conclusion::TrialsSpent };
    assert_eq!(second.persist(), [append(7, 0, [over])]);
    assert_eq!(second.persist(), [Command::Rest]);
}

#[test]
fn the_successor_of_an_ended_study_rests_when_its_term_is_durable() {
    let (mut leader, attempts) = Leader::with_nodes(creation(1, 1, 1), [offer(1, [0])]);
    let validation = leader.advance(attempts[0], 1, 0.5);
    leader.complete(validation, 0.5);
    let (mut second, commands) = leader.successor();
    assert_eq!(commands, [append(7, 0, [term_began(2)])]);
    assert_eq!(second.send(joined(1, 1, offer(1, [0]))), []);
    assert_eq!(second.persist(), [Command::Rest]);
}

#[test]
fn a_successor_keeps_all_checkpoints_that_its_predecessor_kept() {
    let (mut leader, attempts) = Leader::with_nodes(creation(2, 3, 2), [offer(2, [0, 1])]);
    let mut attempts = attempts;
    for loss in [0.5, 0.4, 0.3, 0.2, 0.6, 0.7, 0.8, 0.9] {
        attempts =
            attempts.into_iter().flat_map(|attempt| leader.complete(attempt, loss)).collect();
        let kept: Vec<Digest> = leader.engine.kept_states().collect();
        let (second, _) = leader.successor();
        let successors: Vec<Digest> = second.engine.kept_states().collect();
        assert!(kept.iter().all(|state| successors.contains(state)));
    }
}

#[test]
fn journals_of_many_leaders_replay_to_the_same_study() {
    let (mut leader, mut attempts) = Leader::with_nodes(creation(2, 2, 2), [offer(1, [0, 1])]);
    let mut units = 0;
    while let Some(attempt) = attempts.pop() {
        leader.complete(attempt, 0.5);
        units += 1;
        let (mut next, _) = leader.wait(10).successor();
        next.send(joined(1, 1, offer(1, [0, 1])));
        attempts = started(&next.persist());
        leader = next;
    }
    assert_eq!((units, leader.engine.study().term), (12, Term(13)));
    assert_eq!(leader.engine.study().phase, Phase::Ended(Conclusion::TrialsSpent));
}
