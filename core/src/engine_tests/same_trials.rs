//! Determinism: a study has the same trials on any number of slots, in any order of results, and
//! across leader changes. Also tests extending studies that have ended.

use super::*;
use crate::ids::{Epoch, TrialId};
use crate::random::Random;
use crate::search::LagRule;
use crate::space::{Domain, Scale, Space};
use crate::spec::{Budget, Explore, Inputs, PolicyKind, SamplerKind};
use crate::value::Config;

/// A trial's configuration, donor, end and last checkpoint.
type Fate = (Config, Option<(TrialId, Epoch)>, Option<End>, Option<Digest>);

const PARTITIONS: u32 = 2;

/// A study over a rate and a kind of model.
fn searched(trials: u32, epochs: u32, sampler: SamplerKind, policy: PolicyKind) -> Creation {
    let mut creation = creation(trials, epochs, PARTITIONS);
    let search = &mut creation.spec.search;
    search.space = Space::from([
        ("rate", Domain::Float { low: 1e-4, high: 1.0, scale: Scale::Log, points: None }),
        ("kind", Domain::Choice(vec!["a".into(), "b".into()])),
    ]);
    (search.sampler, search.policy) = (sampler, policy);
    search.inputs = Inputs::Named { lag: 4 };
    creation
}

/// A unit's result: better for rates near 0.01, later epochs and `a`.
fn result(leader: &Leader, attempt: Try) -> Output {
    let trial = leader.engine.study().trial(attempt.unit.trial).expect("a known trial");
    let rate = trial.config["rate"].as_f64().unwrap_or_default();
    let kind = f64::from(u8::from(trial.config["kind"] != "a".into()));
    let away = (libm::log10(rate) + 2.0).abs() + 0.3 * kind;
    let loss = away + 1.0 / f64::from(attempt.unit.epoch.0);
    let state = match attempt.unit.step {
        Step::Train(_) => Digest::of(format!("{:?} {}", attempt.input, attempt.unit).as_bytes()),
        Step::Validate => attempt.input.expect("what is validated was trained"),
    };
    output(state, loss)
}

/// Runs a study to its end. `seed` determines the order in which units finish, and when the leader
/// changes.
fn run(leader: &mut Leader, mut tries: Vec<Try>, slots: u32, seed: u64) {
    let mut dice = Random::new(seed);
    while !tries.is_empty() {
        if dice.chance(0.01) {
            *leader = leader.successor().0;
            leader.persist();
            tries = leader.settle(joined(1, 1, offer(slots, 0..PARTITIONS)));
            continue;
        }
        let attempt = tries.swap_remove(dice.from(0..=tries.len() as u64 - 1) as usize);
        let event = match diverges(leader, attempt.unit) {
            true => Event::UnitFailed(attempt, Failure::Diverged("the loss".to_owned())),
            false => Event::UnitFinished(attempt, result(leader, attempt)),
        };
        tries.extend(leader.settle(event));
    }
    let phase = &leader.engine.study().phase;
    assert_eq!(*phase, Phase::Ended(Conclusion::TrialsSpent), "with {slots} slots");
    let decisions = check_decisions(&leader.journal).unwrap_or_else(|error| panic!("{error}"));
    assert!(decisions >= leader.engine.study().trials.len());
}

/// The seed of a study in which some trials fail in their second epoch.
const FRAGILE: u64 = 13;

fn diverges(leader: &Leader, unit: Unit) -> bool {
    let is_fragile = leader.engine.study().creation.spec.seed == FRAGILE;
    is_fragile && unit.trial.0 % 5 == 3 && unit.epoch == Epoch(2)
}

fn fates(leader: &Leader) -> Vec<Fate> {
    let fate =
        |trial: &Trial| (trial.config.clone(), trial.from, trial.end.clone(), trial.last_state);
    leader.engine.study().trials.iter().map(fate).collect()
}

/// The trials of a study, which must be the same on any number of slots.
fn same_on_any(creation: Creation) -> Vec<Fate> {
    let on = |slots: u32| {
        let offer = offer(slots, 0..PARTITIONS);
        let (mut leader, tries) = Leader::with_nodes(creation.clone(), [offer]);
        run(&mut leader, tries, slots, slots.into());
        fates(&leader)
    };
    let alone = on(1);
    for slots in [3, 4, 16] {
        assert_eq!(on(slots), alone, "on {slots} slots");
    }
    alone
}

#[test]
fn parzen_estimators_with_halving_come_to_the_same_on_any_number_of_slots() {
    let halving = PolicyKind::Halving { min_epochs: 1, eta: 3, cohort: 9 };
    let fates = same_on_any(searched(27, 9, SamplerKind::Tpe, halving));
    let completed = fates.iter().filter(|(_, _, end, _)| *end == Some(End::Completed)).count();
    assert_eq!((fates.len(), completed), (27, 3), "one of each cohort");
}

#[test]
fn trials_that_fail_after_they_were_learnt_from_change_nothing() {
    let halving = PolicyKind::Halving { min_epochs: 1, eta: 3, cohort: 9 };
    let mut creation = searched(30, 9, SamplerKind::Tpe, halving);
    creation.spec.seed = FRAGILE;
    let fates = same_on_any(creation);
    assert!(fates.iter().any(|fate| matches!(fate.2, Some(End::Failed(_)))));
}

#[test]
fn a_gaussian_process_with_hyperband_does_too() {
    let hyperband = PolicyKind::Hyperband { min_epochs: 1, eta: 3, epochs: 9 };
    let fates = same_on_any(searched(20, 9, SamplerKind::Gp, hyperband));
    assert_eq!(fates.len(), 20);
}

#[test]
fn a_growing_lag_does_too() {
    let halving = PolicyKind::Halving { min_epochs: 1, eta: 3, cohort: 9 };
    for (sampler, policy, epochs) in
        [(SamplerKind::Gp, PolicyKind::None, 2), (SamplerKind::Tpe, halving, 3)]
    {
        let mut creation = searched(45, epochs, sampler, policy);
        creation.spec.seed = FRAGILE;
        creation.spec.search.adapt(LagRule::Growing);
        assert_eq!(same_on_any(creation).len(), 45);
    }
}

#[test]
fn a_changed_lag_forgets_no_result_and_replays() {
    let mut creation = searched(14, 1, SamplerKind::Gp, PolicyKind::None);
    creation.spec.search.adapt(LagRule::Growing);
    let extended = |slots: u32| {
        let (mut leader, tries) =
            Leader::with_nodes(creation.clone(), [offer(slots, 0..PARTITIONS)]);
        run(&mut leader, tries, slots, slots.into());
        let budget = Budget { trials: Some(40), lag: Some(11), ..creation.spec.budget };
        let tries = leader.settle(Event::BudgetWanted(budget));
        assert_eq!(tries.len() as u32, slots.min(12));
        assert_eq!([14, 20, 21].map(|trial| leader.engine.study().rests_on(trial)), [9, 9, 10]);
        run(&mut leader, tries, slots, slots.into());
        fates(&leader)
    };
    assert_eq!(extended(1), extended(16));
}

#[test]
fn the_median_rule_does_too() {
    let median = PolicyKind::Median { grace_epochs: 1, min_trials: 2 };
    let fates = same_on_any(searched(16, 4, SamplerKind::Random, median));
    assert!(fates.iter().any(|(_, _, end, _)| *end == Some(End::Stopped)));
}

#[test]
fn populations_do_too_and_their_trials_go_on_from_better_ones() {
    for explore in [Explore::Perturb, Explore::Bandit] {
        let population = PolicyKind::Population { size: 8, interval: 2, explore };
        let fates = same_on_any(searched(8, 8, SamplerKind::Sobol, population));
        let clones = fates.iter().filter(|(_, from, ..)| from.is_some()).count();
        // A quarter is replaced after epochs 2, 4 and 6.
        assert_eq!((fates.len(), clones), (14, 6), "{explore:?}");
        let ends = |end: End| fates.iter().filter(|fate| fate.2 == Some(end.clone())).count();
        assert_eq!((ends(End::Stopped), ends(End::Completed)), (6, 8), "{explore:?}");
    }
}

#[test]
fn a_study_that_has_ended_goes_on_with_a_larger_budget() {
    let few = searched(4, 2, SamplerKind::Random, PolicyKind::None);
    let offered = offer(2, 0..PARTITIONS);
    let (mut leader, tries) = Leader::with_nodes(few.clone(), [offered.clone()]);
    run(&mut leader, tries, 2, 1);
    let units = leader.engine.study().commits;
    let budget = Budget { trials: Some(6), epochs: 3, ..few.spec.budget };
    let tries = leader.settle(Event::BudgetWanted(budget));
    run(&mut leader, tries, 2, 2);
    // One more epoch for four trials, and three epochs for two new ones. An epoch is two partitions
    // and a validation.
    assert_eq!(leader.engine.study().commits - units, 3 * (4 + 2 * 3));
    let (mut whole, tries) =
        Leader::with_nodes(searched(6, 3, SamplerKind::Random, PolicyKind::None), [offered]);
    run(&mut whole, tries, 2, 3);
    assert_eq!(fates(&leader), fates(&whole));
}

#[test]
fn a_sampler_that_learns_waits_for_trials_that_go_on() {
    let creation = searched(14, 2, SamplerKind::Tpe, PolicyKind::None);
    let extended = |slots: u32, seed: u64| {
        let (mut leader, tries) =
            Leader::with_nodes(creation.clone(), [offer(slots, 0..PARTITIONS)]);
        run(&mut leader, tries, slots, seed);
        let budget = Budget { trials: Some(20), epochs: 3, ..creation.spec.budget };
        let tries = leader.settle(Event::BudgetWanted(budget));
        run(&mut leader, tries, slots, seed);
        fates(&leader)
    };
    assert_eq!(extended(1, 1), extended(4, 2));
}

#[test]
fn a_population_that_has_ended_goes_on_too() {
    let population = PolicyKind::Population { size: 4, interval: 2, explore: Explore::Perturb };
    let creation = searched(4, 4, SamplerKind::Random, population);
    let (mut leader, tries) = Leader::with_nodes(creation.clone(), [offer(2, 0..PARTITIONS)]);
    run(&mut leader, tries, 2, 1);
    assert_eq!(leader.engine.study().trials.len(), 5);
    let budget = Budget { epochs: 7, ..creation.spec.budget };
    let tries = leader.settle(Event::BudgetWanted(budget));
    run(&mut leader, tries, 2, 2);
    assert_eq!(leader.engine.study().trials.len(), 7, "after epochs 2, 4 and 6");
}

#[test]
fn a_wanted_configuration_is_tried_next() {
    let creation = searched(3, 1, SamplerKind::Tpe, PolicyKind::None);
    let (mut leader, tries) = Leader::with_nodes(creation.clone(), [offer(1, 0..PARTITIONS)]);
    run(&mut leader, tries, 1, 1);
    let wanted = Config::from([("rate".to_owned(), 0.5.into())]);
    assert_eq!(leader.settle(Event::ConfigWanted(wanted)), [], "it has had its trials");
    let budget = Budget { trials: Some(4), ..creation.spec.budget };
    let tries = leader.settle(Event::BudgetWanted(budget));
    run(&mut leader, tries, 1, 2);
    let config = &leader.engine.study().trials[3].config;
    assert_eq!(config["rate"], 0.5.into());
    assert!(config.contains_key("kind"), "what it lacked was drawn");
}

#[test]
fn a_change_with_a_known_idempotency_key_is_ignored() {
    let creation = searched(3, 1, SamplerKind::Random, PolicyKind::None);
    let (mut leader, tries) = Leader::with_nodes(creation.clone(), [offer(1, 0..PARTITIONS)]);
    run(&mut leader, tries, 1, 1);
    let key = |name: &str| Some(Digest::of(name.as_bytes()));
    let config = Config::from([("rate".to_owned(), 0.5.into())]);
    for name in ["first", "first", "second"] {
        leader.settle(Event::ConfigWanted(config.clone()).once(key(name)));
    }
    assert_eq!(leader.engine.study().enqueued.len(), 2);
    for trials in [4, 5] {
        let budget = Budget { trials: Some(trials), ..creation.spec.budget };
        leader.settle(Event::BudgetWanted(budget).once(key("third")));
    }
    assert_eq!(leader.engine.study().creation.spec.budget.trials, Some(4));
}

#[test]
fn a_budget_that_cannot_be_changes_nothing() {
    let creation = searched(2, 1, SamplerKind::Random, PolicyKind::None);
    let (mut leader, _) = Leader::with_nodes(creation.clone(), [offer(1, 0..PARTITIONS)]);
    let budget = Budget { epochs: 0, ..creation.spec.budget };
    assert_eq!(leader.tell(Event::BudgetWanted(budget)), []);
}
