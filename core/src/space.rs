//! The search space: a domain for each searched parameter, the conditions under which parameters
//! are active, and constraints across them. Maps points of the unit cube to configurations;
//! samplers choose the points.

mod domain;
mod dynamic;

pub use domain::{CHOICES_MAX, Domain, DomainError, POINTS_MAX, Scale};

use crate::constraint::Constraint;
use crate::value::{Config, Value};
use minicbor::{Decode, Encode};
use std::collections::BTreeMap;

/// The search space of a study. Parameters are ordered by name, never by declaration.
#[derive(Debug, Clone, PartialEq, Default, Encode, Decode)]
pub struct Space {
    /// The searched parameters.
    #[n(0)]
    pub domains: BTreeMap<String, Domain>,
    /// The conditions of conditional parameters. A parameter is active if all of its conditions
    /// hold.
    #[n(1)]
    pub conditions: BTreeMap<String, Vec<Condition>>,
    /// The constraints that every configuration must satisfy.
    #[n(2)]
    pub constraints: Vec<Constraint>,
}

/// Holds if another parameter is active and has one of these values.
#[derive(Debug, Clone, PartialEq, Encode, Decode)]
pub struct Condition {
    /// The parent parameter.
    #[n(0)]
    pub parameter: String,
    #[n(1)]
    pub values: Vec<Value>,
}

/// A point in the unit cube: for each parameter in name order, a number from 0 to 1, or NaN if it
/// is inactive.
pub type Point = Vec<f64>;

impl Space {
    /// Whether there is nothing to search.
    pub fn is_empty(&self) -> bool {
        self.domains.is_empty()
    }

    /// The number of parameters.
    pub fn len(&self) -> usize {
        self.domains.len()
    }

    /// The configuration at a point of the unit cube, one coordinate for each parameter by name.
    /// Parameters whose conditions do not hold are left out.
    pub fn at(&self, mut unit: impl FnMut(usize, &str) -> f64) -> Config {
        let entry = |(index, (name, domain)): (usize, (&String, &Domain))| {
            (name.clone(), domain.at(unit(index, name)))
        };
        let mut config: Config = self.domains.iter().enumerate().map(entry).collect();
        self.remove_inactive(&mut config);
        config
    }

    /// The configuration at a point. The coordinates of inactive parameters are ignored.
    pub fn config_at(&self, point: &[f64]) -> Config {
        self.at(|index, _| if point[index].is_nan() { 0.5 } else { point[index] })
    }

    /// A configuration's point. Missing, out-of-range and inactive parameters are NaN.
    pub fn point_of(&self, config: &Config) -> Point {
        let coordinate = |(name, domain): (&String, &Domain)| {
            let value = config.get(name).filter(|_| self.is_active(name, config));
            value.and_then(|value| domain.unit_of(value)).unwrap_or(f64::NAN)
        };
        self.domains.iter().map(coordinate).collect()
    }

    /// Whether a configuration, complete with the study's fixed settings, satisfies all constraints.
    pub fn permits(&self, config: &Config) -> bool {
        self.constraints.iter().all(|constraint| constraint.permits(config))
    }

    /// Removes the inactive parameters.
    pub fn remove_inactive(&self, config: &mut Config) {
        let absent = self.conditions.keys().filter(|name| !self.is_active(name, config));
        let absent: Vec<&String> = absent.collect();
        for name in absent {
            drop(config.remove(name));
        }
    }

    /// Whether a parameter's conditions hold, and those of its parents. Conditions must be acyclic,
    /// see [`Space::find_invalid_condition`].
    fn is_active(&self, name: &str, config: &Config) -> bool {
        self.conditions.get(name).into_iter().flatten().all(|condition| {
            let value = config.get(&condition.parameter);
            value.is_some_and(|value| condition.values.contains(value))
                && self.is_active(&condition.parameter, config)
        })
    }

    /// The number of points of the full grid, `None` if some domain has no grid. Conditions and
    /// constraints leave fewer.
    pub fn grid_len(&self) -> Option<u64> {
        let each = |product: u64, domain: &Domain| Some(product.saturating_mul(domain.grid_len()?));
        self.domains.values().try_fold(1u64, each)
    }

    /// A parameter whose conditions are cyclic, or refer to a parameter that is not searched.
    pub fn find_invalid_condition(&self) -> Option<&str> {
        let is_invalid = |name: &&String| {
            let mut reached = vec![name.as_str()];
            let mut at = 0;
            while let Some(next) = reached.get(at) {
                for condition in self.conditions.get(*next).into_iter().flatten() {
                    let parent = condition.parameter.as_str();
                    if parent == name.as_str() || !self.domains.contains_key(parent) {
                        return true;
                    }
                    if !reached.contains(&parent) {
                        reached.push(parent);
                    }
                }
                at += 1;
            }
            false
        };
        self.conditions.keys().find(is_invalid).map(String::as_str)
    }
}

impl FromIterator<(String, Domain)> for Space {
    fn from_iter<T: IntoIterator<Item = (String, Domain)>>(domains: T) -> Self {
        Self { domains: domains.into_iter().collect(), ..Self::default() }
    }
}

impl<const N: usize> From<[(&str, Domain); N]> for Space {
    fn from(domains: [(&str, Domain); N]) -> Self {
        domains.into_iter().map(|(name, domain)| (name.to_owned(), domain)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn branches() -> Space {
        let words =
            |words: &[&str]| Domain::Choice(words.iter().map(|word| (*word).into()).collect());
        let depth = Domain::Int { low: 1, high: 4, scale: Scale::Linear, points: None };
        let mut space = Space::from([
            ("family", words(&["cnn", "mlp"])),
            ("pooling", words(&["max", "mean"])),
            ("window", depth.clone()),
            ("depth", depth),
        ]);
        let when = |parameter: &str, value: &str| {
            vec![Condition { parameter: parameter.to_owned(), values: vec![value.into()] }]
        };
        space.conditions.insert("pooling".to_owned(), when("family", "cnn"));
        space.conditions.insert("window".to_owned(), when("pooling", "max"));
        space
    }

    #[test]
    fn parameters_are_active_only_if_their_conditions_hold() {
        let names = |point: &[f64]| {
            let config = branches().config_at(point);
            config.into_keys().collect::<Vec<String>>().join(" ")
        };
        // depth, family, pooling, window
        assert_eq!(names(&[0.0, 0.0, 0.0, 0.0]), "depth family pooling window");
        assert_eq!(names(&[0.0, 0.0, 0.9, 0.0]), "depth family pooling");
        assert_eq!(names(&[0.0, 0.9, 0.0, 0.0]), "depth family");
    }

    #[test]
    fn a_configuration_round_trips_through_its_point() {
        let space = branches();
        for at in 0..64 {
            let point: Point = (0..4).map(|axis| f64::from(at >> axis & 1) * 0.9).collect();
            let config = space.config_at(&point);
            assert_eq!(space.config_at(&space.point_of(&config)), config);
        }
    }

    #[test]
    fn cyclic_conditions_are_found() {
        let mut space = branches();
        assert_eq!(space.find_invalid_condition(), None);
        let values = vec![Value::Int(1)];
        let condition = Condition { parameter: "window".to_owned(), values };
        space.conditions.insert("family".to_owned(), vec![condition]);
        assert_eq!(space.find_invalid_condition(), Some("family"));
    }
}
