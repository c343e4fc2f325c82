use super::*;
use crate::random::Random;
use crate::search::AskAndTell;
use crate::space::Scale;
use crate::spec::{Direction, SamplerKind};
use crate::value::Value;

fn float() -> Domain {
    Domain::Float { low: 0.0, high: 1.0, scale: Scale::Linear, points: None }
}

fn categories(count: i64) -> Domain {
    Domain::Choice((0..count).map(|at| Value::Text(format!("word {at}"))).collect())
}

/// Two continuous ranges, a categorical and a small integer range.
fn mixed() -> Space {
    let few = Domain::Int { low: 1, high: 5, scale: Scale::Linear, points: None };
    Space::from([("a", float()), ("b", float()), ("c", categories(3)), ("d", few)])
}

/// Random points of a space, with their costs.
fn drawn(
    space: &Space,
    count: usize,
    seed: u64,
    cost: impl Fn(&[f64]) -> f64,
) -> Vec<(Point, f64)> {
    let mut rng = Random::new(seed);
    let points = (0..count).map(|_| space.point_of(&space.at(|_, _| rng.uniform())));
    points.map(|point| (point.clone(), cost(&point))).collect()
}

fn argmax(shares: &[f64]) -> usize {
    (0..shares.len()).max_by(|a, b| shares[*a].total_cmp(&shares[*b])).unwrap()
}

#[test]
fn the_only_parameter_that_matters_matters_most() {
    for parameter in 0..4 {
        for (count, least) in [(30, 0.5), (100, 0.8), (1000, 0.95)] {
            let results = drawn(&mixed(), count, 3, |point| (point[parameter] - 0.8).abs());
            let shares = importance(&mixed(), &results).unwrap();
            assert!(shares[parameter] > least, "{parameter} of {count}: {shares:?}");
            assert!((shares.iter().sum::<f64>() - 1.0).abs() < 1e-9);
        }
    }
}

#[test]
fn a_stronger_effect_has_the_larger_share() {
    let cost = |point: &[f64]| (point[0] - 0.5).powi(2) + 0.3 * (point[1] - 0.5).powi(2);
    let shares = importance(&mixed(), &drawn(&mixed(), 1000, 5, cost)).unwrap();
    assert!(
        shares[0] > 2.0 * shares[1] && shares[1] > 5.0 * shares[2].max(shares[3]),
        "{shares:?}"
    );
}

#[test]
fn importance_is_found_in_the_trials_of_an_adaptive_sampler() {
    let mut sums = [0.0; 4];
    for seed in 0..8 {
        let mut search = AskAndTell::new(mixed(), SamplerKind::Tpe, &[Direction::Minimize], seed);
        let mut results = Vec::new();
        while results.len() < 200 {
            let (trial, config) = search.ask().unwrap();
            let point = mixed().point_of(&config);
            let cost = (point[1] - 0.3).abs();
            search.tell(trial, &[cost]).unwrap();
            results.push((point, cost));
        }
        let shares = importance(&mixed(), &results).unwrap();
        for (sum, share) in sums.iter_mut().zip(shares) {
            *sum += share;
        }
    }
    // What else good trials have in common is different each time.
    assert_eq!(argmax(&sums), 1, "{sums:?}");
}

#[test]
fn parameter_names_and_order_do_not_matter() {
    let results = drawn(&mixed(), 60, 7, |point| point[0] + 0.2 * point[2]);
    let shares = importance(&mixed(), &results).unwrap();
    let mut domains: Vec<Domain> = mixed().domains.into_values().collect();
    domains.reverse();
    let names = ["k", "l", "m", "n"].map(str::to_owned);
    let renamed: Space = names.into_iter().zip(domains).collect();
    let turned = results.into_iter().map(|(mut point, cost)| {
        point.reverse();
        (point, cost)
    });
    let mut again = importance(&renamed, &turned.collect::<Vec<_>>()).unwrap();
    again.reverse();
    for (share, again) in shares.iter().zip(&again) {
        assert!((share - again).abs() < 1e-12, "{shares:?} {again}");
    }
}

#[test]
fn uninformative_results_give_no_importance() {
    let costs =
        |count, cost: fn(&[f64]) -> f64| importance(&mixed(), &drawn(&mixed(), count, 1, cost));
    assert_eq!(costs(0, |point| point[0]), None);
    assert_eq!(costs(RESULTS_MIN - 1, |point| point[0]), None);
    assert_eq!(costs(100, |_| 1.0), None, "all are equal");
    assert_eq!(costs(100, |_| f64::INFINITY), None);
    assert_eq!(costs(100, |_| f64::NAN), None);
    assert_eq!(importance(&Space::default(), &vec![(Vec::new(), 1.0); 20]), None);
    assert_eq!(
        importance(&Space::from([("a", categories(1))]), &one_value()),
        None,
        "only one value"
    );
}

fn one_value() -> Vec<(Point, f64)> {
    (0..20).map(|at| (vec![0.5], f64::from(at))).collect()
}

#[test]
fn ties_and_infinite_costs_are_results() {
    // Nine in ten have failed alike.
    let results = drawn(&mixed(), 300, 2, |point| if point[0] > 0.9 { 0.1 } else { f64::INFINITY });
    assert!(importance(&mixed(), &results).unwrap()[0] > 0.9);
    let results = drawn(&mixed(), 300, 2, |point| if point[0] > 0.1 { 0.1 } else { f64::INFINITY });
    assert!(importance(&mixed(), &results).unwrap()[0] > 0.9);
}

#[test]
fn a_conditional_parameter_is_judged_where_it_is_active() {
    let with_inactive = |mut point: Point, cost: f64| {
        if point[0] < 0.5 {
            point[1] = f64::NAN;
        }
        (point, cost)
    };
    let of = |cost: fn(&[f64]) -> f64| {
        let results = drawn(&mixed(), 500, 4, cost).into_iter();
        let results = results.map(|(point, cost)| with_inactive(point, cost)).collect::<Vec<_>>();
        importance(&mixed(), &results).unwrap()
    };
    // That the second parameter is active says nothing about its values.
    assert!(of(|point| point[0])[0] > 0.95);
    // Where it is inactive, the costs look random.
    assert!(of(|point| point[1])[1] > 0.9);
}

#[test]
fn many_categories_seem_no_more_important_than_few() {
    let space =
        Space::from([("few", categories(2)), ("many", categories(200)), ("range", float())]);
    let means = (0..40).filter_map(|seed| {
        let mut rng = Random::new(seed + 100);
        let results = drawn(&space, 100, seed, |_| 0.0).into_iter();
        importance(&space, &results.map(|(point, _)| (point, rng.uniform())).collect::<Vec<_>>())
    });
    let all: Vec<Vec<f64>> = means.collect();
    let mean = |at: usize| all.iter().map(|shares| shares[at]).sum::<f64>() / all.len() as f64;
    assert!((0..3).all(|at| mean(at) < 0.6), "{} {} {}", mean(0), mean(1), mean(2));
}
