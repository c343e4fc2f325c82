//! Benchmark problems for samplers: functions with a known minimum (standard ones from the
//! literature, one with mixed types, one with conditions), and tables of measured results.

use super::spread::Spread;
use super::{AskAndTell, LagRule};
use crate::space::{Condition, Domain, Scale, Space};
use crate::spec::{Direction, Inputs, SamplerKind, Search};
use crate::value::{Config, Value};
use std::f64::consts::{PI, TAU};

/// A function over a search space.
pub struct Problem {
    pub name: String,
    pub space: Space,
    /// Its global minimum.
    pub least: f64,
    /// The objective function.
    pub value: Box<dyn Fn(&Config) -> f64 + Send + Sync>,
}

impl Problem {
    /// All functions whose minimum is known.
    pub fn all() -> Vec<Self> {
        vec![branin(), hartmann6(), rosenbrock5(), ackley10(), mixed(), conditional()]
    }

    /// A tabular problem with a cost for each configuration of a discrete space. Costs are in name
    /// order of the parameters, the last one changing fastest. The objective is the normalised
    /// regret, see [`Spread::regret`].
    pub fn of_table(name: String, space: Space, costs: Vec<f64>) -> Self {
        let spread = Spread::of(costs.iter().copied());
        let lists = space.clone();
        let value = move |config: &Config| {
            let point = lists.point_of(config);
            let places = point.iter().zip(lists.domains.values());
            let index = places.fold(0, |index, (unit, domain)| {
                let len = domain.values_len().unwrap_or(1) as usize;
                index * len + (unit * len as f64) as usize
            });
            spread.regret(costs[index])
        };
        Self::new(&name, space, 0.0, value)
    }

    fn new(
        name: &str,
        space: Space,
        least: f64,
        value: impl Fn(&Config) -> f64 + Send + Sync + 'static,
    ) -> Self {
        Self { name: name.to_owned(), space, least, value: Box::new(value) }
    }

    /// The simple regret after 1, 2, … `trials` trials, with `in_flight` trials pending at a time.
    pub fn regrets(
        &self,
        sampler: SamplerKind,
        trials: usize,
        in_flight: usize,
        seed: u64,
    ) -> Vec<f64> {
        let lag = in_flight.saturating_sub(1) as u32;
        let mut search = self.search(sampler);
        search.inputs = Inputs::Named { lag };
        search.adapt(LagRule::Fixed);
        self.regrets_of(&search, trials, seed)
    }

    /// The same for a study that sets only its sampler and its number of trials.
    pub fn default_regrets(&self, sampler: SamplerKind, trials: usize, seed: u64) -> Vec<f64> {
        let mut search = self.search(sampler);
        search.inputs = Inputs::Named { lag: search.default_lag(trials as u32) };
        search.adapt(LagRule::Growing);
        self.regrets_of(&search, trials, seed)
    }

    fn search(&self, sampler: SamplerKind) -> Search {
        Search { sampler, ..Search::new(self.space.clone()) }
    }

    fn regrets_of(&self, search: &Search, trials: usize, seed: u64) -> Vec<f64> {
        let optimizer =
            AskAndTell::new(self.space.clone(), search.sampler, &[Direction::Minimize], seed);
        let mut optimizer = optimizer.planned(trials as u32).with_design_of(search);
        let mut values = Vec::new();
        let mut told = 0;
        let mut regrets = Vec::<f64>::new();
        for trial in 0..trials {
            while told < search.visible_trials(trial as u32) as usize {
                optimizer.tell(told, &values[told..=told]).expect("it was asked for");
                told += 1;
            }
            let Some((_, config)) = optimizer.ask() else { break };
            values.push((self.value)(&config));
            regrets.push(regrets.last().unwrap_or(&f64::INFINITY).min(values[trial] - self.least));
        }
        regrets
    }
}

fn float(low: f64, high: f64) -> Domain {
    Domain::Float { low, high, scale: Scale::Linear, points: None }
}

fn cube(dimensions: usize, low: f64, high: f64) -> Space {
    (0..dimensions).map(|at| (format!("x{at}"), float(low, high))).collect()
}

/// A number of the configuration; 0 if it has none of that name.
fn number(config: &Config, name: &str) -> f64 {
    config.get(name).and_then(Value::as_f64).unwrap_or_default()
}

fn numbers(config: &Config) -> Vec<f64> {
    (0..config.len()).map(|at| number(config, &format!("x{at}"))).collect()
}

fn branin() -> Problem {
    let value = |config: &Config| {
        let x = number(config, "x0");
        let y = number(config, "x1");
        let bend = y - 5.1 / (4.0 * PI * PI) * x * x + 5.0 / PI * x - 6.0;
        bend * bend + 10.0 * (1.0 - 1.0 / (8.0 * PI)) * libm::cos(x) + 10.0
    };
    let space = Space::from([("x0", float(-5.0, 10.0)), ("x1", float(0.0, 15.0))]);
    Problem::new("Branin", space, 0.397_887_357_729_738, value)
}

fn hartmann6() -> Problem {
    const HEIGHTS: [f64; 4] = [1.0, 1.2, 3.0, 3.2];
    const WIDTHS: [[f64; 6]; 4] = [
        [10.0, 3.0, 17.0, 3.5, 1.7, 8.0],
        [0.05, 10.0, 17.0, 0.1, 8.0, 14.0],
        [3.0, 3.5, 1.7, 10.0, 17.0, 8.0],
        [17.0, 8.0, 0.05, 10.0, 0.1, 14.0],
    ];
    const CENTRES: [[f64; 6]; 4] = [
        [0.1312, 0.1696, 0.5569, 0.0124, 0.8283, 0.5886],
        [0.2329, 0.4135, 0.8307, 0.3736, 0.1004, 0.9991],
        [0.2348, 0.1451, 0.3522, 0.2883, 0.3047, 0.6650],
        [0.4047, 0.8828, 0.8732, 0.5743, 0.1091, 0.0381],
    ];
    let value = |config: &Config| {
        let x = numbers(config);
        let hill = |at: usize| {
            let terms =
                (0..6).map(|i| WIDTHS[at][i] * (x[i] - CENTRES[at][i]) * (x[i] - CENTRES[at][i]));
            HEIGHTS[at] * libm::exp(-terms.sum::<f64>())
        };
        -(0..4).map(hill).sum::<f64>()
    };
    Problem::new("Hartmann 6", cube(6, 0.0, 1.0), -3.322_368_011_415_515, value)
}

fn rosenbrock5() -> Problem {
    let value = |config: &Config| {
        let x = numbers(config);
        let pairs = x.iter().zip(&x[1..]);
        pairs.map(|(a, b)| 100.0 * (b - a * a) * (b - a * a) + (1.0 - a) * (1.0 - a)).sum()
    };
    Problem::new("Rosenbrock 5", cube(5, -5.0, 10.0), 0.0, value)
}

fn ackley10() -> Problem {
    let value = |config: &Config| {
        let x = numbers(config);
        let mean = |f: fn(f64) -> f64| x.iter().map(|x| f(*x)).sum::<f64>() / x.len() as f64;
        let squares = mean(|x| x * x);
        let waves = mean(|x| libm::cos(TAU * x));
        20.0 + std::f64::consts::E - 20.0 * libm::exp(-0.2 * libm::sqrt(squares)) - libm::exp(waves)
    };
    // The minimum does not lie in the middle of the space.
    Problem::new("Ackley 10", cube(10, -10.0, 30.0), 0.0, value)
}

/// Resembles a network's hyperparameters: a log-scale rate, an integer, a category that shifts the
/// best rate, and a switch.
fn mixed() -> Problem {
    let value = |config: &Config| {
        let kind = config.get("kind").and_then(Value::as_text).unwrap_or_default();
        let (penalty, best) = match kind {
            "adam" => (0.0, -3.0),
            "sgd" => (0.1, -1.0),
            "rmsprop" => (0.2, -3.5),
            _ => (0.8, -2.0),
        };
        let rate = libm::log10(number(config, "rate")) - best;
        let layers = number(config, "layers") - 5.0;
        let gate = f64::from(u8::from(config.get("gate") != Some(&Value::Bool(true))));
        0.3 * rate * rate + 0.05 * layers * layers + penalty + 0.1 * gate
    };
    let categories = ["adam", "sgd", "rmsprop", "adagrad"];
    let space = Space::from([
        ("rate", Domain::Float { low: 1e-6, high: 1.0, scale: Scale::Log, points: None }),
        ("layers", Domain::Int { low: 1, high: 12, scale: Scale::Linear, points: None }),
        ("kind", Domain::Choice(categories.map(Value::from).into())),
        ("gate", Domain::Choice(vec![true.into(), false.into()])),
    ]);
    Problem::new("mixed", space, 0.0, value)
}

/// Two families with their own parameters. The one with the better optimum is worse on average.
fn conditional() -> Problem {
    let value = |config: &Config| {
        let square = |x: f64| x * x;
        match config.get("family").and_then(Value::as_text) {
            Some("narrow") => {
                1.0 - libm::exp(
                    -30.0 * (square(number(config, "a") - 0.7) + square(number(config, "b") - 0.2)),
                )
            }
            _ => 0.3 + 0.5 * square(number(config, "c") - 0.4),
        }
    };
    let mut space = Space::from([
        ("family", Domain::Choice(vec!["wide".into(), "narrow".into()])),
        ("a", float(0.0, 1.0)),
        ("b", float(0.0, 1.0)),
        ("c", float(0.0, 1.0)),
    ]);
    for (name, family) in [("a", "narrow"), ("b", "narrow"), ("c", "wide")] {
        let condition = Condition { parameter: "family".to_owned(), values: vec![family.into()] };
        space.conditions.insert(name.to_owned(), vec![condition]);
    }
    Problem::new("conditional", space, 0.0, value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_problem_has_its_published_minimum() {
        let minima: [&[(&str, Value)]; 6] = [
            &[("x0", PI.into()), ("x1", 2.275.into())],
            &[
                ("x0", 0.20169.into()),
                ("x1", 0.150011.into()),
                ("x2", 0.476874.into()),
                ("x3", 0.275332.into()),
                ("x4", 0.311652.into()),
                ("x5", 0.6573.into()),
            ],
            &[
                ("x0", 1.0.into()),
                ("x1", 1.0.into()),
                ("x2", 1.0.into()),
                ("x3", 1.0.into()),
                ("x4", 1.0.into()),
            ],
            &[("x0", 0.0.into())],
            &[
                ("kind", "adam".into()),
                ("rate", 1e-3.into()),
                ("layers", Value::Int(5)),
                ("gate", true.into()),
            ],
            &[("family", "narrow".into()), ("a", 0.7.into()), ("b", 0.2.into())],
        ];
        for (problem, minimum) in Problem::all().iter().zip(minima) {
            let config = minimum.iter().map(|(name, value)| ((*name).to_owned(), value.clone()));
            let value = (problem.value)(&config.collect());
            assert!((value - problem.least).abs() < 1e-4, "{}: {value}", problem.name);
        }
    }

    #[test]
    fn a_table_is_looked_up() {
        let list = |len: i64| Domain::Ordered((0..len).map(Value::Int).collect());
        let space = Space::from([("a", list(2)), ("b", list(3))]);
        let costs = vec![7.0, 5.0, 3.0, 4.0, 2.0, 6.0];
        let problem = Problem::of_table("table".to_owned(), space, costs);
        let value = |a: i64, b: i64| {
            (problem.value)(&[("a".to_owned(), a.into()), ("b".to_owned(), b.into())].into())
        };
        assert_eq!([value(1, 1), value(0, 1), value(0, 0)], [0.0, 1.0, 5.0 / 3.0]);
    }

    #[test]
    fn regrets_never_grow() {
        for problem in Problem::all() {
            let regrets = problem.regrets(SamplerKind::Random, 30, 4, 1);
            assert_eq!(regrets.len(), 30);
            assert!(regrets.is_sorted_by(|a, b| a >= b) && regrets[29] >= -1e-9, "{regrets:?}");
        }
    }
}
