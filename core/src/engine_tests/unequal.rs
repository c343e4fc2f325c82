//! Broken and slow nodes: confirmation of errors, quarantine, giving up, and backup attempts.

use super::*;
use crate::space::{Domain, Space};
use crate::spec::{SamplerKind, Scheduling};

fn error() -> Failure {
    Failure::Refused("no module named tqdm".to_owned())
}

fn one_trial_on(nodes: usize) -> (Leader, UnitAttempt) {
    let (leader, attempts) = Leader::with_nodes(creation(1, 9, 1), vec![offer(1, [0]); nodes]);
    (leader, attempts[0])
}

fn quarantined(leader: &Leader) -> Vec<NodeId> {
    leader.engine.study().health.quarantined().map(|(node, _)| node).collect()
}

#[test]
fn an_error_that_another_node_does_not_repeat_quarantines_the_first_under_any_leader() {
    let (mut leader, first) = one_trial_on(2);
    let second = leader.settle(Event::UnitFailed(first, error()))[0];
    assert_ne!(second.slot.node, first.slot.node);
    assert_eq!(quarantined(&leader), []);
    leader.complete(second, 1.0);
    assert_eq!(quarantined(&leader), [first.slot.node]);
    let (successor, _) = Leader::take_over(leader.journal.clone(), 2, 0);
    assert_eq!(quarantined(&successor), [first.slot.node]);
}

#[test]
fn two_broken_nodes_do_not_confirm_each_other() {
    let (mut leader, mut attempt) = one_trial_on(3);
    for _ in 0..2 {
        attempt = leader.settle(Event::UnitFailed(attempt, error()))[0];
    }
    leader.complete(attempt, 1.0);
    assert_eq!((quarantined(&leader).len(), &leader.engine.study().trials[0].end), (2, &None));
}

#[test]
fn two_nodes_that_break_in_a_later_epoch_do_not_confirm_each_other() {
    let (mut leader, attempts) = Leader::with_nodes(creation(3, 9, 1), vec![offer(1, [0]); 3]);
    let mut running: VecDeque<UnitAttempt> = attempts.into();
    while let Some(attempt) = running.pop_front() {
        running.extend(match attempt.slot.node != NodeId(3) && attempt.unit.epoch.0 > 1 {
            true => leader.settle(Event::UnitFailed(attempt, error())),
            false => leader.complete(attempt, 1.0),
        });
        running.extend(started(&leader.wait(200).send(Event::Ticked)));
    }
    assert!(
        leader.engine.study().trials.iter().all(|trial| trial.end == Some(TrialEnd::Completed))
    );
}

#[test]
fn an_attempt_whose_node_was_silent_is_adopted_by_the_next_leader_too() {
    let (mut leader, attempt) = one_trial_on(1);
    leader.settle(left(1, 1));
    let (mut successor, _) = Leader::take_over(leader.journal.clone(), 2, 0);
    successor.send(joined(1, 1, offer(1, [0])));
    assert_eq!(successor.settle(Event::UnitRunning(attempt)), []);
    assert_eq!(appended(&successor.finish(attempt, 1.0)).len(), 1);
}

#[test]
fn an_error_repeated_on_a_working_node_is_charged_to_the_trial() {
    let mut study = creation(2, 1, 1);
    study.spec.search.concurrency = Some(1);
    let (mut leader, attempts) = Leader::with_nodes(study, vec![offer(1, [0]); 3]);
    let validation = leader.complete(attempts[0], 1.0)[0];
    let mut next = leader.complete(validation, 1.0);
    next.extend(started(&leader.persist()));
    let later = next[0];
    let second = leader.settle(Event::UnitFailed(later, error()))[0];
    assert_eq!(leader.settle(Event::UnitFailed(second, error())), []);
    assert_eq!(leader.engine.study().trials[1].end, Some(TrialEnd::Failed(error())));
    assert_eq!(quarantined(&leader), []);
}

/// Node 1 alone has the data, and fails in every validation. Returns the ends of two trials after an hour.
fn with_a_node_that_cannot_validate(fails: fn(Unit) -> bool) -> Vec<Option<TrialEnd>> {
    let (mut leader, attempts) =
        Leader::with_nodes(creation(2, 4, 1), [offer(1, [0]), offer(1, [])]);
    let mut running: VecDeque<UnitAttempt> = attempts.into();
    for _ in 0..360 {
        while let Some(attempt) = running.pop_front() {
            let is_failure = match attempt.unit.step {
                UnitStep::Validate => attempt.slot.node == NodeId(1),
                _ => fails(attempt.unit),
            };
            running.extend(match is_failure {
                true => leader.settle(Event::UnitFailed(attempt, error())),
                false => leader.complete(attempt, 1.0),
            });
        }
        running.extend(leader.wait(10_000).settle(Event::Ticked));
    }
    assert_eq!(quarantined(&leader), [NodeId(1)]);
    leader.engine.study().trials.iter().map(|trial| trial.end.clone()).collect()
}

#[test]
fn a_node_that_trains_but_cannot_validate_is_not_blamed_for_a_failure_in_training() {
    let ends = with_a_node_that_cannot_validate(|unit| unit.trial.0 == 1 && unit.epoch.0 == 4);
    assert_eq!(ends, [Some(TrialEnd::Completed), Some(TrialEnd::Failed(error()))]);
}

#[test]
fn a_quarantined_node_fails_no_trial_in_an_epoch_that_it_has_not_trained_since() {
    assert_eq!(with_a_node_that_cannot_validate(|unit| unit.epoch.0 == 4), [None, None]);
}

/// Runs a 3 × 20 grid in which the trials selected by `fails` fail.
fn grid_with(fails: impl Fn(TrialId) -> bool, sampler: SamplerKind) -> Leader {
    let mut study = creation(60, 1, 1);
    let values = |count: i64| Domain::Choice((0..count).map(Into::into).collect());
    study.spec.search.space = Space::from([("a", values(3)), ("b", values(20))]);
    study.spec.search.sampler = sampler;
    let (mut leader, mut attempts) = Leader::with_nodes(study, [offer(1, [0])]);
    while let Some(attempt) = attempts.pop() {
        attempts = match fails(attempt.unit.trial) {
            true => leader.settle(Event::UnitFailed(attempt, error())),
            false => leader.complete(attempt, 1.0),
        };
        attempts.extend(started(&leader.persist()));
    }
    leader
}

#[test]
fn a_study_gives_up_on_code_that_always_fails_but_not_on_an_invalid_first_value() {
    let broken = grid_with(|_| true, SamplerKind::Random);
    assert!(broken.engine.study().gave_up() && broken.engine.study().trials.len() <= 10);
    let valid = grid_with(|trial| trial.0 < 20, SamplerKind::Grid);
    assert!(!valid.engine.study().gave_up());
    assert_eq!(valid.engine.study().trials.len(), 60);
}

/// Two trials on two nodes: the first is done, and the second has run for ten seconds.
fn with_a_straggler(no_backups: bool) -> (Leader, UnitAttempt, Vec<UnitAttempt>) {
    let mut study = creation(2, 1, 1);
    study.spec.scheduling = Some(Scheduling { no_backups, ..Scheduling::default() });
    let (mut leader, _) = Leader::start(study);
    for node in 1..=2 {
        drop(leader.send(joined(node, 1, offer(1, [0]))));
    }
    let mut attempts = started(&leader.persist());
    attempts.extend(started(&leader.wait(1_500).send(Event::Ticked)));
    let validation = leader.complete(attempts[0], 1.0)[0];
    leader.complete(validation, 1.0);
    let backups = started(&leader.wait(10_000).send(Event::Ticked));
    (leader, attempts[1], backups)
}

#[test]
fn the_first_result_of_a_race_counts_and_the_other_attempt_is_stopped() {
    for backup_wins in [true, false] {
        let (mut leader, original, backups) = with_a_straggler(false);
        assert_eq!((backups[0].unit, backups[0].input), (original.unit, original.input));
        let (winner, loser) =
            if backup_wins { (backups[0], original) } else { (original, backups[0]) };
        let late = leader.output_of(loser, 2.0);
        let commands = leader.finish(winner, 1.0);
        assert!(commands.contains(&Command::StopUnit(loser)), "{commands:?}");
        assert!(
            matches!(&appended(&commands)[..], [Record::UnitCommitted(commit)] if commit.fence == winner.fence)
        );
        assert_eq!(appended(&leader.send(Event::UnitFinished(loser, late))), []);
    }
    assert_eq!(with_a_straggler(true).2, []);
}

#[test]
fn a_backup_takes_over_when_the_originals_node_is_lost() {
    let (mut leader, original, backups) = with_a_straggler(false);
    let commands = [leader.send(left(original.slot.node.0, 1)), leader.persist()].concat();
    assert_eq!(
        (appended(&commands), started(&commands)),
        (vec![failed(original, Failure::TrainerLost)], vec![])
    );
    assert_eq!(appended(&leader.finish(backups[0], 1.0)).len(), 1);
}
