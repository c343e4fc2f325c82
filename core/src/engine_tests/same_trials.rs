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
type TrialSummary = (Config, Option<(TrialId, Epoch)>, Option<TrialEnd>, Option<Digest>);

pub(super) const PARTITIONS: u32 = 2;

/// A study over a rate and a kind of model.
pub(super) fn search_study(
    trials: u32,
    epochs: u32,
    sampler: SamplerKind,
    policy: PolicyKind,
) -> Creation {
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
fn result(leader: &Leader, attempt: UnitAttempt) -> UnitOutput {
    let trial = leader.engine.study().trial(attempt.unit.trial).expect("a known trial");
    let rate = trial.config["rate"].as_f64().unwrap_or_default();
    let kind = f64::from(u8::from(trial.config["kind"] != "a".into()));
    let distance = (libm::log10(rate) + 2.0).abs() + 0.3 * kind;
    let loss = distance + 1.0 / f64::from(attempt.unit.epoch.0);
    let state = match attempt.unit.step {
        UnitStep::Train(_) => {
            Digest::of(format!("{:?} {}", attempt.input, attempt.unit).as_bytes())
        }
        UnitStep::Validate => attempt.input.expect("what is validated was trained"),
    };
    output(state, loss)
}

/// Runs a study to its end. `seed` determines the order in which units finish, and when the leader
/// changes.
pub(super) fn run(leader: &mut Leader, mut attempts: Vec<UnitAttempt>, slots: u32, seed: u64) {
    let mut rng = Random::new(seed);
    while !attempts.is_empty() {
        if rng.bernoulli(0.01) {
            *leader = leader.successor().0;
            leader.persist();
            attempts = leader.settle(joined(1, 1, offer(slots, 0..PARTITIONS)));
            continue;
        }
        let attempt = attempts.swap_remove(rng.from(0..=attempts.len() as u64 - 1) as usize);
        let event = match diverges(leader, attempt.unit) {
            true => Event::UnitFailed(attempt, Failure::Diverged("the loss".to_owned())),
            false => Event::UnitFinished(attempt, result(leader, attempt)),
        };
        attempts.extend(leader.settle(event));
    }
    let phase = &leader.engine.study().phase;
    assert_eq!(*phase, Phase::Ended(Conclusion::TrialsSpent), "with {slots} slots");
    let decisions = check_decisions(&leader.journal).unwrap_or_else(|error| panic!("{error}"));
    assert!(decisions >= leader.engine.study().trials.len());
}

/// The seed of a study in which some trials fail in their second epoch.
pub(super) const FRAGILE_SEED: u64 = 13;

fn diverges(leader: &Leader, unit: Unit) -> bool {
    let is_fragile = leader.engine.study().creation.spec.seed == FRAGILE_SEED;
    is_fragile && unit.trial.0 % 5 == 3 && unit.epoch == Epoch(2)
}

fn summarize(leader: &Leader) -> Vec<TrialSummary> {
    let summary =
        |trial: &Trial| (trial.config.clone(), trial.from, trial.end.clone(), trial.last_state);
    leader.engine.study().trials.iter().map(summary).collect()
}

/// The trials of a study, which must be the same on any number of slots.
pub(super) fn assert_deterministic(creation: Creation) -> Vec<TrialSummary> {
    let on = |slots: u32| {
        let offer = offer(slots, 0..PARTITIONS);
        let (mut leader, attempts) = Leader::with_nodes(creation.clone(), [offer]);
        run(&mut leader, attempts, slots, slots.into());
        summarize(&leader)
    };
    let alone = on(1);
    for slots in [3, 4, 16] {
        assert_eq!(on(slots), alone, "on {slots} slots");
    }
    alone
}

#[test]
fn tpe_with_halving_is_deterministic() {
    let halving = PolicyKind::Halving { min_epochs: 1, eta: 3, cohort: 9 };
    let summaries = assert_deterministic(search_study(27, 9, SamplerKind::Tpe, halving));
    let completed =
        summaries.iter().filter(|(_, _, end, _)| *end == Some(TrialEnd::Completed)).count();
    assert_eq!((summaries.len(), completed), (27, 3), "one of each cohort");
}

#[test]
fn trials_that_fail_after_the_sampler_used_them_keep_determinism() {
    let halving = PolicyKind::Halving { min_epochs: 1, eta: 3, cohort: 9 };
    let mut creation = search_study(30, 9, SamplerKind::Tpe, halving);
    creation.spec.seed = FRAGILE_SEED;
    let summaries = assert_deterministic(creation);
    assert!(summaries.iter().any(|summary| matches!(summary.2, Some(TrialEnd::Failed(_)))));
}

#[test]
fn gp_with_hyperband_is_deterministic() {
    let hyperband = PolicyKind::Hyperband { min_epochs: 1, eta: 3, epochs: 9, trials: None };
    let summaries = assert_deterministic(search_study(20, 9, SamplerKind::Gp, hyperband));
    assert_eq!(summaries.len(), 20);
}

#[test]
fn auto_is_deterministic_with_an_adaptive_sampler_and_failing_trials() {
    let auto = PolicyKind::Auto { min_epochs: 1, cohort: 16 };
    let mut creation = search_study(70, 9, SamplerKind::Tpe, auto);
    creation.spec.seed = FRAGILE_SEED;
    let summaries = assert_deterministic(creation.clone());
    let stopped = summaries.iter().filter(|summary| summary.2 == Some(TrialEnd::Stopped)).count();
    assert!((40..=66).contains(&stopped), "{stopped} of 70 were stopped");
    // The last proposal depends on results, and one of the initial design does not.
    creation.spec.search.inputs = Inputs::Named { lag: 100 };
    let blind = assert_deterministic(creation);
    assert_eq!(blind[5].0, summaries[5].0);
    assert_ne!(blind[69].0, summaries[69].0);
}

#[test]
fn auto_is_deterministic_with_patience_and_two_objectives() {
    let auto = PolicyKind::Auto { min_epochs: 1, cohort: 16 };
    let mut creation = search_study(30, 9, SamplerKind::Sobol, auto);
    creation.spec.search.patience = Some(2);
    let mut opposite = creation.spec.objective.clone();
    opposite.direction = crate::spec::Direction::Maximize;
    creation.spec.others = vec![opposite];
    let summaries = assert_deterministic(creation);
    assert!(summaries.iter().any(|summary| summary.2 == Some(TrialEnd::Stopped)));
}

#[test]
fn a_growing_lag_is_deterministic() {
    let halving = PolicyKind::Halving { min_epochs: 1, eta: 3, cohort: 9 };
    for (sampler, policy, epochs) in
        [(SamplerKind::Gp, PolicyKind::None, 2), (SamplerKind::Tpe, halving, 3)]
    {
        let mut creation = search_study(45, epochs, sampler, policy);
        creation.spec.seed = FRAGILE_SEED;
        creation.spec.search.adapt(LagRule::Growing);
        assert_eq!(assert_deterministic(creation).len(), 45);
    }
}

#[test]
fn a_changed_lag_forgets_no_result_and_replays() {
    let mut creation = search_study(14, 1, SamplerKind::Gp, PolicyKind::None);
    creation.spec.search.adapt(LagRule::Growing);
    let extended = |slots: u32| {
        let (mut leader, attempts) =
            Leader::with_nodes(creation.clone(), [offer(slots, 0..PARTITIONS)]);
        run(&mut leader, attempts, slots, slots.into());
        let budget = Budget { trials: Some(40), lag: Some(11), ..creation.spec.budget };
        let attempts = leader.settle(Event::BudgetRequested(budget));
        assert_eq!(attempts.len() as u32, slots.min(12));
        assert_eq!(
            [14, 20, 21].map(|trial| leader.engine.study().visible_trials(trial)),
            [9, 9, 10]
        );
        run(&mut leader, attempts, slots, slots.into());
        summarize(&leader)
    };
    assert_eq!(extended(1), extended(16));
}

#[test]
fn the_median_rule_is_deterministic() {
    let median = PolicyKind::Median { grace_epochs: 1, min_trials: 2 };
    let summaries = assert_deterministic(search_study(16, 4, SamplerKind::Random, median));
    assert!(summaries.iter().any(|(_, _, end, _)| *end == Some(TrialEnd::Stopped)));
}

#[test]
fn populations_are_deterministic_and_clone_better_trials() {
    for explore in [Explore::Perturb, Explore::Bandit] {
        let population = PolicyKind::Population { size: 8, interval: 2, explore };
        let summaries = assert_deterministic(search_study(8, 8, SamplerKind::Sobol, population));
        let clones = summaries.iter().filter(|(_, from, ..)| from.is_some()).count();
        // A quarter is replaced after epochs 2, 4 and 6.
        assert_eq!((summaries.len(), clones), (14, 6), "{explore:?}");
        let ends = |end: TrialEnd| {
            summaries.iter().filter(|summary| summary.2 == Some(end.clone())).count()
        };
        assert_eq!((ends(TrialEnd::Stopped), ends(TrialEnd::Completed)), (6, 8), "{explore:?}");
    }
}

#[test]
fn an_ended_study_resumes_with_a_larger_budget() {
    let few = search_study(4, 2, SamplerKind::Random, PolicyKind::None);
    let offered = offer(2, 0..PARTITIONS);
    let (mut leader, attempts) = Leader::with_nodes(few.clone(), [offered.clone()]);
    run(&mut leader, attempts, 2, 1);
    let units = leader.engine.study().commits;
    let budget = Budget { trials: Some(6), epochs: 3, ..few.spec.budget };
    let attempts = leader.settle(Event::BudgetRequested(budget));
    run(&mut leader, attempts, 2, 2);
    // One more epoch for four trials, and three epochs for two new ones. An epoch is two partitions
    // and a validation.
    assert_eq!(leader.engine.study().commits - units, 3 * (4 + 2 * 3));
    let (mut whole, attempts) =
        Leader::with_nodes(search_study(6, 3, SamplerKind::Random, PolicyKind::None), [offered]);
    run(&mut whole, attempts, 2, 3);
    assert_eq!(summarize(&leader), summarize(&whole));
}

#[test]
fn an_adaptive_sampler_waits_for_extended_trials() {
    let creation = search_study(14, 2, SamplerKind::Tpe, PolicyKind::None);
    let extended = |slots: u32, seed: u64| {
        let (mut leader, attempts) =
            Leader::with_nodes(creation.clone(), [offer(slots, 0..PARTITIONS)]);
        run(&mut leader, attempts, slots, seed);
        let budget = Budget { trials: Some(20), epochs: 3, ..creation.spec.budget };
        let attempts = leader.settle(Event::BudgetRequested(budget));
        run(&mut leader, attempts, slots, seed);
        summarize(&leader)
    };
    assert_eq!(extended(1, 1), extended(4, 2));
}

#[test]
fn an_ended_population_resumes_with_a_larger_budget() {
    let population = PolicyKind::Population { size: 4, interval: 2, explore: Explore::Perturb };
    let creation = search_study(4, 4, SamplerKind::Random, population);
    let (mut leader, attempts) = Leader::with_nodes(creation.clone(), [offer(2, 0..PARTITIONS)]);
    run(&mut leader, attempts, 2, 1);
    assert_eq!(leader.engine.study().trials.len(), 5);
    let budget = Budget { epochs: 7, ..creation.spec.budget };
    let attempts = leader.settle(Event::BudgetRequested(budget));
    run(&mut leader, attempts, 2, 2);
    assert_eq!(leader.engine.study().trials.len(), 7, "after epochs 2, 4 and 6");
}

#[test]
fn an_enqueued_configuration_is_tried_next() {
    let creation = search_study(3, 1, SamplerKind::Tpe, PolicyKind::None);
    let (mut leader, attempts) = Leader::with_nodes(creation.clone(), [offer(1, 0..PARTITIONS)]);
    run(&mut leader, attempts, 1, 1);
    let enqueued = Config::from([("rate".to_owned(), 0.5.into())]);
    assert_eq!(leader.settle(Event::ConfigRequested(enqueued)), [], "it has had its trials");
    let budget = Budget { trials: Some(4), ..creation.spec.budget };
    let attempts = leader.settle(Event::BudgetRequested(budget));
    run(&mut leader, attempts, 1, 2);
    let config = &leader.engine.study().trials[3].config;
    assert_eq!(config["rate"], 0.5.into());
    assert!(config.contains_key("kind"), "what it lacked was drawn");
}

#[test]
fn a_change_with_a_known_idempotency_key_is_ignored() {
    let creation = search_study(3, 1, SamplerKind::Random, PolicyKind::None);
    let (mut leader, attempts) = Leader::with_nodes(creation.clone(), [offer(1, 0..PARTITIONS)]);
    run(&mut leader, attempts, 1, 1);
    let key = |name: &str| Some(Digest::of(name.as_bytes()));
    let config = Config::from([("rate".to_owned(), 0.5.into())]);
    for name in ["first", "first", "second"] {
        leader.settle(Event::ConfigRequested(config.clone()).once(key(name)));
    }
    assert_eq!(leader.engine.study().enqueued.len(), 2);
    for trials in [4, 5] {
        let budget = Budget { trials: Some(trials), ..creation.spec.budget };
        leader.settle(Event::BudgetRequested(budget).once(key("third")));
    }
    assert_eq!(leader.engine.study().creation.spec.budget.trials, Some(4));
}

#[test]
fn an_invalid_budget_changes_nothing() {
    let creation = search_study(2, 1, SamplerKind::Random, PolicyKind::None);
    let (mut leader, _) = Leader::with_nodes(creation.clone(), [offer(1, 0..PARTITIONS)]);
    let budget = Budget { epochs: 0, ..creation.spec.budget };
    assert_eq!(leader.send(Event::BudgetRequested(budget)), []);
}
