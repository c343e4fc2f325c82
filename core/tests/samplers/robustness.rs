//! Robustness tests of the GP and CMA-ES samplers.

use wallaby_core::constraint::Constraint;
use wallaby_core::models::Models;
use wallaby_core::random::Random as Rng;
use wallaby_core::search::*;
use wallaby_core::space::{Condition, Domain, Scale, Space};
use wallaby_core::spec::SamplerKind;
use wallaby_core::value::{Config, Value};

const KINDS: [SamplerKind; 2] = [SamplerKind::Gp, SamplerKind::CmaEs];

/// A search whose results the test supplies.
struct Search {
    space: Space,
    history: History,
    kind: SamplerKind,
}

impl Search {
    fn new(kind: SamplerKind, space: Space) -> Self {
        Self { space, history: History::new(), kind }
    }

    fn propose(&self) -> Config {
        let ask = Ask {
            space: &self.space,
            models: &Models::default(),
            history: &self.history,
            seed: 5,
            trial: self.history.len() as u32,
            planned: 100,
        };
        sampler(self.kind).propose(&ask).expect("a configuration")
    }

    /// Runs this many trials sequentially.
    fn run(mut self, trials: usize, mut outcome: impl FnMut(&Config) -> TrialOutcome) -> Self {
        for _ in 0..trials {
            let config = self.propose();
            let outcome = outcome(&config);
            self.history.push(&self.space, &config, outcome);
        }
        self
    }

    fn best_cost(&self) -> f64 {
        let values = self.history.measured().map(|(_, measured)| measured.values[0]);
        values.fold(f64::INFINITY, f64::min)
    }
}

fn unit() -> Domain {
    Domain::Float { low: 0.0, high: 1.0, scale: Scale::Linear, points: None }
}

fn cube(dimensions: usize) -> Space {
    (0..dimensions).map(|at| (format!("x{at:03}"), unit())).collect()
}

fn number(config: &Config, name: &str) -> f64 {
    config[name].as_f64().unwrap()
}

/// Every kind of domain, a conditional parameter, and a constraint.
fn mixed_space() -> Space {
    let text = |categories: &[&str]| categories.iter().map(|word| Value::from(*word)).collect();
    let mut space = Space::from([
        ("rate", Domain::Float { low: 1e-4, high: 1.0, scale: Scale::Log, points: None }),
        ("depth", Domain::Int { low: 1, high: 9, scale: Scale::Linear, points: None }),
        ("width", Domain::Int { low: 1, high: 900, scale: Scale::Log, points: None }),
        ("batch", Domain::Ordered(vec![Value::Int(16), Value::Int(32), Value::Int(64)])),
        ("kind", Domain::Choice(text(&["adam", "sgd", "adagrad"]))),
        ("momentum", unit()),
    ]);
    let condition = Condition { parameter: "kind".to_owned(), values: text(&["sgd"]) };
    space.conditions.insert("momentum".to_owned(), vec![condition]);
    space.constraints.push(Constraint::parse("depth * batch <= 256").unwrap());
    space
}

/// A random outcome, including extreme values.
fn anything(rng: &mut Rng, objectives: usize) -> TrialOutcome {
    let special = [f64::INFINITY, f64::NEG_INFINITY, f64::MAX, f64::MIN, 0.0, 1.0, 1.0, 1e-300];
    match rng.from(0..=9) {
        0 => TrialOutcome::Pending,
        1 => TrialOutcome::Failed,
        odd => {
            let mut value = || if odd < 5 { rng.pick(&special) } else { rng.normal() };
            let values = (0..objectives).map(|_| value()).collect();
            let violation = rng.pick(&[0.0, 0.0, 0.5, f64::INFINITY]);
            let epochs = rng.pick(&[0, 1, 3, 9]);
            TrialOutcome::Measured(Measurement { values, violation, epochs })
        }
    }
}

#[test]
fn proposals_are_valid_after_any_history() {
    for kind in KINDS {
        for seed in 0..6 {
            let mut rng = Rng::new(seed);
            let objectives = 1 + seed as usize % 3;
            let search = Search::new(kind, mixed_space());
            let search = search.run(35, |_| anything(&mut rng, objectives));
            let config = search.propose();
            assert_eq!(config, search.propose(), "{kind:?} is a function of what it is asked");
            assert!(search.space.permits(&config), "{kind:?}: {config:?}");
            assert_eq!(config.contains_key("momentum"), config["kind"] == "sgd".into());
            let point = search.space.point_of(&config);
            let active = point.iter().filter(|at| !at.is_nan()).count();
            assert_eq!(active, config.len(), "all in their domains");
        }
    }
}

#[test]
fn constant_outcomes_keep_the_search_spread_out() {
    let measured = |value| TrialOutcome::Measured(Measurement::of(value));
    let broken = TrialOutcome::Measured(Measurement { violation: 1.0, ..Measurement::of(2.0) });
    let ends = [
        TrialOutcome::Pending,
        TrialOutcome::Failed,
        measured(3.0),
        measured(f64::INFINITY),
        broken,
    ];
    for kind in KINDS {
        for end in &ends {
            let search = Search::new(kind, cube(2)).run(40, |_| end.clone());
            let mut low = 0;
            let mut high = 0;
            for (point, _) in search.history.all() {
                low += usize::from(point[0] < 0.5);
                high += usize::from(point[0] >= 0.5);
            }
            assert!(low >= 5 && high >= 5, "{kind:?} after {end:?}: {low} and {high}");
        }
    }
}

#[test]
fn adaptive_samplers_beat_random_search() {
    let bowl = |config: &Config| {
        let square = |(_, value): (&String, &Value)| (value.as_f64().unwrap() - 0.7).powi(2);
        TrialOutcome::Measured(Measurement::of(config.iter().map(square).sum()))
    };
    let found = |kind, trials| Search::new(kind, cube(4)).run(trials, bowl).best_cost();
    let drawn = found(SamplerKind::Random, 60);
    assert!(found(SamplerKind::Gp, 30) < 0.01 * drawn);
    assert!(found(SamplerKind::CmaEs, 200) < 0.1 * drawn);
}

#[test]
fn no_configuration_comes_twice_while_there_are_others() {
    let kind = Domain::Choice(["a", "b", "c", "d"].map(Value::from).into());
    let size = Domain::Int { low: 1, high: 6, scale: Scale::Linear, points: None };
    for sampler in KINDS {
        let search =
            Search::new(sampler, Space::from([("kind", kind.clone()), ("size", size.clone())]));
        let search = search
            .run(26, |config| TrialOutcome::Measured(Measurement::of(number(config, "size"))));
        let points = search.history.all().map(|(point, _)| format!("{point:?}"));
        let different: std::collections::BTreeSet<String> = points.collect();
        assert_eq!(different.len(), 24, "{sampler:?}");
    }
}

#[test]
fn a_space_of_one_point_or_of_none_has_proposals() {
    for kind in KINDS {
        for space in [Space::default(), Space::from([("a", Domain::Choice(vec![Value::Int(1)]))])] {
            let len = space.len();
            let search = Search::new(kind, space);
            let search = search.run(15, |_| TrialOutcome::Measured(Measurement::of(1.0)));
            assert_eq!(search.propose().len(), len);
        }
    }
}

#[test]
fn a_hundred_parameters_are_supported() {
    for kind in KINDS {
        let search = Search::new(kind, cube(100)).run(13, |config| {
            TrialOutcome::Measured(Measurement::of(config.values().filter_map(Value::as_f64).sum()))
        });
        assert_eq!(search.propose().len(), 100);
    }
}

#[test]
fn pending_trials_are_not_proposed_again() {
    let measured = |config: &Config| {
        TrialOutcome::Measured(Measurement::of((number(config, "x000") - 0.3).abs()))
    };
    for kind in KINDS {
        let search = Search::new(kind, cube(1)).run(14, measured).run(6, |_| TrialOutcome::Pending);
        let mut in_flight: Vec<f64> =
            search.history.all().skip(14).map(|(point, _)| point[0]).collect();
        in_flight.sort_by(f64::total_cmp);
        assert!(in_flight.windows(2).all(|pair| pair[0] < pair[1]), "{kind:?}: {in_flight:?}");
    }
}

#[test]
fn failing_and_infeasible_regions_are_avoided() {
    for kind in KINDS {
        for fails in [true, false] {
            let search = Search::new(kind, cube(2)).run(60, |config| {
                let x = number(config, "x000");
                let y = number(config, "x001");
                let violation = (0.5 - x).max(0.0);
                match fails && violation > 0.0 {
                    true => TrialOutcome::Failed,
                    false => {
                        let measured = Measurement::of((x - 0.7).abs() + y);
                        TrialOutcome::Measured(Measurement { violation, ..measured })
                    }
                }
            });
            let usable = search.history.all().skip(30).filter(|(point, _)| point[0] >= 0.5).count();
            assert!(usable >= 20, "{kind:?}, fails: {fails}: {usable} of 30");
        }
    }
}

#[test]
fn the_whole_pareto_front_is_searched() {
    let search = Search::new(SamplerKind::Gp, cube(2)).run(45, |config| {
        let x = number(config, "x000");
        let y = number(config, "x001");
        let values = vec![x * x + y, (1.0 - x) * (1.0 - x) + y];
        TrialOutcome::Measured(Measurement { values, ..Measurement::of(0.0) })
    });
    let front: Vec<f64> =
        search.history.all().skip(10).filter(|(at, _)| at[1] < 0.1).map(|(at, _)| at[0]).collect();
    assert!(front.len() >= 18, "{front:?}");
    for part in [0.0, 0.25, 0.5, 0.75] {
        assert!(front.iter().any(|at| (part..=part + 0.25).contains(at)), "{part}: {front:?}");
    }
}

#[test]
fn low_fidelity_results_are_not_mistaken_for_worse_ones() {
    let mut trial = 0;
    let search = Search::new(SamplerKind::Gp, cube(1)).run(30, |config| {
        trial += 1;
        let epochs = if trial % 3 == 0 { 9 } else { 1 };
        let far = number(config, "x000") - 0.4;
        let value = far * far + 1.0 / f64::from(epochs);
        TrialOutcome::Measured(Measurement { epochs, ..Measurement::of(value) })
    });
    let near = search.history.all().skip(10).filter(|(at, _)| (at[0] - 0.4).abs() < 0.15).count();
    assert!(near >= 8, "{near} of 20");
}
