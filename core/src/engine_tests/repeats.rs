//! Repeats of the top configurations, best guesses, and epochs of a few partitions.

use super::same_trials::{FRAGILE_SEED, PARTITIONS, assert_deterministic, run, search_study};
use super::*;
use crate::ids::PartitionId;
use crate::record::Steering;
use crate::space::{Domain, Space};
use crate::spec::{Budget, PolicyKind, SamplerKind};
use crate::study::NoiseSource;

/// A grid over `x` from 0 to 3, whose trials take one unit and a validation per epoch.
fn grid(repeats: Option<u32>, epochs: u32) -> Creation {
    let mut creation = creation(1, epochs, 1);
    let values = (0..4).map(Into::into).collect();
    creation.spec.search.space = Space::from([("x", Domain::Ordered(values))]);
    creation.spec.search.sampler = SamplerKind::Grid;
    (creation.spec.budget.trials, creation.spec.budget.repeats) = (None, repeats);
    creation
}

/// Runs attempts until none is left. `loss` gets a trial's number, its `x` and the epoch.
fn finish(
    leader: &mut Leader,
    mut attempts: Vec<UnitAttempt>,
    loss: impl Fn(u32, i64, u32) -> f64,
) {
    while let Some(attempt) = attempts.pop() {
        let trial = &leader.engine.study().trials[attempt.unit.trial.0 as usize];
        let loss = loss(trial.id.0, trial.config["x"].as_i64().unwrap(), attempt.unit.epoch.0);
        attempts.extend(leader.complete(attempt, loss));
    }
    assert_eq!(leader.engine.study().phase, Phase::Ended(Conclusion::TrialsSpent));
    check_decisions(&leader.journal).unwrap();
}

fn finished(creation: Creation, loss: impl Fn(u32, i64, u32) -> f64) -> Leader {
    let (mut leader, attempts) = Leader::with_nodes(creation, [offer(2, [0])]);
    finish(&mut leader, attempts, loss);
    leader
}

/// `x = 1` is the best on average, but `x = 2` is lucky in its first trial.
fn lucky(trial: u32, x: i64, _: u32) -> f64 {
    if trial == 2 { 0.5 } else { [3.0, 1.0, 2.0, 4.0][x as usize] + f64::from(trial % 2) / 8.0 }
}

#[test]
fn repeats_replace_a_lucky_trial_and_estimate_the_winner_on_other_seeds() {
    let leader = finished(grid(Some(8), 1), lucky);
    let study = leader.engine.study();
    let repeated: Vec<u32> = study.trials.iter().filter_map(|t| Some(t.repeat_of()?.0)).collect();
    assert_eq!(repeated, [2, 1, 1, 2, 1, 1, 1, 1]);
    let estimate = study.estimate().unwrap();
    assert_eq!((estimate.original, estimate.mean), (TrialId(1), 1.0625));
    assert_eq!(estimate.trials, [8, 9, 10, 11].map(TrialId));
    assert!(estimate.interval.is_some_and(|(low, high)| low < 1.0 && 1.125 < high));
    let (best, result) = study.best().unwrap();
    assert!(best == TrialId(8) && leader.engine.keeps(&result.state));
    let ranking: Vec<u32> = study.ranking().iter().take(4).map(|trial| trial.id.0).collect();
    assert_eq!(ranking, [8, 2, 0, 3]);
}

#[test]
fn repeats_of_a_finished_study_are_those_that_it_would_have_had() {
    let mut leader = finished(grid(None, 1), lucky);
    assert_eq!(leader.engine.study().best().unwrap().0, TrialId(2));
    let budget = Budget { repeats: Some(8), ..leader.engine.study().creation.spec.budget };
    let attempts = leader.settle(Event::BudgetRequested(budget));
    finish(&mut leader, attempts, lucky);
    let stated = finished(grid(Some(8), 1), lucky);
    assert_eq!(leader.engine.study().estimate(), stated.engine.study().estimate());
}

#[test]
fn enough_further_repeats_race_again_and_a_few_narrow_the_interval() {
    let mut leader = finished(grid(Some(8), 1), lucky);
    for (repeats, held_out) in [(10, 8..14), (18, 18..22)] {
        let budget =
            Budget { repeats: Some(repeats), ..leader.engine.study().creation.spec.budget };
        let attempts = leader.settle(Event::BudgetRequested(budget));
        finish(&mut leader, attempts, lucky);
        let expected: Vec<TrialId> = held_out.map(TrialId).collect();
        assert_eq!(leader.engine.study().estimate().unwrap().trials, expected);
    }
    let longer = Steering::Extend { epochs: 2 };
    assert!(leader.engine.study().check_steering(TrialId(18), &longer).is_err());
}

#[test]
fn a_configuration_that_diverges_on_another_seed_does_not_win() {
    let loss = |trial, x, _| if trial == 4 { f64::NAN } else { x as f64 };
    let leader = finished(grid(Some(8), 1), loss);
    let estimate = leader.engine.study().estimate().unwrap();
    assert_eq!((estimate.original, estimate.interval), (TrialId(1), None));
}

#[test]
fn a_winner_that_fails_on_most_held_out_seeds_gives_way() {
    let loss = |trial, x, _| if trial > 8 { f64::NAN } else { x as f64 };
    let leader = finished(grid(Some(8), 1), loss);
    let study = leader.engine.study();
    let (best, result) = study.best().unwrap();
    assert_eq!((best, result.value, study.estimate()), (TrialId(7), 1.0, None));
    assert!(leader.engine.keeps(&result.state));
}

#[test]
fn noise_is_seen_between_the_seeds_of_the_leader() {
    let mut creation = grid(None, 1);
    creation.spec.search.first = [0, 1].map(|x| [("x".to_owned(), x.into())].into()).into();
    let leader = finished(creation, |trial, _, _| [1.0, 1.25, 3.0, 1.25, 9.0, 9.0][trial as usize]);
    let noise = leader.engine.study().lead().unwrap().noise;
    assert_eq!(noise, Some((std::f64::consts::SQRT_2, NoiseSource::Seeds)));
}

#[test]
fn a_study_without_a_value_ends_without_its_repeats() {
    assert_eq!(finished(grid(Some(8), 1), |_, _, _| f64::NAN).engine.study().trials.len(), 4);
}

#[test]
fn excluding_the_winning_configuration_excludes_its_repeats() {
    let mut leader = finished(grid(Some(8), 1), lucky);
    leader.settle(Event::SteeringRequested(TrialId(1), Steering::Exclude));
    let study = leader.engine.study();
    assert_eq!((study.best().unwrap().0, study.estimate()), (TrialId(7), None));
    assert_eq!(study.stored_best(), Some(state(7, 1, 1)));
    leader.settle(Event::SteeringRequested(TrialId(1), Steering::Include));
    assert_eq!(leader.engine.study().best().unwrap().0, TrialId(8));
}

#[test]
fn repeats_are_deterministic_and_never_pruned() {
    let halving = PolicyKind::Halving { min_epochs: 1, eta: 3, cohort: 9 };
    let auto = PolicyKind::Auto { min_epochs: 1, cohort: 16 };
    for policy in [halving, auto, PolicyKind::Median { grace_epochs: 1, min_trials: 2 }] {
        let mut creation = search_study(30, 9, SamplerKind::Tpe, policy);
        (creation.spec.budget.repeats, creation.spec.seed) = (Some(10), FRAGILE_SEED);
        let trials = assert_deterministic(creation);
        assert!(trials[..20].iter().any(|trial| trial.2 == Some(TrialEnd::Stopped)));
        assert!(trials[20..].iter().all(|trial| trial.2 != Some(TrialEnd::Stopped)));
        assert_eq!(trials.len(), 30);
    }
}

#[test]
fn the_search_continues_after_a_round_of_repeats() {
    let halving = PolicyKind::Halving { min_epochs: 1, eta: 3, cohort: 9 };
    let mut creation = search_study(16, 3, SamplerKind::Tpe, halving);
    creation.spec.budget.repeats = Some(4);
    let (mut leader, attempts) = Leader::with_nodes(creation, [offer(3, 0..PARTITIONS)]);
    run(&mut leader, attempts, 3, 1);
    let budget = Budget { repeats: Some(8), ..Budget::new(30, 3) };
    let attempts = leader.settle(Event::BudgetRequested(budget));
    run(&mut leader, attempts, 3, 2);
    let study = leader.engine.study();
    let repeats = study.trials.iter().filter(|trial| trial.repeat_of().is_some());
    assert_eq!(
        repeats.map(|trial| trial.id.0).collect::<Vec<_>>(),
        [12, 13, 14, 15, 26, 27, 28, 29]
    );
    assert_eq!(study.best().unwrap().0, TrialId(28));
}

#[test]
fn noise_is_seen_in_a_zigzag_but_not_in_a_smooth_curve() {
    let lead = |loss: fn(u32, i64, u32) -> f64| finished(grid(None, 8), loss).engine.study().lead();
    let smooth = lead(|_, x, epoch| x as f64 + 1.0 / f64::from(epoch)).unwrap();
    assert_eq!((smooth.runner_up, smooth.margin, smooth.noise), (TrialId(1), 1.0, None));
    let zigzag = lead(|_, x, epoch| x as f64 + f64::from(epoch % 2)).unwrap();
    assert_eq!(zigzag.noise, Some((1.0, NoiseSource::Epochs)));
}

#[test]
fn a_guess_is_tried_first_and_ever_fewer_trials_follow_it() {
    let mut creation = search_study(40, 1, SamplerKind::Sobol, PolicyKind::None);
    let plain = assert_deterministic(creation.clone());
    creation.spec.search.guess = Some([("rate".to_owned(), 1e-3.into())].into());
    let guided = assert_deterministic(creation);
    assert_eq!(guided[0].0["rate"], 1e-3.into());
    assert_eq!(guided[0].0["kind"], plain[0].0["kind"]);
    let changed =
        |range: std::ops::Range<usize>| range.filter(|at| guided[*at].0 != plain[*at].0).count();
    assert!(changed(0..10) > changed(30..40), "{} {}", changed(0..10), changed(30..40));
}

#[test]
fn short_epochs_continue_the_cycle_of_partitions() {
    let mut creation = creation(1, 3, 3);
    creation.spec.partitions_per_epoch = Some(2);
    let (mut leader, mut attempts) = Leader::with_nodes(creation, [offer(1, 0..3)]);
    let mut steps = Vec::new();
    while let Some(attempt) = attempts.pop() {
        steps.push(match attempt.unit.step {
            UnitStep::Train(PartitionId(partition)) => partition.to_string(),
            UnitStep::Validate => "v".to_owned(),
        });
        attempts = leader.complete(attempt, 1.0);
    }
    assert_eq!(steps.concat(), "01v20v12v");
}
