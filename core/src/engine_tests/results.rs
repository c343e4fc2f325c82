//! Trainers' reports: results, failures, and stale reports.

use super::*;
use crate::spec::PolicyKind;

fn panicked() -> Failure {
    Failure::Panicked("index out of bounds".to_owned())
}

#[test]
fn a_finished_unit_frees_its_slot_at_once_while_its_trial_waits_for_the_journal() {
    let (mut leader, attempts) = Leader::with_nodes(creation(2, 1, 2), [offer(1, [0, 1])]);
    assert_eq!(attempts.len(), 1);
    let commands = leader.wait(100).finish(attempts[0], 0.5);
    let committed = commit(attempts[0], 0, output(state(0, 1, 1), 0.5));
    let other = start_fresh(slot(1, 0), train(1, 1, 1), fence(1, 2));
    assert_eq!(commands, [other, append(4, 100, [committed])]);
    let since: Vec<_> =
        leader.engine.running_since().map(|(attempt, at)| (attempt.unit, at)).collect();
    assert_eq!(since, [(train(1, 1, 1), Timestamp(100))]);
    assert_eq!(leader.persist(), [], "the slot is taken");
}

#[test]
fn with_two_slots_the_trial_continues_when_its_result_is_durable() {
    let (mut leader, attempts) = Leader::with_nodes(creation(1, 1, 2), [offer(2, [0, 1])]);
    assert_eq!(started(&leader.finish(attempts[0], 0.5)), []);
    let next = closing(start_from(slot(1, 0), train(0, 1, 1), fence(1, 2), state(0, 1, 1), 1));
    assert_eq!(leader.persist(), [next]);
}

#[test]
fn a_trial_hops_to_the_node_of_its_next_partition() {
    let nodes = [offer(1, [0]), offer(1, [1])];
    let (mut leader, attempts) = Leader::with_nodes(creation(1, 1, 2), nodes);
    assert_eq!(attempts, [attempt(slot(1, 0), train(0, 1, 0), fence(1, 1), None)]);
    leader.finish(attempts[0], 0.5);
    let hop = closing(start_from(slot(2, 0), train(0, 1, 1), fence(1, 2), state(0, 1, 1), 1));
    assert_eq!(leader.persist(), [hop]);
}

#[test]
fn reports_of_unknown_attempts_change_nothing() {
    let (mut leader, attempts) = Leader::with_nodes(creation(2, 1, 2), [offer(2, [0, 1])]);
    let [first, second] = attempts[..] else { panic!("expected two starts, got {attempts:?}") };
    let result = leader.output_of(first, 0.5);
    let foreign = [
        UnitAttempt { fence: fence(1, 9), ..first },
        UnitAttempt { fence: fence(2, 1), ..first },
        UnitAttempt { fence: second.fence, ..first },
        UnitAttempt { slot: second.slot, ..first },
        UnitAttempt { slot: slot(3, 0), ..first },
        UnitAttempt { unit: train(0, 2, 0), ..first },
        UnitAttempt { unit: train(9, 1, 0), ..first },
        UnitAttempt { input: Some(state(0, 1, 1)), ..first },
    ];
    for report in foreign {
        assert_eq!(leader.send(Event::UnitFinished(report, result.clone())), [], "{report:?}");
        assert_eq!(leader.send(Event::UnitFailed(report, panicked())), [], "{report:?}");
        assert_eq!(
            leader.send(Event::UnitRunning(report)),
            [Command::StopUnit(report)],
            "{report:?}"
        );
    }
    assert_eq!(leader.engine.running().copied().collect::<Vec<_>>(), attempts);
    assert_eq!(appended(&leader.finish(first, 0.5)), [commit(first, 0, result)]);
}

#[test]
fn a_duplicate_result_counts_once() {
    let (mut leader, attempts) = Leader::with_nodes(creation(1, 1, 2), [offer(1, [0, 1])]);
    let result = leader.output_of(attempts[0], 0.5);
    leader.send(Event::UnitFinished(attempts[0], result.clone()));
    let repeated = Event::UnitFinished(attempts[0], result);
    assert_eq!(leader.send(repeated.clone()), [], "before it is durable");
    assert_eq!(started(&leader.persist()).len(), 1);
    assert_eq!(leader.send(repeated), [], "and after");
    assert_eq!(leader.send(Event::UnitFailed(attempts[0], panicked())), []);
}

#[test]
fn a_result_of_a_reassigned_unit_is_rejected() {
    let (mut leader, attempts) = Leader::with_nodes(creation(1, 1, 1), [offer(1, [0])]);
    let result = leader.output_of(attempts[0], 0.5);
    let again = leader.settle(Event::SlotLost(slot(1, 0)));
    assert_eq!(again, [UnitAttempt { fence: fence(1, 2), ..attempts[0] }]);
    assert_eq!(leader.send(Event::UnitFinished(attempts[0], result)), []);
}

#[test]
fn a_non_finite_loss_fails_the_trial_but_not_the_study() {
    for loss in [f64::NAN, f64::INFINITY, f64::NEG_INFINITY] {
        let (mut leader, attempts) = Leader::with_nodes(creation(2, 1, 1), [offer(1, [0])]);
        let commands = leader.finish(attempts[0], loss);
        let diverged = Failure::Diverged(format!("loss is {loss}"));
        let records = [failed(attempts[0], diverged.clone()), ended(0, TrialEnd::Failed(diverged))];
        let other = closing(start_fresh(slot(1, 0), train(1, 1, 0), fence(1, 2)));
        assert_eq!(commands, [other, append(4, 0, records)]);
    }
}

#[test]
fn a_configuration_that_the_model_rejects_is_not_retried() {
    let (mut leader, attempts) = Leader::with_nodes(creation(1, 1, 1), [offer(1, [0])]);
    let rejected = Failure::Refused("width is 0, expected at least 1".to_owned());
    let commands = leader.send(Event::UnitFailed(attempts[0], rejected.clone()));
    let over = Record::StudyEnded { cause: Conclusion::TrialsSpent };
    let records =
        [failed(attempts[0], rejected.clone()), ended(0, TrialEnd::Failed(rejected)), over];
    assert_eq!(commands, [append(3, 0, records)]);
}

#[test]
fn a_validation_without_the_objective_fails_the_trial() {
    let mut creation = creation(1, 1, 1);
    creation.spec.objective.metric = "accuracy".to_owned();
    let (mut leader, attempts) = Leader::with_nodes(creation, [offer(1, [0])]);
    let validation = leader.complete(attempts[0], 0.5)[0];
    let records = appended(&leader.finish(validation, 0.5));
    let rejected = Failure::Refused("no metric named accuracy was reported".to_owned());
    assert_eq!(
        records[..2],
        [failed(validation, rejected.clone()), ended(0, TrialEnd::Failed(rejected))]
    );
}

#[test]
fn the_third_panic_in_a_row_fails_the_trial() {
    let (mut leader, mut attempts) = Leader::with_nodes(creation(1, 1, 1), [offer(1, [0])]);
    for _ in 1..PANICS_MAX {
        let panicking = attempts[0];
        assert_eq!(
            appended(&leader.send(Event::UnitFailed(panicking, panicked()))),
            [failed(panicking, panicked())]
        );
        attempts = started(&leader.persist());
        assert_eq!(attempts.len(), 1, "it is tried again");
    }
    let records = appended(&leader.send(Event::UnitFailed(attempts[0], panicked())));
    assert_eq!(records[1], ended(0, TrialEnd::Failed(panicked())));
}

#[test]
fn a_result_resets_the_panic_count() {
    let (mut leader, mut attempts) = Leader::with_nodes(creation(1, 2, 2), [offer(1, [0, 1])]);
    for _ in 0..4 {
        for _ in 1..PANICS_MAX {
            attempts = leader.settle(Event::UnitFailed(attempts[0], panicked()));
        }
        attempts = leader.complete(attempts[0], 0.5);
    }
    assert_eq!(leader.engine.study().trials[0].end, None);
}

#[test]
fn a_lost_trainer_is_not_a_panic_of_the_model() {
    let (mut leader, mut attempts) = Leader::with_nodes(creation(1, 1, 1), [offer(1, [0])]);
    for _ in 0..PANICS_MAX {
        attempts = leader.settle(Event::SlotLost(slot(1, 0)));
    }
    attempts = leader.settle(Event::UnitFailed(attempts[0], panicked()));
    assert_eq!(leader.engine.study().trials[0].end, None);
    assert_eq!(attempts.len(), 1);
}

#[test]
fn a_unit_that_kills_its_trainer_every_time_fails_its_trial() {
    let (mut leader, mut attempts) = Leader::with_nodes(creation(1, 1, 1), [offer(1, [0])]);
    for _ in 1..16 {
        attempts = leader.settle(Event::SlotLost(slot(1, 0)));
        assert_eq!(attempts.len(), 1);
    }
    let records = appended(&leader.send(Event::SlotLost(slot(1, 0))));
    let over = Record::StudyEnded { cause: Conclusion::TrialsSpent };
    let lost = Failure::TrainerLost;
    assert_eq!(
        records,
        [failed(attempts[0], lost.clone()), ended(0, TrialEnd::Failed(lost)), over]
    );
}

#[test]
fn the_policy_decision_is_recorded_with_the_epochs_result() {
    let mut creation = creation(2, 2, 1);
    creation.spec.search.policy = PolicyKind::Asha { min_epochs: 1, eta: 2 };
    creation.spec.search.concurrency = Some(1);
    let (mut leader, attempts) = Leader::with_nodes(creation, [offer(1, [0])]);
    let validation = leader.advance(attempts[0], 1, 0.5);
    let records = appended(&leader.finish(validation, 0.25));
    let result = commit(validation, 0, output(state(0, 1, 1), 0.25));
    assert_eq!(records, [result, decided(0, 1, Decision::Continue)]);

    let second_epoch = only(&leader.persist());
    assert_eq!(second_epoch.unit, train(0, 2, 0));
    let first_of_next = leader.advance(second_epoch, 2, 0.25);
    let validation = leader.advance(first_of_next, 1, 0.5);
    let records = appended(&leader.finish(validation, 0.75));
    let result = commit(validation, 0, output(state(1, 1, 1), 0.75));
    let over = Record::StudyEnded { cause: Conclusion::TrialsSpent };
    assert_eq!(records, [result, decided(1, 1, Decision::Stop), ended(1, TrialEnd::Stopped), over]);
}

#[test]
fn the_policy_decides_once_for_an_epoch_that_is_validated_twice() {
    let mut creation = creation(2, 3, 1);
    creation.spec.search.policy = PolicyKind::Asha { min_epochs: 1, eta: 2 };
    let (mut leader, attempts) = Leader::with_nodes(creation, [offer(2, [0])]);
    let [mut poor, mut good] = attempts[..] else {
        panic!("expected two starts, got {attempts:?}")
    };
    for _ in 0..2 {
        poor = leader.complete(poor, 0.9)[0];
    }
    for _ in 0..2 {
        good = leader.complete(good, 0.1)[0];
    }
    assert_eq!((poor.unit, good.unit), (train(0, 2, 0), train(1, 2, 0)));

    // Its only checkpoint turns out to be corrupt, so the poor trial repeats its first epoch.
    let state = poor.input.expect("an epoch lies behind it");
    let corrupt = Failure::StateUnusable { state, detail: "bad hash".to_owned() };
    let mut again = leader.settle(Event::UnitFailed(poor, corrupt))[0];
    assert_eq!((again.unit, again.input), (train(0, 1, 0), None));
    again = leader.complete(again, 0.9)[0];
    let records = appended(&leader.finish(again, 0.9));
    assert_eq!(records[1..], [decided(0, 1, Decision::Continue)], "as it was decided before");
}

#[test]
fn a_stopped_unit_does_not_count_as_a_failure() {
    let (mut leader, attempts) = Leader::with_nodes(creation(1, 1, 1), [offer(1, [0])]);
    let commands = leader.send(Event::UnitFailed(attempts[0], Failure::Stopped));
    assert_eq!(commands, [closing(start_fresh(slot(1, 0), train(0, 1, 0), fence(1, 2)))]);
    assert_eq!(leader.engine.study().trials[0].failures(), 0);
}

#[test]
fn a_cancelled_study_ends_when_its_last_unit_has_stopped() {
    let (mut leader, attempts) = Leader::with_nodes(creation(1, 1, 1), [offer(1, [0])]);
    assert_eq!(leader.send(Event::CancelRequested), [Command::StopUnit(attempts[0])]);
    assert_eq!(leader.send(Event::Ticked), [], "once is enough");
    let records = appended(&leader.send(Event::UnitFailed(attempts[0], Failure::Stopped)));
    let over = Record::StudyEnded { cause: Conclusion::Cancelled };
    assert_eq!(records, [ended(0, TrialEnd::Cancelled), over]);
}
