//! Search spaces that the objective defines as it runs. The space is inferred from what trials have
//! asked for, and a proposal is only a hint: the objective's own range takes precedence.

use super::{Condition, Domain, Scale, Space};
use crate::program::Suggestion;
use crate::value::{Config, Value};
use std::collections::BTreeMap;

/// A parameter with more values than this is not treated as a parent of conditions.
const BRANCHES_MAX: u64 = 32;

impl Space {
    /// Widens the space so that it has what a trial has asked for.
    pub(crate) fn include(&mut self, name: &str, suggestion: &Suggestion) {
        self.widen(name, &suggestion.domain);
    }

    /// Adds a parameter, or widens its domain so that it covers `other` too.
    pub(crate) fn widen(&mut self, name: &str, other: &Domain) {
        match self.domains.get_mut(name) {
            Some(domain) => domain.widen(other),
            None => drop(self.domains.insert(name.to_owned(), other.clone())),
        }
    }

    /// Makes a parameter conditional where a discrete one decides whether these trials have it.
    pub(crate) fn infer_conditions(&mut self, trials: &[&Config]) {
        let is_branch =
            |domain: &Domain| domain.values_len().is_some_and(|len| len <= BRANCHES_MAX);
        let branches = self.domains.iter().filter(|(_, domain)| is_branch(domain));
        let branches: Vec<(&String, Vec<Value>)> =
            branches.filter_map(|(name, domain)| Some((name, domain.grid().ok()?))).collect();
        let mut conditions = BTreeMap::new();
        for name in self.domains.keys() {
            let (with, without): (Vec<&Config>, Vec<&Config>) =
                trials.iter().partition(|config| config.contains_key(name));
            let explained = branches.iter().filter_map(|(parent, values)| {
                let excludes =
                    |value| without.iter().any(|config| config.get(*parent) == Some(value));
                let allowed: Vec<Value> =
                    values.iter().filter(|value| !excludes(value)).cloned().collect();
                let is_allowed = |config: &&Config| {
                    config.get(*parent).is_some_and(|value| allowed.contains(value))
                };
                // A parent is in more trials than its child, so there is no cycle.
                let decides = allowed.len() < values.len() && with.iter().all(is_allowed);
                decides.then(|| {
                    (values.len(), Condition { parameter: (*parent).clone(), values: allowed })
                })
            });
            if let Some((_, condition)) = explained.min_by_key(|candidate| candidate.0)
                && !with.is_empty()
            {
                conditions.insert(name.clone(), vec![condition]);
            }
        }
        self.conditions = conditions;
    }
}

impl Domain {
    /// The value of this domain that is nearest to `proposed`; `None` if that is out of its range.
    pub fn nearest(&self, proposed: &Value) -> Option<Value> {
        let (low, high, scale) = match self {
            Domain::Choice(values) | Domain::Ordered(values) => {
                let equal = || self.unit_of(proposed).map(|unit| self.at(unit));
                return values.iter().find(|value| *value == proposed).cloned().or_else(equal);
            }
            _ => self.range()?,
        };
        let number = proposed.as_f64().filter(|number| (low..=high).contains(number))?;
        Some(match (self, scale) {
            (_, Scale::Step(step)) => {
                self.at((libm::round((number - low) / step) + 0.5) / self.values_len()? as f64)
            }
            (Domain::Int { low, high, .. }, _) => Value::Int(
                proposed.as_i64().unwrap_or(libm::round(number) as i64).clamp(*low, *high),
            ),
            _ => Value::Float(number),
        })
    }

    /// A range of one number is kept as a choice.
    fn range(&self) -> Option<(f64, f64, Scale)> {
        match self {
            Domain::Int { low, high, scale, .. } => Some((*low as f64, *high as f64, *scale)),
            Domain::Float { low, high, scale, .. } => Some((*low, *high, *scale)),
            Domain::Choice(values) if values.len() == 1 => {
                values[0].as_f64().map(|only| (only, only, Scale::Linear))
            }
            _ => None,
        }
    }

    fn widen(&mut self, other: &Self) {
        let wider = match (&*self, other, self.range().zip(other.range())) {
            _ if self == other => return,
            (Self::Choice(a) | Self::Ordered(a), Self::Choice(b) | Self::Ordered(b), _) => {
                Self::Choice(
                    a.iter().chain(b.iter().filter(|value| !a.contains(value))).cloned().collect(),
                )
            }
            (_, _, Some((a, b))) => {
                let low = a.0.min(b.0);
                let high = a.1.max(b.1);
                let is_log = low > 0.0 && (a.2 == Scale::Log || b.2 == Scale::Log);
                let scale = match (a.2, b.2) {
                    (Scale::Step(_), _) if (a.0, a.2) == (b.0, b.2) => a.2,
                    _ if is_log => Scale::Log,
                    _ => Scale::Linear,
                };
                match matches!((&*self, other), (Self::Float { .. }, _) | (_, Self::Float { .. })) {
                    true => Self::Float { low, high, scale, points: None },
                    false => Self::Int { low: low as i64, high: high as i64, scale, points: None },
                }
            }
            // Several single numbers, then a range: `suggest_int("b", a, 10)` with `a` at 10.
            (Self::Choice(_), Self::Int { .. } | Self::Float { .. }, None) => other.clone(),
            _ => return,
        };
        if wider.check().is_ok() {
            *self = wider;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn int(low: i64, high: i64, scale: Scale) -> Domain {
        Domain::Int { low, high, scale, points: None }
    }

    fn float(low: f64, high: f64, scale: Scale) -> Domain {
        Domain::Float { low, high, scale, points: None }
    }

    #[test]
    fn a_proposal_becomes_the_nearest_value_in_the_requested_range() {
        let words = Domain::Choice(vec![1.0.into(), 1.into(), "a".into()]);
        for (domain, proposed, nearest) in [
            (int(0, 10, Scale::Linear), Value::Int(60), None),
            (int(0, 10, Scale::Linear), 3.6.into(), Some(4.into())),
            (int(1, 10, Scale::Step(4.0)), 10.into(), Some(9.into())),
            (float(0.0, 1.0, Scale::Step(0.1)), 0.33.into(), Some(0.3.into())),
            (float(1e-3, 1.0, Scale::Log), 1.into(), Some(1.0.into())),
            (float(0.0, 1.0, Scale::Linear), "a".into(), None),
            (words.clone(), 1.into(), Some(1.into())),
            (words, "b".into(), None),
        ] {
            assert_eq!(domain.nearest(&proposed), nearest, "{proposed} in {domain:?}");
        }
    }

    #[test]
    fn a_name_with_several_ranges_gets_their_hull() {
        let only = Domain::Choice(vec![0.into()]);
        for (mut first, second, hull) in [
            (int(0, 3, Scale::Linear), int(2, 9, Scale::Linear), int(0, 9, Scale::Linear)),
            (only, int(1, 9, Scale::Log), int(0, 9, Scale::Linear)),
            (float(0.1, 1.0, Scale::Log), int(1, 2, Scale::Linear), float(0.1, 2.0, Scale::Log)),
            (int(0, 4, Scale::Step(2.0)), int(1, 5, Scale::Step(2.0)), int(0, 5, Scale::Linear)),
        ] {
            first.widen(&second);
            assert_eq!(first, hull);
        }
    }

    #[test]
    fn branches_and_loops_become_conditions() {
        let rate = float(0.0, 1.0, Scale::Linear);
        let mut space = Space::from([
            ("layers", int(1, 3, Scale::Linear)),
            ("rate", rate.clone()),
            ("width_2", rate),
        ]);
        let trial = |layers: i64| -> Config {
            let second = (layers > 1).then_some(("width_2", 0.5.into()));
            let all = [("layers", layers.into()), ("rate", 0.5.into())].into_iter().chain(second);
            all.map(|(name, value)| (name.to_owned(), value)).collect()
        };
        space.infer_conditions(&[&trial(1), &trial(2)]);
        let deep = Condition { parameter: "layers".to_owned(), values: vec![2.into(), 3.into()] };
        assert_eq!(space.conditions, [("width_2".to_owned(), vec![deep])].into());
    }
}
