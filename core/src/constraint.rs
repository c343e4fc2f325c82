//! Constraints on a configuration or a result, such as `batch_size * 4 <= width` or
//! `accuracy >= 0.9 and size < 1e6`. Evaluates whether a constraint holds, and the size of its
//! violation.

mod parser;

use crate::value::{Config, Value};
use minicbor::{Decoder, Encoder, decode, encode};
use parser::Parser;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt;
use thiserror::Error;

/// The maximum length of a constraint, in characters.
pub const LENGTH_MAX: usize = 500;

/// A comparison, or several joined by `and` and `or`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Constraint {
    text: String,
    test: Predicate,
}

/// A syntax error in a constraint.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("expected {expected} at {found:?}")]
pub struct ParseConstraintError {
    /// What the parser expected.
    pub expected: &'static str,
    /// The rest of the input, from the position of the error.
    pub found: String,
}

/// A boolean expression.
#[derive(Debug, Clone, PartialEq)]
enum Predicate {
    All(Vec<Predicate>),
    Any(Vec<Predicate>),
    Compare(Expression, Comparison, Expression),
}

/// A comparison operator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Comparison {
    Less,
    AtMost,
    Equal,
    Different,
    AtLeast,
    Greater,
}

/// An arithmetic expression.
#[derive(Debug, Clone, PartialEq)]
enum Expression {
    Name(String),
    Constant(Value),
    Sum(Box<Expression>, Box<Expression>),
    Difference(Box<Expression>, Box<Expression>),
    Product(Box<Expression>, Box<Expression>),
    Quotient(Box<Expression>, Box<Expression>),
    /// An aggregate over the elements of a list.
    Of(Aggregate, Box<Expression>),
}

/// A function that reduces a list to one number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Aggregate {
    Length,
    Sum,
    Least,
    Greatest,
}

impl Constraint {
    /// Parses a constraint.
    ///
    /// # Errors
    /// A syntax error, with its position and what was expected there.
    pub fn parse(text: &str) -> Result<Self, ParseConstraintError> {
        if text.chars().count() > LENGTH_MAX {
            let found = text.chars().take(20).collect();
            return Err(ParseConstraintError { expected: "at most 500 characters", found });
        }
        let test = Parser::new(text).parse()?;
        Ok(Self { text: text.trim().to_owned(), test })
    }

    /// The variable names that it refers to.
    pub fn names(&self) -> BTreeSet<&str> {
        let mut names = BTreeSet::new();
        self.test.collect_names(&mut names);
        names
    }

    /// Whether it holds. A comparison that refers to a missing value holds.
    pub fn holds(&self, value_of: &impl Fn(&str) -> Option<Value>) -> bool {
        self.violation(value_of) == 0.0
    }

    /// The size of the violation: 0 if the constraint holds, infinite if it cannot be quantified.
    pub fn violation(&self, value_of: &impl Fn(&str) -> Option<Value>) -> f64 {
        self.test.violation(value_of)
    }

    /// Whether a configuration satisfies it.
    pub fn permits(&self, config: &Config) -> bool {
        self.holds(&|name| config.get(name).cloned())
    }
}

impl Predicate {
    fn collect_names<'a>(&'a self, names: &mut BTreeSet<&'a str>) {
        match self {
            Predicate::All(tests) | Predicate::Any(tests) => {
                for test in tests.iter() {
                    test.collect_names(names);
                }
            }
            Predicate::Compare(left, _, right) => {
                left.collect_names(names);
                right.collect_names(names);
            }
        }
    }

    fn violation(&self, value_of: &impl Fn(&str) -> Option<Value>) -> f64 {
        let violation_of = |test: &Predicate| test.violation(value_of);
        match self {
            Predicate::All(tests) => tests.iter().map(violation_of).sum(),
            Predicate::Any(tests) => tests.iter().map(violation_of).fold(f64::INFINITY, f64::min),
            Predicate::Compare(left, comparison, right) => {
                let values = left.evaluate(value_of).zip(right.evaluate(value_of));
                values.map_or(0.0, |(left, right)| comparison.violation(&left, &right))
            }
        }
    }
}

impl Comparison {
    fn violation(self, left: &Value, right: &Value) -> f64 {
        let Some((a, b)) = left.as_f64().zip(right.as_f64()) else {
            let holds = match self {
                Comparison::Equal => left == right,
                Comparison::Different => left != right,
                _ => false,
            };
            return if holds { 0.0 } else { f64::INFINITY };
        };
        let (holds, excess) = match self {
            Comparison::Less => (a < b, a - b),
            Comparison::AtMost => (a <= b, a - b),
            Comparison::Equal => (a == b, (a - b).abs()),
            Comparison::Different => (a != b, 0.0),
            Comparison::AtLeast => (a >= b, b - a),
            Comparison::Greater => (a > b, b - a),
        };
        // A strict comparison can fail with zero excess, which must still count as a violation.
        if holds {
            0.0
        } else if excess.is_nan() {
            f64::INFINITY
        } else {
            excess.max(f64::MIN_POSITIVE)
        }
    }
}

impl Expression {
    fn collect_names<'a>(&'a self, names: &mut BTreeSet<&'a str>) {
        match self {
            Expression::Name(name) => {
                names.insert(name);
            }
            Expression::Constant(_) => {}
            Expression::Sum(a, b)
            | Expression::Difference(a, b)
            | Expression::Product(a, b)
            | Expression::Quotient(a, b) => {
                a.collect_names(names);
                b.collect_names(names);
            }
            Expression::Of(_, list) => list.collect_names(names),
        }
    }

    /// `None` if a variable is missing.
    fn evaluate(&self, value_of: &impl Fn(&str) -> Option<Value>) -> Option<Value> {
        let number = |term: &Expression| {
            let value = term.evaluate(value_of)?;
            Some(value.as_f64().unwrap_or(f64::NAN))
        };
        Some(match self {
            Expression::Name(name) => value_of(name)?,
            Expression::Constant(value) => value.clone(),
            Expression::Sum(a, b) => Value::Float(number(a)? + number(b)?),
            Expression::Difference(a, b) => Value::Float(number(a)? - number(b)?),
            Expression::Product(a, b) => Value::Float(number(a)? * number(b)?),
            Expression::Quotient(a, b) => Value::Float(number(a)? / number(b)?),
            Expression::Of(summary, list) => Value::Float(summary.apply(&list.evaluate(value_of)?)),
        })
    }
}

impl Aggregate {
    /// A scalar is treated as a list of one element.
    fn apply(self, value: &Value) -> f64 {
        let items = value.as_list().unwrap_or(std::slice::from_ref(value));
        let numbers = items.iter().map(|item| item.as_f64().unwrap_or(f64::NAN));
        match self {
            Aggregate::Length => items.len() as f64,
            Aggregate::Sum => numbers.sum(),
            Aggregate::Least => numbers.fold(f64::INFINITY, f64::min),
            Aggregate::Greatest => numbers.fold(f64::NEG_INFINITY, f64::max),
        }
    }
}

impl fmt::Display for Constraint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl<C> minicbor::Encode<C> for Constraint {
    fn encode<W: encode::Write>(
        &self,
        encoder: &mut Encoder<W>,
        _: &mut C,
    ) -> Result<(), encode::Error<W::Error>> {
        encoder.str(&self.text)?.ok()
    }
}

impl<C> minicbor::Decode<'_, C> for Constraint {
    fn decode(decoder: &mut Decoder<'_>, _: &mut C) -> Result<Self, decode::Error> {
        Self::try_from(decoder.str()?.to_owned()).map_err(decode::Error::message)
    }
}

impl TryFrom<String> for Constraint {
    type Error = ParseConstraintError;

    fn try_from(text: String) -> Result<Self, ParseConstraintError> {
        Self::parse(&text)
    }
}

impl From<Constraint> for String {
    fn from(constraint: Constraint) -> Self {
        constraint.text
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn config() -> Config {
        let hidden = Value::List(vec![Value::Int(64), Value::Int(32)]);
        let values: [(&str, Value); 5] = [
            ("batch_size", Value::Int(16)),
            ("rate", 0.5.into()),
            ("kind", "adam".into()),
            ("hidden", hidden),
            ("bias", true.into()),
        ];
        values.map(|(name, value)| (name.to_owned(), value)).into()
    }

    fn permits(text: &str) -> bool {
        Constraint::parse(text).unwrap_or_else(|error| panic!("{text}: {error}")).permits(&config())
    }

    #[test]
    fn comparisons_of_sums_and_products_hold_or_not() {
        for text in [
            "batch_size <= 16",
            "batch_size * 2 + 1 > 32",
            "rate - 0.25 - 0.25 == 0",
            "2 * (batch_size + 4) / 4 = 10",
            "-rate < 0",
            "kind == 'adam'",
            "kind != \"sgd\"",
            "bias == true",
            "sum(hidden) <= 96 and len(hidden) == 2",
            "min(hidden) == 32 and max(hidden) == 64",
            "rate > 1 or (batch_size == 16 and rate < 1)",
            "momentum < 0",
            "1e-3 < rate",
        ] {
            assert!(permits(text), "{text}");
        }
        for text in
            ["batch_size < 16", "kind == 'sgd'", "kind < 3", "rate / 0 < rate", "rate >= .6"]
        {
            assert!(!permits(text), "{text}");
        }
    }

    #[test]
    fn violation_measures_the_distance_to_feasibility() {
        let violation = |text: &str| {
            let constraint = Constraint::parse(text).unwrap();
            constraint.violation(&|name| config().get(name).cloned())
        };
        assert_eq!(violation("batch_size <= 10"), 6.0);
        assert_eq!(violation("batch_size <= 10 and rate >= 1"), 6.5);
        assert_eq!(violation("batch_size <= 10 or rate >= 1"), 0.5);
        assert!(violation("batch_size < 16") > 0.0);
    }

    #[test]
    fn syntax_errors_report_their_position() {
        let error = |text: &str| Constraint::parse(text).unwrap_err().to_string();
        assert_eq!(error("rate"), "expected a comparison such as <= at \"\"");
        assert_eq!(error("rate <="), "expected a name, a number or a string at \"\"");
        assert_eq!(error("rate <= 1 2"), "expected and, or, or the end at \"2\"");
        assert_eq!(error("(rate <= 1"), "expected ) at \"\"");
        assert_eq!(
            error("size(rate) <= 1"),
            "expected len, sum, min or max at \"size(rate) <= 1\""
        );
        assert!(Constraint::parse(&"(".repeat(600)).is_err());
        assert!(Constraint::parse(&"(".repeat(500)).is_err());
    }

    #[test]
    fn names_lists_all_variables() {
        let constraint = Constraint::parse("a * 2 <= sum(b) or c == 'd'").unwrap();
        assert_eq!(constraint.names(), ["a", "b", "c"].into());
    }

    proptest! {
        #[test]
        fn arbitrary_input_never_panics(text in "[a-z0-9 <>=()+*/'.e-]{0,40}") {
            if let Ok(constraint) = Constraint::parse(&text) {
                constraint.permits(&config());
                prop_assert_eq!(Constraint::parse(&constraint.to_string()), Ok(constraint));
            }
        }
    }
}
