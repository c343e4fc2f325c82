//! `auto`, the curve model, warm starts and advice, in virtual time. The decisions of each test's first
//! seeds are replayed.

use std::cell::RefCell;
use std::collections::BTreeMap;
use wallaby_core::engine::check_decisions;
use wallaby_core::program::{ProgramSpec, RESUMES};
use wallaby_core::random::Random;
use wallaby_core::record::{JournalEntry, TrialEnd};
use wallaby_core::replay::{Replay, Replayed};
use wallaby_core::search::LagRule;
use wallaby_core::space::{Condition, Domain, Scale, Space};
use wallaby_core::spec::{
    EPOCHS, Inputs, Known, PolicyKind, Promotion, SamplerKind, Search, Spec, UnprunedSearch,
};
use wallaby_core::study::{Advice, Phase, Study};
use wallaby_core::trial::Trial;
use wallaby_core::value::Config;

/// The seconds that a program takes to start, as a key of its model.
pub(super) const STARTUP: &str = "startup";
const NAMED: Inputs = Inputs::Named { lag: 11 };
const UNIT: Domain = Domain::Float { low: 0.0, high: 1.0, scale: Scale::Linear, points: None };

/// The default study of a model that can resume: `size` only sets the duration.
pub(super) fn spec(trainings: u32, epochs: u32, inputs: Inputs) -> Spec {
    let space = Space::from([("size", UNIT), ("x", UNIT), ("y", UNIT)]);
    let mut spec = Spec::new("test", space, 1, epochs);
    (spec.budget.trials, spec.budget.trainings) = (None, Some(trainings));
    spec.search.policy = PolicyKind::Auto { min_epochs: (epochs / 50).max(1), cohort: 64 };
    (spec.search.sampler, spec.search.inputs) = (SamplerKind::Tpe, inputs);
    spec.search.models_curves = Some(true);
    spec.search.adapt(LagRule::Fixed);
    with_rules(spec)
}

pub(super) fn with_rules(mut spec: Spec) -> Spec {
    spec.derive_settings();
    spec
}

pub(super) fn program(mut spec: Spec, resumes: bool) -> Spec {
    spec.program = Some(ProgramSpec { keeps_slots: true, ..ProgramSpec::default() });
    spec.models.0 = vec![[(RESUMES.to_owned(), resumes.into())].into()];
    with_rules(spec)
}

pub(super) fn of_trials(mut spec: Spec) -> Spec {
    spec.budget.trials = spec.budget.trainings.take();
    spec
}

/// The same study with `gp` and no policy.
fn unpruned(mut spec: Spec) -> Spec {
    (spec.search.policy, spec.search.sampler) = (PolicyKind::None, SamplerKind::Gp);
    (spec.search.inputs, spec.search.models_curves) = (Inputs::Named { lag: 3 }, None);
    spec.search.adapt(LagRule::Growing);
    with_rules(of_trials(spec))
}

/// The study of a program that does not declare its epochs.
pub(super) fn undeclared(spec: Spec) -> Spec {
    let mut spec = program(spec, true);
    (spec.budget.epochs, spec.search.policy) =
        (*EPOCHS.end(), PolicyKind::Auto { min_epochs: 1, cohort: 64 });
    let Search { sampler, inputs, adaptation, .. } = unpruned(spec.clone()).search;
    let inputs = if spec.search.inputs == NAMED { inputs } else { Inputs::Arrived };
    let without_curves = Some(UnprunedSearch { sampler, inputs, adaptation });
    spec.search.promotion = Some(Promotion { without_curves, paused_bytes: None });
    spec
}

pub(super) fn value(config: &Config, name: &str) -> f64 {
    config.get(name).and_then(|value| value.as_f64()).unwrap_or(0.5)
}

pub(super) fn bowl(config: &Config) -> f64 {
    (value(config, "x") - 0.3).powi(2) + (value(config, "y") - 0.6).powi(2)
}

fn steady(config: &Config, epoch: f64) -> f64 {
    bowl(config) + 1.0 / epoch
}

pub(super) fn noise(config: &Config, epoch: f64) -> f64 {
    Random::new(
        value(config, "x").to_bits()
            ^ value(config, "size").to_bits().rotate_left(9)
            ^ epoch as u64,
    )
    .normal()
}

pub(super) fn journal(
    spec: Spec,
    slots: u32,
    epochs: u32,
    loss: impl Fn(&Config, f64) -> f64,
) -> (Replayed, Vec<JournalEntry>) {
    let known: RefCell<BTreeMap<Vec<u64>, &'static [f64]>> = RefCell::default();
    let curve = |config: &Config| -> &[f64] {
        let losses = || &*(1..=epochs).map(|at| loss(config, at.into())).collect::<Vec<_>>().leak();
        let key = config.values().filter_map(|it| Some(it.as_f64()?.to_bits())).collect();
        known.borrow_mut().entry(key).or_insert_with(losses)
    };
    let duration = |config: &Config| Some(0.4 + 1.2 * value(config, "size"));
    let startup = spec.models.0.first().and_then(|model| model.get(STARTUP)?.as_f64());
    let replay = Replay { spec, slots, epochs: 0, unevenness: 1.0, curve: &curve };
    replay.run_with_startup(&duration, epochs, (1000.0 * startup.unwrap_or(0.0)) as u64)
}

fn play(
    spec: Spec,
    slots: u32,
    epochs: u32,
    loss: impl Fn(&Config, f64) -> f64,
) -> (Study, Replayed) {
    let (replayed, journal) = journal(spec, slots, epochs, loss);
    let study = Study::replay(&journal).unwrap();
    assert!(matches!(study.phase, Phase::Ended(_)), "it waits after {} trials", study.trials.len());
    if study.creation.spec.seed < 3 {
        check_decisions(&journal).unwrap();
    }
    (study, replayed)
}

fn trials(study: &Study) -> Vec<(Config, u32, Option<TrialEnd>)> {
    study.trials.iter().map(|it| (it.config.clone(), it.last_epoch().0, it.end.clone())).collect()
}

fn winner(study: &Study) -> &Trial {
    study.trial(study.best().unwrap().0).unwrap()
}

fn mean_over_seeds(spec: &Spec, seeds: u64, measure: impl Fn(Spec) -> f64) -> f64 {
    (0..seeds).map(|seed| measure(Spec { seed, ..spec.clone() })).sum::<f64>() / seeds as f64
}

#[test]
fn a_budget_of_trainings_is_spent_on_more_trials_and_the_winner_is_finished() {
    for (trainings, epochs) in [(20, 5), (20, 50), (5, 500), (1, 20), (2, 10)] {
        for inputs in [NAMED, Inputs::Arrived] {
            let (study, _) = play(spec(trainings, epochs, inputs), 4, epochs, steady);
            let share = study.epochs_trained() as f64 / f64::from(trainings * epochs);
            assert!((0.8..=1.1).contains(&share), "{share} of {trainings} × {epochs}, {inputs:?}");
            assert!(trainings < 5 || study.trials.len() as u32 > trainings * 3 / 2);
            assert_eq!(winner(&study).last_epoch().0, epochs);
            assert_eq!(study.trials_max(), study.trials.len() as u64);
        }
    }
}

#[test]
fn any_number_of_slots_gives_the_same_trials_and_eight_stay_busy() {
    let loss = |config: &Config, epoch: f64| match value(config, "x") > 0.9 && epoch > 2.0 {
        true => f64::NAN,
        false => steady(config, epoch) + 0.02 * noise(config, epoch),
    };
    let default = spec(20, 30, NAMED);
    let studies = [
        default.clone(),
        program(default.clone(), false),
        undeclared(default.clone()),
        of_trials(default),
    ];
    for (index, spec) in studies.into_iter().enumerate() {
        let [one, eight, many] = [1, 8, 50].map(|slots| play(spec.clone(), slots, 30, loss));
        assert!(
            trials(&one.0) == trials(&eight.0) && trials(&one.0) == trials(&many.0),
            "study {index}"
        );
        assert_eq!(one.0.epochs_trained(), many.0.epochs_trained());
        assert!(index > 0 || eight.1.idle < 0.2, "{:?}", eight.1);
    }
}

#[test]
fn restarts_on_noise_cost_at_most_a_tenth_more_than_no_pruning() {
    for (trainings, epochs) in [(20, 20), (20, 5), (6, 50), (2, 9), (1, 9), (64, 12)] {
        for (inputs, seed) in [(NAMED, 0), (NAMED, 1), (Inputs::Arrived, 2)] {
            let base = Spec { seed, ..program(spec(trainings, epochs, inputs), false) };
            let open = Spec { models: base.models.clone(), ..undeclared(base.clone()) };
            for (index, spec) in [base.clone(), of_trials(base), open.clone(), of_trials(open)]
                .into_iter()
                .enumerate()
            {
                let (study, _) = play(spec, 3, epochs, noise);
                let share = study.epochs_trained() as f64 / f64::from(trainings * epochs);
                assert!(
                    share <= 1.1 + 1e-9,
                    "study {index}: {share} of {trainings} × {epochs}, {inputs:?}"
                );
                assert_eq!(
                    winner(&study).end,
                    Some(TrialEnd::Completed),
                    "study {index}: {trainings} × {epochs}"
                );
            }
        }
    }
}

#[test]
fn code_without_a_curve_gets_the_search_without_pruning() {
    let open = undeclared(spec(20, 50, NAMED));
    for reports in 1..=3 {
        let (expected, plain) = play(unpruned(open.clone()), 8, reports, steady);
        let (study, replayed) = play(open.clone(), 8, reports, steady);
        assert_eq!(trials(&study), trials(&expected));
        assert_eq!(
            (replayed.elapsed, study.creation.spec.search.policy),
            (plain.elapsed, PolicyKind::None)
        );
    }
    let (study, _) = play(undeclared(spec(20, 50, Inputs::Arrived)), 32, 1, steady);
    assert_eq!(study.trials.len(), 20);
}

#[test]
fn trials_that_all_fail_or_end_at_once_do_not_multiply() {
    let (study, _) = play(spec(20, 50, NAMED), 4, 50, |_, _| f64::NAN);
    assert!(study.trials.len() < 20 + 12, "{}", study.trials.len());
    let (study, _) = play(program(spec(20, 50, NAMED), true), 4, 1, steady);
    assert!(study.epochs_trained() <= 80, "{}", study.epochs_trained());
}

#[test]
fn an_undeclared_length_is_estimated() {
    for epochs in [6, 40, 400] {
        let (study, _) =
            play(undeclared(spec(10, 50, Inputs::Named { lag: 7 })), 2, epochs, steady);
        assert!((8.5..=11.0).contains(&study.trainings_spent()), "{}", study.trainings_spent());
        assert!(
            (15..400).contains(&study.trials.len()),
            "{} of {epochs} epochs",
            study.trials.len()
        );
    }
}

#[test]
fn trials_that_stop_early_by_themselves_shrink_the_budget() {
    let mut spec = spec(20, 100, NAMED);
    spec.search.patience = Some(3);
    let overfits = |config: &Config, epoch: f64| bowl(config) + (epoch - 7.0).abs() / 10.0;
    let (study, _) = play(spec, 4, 100, overfits);
    assert!((170..=220).contains(&study.epochs_trained()), "{}", study.epochs_trained());
}

#[test]
fn paused_checkpoints_stay_within_their_limit() {
    let mut spec = spec(20, 30, NAMED);
    // Each has one byte.
    spec.search.fit_paused_bytes(32);
    let (_, journal) = journal(spec, 1, 30, steady);
    let mut study = Study::replay(&journal[..1]).unwrap();
    let active = journal[1..]
        .iter()
        .map(|entry| study.apply(entry).map(|()| study.active().count()).unwrap());
    // Twelve start before the first has shown its size.
    let active: Vec<usize> = active.collect();
    assert_eq!(active.iter().max(), Some(&12));
    assert!(active[active.len() / 4..].iter().all(|count| *count <= 8) && study.trials.len() > 60);
}

#[test]
fn slow_starters_win_within_a_budget_of_trials() {
    for (inputs, slots) in [(NAMED, 2), (Inputs::Arrived, 1), (Inputs::Arrived, 8)] {
        let crossing =
            |config: &Config, epoch: f64| 1.0 + value(config, "x") * (7.0 - epoch) / 13.0;
        let spec = of_trials(spec(20, 20, inputs));
        // Restarts leave no budget to finish all trials.
        for (spec, kind) in [(spec.clone(), "resumes"), (program(spec, false), "restarts")] {
            let (study, replayed) = play(spec, slots, 20, crossing);
            let case = format!("{inputs:?} on {slots} slots, {kind}");
            assert!(!replayed.missed_winner && study.trials.len() == 20, "{case}");
        }
    }
}

#[test]
fn a_time_budget_keeps_all_slots_busy() {
    let mut spec = spec(10_000, 20, Inputs::Arrived);
    spec.budget.wall_clock_seconds = Some(45);
    for slots in [1, 16] {
        let (study, replayed) = play(with_rules(spec.clone()), slots, 20, steady);
        assert!(replayed.idle < 0.01, "{replayed:?}");
        assert!(study.ranking().iter().take(2).any(|it| it.end == Some(TrialEnd::Completed)));
    }
}

#[test]
fn the_curve_model_beats_random_proposals_on_a_conditional_space_with_failures() {
    let mut spec = spec(20, 20, NAMED);
    let kinds = Domain::Choice(["a", "b", "c", "d"].map(Into::into).into());
    let space = &mut spec.search.space;
    space.domains.extend([("kind".to_owned(), kinds), ("z".to_owned(), UNIT)]);
    space.conditions.insert(
        "z".to_owned(),
        vec![Condition { parameter: "kind".to_owned(), values: vec!["c".into()] }],
    );
    let level = |config: &Config| match config.get("z") {
        _ if value(config, "y") < 0.2 => f64::NAN,
        Some(_) => bowl(config) + (value(config, "z") - 0.8).powi(2),
        None => bowl(config) + 0.15,
    };
    let regret =
        |spec| level(&winner(&play(spec, 4, 20, |it, epoch| level(it) + 1.0 / epoch).0).config);
    let with_model = mean_over_seeds(&spec, 12, regret);
    spec.search.sampler = SamplerKind::Random;
    let without = mean_over_seeds(&spec, 12, regret);
    assert!(with_model < 0.5 * without, "{with_model} against {without}");
}

#[test]
fn a_warm_start_uses_the_order_of_another_task_and_the_values_of_the_same() {
    let cold = unpruned(spec(14, 1, NAMED));
    let warm = |level: f64| {
        let mut random = Random::new(5);
        let result = |_| {
            let config = cold.search.space.at(|_, _| random.uniform());
            Known { values: vec![bowl(&config) + level], config }
        };
        let mut spec = cold.clone();
        spec.set_known(vec![(0..60).map(result).collect()]);
        trials(&play(spec, 2, 1, |config, _| bowl(config)).0)
    };
    let (lower, higher, same) = (warm(-0.8), warm(5.0), warm(0.0));
    assert_eq!(lower, higher);
    assert!(lower[..4].iter().all(|(config, ..)| bowl(config) < 0.05));
    assert_eq!(same[..8], lower[..8]);
    assert!(bowl(&same[8].0) < 0.002 && same[8] != lower[8], "{:?}", same[8]);
}

#[test]
fn advice_follows_the_evidence() {
    let mut spec = spec(20, 20, NAMED);
    let rate = Domain::Float { low: 1e-5, high: 1e-3, scale: Scale::Log, points: None };
    spec.search.space.domains.insert("rate".to_owned(), rate);
    let advice = |spec: &Spec, best_rate: f64, fall: f64| {
        let loss = |config: &Config, epoch: f64| {
            1.0 + bowl(config)
                + libm::log10(value(config, "rate") / best_rate).powi(2) / 10.0
                + 1.0 / epoch.powi(3)
                - fall * epoch
        };
        play(spec.clone(), 4, 20, loss).0.advice(|_| true)
    };
    for spec in [spec.clone(), unpruned(spec.clone())] {
        let (name, bound, wider) = ("rate".to_owned(), 1e-3.into(), 1e-2.into());
        assert_eq!(
            advice(&spec, 1e-2, 0.0),
            Some(Advice::Widen { name, is_high: true, bound, wider })
        );
        assert_eq!(advice(&spec, 1e-4, 0.02), Some(Advice::TrainLonger { epochs: 20 }));
    }
    let mut linear = unpruned(spec.clone());
    let range = Domain::Float { low: 0.01, high: 0.1, scale: Scale::Linear, points: None };
    linear.search.space.domains.insert("rate".to_owned(), range);
    let (name, bound, wider) = ("rate".to_owned(), 0.01.into(), 0.001.into());
    assert_eq!(
        advice(&linear, 1e-4, 0.0),
        Some(Advice::Widen { name, is_high: false, bound, wider })
    );
    let mut long = unpruned(spec);
    long.budget.trials = Some(60);
    assert!(matches!(advice(&long, 1e-4, 0.0), Some(Advice::Converged { .. })));
}

#[test]
fn pure_noise_rarely_gets_advice() {
    let mut spec = spec(20, 10, NAMED);
    let wide = Domain::Float { low: 1.0, high: 100.0, scale: Scale::Log, points: None };
    spec.search.space = ["a", "b", "c", "d", "size", "x"]
        .map(|name| (name.to_owned(), wide.clone()))
        .into_iter()
        .collect();
    spec.search.space.domains.insert("size".to_owned(), UNIT);
    let loss =
        |config: &Config, epoch: f64| 1.0 + 0.1 * noise(config, epoch + 1e3 * value(config, "a"));
    for spec in [spec.clone(), unpruned(spec)] {
        let rate = mean_over_seeds(&spec, 100, |spec| {
            play(spec, 4, 10, loss).0.advice(|_| true).is_some().into()
        });
        assert!(rate < 0.05, "{rate}");
    }
}
