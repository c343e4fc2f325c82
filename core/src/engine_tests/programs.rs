//! Trials that are processes: their slots, their final values, timeouts and retries.

use super::*;
use crate::program::{Exit, ProgramOutput, ProgramSpec};
use crate::spec::{PolicyKind, Ranking};

fn program(trials: u32, epochs: u32) -> Creation {
    let mut study = creation(trials, epochs, 1);
    study.spec.program = Some(ProgramSpec { keeps_slots: true, ..ProgramSpec::default() });
    (study.spec.ranking, study.spec.keep) = (Some(Ranking::Returned), Some(1));
    study
}

fn finished(leader: &Leader, attempt: UnitAttempt, loss: f64, exit: Option<Exit>) -> Event {
    let program =
        Some(Box::new(ProgramOutput { holds_slot: true, exit, ..ProgramOutput::default() }));
    Event::UnitFinished(attempt, UnitOutput { program, ..leader.output_of(attempt, loss) })
}

/// Trains and validates one epoch. Returns the commands that follow the validation.
fn epoch(leader: &mut Leader, training: UnitAttempt, loss: f64) -> Vec<Command> {
    let validating = leader.settle(finished(leader, training, loss, None))[0];
    assert_eq!((validating.slot, validating.unit.trial), (training.slot, training.unit.trial));
    [leader.send(finished(leader, validating, loss, None)), leader.persist()].concat()
}

fn evicts(commands: &[Command]) -> bool {
    commands.iter().any(|command| matches!(command, Command::StopUnit(_)))
}

#[test]
fn a_waiting_trial_is_parked_only_if_another_needs_its_slot() {
    for (slots, is_parked) in [(1, true), (2, false)] {
        let mut study = program(2, 2);
        study.spec.search.policy = PolicyKind::Halving { min_epochs: 1, eta: 2, cohort: 2 };
        let (mut leader, attempts) = Leader::with_nodes(study, [offer(slots, [0])]);
        let commands = epoch(&mut leader, attempts[0], 1.0);
        let suspends = commands.iter().any(|command| matches!(command, Command::Suspend(_)));
        assert_eq!((suspends, started(&commands).len()), (is_parked, is_parked.into()));
    }
}

#[test]
fn a_new_leader_continues_a_process_where_it_waits() {
    let (mut leader, attempts) = Leader::with_nodes(program(1, 3), [offer(1, [0]), offer(1, [0])]);
    let result = finished(&leader, attempts[0], 1.0, None);
    let home = attempts[0].slot;
    leader.send(result.clone());
    let (mut next, _) = leader.successor();
    next.engine.expect_nodes(3);
    for node in [1, 2] {
        assert_eq!(next.settle(joined(node, 1, offer(4, [0]))), []);
    }
    let continued = next.settle(result)[0];
    assert_eq!((continued.slot, continued.unit), (home, validation(0, 1)));
}

#[test]
fn a_return_value_replaces_a_lucky_epoch_and_the_winner_keeps_its_checkpoint() {
    let (mut leader, attempts) = Leader::with_nodes(program(2, 5), [offer(2, [0])]);
    let second =
        [(0, 0.1), (1, 0.5)].map(|(index, loss)| only(&epoch(&mut leader, attempts[index], loss)));
    for (attempt, returned) in second.into_iter().zip([0.9, 0.5]) {
        let exit = Exit {
            pruned: None,
            early: true,
            returned: Some([("loss".to_owned(), returned)].into()),
        };
        leader.settle(finished(&leader, attempt, 0.0, Some(exit)));
    }
    let study = leader.engine.study();
    let (winner, best) = study.best().unwrap();
    assert_eq!((winner, best.value, best.state), (TrialId(1), 0.5, state(1, 1, 1)));
    assert!(study.trials.iter().all(|trial| trial.results.len() == 1 && !trial.can_extend(9)));
    assert!(leader.engine.keeps(&best.state) && !leader.engine.keeps(&state(0, 1, 1)));
}

#[test]
fn a_timeout_counts_all_epochs_and_a_retry_starts_afresh() {
    let mut study = program(1, 3);
    study.spec.budget.trial_timeout_seconds = Some(1);
    let (mut leader, attempts) = Leader::with_nodes(study, [offer(1, [0])]);
    let second = only(&epoch(&mut leader, attempts[0], 1.0));
    assert_eq!(leader.wait(799).send(Event::Ticked), []);
    assert_eq!(leader.wait(1).send(Event::Ticked), [Command::StopUnit(second)]);
    leader.settle(Event::UnitFailed(second, Failure::Stopped));
    assert_eq!(leader.engine.study().failures()[0].0, "exceeded budget.trial_timeout of 1s");
    let again = leader.settle(Event::RetryRequested(vec![TrialId(0); 2]))[0];
    assert_eq!(
        (again.unit, again.input, leader.engine.study().best()),
        (train(0, 1, 0), None, None)
    );
}

#[test]
fn ambiguous_output_ends_the_study_without_a_winner() {
    let (mut leader, attempts) = Leader::with_nodes(program(9, 3), [offer(2, [0])]);
    let second = [0, 1].map(|index| only(&epoch(&mut leader, attempts[index], 1.0)));
    assert!(evicts(&leader.send(Event::UnitFailed(second[0], Failure::Misread(String::new())))));
    leader.settle(Event::UnitFailed(second[1], Failure::Stopped));
    let study = leader.engine.study();
    assert_eq!((&study.phase, study.best()), (&Phase::Ended(Conclusion::Misread), None));
    assert_eq!(leader.engine.kept_states().count(), 0);
}
