//! The values that one parameter may take, and their mapping to the unit interval. Samplers see
//! only numbers from 0 to 1.

use crate::value::Value;
use minicbor::{Decode, Encode};
use thiserror::Error;

/// The most values in one choice: checking for duplicates is quadratic.
pub const CHOICES_MAX: u64 = 4096;
/// The most grid points of one parameter.
pub const POINTS_MAX: u64 = 1 << 16;

/// The values one parameter may take.
#[derive(Debug, Clone, PartialEq, Encode, Decode)]
pub enum Domain {
    /// A categorical: one of these unordered values.
    #[n(0)]
    Choice(#[n(0)] Vec<Value>),
    /// An ordinal: one of these values, in ascending order.
    #[n(1)]
    Ordered(#[n(0)] Vec<Value>),
    /// Integers from `low` to `high`, inclusive.
    #[n(2)]
    Int {
        /// Smallest value.
        #[n(0)]
        low: i64,
        /// Largest value.
        #[n(1)]
        high: i64,
        /// How they are spread.
        #[n(2)]
        scale: Scale,
        /// How many points a grid takes; all of them when absent.
        #[n(3)]
        points: Option<u32>,
    },
    /// Real numbers from `low` to `high`.
    #[n(3)]
    Float {
        /// Lower end.
        #[n(0)]
        low: f64,
        /// Upper end.
        #[n(1)]
        high: f64,
        /// How they are spread.
        #[n(2)]
        scale: Scale,
        /// How many points a grid takes; a grid over a range without steps needs it.
        #[n(3)]
        points: Option<u32>,
    },
}

/// How numbers are spread over a range.
#[derive(Debug, Clone, Copy, PartialEq, Encode, Decode)]
pub enum Scale {
    /// Evenly.
    #[n(0)]
    Linear,
    /// Log-uniformly.
    #[n(1)]
    Log,
    /// Only `low`, `low` + step, `low` + 2 steps, and so on.
    #[n(2)]
    Step(#[n(0)] f64),
}

/// What is wrong with a domain.
#[derive(Debug, Clone, PartialEq, Error)]
pub enum DomainError {
    /// A choice without values.
    #[error("has no values, expected at least one")]
    Empty,
    /// The same value twice in a choice.
    #[error("lists {0} twice, expected different values")]
    Repeated(Value),
    /// `low` not below `high`.
    #[error("has low {low} and high {high}, expected low < high")]
    UpsideDown {
        /// The lower end as given.
        low: Value,
        /// The upper end as given.
        high: Value,
    },
    /// A logarithmic range that reaches zero or below.
    #[error("has a log scale and low {0}, expected a low above 0")]
    LogOfZero(Value),
    /// A step that is not positive, or larger than the range.
    #[error("has step {0}, expected a step above 0 and no larger than the range")]
    Step(Value),
    /// An integer range with a fractional step.
    #[error("has step {0} in an integer range, expected an integer")]
    BrokenStep(Value),
    /// A bound that is not finite.
    #[error("has a bound that is not finite")]
    NotFinite,
    /// `points` is zero.
    #[error("has points = 0, expected at least 1")]
    NoPoints,
    /// A grid over a continuous range without a number of points.
    #[error("is continuous, and a grid needs `points = N` to discretise it")]
    NeedsPoints,
    /// More values than a list or a grid may have.
    #[error("has {found} values, expected at most {most}")]
    TooMany {
        /// How many there are.
        found: u64,
        /// The limit.
        most: u64,
    },
}

impl Domain {
    /// A list of values: ordinal if they are ascending numbers, else categorical.
    pub fn of(values: Vec<Value>) -> Self {
        let numbers: Option<Vec<f64>> = values.iter().map(Value::as_f64).collect();
        match numbers.filter(|numbers| numbers.len() > 1 && numbers.is_sorted_by(|a, b| a < b)) {
            Some(_) => Self::Ordered(values),
            None => Self::Choice(values),
        }
    }

    /// Checks the bounds.
    ///
    /// # Errors
    /// What is wrong; the caller adds the parameter's name.
    pub fn check(&self) -> Result<(), DomainError> {
        match self {
            Domain::Choice(values) | Domain::Ordered(values) => {
                if values.is_empty() {
                    return Err(DomainError::Empty);
                }
                // Before the quadratic check for duplicates.
                at_most(values.len() as u64, CHOICES_MAX)?;
                for (at, value) in values.iter().enumerate() {
                    if values[..at].contains(value) {
                        return Err(DomainError::Repeated(value.clone()));
                    }
                }
                Ok(())
            }
            Domain::Int { low, high, scale, points } => {
                if let Scale::Step(step) = scale
                    && step.fract() != 0.0
                {
                    return Err(DomainError::BrokenStep((*step).into()));
                }
                check_range((*low).into(), (*high).into(), low < high, *low < 1, *scale, *points)
            }
            Domain::Float { low, high, scale, points } => {
                if !low.is_finite() || !high.is_finite() || !(high - low).is_finite() {
                    return Err(DomainError::NotFinite);
                }
                check_range((*low).into(), (*high).into(), low < high, *low <= 0.0, *scale, *points)
            }
        }
    }

    /// Checks the bounds, and that the domain has a grid that is small enough to build in memory.
    ///
    /// # Errors
    /// As [`Domain::check`].
    pub fn check_for_grid(&self) -> Result<(), DomainError> {
        self.check()?;
        at_most(self.grid_len().ok_or(DomainError::NeedsPoints)?, POINTS_MAX)
    }

    /// The value at `unit`, from 0 to 1: the inverse CDF of this domain's distribution.
    pub fn at(&self, unit: f64) -> Value {
        let unit = unit.clamp(0.0, 1.0);
        match self {
            Domain::Choice(values) | Domain::Ordered(values) => {
                values[index(unit, values.len() as u64) as usize].clone()
            }
            Domain::Int { low, high, scale: Scale::Linear, .. } => {
                let width = (high.abs_diff(*low) as f64) + 1.0;
                Value::Int(low.saturating_add_unsigned((unit * width) as u64).min(*high))
            }
            Domain::Int { low, high, scale: Scale::Log, .. } => {
                // Half a step of margin on both sides, so that the ends are as likely as the rest.
                let value = log_between(*low as f64 - 0.5, *high as f64 + 0.5, unit);
                Value::Int((libm::round(value) as i64).clamp(*low, *high))
            }
            Domain::Int { low, high, scale: Scale::Step(step), .. } => {
                let position = index(unit, step_count(*low as f64, *high as f64, *step)) as i64;
                Value::Int(low.saturating_add(position.saturating_mul(*step as i64)).min(*high))
            }
            Domain::Float { low, high, scale: Scale::Step(step), .. } => Value::Float(step_value(
                *low,
                *high,
                *step,
                index(unit, step_count(*low, *high, *step)),
            )),
            Domain::Float { low, high, scale, .. } => {
                Value::Float(between(*low, *high, *scale, unit).clamp(*low, *high))
            }
        }
    }

    /// The inverse of [`Domain::at`]. Discrete values map to the centre of their cell. `None` if
    /// the domain does not contain the value.
    pub fn unit_of(&self, value: &Value) -> Option<f64> {
        match self {
            Domain::Choice(values) | Domain::Ordered(values) => {
                let position = values.iter().position(|other| is_same(other, value))?;
                Some((position as f64 + 0.5) / values.len() as f64)
            }
            Domain::Int { low, high, scale, .. } => {
                let number = value.as_i64().filter(|number| (low..=high).contains(&number))?;
                let low = *low as f64;
                let high = *high as f64;
                let number = number as f64;
                Some(match scale {
                    Scale::Linear => (number - low + 0.5) / (high - low + 1.0),
                    Scale::Log => log_position(low - 0.5, high + 0.5, number),
                    Scale::Step(step) => step_position(low, high, *step, number)?,
                })
            }
            Domain::Float { low, high, scale, .. } => {
                let number = value.as_f64().filter(|number| (low..=high).contains(&number))?;
                Some(match scale {
                    Scale::Linear => (number - low) / (high - low),
                    Scale::Log => log_position(*low, *high, number),
                    Scale::Step(step) => step_position(*low, *high, *step, number)?,
                })
            }
        }
    }

    /// The number of values; `None` if the domain is continuous.
    pub fn values_len(&self) -> Option<u64> {
        match self {
            Domain::Choice(values) | Domain::Ordered(values) => Some(values.len() as u64),
            Domain::Int { low, high, scale: Scale::Step(step), .. } => {
                Some(step_count(*low as f64, *high as f64, *step))
            }
            Domain::Int { low, high, .. } => Some(high.abs_diff(*low).saturating_add(1)),
            Domain::Float { low, high, scale: Scale::Step(step), .. } => {
                Some(step_count(*low, *high, *step))
            }
            Domain::Float { .. } => None,
        }
    }

    /// Whether its values have an order.
    pub fn is_ordered(&self) -> bool {
        !matches!(self, Domain::Choice(_))
    }

    /// The points of a grid over this domain, in order, both ends included.
    ///
    /// # Errors
    /// [`DomainError::NeedsPoints`] for a continuous range without `points`.
    pub fn grid(&self) -> Result<Vec<Value>, DomainError> {
        match self {
            Domain::Choice(values) | Domain::Ordered(values) => Ok(values.clone()),
            Domain::Int { low, high, scale: Scale::Linear, points: None } => {
                Ok((*low..=*high).map(Value::Int).collect())
            }
            Domain::Int { scale: Scale::Step(_), points: None, .. }
            | Domain::Float { scale: Scale::Step(_), points: None, .. } => {
                let all = self.values_len().unwrap_or_default();
                Ok((0..all).map(|position| self.at((position as f64 + 0.5) / all as f64)).collect())
            }
            Domain::Int { low, high, points: None, .. } => {
                Ok((*low..=*high).map(Value::Int).collect())
            }
            Domain::Float { points: None, .. } => Err(DomainError::NeedsPoints),
            Domain::Int { scale: Scale::Step(_), points: Some(points), .. }
            | Domain::Float { scale: Scale::Step(_), points: Some(points), .. } => {
                let mut values: Vec<Value> = linspace(*points).map(|unit| self.at(unit)).collect();
                values.dedup();
                Ok(values)
            }
            Domain::Int { low, high, scale, points: Some(points) } => {
                let low = *low as f64;
                let high = *high as f64;
                let mut values: Vec<Value> = linspace(*points)
                    .map(|unit| between(low, high, *scale, unit))
                    .map(|value| Value::Int(libm::round(value) as i64))
                    .collect();
                values.dedup();
                Ok(values)
            }
            Domain::Float { low, high, scale, points: Some(points) } => Ok(linspace(*points)
                .map(|unit| Value::Float(between(*low, *high, *scale, unit).clamp(*low, *high)))
                .collect()),
        }
    }

    /// How many points [`Domain::grid`] has, without building them; `None` if it has no grid.
    pub fn grid_len(&self) -> Option<u64> {
        match self {
            Domain::Int { points: Some(_), .. }
            | Domain::Float { scale: Scale::Step(_), points: Some(_), .. } => {
                self.grid().ok().map(|values| values.len() as u64)
            }
            Domain::Float { points: Some(points), .. } => Some(u64::from(*points)),
            _ => self.values_len(),
        }
    }
}

fn at_most(found: u64, limit: u64) -> Result<(), DomainError> {
    if found > limit { Err(DomainError::TooMany { found, most: limit }) } else { Ok(()) }
}

fn check_range(
    low: Value,
    high: Value,
    ordered: bool,
    reaches_zero: bool,
    scale: Scale,
    points: Option<u32>,
) -> Result<(), DomainError> {
    if !ordered {
        return Err(DomainError::UpsideDown { low, high });
    }
    match scale {
        Scale::Log if reaches_zero => return Err(DomainError::LogOfZero(low)),
        Scale::Step(step) => {
            let width = high.as_f64().unwrap_or_default() - low.as_f64().unwrap_or_default();
            if !(step > 0.0 && step <= width) {
                return Err(DomainError::Step(step.into()));
            }
        }
        _ => {}
    }
    if points == Some(0) {
        return Err(DomainError::NoPoints);
    }
    at_most(points.unwrap_or(0).into(), POINTS_MAX)
}

/// Equal, or the same number written in two ways.
fn is_same(a: &Value, b: &Value) -> bool {
    a == b || a.as_f64().is_some_and(|number| Some(number) == b.as_f64())
}

/// The cell of the unit interval cut into `len` equal cells that holds `unit`.
fn index(unit: f64, len: u64) -> u64 {
    ((unit * len as f64) as u64).min(len - 1)
}

/// The number of values from `low` to `high` at this step, tolerating a rounding error at the end.
fn step_count(low: f64, high: f64, step: f64) -> u64 {
    (((high - low) / step + 1e-9) as u64).saturating_add(1)
}

fn step_value(low: f64, high: f64, step: f64, position: u64) -> f64 {
    // Rounded to decimal digits, so that 0.1 + 2 × 0.1 is 0.3.
    let exact = low + position as f64 * step;
    let digits = 1e12 / libm::exp10(libm::floor(libm::log10(high.abs().max(low.abs()).max(step))));
    let rounded = libm::round(exact * digits) / digits;
    if rounded.is_finite() { rounded.clamp(low, high) } else { exact.clamp(low, high) }
}

fn step_position(low: f64, high: f64, step: f64, number: f64) -> Option<f64> {
    let position = libm::round((number - low) / step);
    let is_step = ((number - low) / step - position).abs() < 1e-6;
    is_step.then(|| ((position + 0.5) / step_count(low, high, step) as f64).min(1.0))
}

/// Uses `libm` rather than the platform's math library, for the same bits on every machine.
fn log_between(low: f64, high: f64, unit: f64) -> f64 {
    let low = libm::log(low);
    let high = libm::log(high);
    libm::exp(low + unit * (high - low))
}

fn log_position(low: f64, high: f64, number: f64) -> f64 {
    let low = libm::log(low);
    let high = libm::log(high);
    ((libm::log(number) - low) / (high - low)).clamp(0.0, 1.0)
}

fn between(low: f64, high: f64, scale: Scale, unit: f64) -> f64 {
    if scale == Scale::Log { log_between(low, high, unit) } else { low + unit * (high - low) }
}

/// `points` numbers from 0 to 1, ends included; a single one lies in the middle.
fn linspace(points: u32) -> impl Iterator<Item = f64> {
    let last = f64::from(points.max(2) - 1);
    (0..points).map(move |at| if points == 1 { 0.5 } else { f64::from(at) / last })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn rate() -> Domain {
        Domain::Float { low: 1e-4, high: 1e-1, scale: Scale::Log, points: Some(4) }
    }

    fn any_domain() -> impl Strategy<Value = Domain> {
        let points = prop::option::of(1u32..9);
        let scale = prop_oneof![Just(Scale::Linear), Just(Scale::Log), Just(Scale::Step(1.0))];
        let fraction = prop_oneof![Just(Scale::Linear), Just(Scale::Log), Just(Scale::Step(1e-3))];
        prop_oneof![
            prop::collection::btree_set(-50i64..50, 1..6)
                .prop_map(|set| Domain::Ordered(set.into_iter().map(Value::Int).collect())),
            prop::collection::btree_set(-50i64..50, 1..6)
                .prop_map(|set| Domain::Choice(set.into_iter().map(Value::Int).collect())),
            (1i64..100, 1i64..1000, scale, points.clone()).prop_map(
                |(low, more, scale, points)| {
                    Domain::Int { low, high: low + more, scale, points }
                }
            ),
            (1e-6f64..1.0, 1e-3f64..1e3, fraction, points).prop_map(
                |(low, more, scale, points)| {
                    Domain::Float { low, high: low + more, scale, points }
                }
            ),
        ]
    }

    fn holds(domain: &Domain, value: &Value) -> bool {
        match (domain, value) {
            (Domain::Choice(values) | Domain::Ordered(values), value) => values.contains(value),
            (Domain::Int { low, high, .. }, Value::Int(n)) => (low..=high).contains(&n),
            (Domain::Float { low, high, .. }, Value::Float(x)) => (low..=high).contains(&x),
            _ => false,
        }
    }

    proptest! {
        #[test]
        fn every_value_drawn_lies_in_its_domain(domain in any_domain(), unit in 0.0f64..1.0) {
            prop_assert!(domain.check().is_ok());
            prop_assert!(holds(&domain, &domain.at(unit)));
        }

        #[test]
        fn a_value_round_trips_through_the_unit_interval(domain in any_domain(), unit in 0.0f64..1.0) {
            let value = domain.at(unit);
            let place = domain.unit_of(&value).unwrap();
            prop_assert!((0.0..=1.0).contains(&place));
            match (domain.at(place), value) {
                (Value::Float(again), Value::Float(value)) => {
                    prop_assert!((again - value).abs() <= 1e-9 * value.abs(), "{again} {value}");
                }
                (again, value) => prop_assert_eq!(again, value),
            }
        }

        #[test]
        fn a_grid_has_the_announced_length_and_lies_in_its_domain(domain in any_domain()) {
            match domain.grid() {
                Ok(points) => {
                    prop_assert_eq!(Some(points.len() as u64), domain.grid_len());
                    prop_assert!(points.iter().all(|value| holds(&domain, value)));
                }
                Err(_) => prop_assert_eq!(domain.grid_len(), None),
            }
        }
    }

    #[test]
    fn a_logarithmic_grid_has_equal_ratios() {
        let grid: Vec<f64> = rate().grid().unwrap().iter().filter_map(Value::as_f64).collect();
        for (value, expected) in grid.iter().zip([1e-4, 1e-3, 1e-2, 1e-1]) {
            assert!((value / expected - 1.0).abs() < 1e-9, "{value} against {expected}");
        }
    }

    #[test]
    fn both_ends_of_a_logarithmic_integer_range_are_drawn() {
        let domain = Domain::Int { low: 1, high: 4, scale: Scale::Log, points: None };
        assert_eq!(domain.at(0.0), Value::Int(1));
        assert_eq!(domain.at(0.999_999), Value::Int(4));
    }

    #[test]
    fn stepped_values_are_round_decimals() {
        let scale = Scale::Step(0.1);
        let domain = Domain::Float { low: 0.0, high: 0.5, scale, points: None };
        let all: Vec<String> = domain.grid().unwrap().iter().map(Value::to_string).collect();
        assert_eq!(all, ["0", "0.1", "0.2", "0.3", "0.4", "0.5"]);
        let domain = Domain::Int { low: 16, high: 70, scale: Scale::Step(16.0), points: None };
        assert_eq!(domain.grid().unwrap(), [16, 32, 48, 64].map(Value::Int));
        assert_eq!(domain.unit_of(&Value::Int(17)), None);
        let broken = Domain::Int { low: 1, high: 9, scale: Scale::Step(0.5), points: None };
        assert_eq!(broken.check(), Err(DomainError::BrokenStep(Value::Float(0.5))));
        let long = Domain::Int { low: 1, high: 9, scale: Scale::Step(9.0), points: None };
        assert_eq!(long.check(), Err(DomainError::Step(Value::Float(9.0))));
    }

    #[test]
    fn invalid_bounds_are_reported() {
        let upside_down = Domain::Int { low: 3, high: 3, scale: Scale::Linear, points: None };
        assert_eq!(
            upside_down.check().unwrap_err().to_string(),
            "has low 3 and high 3, expected low < high"
        );
        let zero = Domain::Float { low: 0.0, high: 1.0, scale: Scale::Log, points: None };
        assert_eq!(zero.check(), Err(DomainError::LogOfZero(Value::Float(0.0))));
        assert_eq!(Domain::Choice(vec![]).check(), Err(DomainError::Empty));
        let continuous = Domain::Float { low: 0.0, high: 1.0, scale: Scale::Linear, points: None };
        assert_eq!(continuous.grid(), Err(DomainError::NeedsPoints));
        assert_eq!(continuous.check_for_grid(), Err(DomainError::NeedsPoints));
    }
    #[test]
    fn oversized_domains_are_rejected_before_they_are_built() {
        let too_many = |found, most| Err(DomainError::TooMany { found, most });
        let long = Domain::Choice((0..5000).map(Value::Int).collect());
        assert_eq!(long.check(), too_many(5000, CHOICES_MAX));
        let cut =
            Domain::Float { low: 0.0, high: 1.0, scale: Scale::Linear, points: Some(u32::MAX) };
        assert_eq!(cut.check(), too_many(u32::MAX.into(), POINTS_MAX));
        let whole =
            Domain::Int { low: i64::MIN, high: i64::MAX, scale: Scale::Linear, points: None };
        assert_eq!(whole.check(), Ok(()));
        assert_eq!(whole.check_for_grid(), too_many(u64::MAX, POINTS_MAX));
    }
}
