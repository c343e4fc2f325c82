//! Time limits during outages and across a change of leader.

use super::*;

fn limited(wall_clock: Option<u64>, trial_timeout: Option<u64>) -> (Leader, UnitAttempt) {
    let mut study = creation(1, 9, 1);
    study.spec.budget.wall_clock_seconds = wall_clock;
    study.spec.budget.trial_timeout_seconds = trial_timeout;
    let (leader, attempts) = Leader::with_nodes(study, [offer(1, [0])]);
    (leader, attempts[0])
}

/// The leader that takes over after `millis`, while `attempt` keeps running.
fn take_over_after(millis: u64, leader: &Leader, attempt: UnitAttempt) -> Leader {
    let (mut successor, _) = Leader::take_over(leader.journal.clone(), 2, millis);
    successor.engine.note_elapsed(attempt, millis, Timestamp(millis));
    successor.send(joined(1, 1, offer(1, [0])));
    assert_eq!(successor.settle(Event::UnitRunning(attempt)), []);
    successor
}

#[test]
fn the_wall_clock_stands_still_while_no_node_can_train() {
    let (mut leader, _) = limited(Some(25), None);
    leader.send(joined(2, 1, offer(0, [0])));
    leader.wait(3_000).settle(left(1, 1));
    leader.wait(60_000).settle(Event::ConfigRequested(Default::default()));
    leader.wait(60_000).settle(Event::Ticked);
    let attempts = leader.settle(joined(1, 2, offer(1, [0])));
    assert_eq!(leader.engine.study().active_millis, 3_000);
    assert_eq!(leader.wait(21_999).send(Event::UnitRunning(attempts[0])), []);
    assert_eq!(leader.wait(1).send(Event::Ticked), [Command::StopUnit(attempts[0])]);
}

#[test]
fn neither_limit_restarts_when_a_unit_outlives_its_leader() {
    for (wall_clock, trial_timeout) in [(Some(60), None), (None, Some(60))] {
        let (leader, attempt) = limited(wall_clock, trial_timeout);
        let mut successor = take_over_after(50_000, &leader, attempt);
        assert_eq!(successor.wait(9_999).send(Event::Ticked), []);
        assert_eq!(successor.wait(1).send(Event::Ticked), [Command::StopUnit(attempt)]);
    }
}

#[test]
fn the_time_of_such_a_unit_is_counted_once() {
    let (leader, attempt) = limited(Some(60), None);
    let mut successor = take_over_after(50_000, &leader, attempt);
    successor.wait(2_000).complete(attempt, 1.0);
    assert_eq!(successor.engine.study().active_millis, 52_000);
    assert_eq!(successor.engine.wall_clock_deadline(), Some(Timestamp(60_000)));
}

#[test]
fn a_study_that_is_stopped_in_such_a_unit_has_run_for_its_whole_budget() {
    let (leader, attempt) = limited(Some(60), None);
    let mut successor = take_over_after(50_000, &leader, attempt);
    successor.wait(10_000).send(Event::Ticked);
    successor.send(Event::UnitFailed(attempt, Failure::Stopped));
    assert_eq!(successor.engine.study().active_millis, 60_000);
}
