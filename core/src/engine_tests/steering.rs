//! Users stop, extend, clone and exclude single trials.

use super::*;
use crate::ids::Epoch;
use crate::record::Steering;
use crate::spec::PolicyKind;
use crate::value::Config;

fn steer(trial: u32, steering: Steering) -> Event {
    Event::SteeringRequested(TrialId(trial), steering)
}

/// Runs attempts until none is left. Earlier trials and later epochs are better.
fn finish(leader: &mut Leader, mut attempts: Vec<UnitAttempt>) {
    while let Some(attempt) = attempts.pop() {
        let loss = f64::from(attempt.unit.trial.0) + 1.0 / f64::from(attempt.unit.epoch.0);
        attempts.extend(leader.complete(attempt, loss));
    }
    assert_eq!(leader.engine.study().phase, Phase::Ended(Conclusion::TrialsSpent));
    check_decisions(&leader.journal).unwrap();
}

fn finished(creation: Creation) -> Leader {
    let (mut leader, attempts) = Leader::with_nodes(creation, [offer(1, 0..2)]);
    finish(&mut leader, attempts);
    leader
}

fn epochs(leader: &Leader) -> Vec<u32> {
    leader.engine.study().trials.iter().map(|trial| trial.last_epoch().0).collect()
}

#[test]
fn a_stopped_trial_ends_at_once_and_resumes_mid_epoch() {
    let (mut leader, attempts) = Leader::with_nodes(creation(1, 3, 2), [offer(1, 0..2)]);
    let running = leader.advance(attempts[0], 4, 1.0);
    let commands = leader.send(steer(0, Steering::Stop));
    assert!(commands.contains(&Command::StopUnit(running)));
    assert!(appended(&commands).contains(&ended(0, TrialEnd::Cancelled)));
    assert_eq!(appended(&leader.finish(running, 0.0)), []);

    let attempts = leader.settle(steer(0, Steering::Extend { epochs: 4 }));
    assert_eq!((attempts[0].unit, attempts[0].input), (running.unit, running.input));
    finish(&mut leader, attempts);
    assert_eq!(epochs(&leader), [4]);
}

#[test]
fn a_pruned_trial_restarts_and_is_not_pruned_again() {
    let mut creation = creation(3, 3, 2);
    creation.spec.search.policy = PolicyKind::Halving { min_epochs: 1, eta: 3, cohort: 3 };
    let mut leader = finished(creation);
    assert_eq!(epochs(&leader), [3, 1, 1]);
    let attempts = leader.settle(steer(2, Steering::Extend { epochs: 5 }));
    assert_eq!(attempts[0].input, None);
    finish(&mut leader, attempts);
    assert_eq!(epochs(&leader), [3, 1, 5]);
}

#[test]
fn a_clone_starts_from_the_weights_on_top_of_the_budget_and_only_once() {
    let mut leader = finished(creation(2, 2, 2));
    let changes = Config::from([("rate".to_owned(), 0.5.into())]);
    let clone =
        steer(1, Steering::Clone { changes: changes.clone(), with_weights: true, epochs: 3 });
    let request = clone.once(Some(Digest::of(b"key")));
    let attempts = leader.settle(request.clone());
    assert_eq!((attempts[0].unit, attempts[0].input), (train(2, 3, 0), Some(state(1, 2, 2))));
    assert_eq!(leader.settle(request), []);
    finish(&mut leader, attempts);
    let clone = &leader.engine.study().trials[2];
    assert_eq!((&clone.config, clone.from), (&changes, Some((TrialId(1), Epoch(2)))));
    assert_eq!(epochs(&leader), [2, 2, 3]);
}

#[test]
fn an_excluded_trial_ranks_last_until_it_is_included() {
    let mut leader = finished(creation(3, 1, 2));
    let before = leader.engine.study().clone();
    leader.settle(steer(0, Steering::Exclude));
    let study = leader.engine.study();
    let ranking: Vec<u32> = study.ranking().iter().map(|trial| trial.id.0).collect();
    assert_eq!((ranking, study.best().unwrap().0), (vec![1, 2, 0], TrialId(1)));
    assert_eq!(study.phase, before.phase);
    leader.settle(steer(0, Steering::Include));
    assert_eq!(leader.engine.study().trials, before.trials);
    assert_eq!(leader.engine.study().best(), before.best());
}

#[test]
fn the_best_checkpoint_survives_an_exclusion_and_its_undo() {
    let (mut leader, mut attempts) = Leader::with_nodes(creation(2, 3, 2), [offer(1, 0..2)]);
    // The first epoch is the best, so its checkpoint is not the trial's last.
    while let Some(attempt) = attempts.pop() {
        let loss = f64::from(attempt.unit.trial.0 + attempt.unit.epoch.0);
        attempts.extend(leader.complete(attempt, loss));
    }
    let best = state(0, 1, 2);
    for steering in [Steering::Exclude, Steering::Exclude, Steering::Include] {
        leader.settle(steer(0, steering));
        assert!(leader.engine.keeps(&best));
        assert!(leader.engine.study().blobs().contains(&best));
    }
    assert_eq!(leader.engine.study().stored_best(), Some(best));
}

#[test]
fn a_request_that_does_not_fit_changes_nothing() {
    let mut leader = finished(creation(2, 2, 2));
    let with_weights =
        |epochs| Steering::Clone { changes: Config::new(), with_weights: true, epochs };
    for (trial, steering, problem) in [
        (2, Steering::Exclude, "there is no trial 2"),
        (0, Steering::Stop, "trial 0 has already ended"),
        (0, Steering::Extend { epochs: 2 }, "trial 0 cannot train up to epoch 2, expected 3 to"),
        (1, with_weights(2), "trial 1 cannot train up to epoch 2, expected 3 to"),
    ] {
        let error = leader.engine.study().check_steering(TrialId(trial), &steering).unwrap_err();
        assert!(error.starts_with(problem), "{error}");
        assert_eq!(appended(&leader.send(steer(trial, steering))), []);
    }
}
