//! NaN and timeouts: whether the configuration or the node is the cause.

use super::*;

const FAULTY: NodeId = NodeId(3);

fn nan() -> Failure {
    Failure::Diverged("loss is NaN".to_owned())
}

/// Runs a study on three nodes to its end. Returns it, and the number of failed attempts.
fn run(
    trials: u32,
    epochs: u32,
    failure: &Failure,
    mut fails: impl FnMut(&UnitAttempt) -> bool,
) -> (Study, usize) {
    let (mut leader, attempts) =
        Leader::with_nodes(creation(trials, epochs, 1), vec![offer(1, [0]); 3]);
    let mut running: VecDeque<UnitAttempt> = attempts.into();
    let mut failures = 0;
    for _ in 0..10_000 {
        if let Some(attempt) = running.pop_front() {
            let is_failure = attempt.unit.step != UnitStep::Validate && fails(&attempt);
            failures += usize::from(is_failure);
            running.extend(match is_failure {
                true => leader.settle(Event::UnitFailed(attempt, failure.clone())),
                false => leader.complete(attempt, 1.0),
            });
        }
        running.extend(leader.wait(10).settle(Event::Ticked));
        if matches!(leader.engine.study().phase, Phase::Ended(_)) {
            return (leader.engine.into_study(), failures);
        }
    }
    panic!("the study does not end");
}

fn failed_trials(study: &Study) -> usize {
    study.failures().iter().map(|(_, trials)| trials.len()).sum()
}

fn quarantined(study: &Study) -> Vec<NodeId> {
    study.health.quarantined().map(|(node, _)| node).collect()
}

#[test]
fn a_node_that_gives_only_nan_or_timeouts_is_quarantined_and_fails_no_trial() {
    for failure in [nan(), Failure::timeout(60)] {
        let (study, _) = run(24, 1, &failure, |attempt| attempt.slot.node == FAULTY);
        assert_eq!((failed_trials(&study), quarantined(&study)), (0, vec![FAULTY]));
    }
}

#[test]
fn so_is_one_that_gives_nan_only_in_a_later_epoch() {
    let (study, _) = run(12, 3, &nan(), |a| a.slot.node == FAULTY && a.unit.epoch.0 == 3);
    assert_eq!(failed_trials(&study), 0);
}

#[test]
fn the_trials_that_a_node_failed_before_it_was_found_out_run_again() {
    let mut units = 0;
    let (study, failures) = run(48, 1, &nan(), |attempt| {
        units += usize::from(attempt.slot.node == FAULTY);
        attempt.slot.node == FAULTY && units > 3
    });
    assert!(failures >= 4);
    assert_eq!((failed_trials(&study), quarantined(&study)), (0, vec![FAULTY]));
}

#[test]
fn most_trials_that_diverge_everywhere_run_once() {
    let (study, failures) = run(60, 1, &nan(), |attempt| attempt.unit.trial.0 % 5 < 2);
    assert_eq!((failed_trials(&study), quarantined(&study)), (24, vec![]));
    assert!(failures <= 24 + 8, "{failures} failed attempts");

    let (study, failures) = run(60, 2, &nan(), |attempt| attempt.unit.epoch.0 == 2);
    assert_eq!((failed_trials(&study), quarantined(&study)), (60, vec![]));
    assert!(failures <= 60 + 24, "{failures} failed attempts");
}
