//! The explore step of PBT and PB2: new hyperparameters for a trial that starts from a donor's
//! checkpoint. Parameters that shape the checkpoint stay fixed.

use crate::random::Random;
use crate::search::{IntervalStart, Pb2Bandit};
use crate::space::{Domain, Point, Scale, Space};
use crate::study::Study;
use crate::value::{Config, Value};
use std::collections::BTreeSet;
use std::ops::Range;

/// How often a configuration that violates a constraint is redrawn.
const DRAWS_MAX: usize = 100;
/// How many candidates PB2 scores.
const CANDIDATES: usize = 300;

/// The donor's configuration, and which of its parameters may change.
pub(super) struct Explorer<'a> {
    study: &'a Study,
    donor: &'a Config,
    /// The donor's position in the unit cube.
    point: Point,
    /// The parameters that must not change.
    frozen: BTreeSet<&'a str>,
}

impl<'a> Explorer<'a> {
    pub(super) fn of(study: &'a Study, donor: &'a Config) -> Self {
        let search = &study.creation.spec.search;
        let kept = with_conditions(&search.space, &search.shaping);
        Self { study, donor, point: search.space.point_of(donor), frozen: kept }
    }

    /// PBT: a random perturbation of the donor's configuration.
    pub(super) fn perturbed(&self, rng: &mut Random) -> Config {
        let perturb = |rng: &mut Random, index, domain: &Domain, value: &Value| {
            perturb_value(domain, value, rng).unwrap_or(self.point[index])
        };
        let drawn = (0..DRAWS_MAX).find_map(|_| self.config_at(&self.draw_point(rng, perturb)));
        drawn.unwrap_or_else(|| self.donor.clone())
    }

    /// PB2: the candidate with the best predicted improvement, given the observed `progress`.
    /// `siblings` start from the same epoch, so their configurations need not be tried again.
    pub(super) fn most_promising(
        &self,
        progress: &Pb2Bandit,
        from: IntervalStart,
        siblings: Range<u32>,
        rng: &mut Random,
    ) -> Config {
        let space = &self.study.creation.spec.search.space;
        let perturb = |rng: &mut Random, index: usize, _: &Domain, _: &Value| {
            let near = self.point[index] + 0.1 * rng.normal();
            if rng.bernoulli(0.5) { near.clamp(0.0, 1.0) } else { rng.uniform() }
        };
        let drawn = (0..CANDIDATES).filter_map(|_| self.config_at(&self.draw_point(rng, perturb)));
        let mut drawn: Vec<Config> = drawn.collect();
        let points: Vec<Point> = drawn.iter().map(|config| space.point_of(config)).collect();
        let siblings = siblings.map(|trial| &self.study.trials[trial as usize].config);
        let siblings: Vec<Point> = siblings.map(|config| space.point_of(config)).collect();
        match progress.most_promising(space, &points, from, &siblings) {
            Some(best) => drawn.swap_remove(best),
            None => self.perturbed(rng),
        }
    }

    /// A point whose mutable coordinates are drawn by `perturb`.
    fn draw_point(
        &self,
        rng: &mut Random,
        perturb: impl Fn(&mut Random, usize, &Domain, &Value) -> f64,
    ) -> Point {
        let domains = self.study.creation.spec.search.space.domains.iter().enumerate();
        let coordinate = |(index, (name, domain)): (usize, (&String, &Domain))| {
            if self.frozen.contains(name.as_str()) {
                return self.point[index];
            }
            // A parameter that is inactive in the donor may become active when others change.
            let value = self.donor.get(name).filter(|_| !self.point[index].is_nan());
            match value {
                Some(value) => perturb(rng, index, domain, value),
                None => rng.uniform(),
            }
        };
        domains.map(coordinate).collect()
    }

    /// The full configuration at a point; `None` if it violates a constraint.
    fn config_at(&self, point: &[f64]) -> Option<Config> {
        let spec = &self.study.creation.spec;
        let mut config = spec.models.complete(spec.search.space.config_at(point));
        for name in &self.frozen {
            if let Some(value) = self.donor.get(*name) {
                config.insert((*name).to_owned(), value.clone());
            }
        }
        spec.search.space.permits(&config).then_some(config)
    }
}

/// These parameters, and those that they are conditional on.
fn with_conditions<'a>(space: &'a Space, names: &'a BTreeSet<String>) -> BTreeSet<&'a str> {
    let mut all: BTreeSet<&str> = BTreeSet::new();
    let mut next: Vec<&str> = names.iter().map(String::as_str).collect();
    while let Some(name) = next.pop() {
        if all.insert(name) {
            let conditions = space.conditions.get(name).into_iter().flatten();
            next.extend(conditions.map(|condition| condition.parameter.as_str()));
        }
    }
    all
}

/// PBT's perturbation of one value, as a unit coordinate. It is resampled with probability 0.25.
/// Otherwise a real number is scaled by 0.8 or 1.2, and an ordinal moves by a tenth of its range or
/// at least one step. `None` if the value stays.
fn perturb_value(domain: &Domain, value: &Value, rng: &mut Random) -> Option<f64> {
    if rng.bernoulli(0.25) {
        return Some(rng.uniform());
    }
    let up = rng.bernoulli(0.5);
    match domain {
        Domain::Choice(_) => None,
        Domain::Float { low, high, scale: Scale::Linear | Scale::Log, .. } => {
            let scaled = value.as_f64()? * if up { 1.2 } else { 0.8 };
            domain.unit_of(&Value::Float(scaled.clamp(*low, *high)))
        }
        _ => {
            let step = domain.values_len().map_or(0.1, |values| (1.0 / values as f64).max(0.1));
            let here = domain.unit_of(value)?;
            Some(if up { here + step } else { here - step }.clamp(0.0, 1.0))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::space::Condition;
    use crate::testing::{creation, study};

    fn number(low: f64, high: f64) -> Domain {
        Domain::Float { low, high, scale: Scale::Log, points: None }
    }

    #[test]
    fn shaping_parameters_and_their_conditions_are_not_perturbed() {
        let mut creation = creation(4, 9, 1);
        let search = &mut creation.spec.search;
        search.space = Space::from([
            ("kind", Domain::Choice(vec!["deep".into(), "wide".into()])),
            ("layers", Domain::Int { low: 1, high: 9, scale: Scale::Linear, points: None }),
            ("rate", number(1e-4, 1.0)),
        ]);
        let deep = Condition { parameter: "kind".to_owned(), values: vec!["deep".into()] };
        search.space.conditions.insert("layers".to_owned(), vec![deep]);
        search.shaping = BTreeSet::from(["layers".to_owned()]);
        let study = study(creation, vec![]);
        let donor = Config::from([
            ("kind".to_owned(), "deep".into()),
            ("layers".to_owned(), Value::Int(3)),
            ("rate".to_owned(), Value::Float(0.01)),
        ]);
        let settings = Explorer::of(&study, &donor);
        let mut rng = Random::new(1);
        let mut rates = BTreeSet::new();
        for _ in 0..50 {
            let config = settings.perturbed(&mut rng);
            assert_eq!((&config["kind"], &config["layers"]), (&donor["kind"], &donor["layers"]));
            rates.insert(config["rate"].to_string());
        }
        assert!(rates.len() > 5, "{rates:?}");
    }

    #[test]
    fn real_values_are_scaled_by_twenty_percent() {
        let rate = number(1e-4, 1.0);
        let mut rng = Random::new(2);
        let near = (0..100).filter_map(|_| perturb_value(&rate, &Value::Float(0.1), &mut rng));
        let values = near.filter_map(|unit| rate.at(unit).as_f64());
        let steps =
            values.filter(|value| (value - 0.12).abs() < 1e-9 || (value - 0.08).abs() < 1e-9);
        assert!((60..90).contains(&steps.count()));
    }
}
