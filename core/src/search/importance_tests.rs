use super::*;
use crate::search::AskAndTell;
use crate::space::{Condition, Domain, Scale};
use crate::spec::{Direction, SamplerKind};
use crate::value::Value;

fn float() -> Domain {
    Domain::Float { low: 0.0, high: 1.0, scale: Scale::Linear, points: None }
}

fn categories(count: i64) -> Domain {
    Domain::Choice((0..count).map(|at| Value::Text(format!("word {at}"))).collect())
}

fn floats() -> Space {
    ["a", "b", "c", "d"].map(|name| (name.to_owned(), float())).into_iter().collect()
}

/// The points that a sampler chooses, with their costs.
fn searched(
    space: &Space,
    sampler: SamplerKind,
    (count, seed): (usize, u64),
    mut cost: impl FnMut(&[f64]) -> f64,
) -> Vec<(Point, f64)> {
    let mut search = AskAndTell::new(space.clone(), sampler, &[Direction::Minimize], seed);
    let mut evaluate = |_| {
        let (trial, config) = search.ask().unwrap();
        let point = space.point_of(&config);
        let cost = cost(&point);
        search.tell(trial, &[cost]).unwrap();
        (point, cost)
    };
    (0..count).map(&mut evaluate).collect()
}

fn assert_shares(space: &Space, results: &[(Point, f64)], expected: &[f64]) {
    let found = importance(space, results).unwrap();
    let total: f64 = expected.iter().sum();
    let is_close = |(found, expected): (&f64, &f64)| (found - expected / total).abs() < 0.04;
    assert!(found.iter().zip(expected).all(is_close), "{found:?}");
    assert!((found.iter().sum::<f64>() - 1.0).abs() < 1e-9);
}

fn centred(coordinate: f64) -> f64 {
    2.0 * coordinate - 1.0
}

#[test]
fn the_shares_of_the_variance_are_found_after_any_sampler() {
    let bowl = |point: &[f64]| {
        [10.0, 3.0, 1.0].iter().zip(point).map(|(weight, x)| weight * centred(*x).powi(2)).sum()
    };
    for (sampler, trials) in [
        (SamplerKind::Gp, 60),
        (SamplerKind::Tpe, 60),
        (SamplerKind::Random, 60),
        (SamplerKind::Random, 5000),
    ] {
        let results = searched(&floats(), sampler, (trials, 1), bowl);
        assert_shares(&floats(), &results, &[100.0, 9.0, 1.0, 0.0]);
    }
}

#[test]
fn a_cluster_of_trials_at_a_kink_does_not_distort_the_shares() {
    // The variances are 0.1575 for a, and 0.0316 for b.
    let cost =
        |point: &[f64]| 1.0 / (1.0 + libm::exp(12.0 * (0.6 - point[0]))) + (point[1] - 0.35).abs();
    let results = searched(&floats(), SamplerKind::Gp, (60, 4), cost);
    let found = importance(&floats(), &results).unwrap();
    assert!((found[0] - 0.833).abs() < 0.1 && found[3] < 0.05, "{found:?}");
}

#[test]
fn an_interaction_is_split_between_its_parameters() {
    // The variances are 1/9 for the product, and 1/12 for c.
    let cost = |point: &[f64]| centred(point[0]) * centred(point[1]) + point[2];
    let results = searched(&floats(), SamplerKind::Gp, (60, 2), cost);
    assert_shares(&floats(), &results, &[1.0 / 18.0, 1.0 / 18.0, 1.0 / 12.0, 0.0]);
}

#[test]
fn a_conditional_parameter_counts_where_it_is_active() {
    let mut space = Space::from([("a", categories(2)), ("b", float()), ("c", float())]);
    let parent = Condition { parameter: "a".to_owned(), values: vec!["word 0".into()] };
    space.conditions.insert("b".to_owned(), vec![parent]);
    // Half of the variance is b's own, and half its interaction with a.
    let cost = |point: &[f64]| if point[1].is_nan() { 0.0 } else { centred(point[1]) };
    assert_shares(&space, &searched(&space, SamplerKind::Tpe, (60, 3), cost), &[1.0, 3.0, 0.0]);
}

#[test]
fn noise_widens_the_standard_errors() {
    let error_with = |noise: f64| {
        let mut rng = Random::new(5);
        let cost = |point: &[f64]| 2.0 * point[0] + point[1] + noise * rng.normal();
        let results = searched(&floats(), SamplerKind::Random, (40, 4), cost);
        shares(&floats(), &results).unwrap()[0].standard_error
    };
    assert!(error_with(0.0) < 0.01 && error_with(0.4) > 0.03);
}

#[test]
fn uninformative_results_say_why_they_give_no_importance() {
    let reason = |count, cost: fn(&[f64]) -> f64| {
        shares(&floats(), &searched(&floats(), SamplerKind::Random, (count, 1), cost)).unwrap_err()
    };
    assert_eq!(reason(11, |point| point[0]), Undetermined::TooFewResults { found: 11, needed: 12 });
    assert_eq!(reason(50, |_| f64::NAN), Undetermined::TooFewResults { found: 0, needed: 12 });
    assert_eq!(reason(50, |_| 1.0), Undetermined::Unexplained);
    assert_eq!(reason(50, |_| f64::INFINITY), Undetermined::Unexplained);
    let constant = Space::from([("a", categories(1))]);
    assert_eq!(shares(&constant, &vec![(vec![0.5], 1.0); 20]), Err(Undetermined::NoParameters));
}

#[test]
fn pure_noise_is_rarely_explained() {
    let is_explained = |seed: &u64| {
        let mut rng = Random::new(seed + 100);
        let results = searched(&floats(), SamplerKind::Tpe, (40, *seed), |_| rng.normal());
        importance(&floats(), &results).is_some()
    };
    assert!((0..20).filter(is_explained).count() <= 2);
}

#[test]
fn infinite_and_huge_costs_are_results() {
    for cost in [f64::INFINITY, f64::MAX] {
        let cost = |point: &[f64]| if point[0] > 0.5 { -f64::MAX } else { cost };
        let results = searched(&floats(), SamplerKind::Random, (200, 2), cost);
        assert!(importance(&floats(), &results).unwrap()[0] > 0.8);
    }
}
