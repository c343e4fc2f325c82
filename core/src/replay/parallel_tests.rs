//! The search rules for many slots, in virtual time. Every study's decisions are replayed.

use super::*;
use crate::engine::check_decisions;
use crate::record::{JournalEntry, Record, TrialEnd};
use crate::search::LagRule;
use crate::space::{Domain, Scale, Space};
use crate::spec::{Inputs, PolicyKind, SamplerKind};

const EPOCHS: u32 = 20;
const NAMED: Inputs = Inputs::Named { lag: 8 };

/// `x` selects one of a thousand curves, and `size` the duration.
fn spec(trials: u32, inputs: Inputs) -> Spec {
    let unit = Domain::Float { low: 0.0, high: 1.0, scale: Scale::Linear, points: None };
    let mut spec =
        Spec::new("test", Space::from([("size", unit.clone()), ("x", unit)]), trials, EPOCHS);
    spec.search.policy = PolicyKind::Auto { min_epochs: 1, cohort: 32 };
    (spec.search.sampler, spec.search.inputs) = (SamplerKind::Tpe, inputs);
    spec.search.adapt(LagRule::Fixed);
    spec.derive_settings();
    spec
}

fn timed(seconds: u64) -> Spec {
    let mut spec = spec(10_000, Inputs::Arrived);
    spec.budget.wall_clock_seconds = Some(seconds);
    spec
}

fn value(config: &Config, name: &str) -> f64 {
    config[name].as_f64().unwrap()
}

fn play(spec: Spec, slots: u32, loss: impl Fn(f64, f64) -> f64) -> (Study, Replayed) {
    let row = |x: u32| (1..=EPOCHS).map(|epoch| loss(f64::from(x) / 1e3, epoch.into())).collect();
    let curves: Vec<Vec<f64>> = (0..=1000).map(row).collect();
    let curve = |config: &Config| curves[(value(config, "x") * 1e3) as usize].as_slice();
    let duration = |config: &Config| Some(0.5 * libm::pow(4.0, value(config, "size")));
    let mut world =
        Replay { spec, slots, epochs: 1 << 20, unevenness: 1.0, curve: &curve }.play(&duration);
    let study = world.engine.study().clone();
    assert!(matches!(study.phase, Phase::Ended(_)));
    let record = Record::StudyCreated(study.creation.clone().into());
    world.journal.insert(0, JournalEntry { at: Timestamp(0), record });
    check_decisions(&world.journal).unwrap();
    (study, world.outcome())
}

fn steady(x: f64, epoch: f64) -> f64 {
    x + 1.0 / epoch
}

#[test]
fn a_time_budget_keeps_all_slots_busy_and_finishes_the_leader() {
    for slots in [1, 8, 32] {
        let (study, replayed) = play(timed(if slots == 1 { 80 } else { 45 }), slots, steady);
        assert!(replayed.idle < 0.01, "{replayed:?}");
        let (done, total) = study.progress_units();
        assert_eq!(done, total);
        // A late trial may have overtaken it.
        let is_complete = |it: &&crate::trial::Trial| it.end == Some(TrialEnd::Completed);
        assert!(study.ranking().iter().take(2).any(is_complete), "on {slots} slots");
        assert!(study.trials.iter().all(|it| !it.results.is_empty()), "one started too late");
        let kept = study.trials.iter().filter(|it| it.end == Some(TrialEnd::OutOfBudget));
        assert!(kept.count() as u32 <= 32 + slots);
    }
}

#[test]
fn a_time_budget_prefers_the_faster_of_equally_good_configurations() {
    let mean_size = |mut spec: Spec, seed| {
        (spec.search.policy, spec.search.sampler, spec.seed) =
            (PolicyKind::None, SamplerKind::Gp, seed);
        let trials = play(spec, 3, |x, _| (x - 0.4).abs()).0.trials;
        trials[10..20].iter().map(|it| value(&it.config, "size")).sum::<f64>() / 10.0
    };
    let [with, without] = [timed(200), spec(20, Inputs::Arrived)]
        .map(|spec| (0..3).map(|seed| mean_size(spec.clone(), seed)).sum::<f64>() / 3.0);
    assert!(with < without - 0.05, "{with} against {without}");
}

#[test]
fn curves_that_cross_late_reopen_the_first_rung() {
    for (inputs, slots) in [(NAMED, 2), (Inputs::Arrived, 1), (Inputs::Arrived, 8)] {
        let (_, replayed) =
            play(spec(20, inputs), slots, |x, epoch| 1.0 + x * (7.0 - epoch) / 13.0);
        assert!(!replayed.missed_winner, "{inputs:?} on {slots} slots");
    }
}

#[test]
fn configurations_that_fail_at_once_are_avoided() {
    for inputs in [NAMED, Inputs::Arrived] {
        let loss = |x: f64, epoch| if x > 0.7 { f64::NAN } else { steady((x - 0.4).abs(), epoch) };
        let (study, _) = play(spec(60, inputs), 4, loss);
        let failed = study.trials.iter().filter(|it| it.results.is_empty()).count();
        assert!((1..=7).contains(&failed), "{failed} of 60, and 18 at random");
    }
}

#[test]
fn noisy_curves_give_the_same_trials_on_any_slots_and_keep_eight_busy() {
    let noisy = |x: f64, epoch: f64| match x > 0.9 {
        true => f64::NAN,
        false => steady(x, epoch) + 0.1 * libm::sin(7919.0 * x * epoch),
    };
    let [one, eight, many] = [1, 8, 50].map(|slots| {
        let (study, replayed) = play(spec(240, NAMED), slots, noisy);
        let trials = study.trials.into_iter().map(|it| (it.last_epoch(), it.end, it.config));
        (trials.collect::<Vec<_>>(), replayed.idle)
    });
    assert!(one.0 == eight.0 && one.0 == many.0);
    assert!(eight.1 < 0.3, "{}", eight.1);
}

#[test]
fn the_forecast_shows_what_a_lag_costs() {
    let mut spec = spec(200, Inputs::Named { lag: 3 });
    spec.search.policy = PolicyKind::None;
    let forecast = IdleForecast::of(&spec, 16).unwrap();
    assert!((0.75..0.85).contains(&forecast.deterministic), "{forecast:?}");
    assert!(forecast.in_arrival_order < 0.1, "{forecast:?}");
    spec.search.sampler = SamplerKind::Random;
    assert_eq!(IdleForecast::of(&spec, 16), None);
}
