//! The conformance suite of adaptive samplers.

use wallaby_core::constraint::Constraint;
use wallaby_core::models::Models;
use wallaby_core::search::pareto::hypervolume;
use wallaby_core::search::*;
use wallaby_core::space::{Condition, Domain, Scale, Space};
use wallaby_core::spec::{Direction, SamplerKind};
use wallaby_core::value::{Config, Value};

const KINDS: [SamplerKind; 2] = [SamplerKind::Tpe, SamplerKind::Nsga2];

fn float() -> Domain {
    Domain::Float { low: 0.0, high: 1.0, scale: Scale::Linear, points: None }
}

fn int(low: i64, high: i64, scale: Scale) -> Domain {
    Domain::Int { low, high, scale, points: None }
}

fn square() -> Space {
    Space::from([("a", float()), ("b", float())])
}

fn number(config: &Config, name: &str) -> f64 {
    config.get(name).and_then(Value::as_f64).unwrap()
}

/// How far a configuration of the square is from (0.8, 0.3).
fn distance(config: &Config) -> f64 {
    let square = |x: f64| x * x;
    square(number(config, "a") - 0.8) + square(number(config, "b") - 0.3)
}

/// Runs a search in which `outcome` evaluates each configuration. Returns the configurations.
fn run_search(
    kind: SamplerKind,
    space: &Space,
    trials: u32,
    outcome: impl Fn(&Config) -> TrialOutcome,
) -> Vec<Config> {
    let mut history = History::new();
    let mut configs = Vec::new();
    for trial in 0..trials {
        let config = next(kind, space, &history, trial).unwrap();
        history.push(space, &config, outcome(&config));
        configs.push(config);
    }
    configs
}

fn next(kind: SamplerKind, space: &Space, history: &History, trial: u32) -> Option<Config> {
    let models = &Models::default();
    sampler(kind).propose(&Ask { space, models, history, seed: 3, trial, planned: 100 })
}

fn measured(value: f64) -> TrialOutcome {
    TrialOutcome::Measured(Measurement::of(value))
}

/// The median value of the last 30 configurations.
fn late_median(configs: &[Config], value: impl Fn(&Config) -> f64) -> f64 {
    let mut values: Vec<f64> = configs.iter().rev().take(30).map(value).collect();
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

#[test]
fn the_optimum_is_approached_in_both_directions() {
    for kind in KINDS {
        for (direction, sign) in [(Direction::Minimize, 1.0), (Direction::Maximize, -1.0)] {
            let mut search = AskAndTell::new(square(), kind, &[direction], 5);
            let mut configs = Vec::new();
            while configs.len() < 100 {
                let (trial, config) = search.ask().unwrap();
                search.tell(trial, &[sign * distance(&config)]).unwrap();
                configs.push(config);
            }
            let late = late_median(&configs, distance);
            assert!(late < 0.03, "{kind:?} {direction:?}: {late}");
        }
    }
}

#[test]
fn the_same_history_gives_the_same_configuration() {
    for kind in KINDS {
        let search = || run_search(kind, &square(), 40, |config| measured(distance(config)));
        assert_eq!(search(), search(), "{kind:?}");
    }
}

#[test]
fn pending_trials_are_not_proposed_again() {
    for kind in KINDS {
        let space = Space::from([("a", int(1, 40, Scale::Log)), ("b", int(1, 3, Scale::Linear))]);
        let mut history = History::new();
        let mut seen = Vec::new();
        for trial in 0..60 {
            let config = next(kind, &space, &history, trial).unwrap();
            // From the twentieth trial on, no result arrives.
            let outcome =
                if trial < 20 { measured(number(&config, "a")) } else { TrialOutcome::Pending };
            history.push(&space, &config, outcome);
            assert!(trial < 20 || !seen.contains(&config), "{kind:?}: {config:?} at {trial}");
            seen.push(config);
        }
    }
}

#[test]
fn a_small_space_is_exhausted_before_any_repeat() {
    for kind in KINDS {
        let categories = Domain::Choice(vec!["x".into(), "y".into(), "z".into()]);
        let space = Space::from([("a", int(1, 9, Scale::Log)), ("b", categories)]);
        let configs = run_search(kind, &space, 60, |config| measured(number(config, "a")));
        let mut learned: Vec<String> = configs[..50].iter().map(|c| format!("{c:?}")).collect();
        learned.sort();
        learned.dedup();
        assert_eq!(learned.len(), 27, "{kind:?}");
    }
}

#[test]
fn an_empty_or_single_point_space_never_runs_out() {
    for kind in KINDS {
        let point = Space::from([("a", Domain::Choice(vec![Value::Int(7)]))]);
        for space in [point, Space::default()] {
            let configs = run_search(kind, &space, 30, |_| measured(1.0));
            assert!(configs.iter().all(|config| config.len() == space.len()), "{kind:?}");
        }
    }
}

#[test]
fn parameters_are_active_only_under_their_conditions() {
    let mut space = square();
    space.domains.insert("kind".to_owned(), Domain::Choice(vec!["p".into(), "q".into()]));
    let when = Condition { parameter: "kind".to_owned(), values: vec!["p".into()] };
    space.conditions.insert("a".to_owned(), vec![when]);
    for kind in KINDS {
        let cost = |config: &Config| {
            let a = config.get("a").and_then(Value::as_f64);
            a.map_or(0.5, |a| (a - 0.8).abs()) + number(config, "b")
        };
        let configs = run_search(kind, &space, 100, |config| measured(cost(config)));
        let is_whole = |config: &Config| config.contains_key("a") == (config["kind"] == "p".into());
        assert!(configs.iter().all(is_whole), "{kind:?}");
        assert!(late_median(&configs, cost) < 0.25, "{kind:?}: {}", late_median(&configs, cost));
    }
}

#[test]
fn constraints_are_satisfied() {
    let mut space = square();
    space.constraints = vec![Constraint::parse("a + b <= 0.5").unwrap()];
    for kind in KINDS {
        let configs = run_search(kind, &space, 60, |config| measured(distance(config)));
        assert!(configs.iter().all(|config| space.permits(config)), "{kind:?}");
    }
}

#[test]
fn failing_regions_are_avoided() {
    for kind in KINDS {
        for failure in [TrialOutcome::Failed, measured(f64::INFINITY)] {
            let is_bad = |config: &Config| number(config, "a") > 0.5;
            let outcome = |config: &Config| {
                if is_bad(config) { failure.clone() } else { measured(number(config, "b")) }
            };
            let configs = run_search(kind, &square(), 100, outcome);
            let failed = configs[50..].iter().filter(|config| is_bad(config)).count();
            assert!(failed < 15, "{kind:?}: {failed} of 50");
        }
    }
}

#[test]
fn extreme_results_do_no_harm() {
    for kind in KINDS {
        for value in [0.0, f64::INFINITY, f64::NEG_INFINITY, f64::MAX, -f64::MAX] {
            let configs = run_search(kind, &square(), 40, |_| measured(value));
            assert_eq!(configs.len(), 40);
        }
        assert_eq!(run_search(kind, &square(), 40, |_| TrialOutcome::Failed).len(), 40);
        assert_eq!(run_search(kind, &square(), 40, |_| TrialOutcome::Pending).len(), 40);
    }
}

#[test]
fn limits_come_before_objectives() {
    for kind in KINDS {
        // The best values violate the limit.
        let outcome = |config: &Config| {
            let violation = (number(config, "a") - 0.4).max(0.0);
            TrialOutcome::Measured(Measurement { violation, ..Measurement::of(distance(config)) })
        };
        let configs = run_search(kind, &square(), 150, outcome);
        let kept = configs[100..].iter().filter(|config| number(config, "a") <= 0.4).count();
        assert!(kept > 25, "{kind:?}: {kept} of 50");
    }
}

#[test]
fn higher_fidelity_results_take_precedence() {
    for kind in KINDS {
        // After one epoch the ranking is reversed; only a fifth of the trials train longer.
        let mut history = History::new();
        let space = square();
        for trial in 0..200 {
            let config = sampler(SamplerKind::Sobol);
            let models = &Models::default();
            let history_none = &History::new();
            let ask =
                Ask { space: &space, models, history: history_none, seed: 1, trial, planned: 9 };
            let config = config.propose(&ask).unwrap();
            let long = trial % 5 == 0;
            let value = if long { distance(&config) } else { 1.0 - distance(&config) };
            let epochs = if long { 9 } else { 1 };
            history.push(
                &space,
                &config,
                TrialOutcome::Measured(Measurement { epochs, ..Measurement::of(value) }),
            );
        }
        let proposed: Vec<Config> =
            (200..230).map(|trial| next(kind, &space, &history, trial).unwrap()).collect();
        assert!(
            late_median(&proposed, distance) < 0.1,
            "{kind:?}: {}",
            late_median(&proposed, distance)
        );
    }
}

#[test]
fn several_objectives_are_traded_against_each_other() {
    let space: Space =
        ["a", "b", "c", "d"].map(|name| (name.to_owned(), float())).into_iter().collect();
    let costs = |config: &Config| {
        let a = number(config, "a");
        let rest = ["b", "c", "d"].map(|name| number(config, name));
        let away: f64 = rest.iter().map(|x| (x - 0.6).abs()).sum();
        vec![a + away, 1.0 - a + away]
    };
    let volume = |kind| {
        let outcome = |config: &Config| {
            TrialOutcome::Measured(Measurement { values: costs(config), violation: 0.0, epochs: 1 })
        };
        let configs = run_search(kind, &space, 150, outcome);
        hypervolume(&configs.iter().map(costs).collect::<Vec<_>>(), &[2.0, 2.0])
    };
    let random = volume(SamplerKind::Random);
    for kind in KINDS {
        assert!(volume(kind) > random + 0.3, "{kind:?}: {} and {random}", volume(kind));
    }
}

#[test]
fn a_hundred_parameters_are_supported() {
    let space: Space = (0..100).map(|at| (format!("x{at}"), float())).collect();
    let cost = |config: &Config| {
        config.values().filter_map(Value::as_f64).map(|x| (x - 0.3) * (x - 0.3)).sum::<f64>()
    };
    for kind in KINDS {
        let configs = run_search(kind, &space, 200, |config| measured(cost(config)));
        assert!(late_median(&configs, cost) < 0.8 * late_median(&configs[..30], cost), "{kind:?}");
    }
}

#[test]
fn a_gaussian_process_avoids_divergence_that_its_trend_leads_into() {
    // Two fifths of the space diverge, and the cost falls towards them.
    let diverges = |config: &Config| number(config, "a") > 0.6;
    let outcome = |config: &Config| {
        if diverges(config) { TrialOutcome::Failed } else { measured(distance(config)) }
    };
    let (failed, usable): (Vec<_>, Vec<_>) =
        run_search(SamplerKind::Gp, &square(), 50, outcome).into_iter().partition(diverges);
    assert!(failed.len() <= 10, "{} trials failed", failed.len());
    let best = usable.iter().map(distance).fold(f64::INFINITY, f64::min);
    assert!(best < 0.06, "{best}, where 0.04 is possible");
}
