//! Pausing and resuming at a user's request.

use super::*;

fn paused() -> Record {
    Record::StudyPaused { cause: Pause::Requested }
}

#[test]
fn a_pause_waits_for_running_units_and_starts_no_others() {
    let (mut leader, attempts) = Leader::with_nodes(creation(3, 1, 1), [offer(2, [0])]);
    let [first, second] = attempts[..] else { panic!("expected two starts, got {attempts:?}") };
    assert_eq!(leader.send(Event::PauseRequested), []);
    let result = leader.output_of(first, 0.5);
    let commands = leader.send(Event::UnitFinished(first, result.clone()));
    assert_eq!(commands, [append(5, 0, [commit(first, 0, result)])]);
    assert_eq!(leader.persist(), []);

    let result = leader.output_of(second, 0.5);
    let commands = leader.send(Event::UnitFinished(second, result.clone()));
    assert_eq!(commands, [append(6, 0, [commit(second, 0, result), paused()])]);
    assert_eq!(leader.persist(), [Command::Rest]);
    assert_eq!(leader.send(Event::PauseRequested), [], "it is paused already");
    assert_eq!(leader.send(Event::Ticked), []);
}

#[test]
fn a_resumed_study_continues_where_it_paused() {
    let (mut leader, attempts) = Leader::with_nodes(creation(1, 1, 2), [offer(1, [0, 1])]);
    leader.send(Event::PauseRequested);
    assert_eq!(leader.complete(attempts[0], 0.5), []);
    let commands = leader.wait(500).send(Event::ResumeRequested);
    assert_eq!(commands, [append(5, 500, [Record::StudyResumed])]);
    let next = start_from(slot(1, 0), train(0, 1, 1), fence(1, 2), state(0, 1, 1), 1);
    assert_eq!(leader.persist(), [closing(next)], "and not before that is durable");
    assert_eq!(leader.engine.study().active_millis, 0);
}

#[test]
fn a_study_that_was_resumed_can_pause_and_rest_again() {
    let (mut leader, attempts) = Leader::with_nodes(creation(1, 1, 2), [offer(1, [0, 1])]);
    leader.send(Event::PauseRequested);
    leader.complete(attempts[0], 0.5);
    let next = leader.settle(Event::ResumeRequested)[0];
    leader.send(Event::PauseRequested);
    leader.finish(next, 0.5);
    assert_eq!(leader.persist(), [Command::Rest]);
}

#[test]
fn a_pending_pause_can_be_cancelled() {
    let (mut leader, attempts) = Leader::with_nodes(creation(1, 1, 2), [offer(1, [0, 1])]);
    leader.send(Event::PauseRequested);
    assert_eq!(leader.send(Event::ResumeRequested), []);
    assert_eq!(leader.complete(attempts[0], 0.5).len(), 1);
}

#[test]
fn a_pause_without_running_units_is_immediate() {
    let (mut leader, _) = Leader::start(creation(1, 1, 1));
    assert_eq!(leader.send(Event::PauseRequested), [append(2, 0, [paused()])]);
    assert_eq!(leader.send(joined(1, 1, offer(1, [0]))), [], "nothing is proposed");
    assert_eq!(leader.persist(), [Command::Rest]);
    let commands = leader.send(Event::ResumeRequested);
    assert_eq!(commands, [append(3, 0, [Record::StudyResumed, proposed(0)])]);
}

#[test]
fn a_lost_unit_does_not_keep_a_study_from_pausing() {
    let (mut leader, attempts) = Leader::with_nodes(creation(1, 1, 1), [offer(1, [0])]);
    leader.send(Event::PauseRequested);
    let commands = leader.send(left(1, 1));
    assert_eq!(commands, [append(3, 0, [failed(attempts[0], Failure::TrainerLost), paused()])]);
}

#[test]
fn a_paused_study_stays_paused_under_a_new_leader() {
    let (mut leader, attempts) = Leader::with_nodes(creation(1, 1, 2), [offer(1, [0, 1])]);
    leader.send(Event::PauseRequested);
    leader.complete(attempts[0], 0.5);
    let (mut second, _) = leader.successor();
    assert_eq!(second.send(joined(1, 1, offer(1, [0, 1]))), []);
    assert_eq!(second.persist(), [Command::Rest]);
    assert_eq!(second.settle(Event::ResumeRequested).len(), 1);
}

#[test]
fn the_last_result_ends_a_study_that_was_about_to_pause() {
    let (mut leader, attempts) = Leader::with_nodes(creation(1, 1, 1), [offer(1, [0])]);
    let validation = leader.complete(attempts[0], 0.5)[0];
    leader.send(Event::PauseRequested);
    leader.finish(validation, 0.5);
    assert_eq!(leader.engine.study().phase, Phase::Ended(Conclusion::TrialsSpent));
    assert_eq!(leader.persist(), [Command::Rest]);
    assert_eq!(leader.send(Event::ResumeRequested), [Command::Rest], "it stays ended");
}

#[test]
fn a_pause_waits_a_minute_and_no_longer() {
    let (mut leader, attempts) = Leader::with_nodes(creation(1, 1, 2), [offer(1, [0, 1])]);
    leader.send(Event::PauseRequested);
    for seconds in (0..60).step_by(10) {
        leader.send(Event::UnitRunning(attempts[0]));
        assert_eq!(leader.send(Event::Ticked), [], "{seconds} s");
        leader.wait(10_000);
    }
    assert_eq!(leader.send(Event::UnitRunning(attempts[0])), [Command::StopUnit(attempts[0])]);
    let commands = leader.send(Event::UnitFailed(attempts[0], Failure::Stopped));
    assert_eq!(appended(&commands), [paused()], "the unit is done again after the pause");
}

#[test]
fn an_interrupt_waits_only_seconds_for_a_running_unit() {
    let (mut leader, attempts) = Leader::with_nodes(creation(1, 1, 2), [offer(1, [0, 1])]);
    leader.send(Event::PauseRequested);
    leader.send(Event::InterruptRequested);
    leader.wait(7_000);
    assert_eq!(leader.send(Event::UnitRunning(attempts[0])), []);
    leader.wait(1_000);
    assert_eq!(leader.send(Event::UnitRunning(attempts[0])), [Command::StopUnit(attempts[0])]);
}
