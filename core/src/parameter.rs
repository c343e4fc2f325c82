//! The hyperparameters of a model family: name, accepted values, default, and default search range.
//! A family declares them once; they are used to validate the study file and to complete
//! configurations.

use crate::space::{Domain, Space};
use crate::value::{Config, Value};

/// One hyper-parameter that a model family understands.
#[derive(Debug, Clone, PartialEq)]
pub struct Parameter {
    /// The name in `[model]` and `[search.space]`; empty for the catch-all parameter.
    pub name: &'static str,
    /// What values are accepted.
    pub accepts: Accepts,
    /// The value used when a study sets none.
    pub default: Value,
    /// The range searched by a study without `[search.space]`; `None` if it is not searched by
    /// default.
    pub search: Option<Domain>,
    /// Whether it determines the shape of the checkpoint: a trial that starts from another's
    /// checkpoint must have the same value.
    pub shapes: bool,
    /// Whether it defaults to the trial's total number of epochs instead of `default`.
    pub is_whole_trial: bool,
    /// One sentence for `--help` and `docs/study-file.md`.
    pub help: &'static str,
}

impl Parameter {
    /// A parameter that is not searched by default.
    pub fn new(
        name: &'static str,
        accepts: Accepts,
        default: impl Into<Value>,
        help: &'static str,
    ) -> Self {
        let default = default.into();
        Self { name, accepts, default, search: None, shapes: false, is_whole_trial: false, help }
    }

    /// A catch-all for undeclared parameters, which the model interprets itself.
    pub fn others(help: &'static str) -> Self {
        Self::new("", Accepts::Any, 0, help)
    }

    /// Marks it as determining the checkpoint's shape, like layer widths or the kind of optimizer.
    pub fn shaping(self) -> Self {
        Self { shapes: true, ..self }
    }

    /// Whether both are equivalent, ignoring help text and default search range.
    pub fn is_like(&self, other: &Self) -> bool {
        let meaning = |parameter: &Self| Self { help: "", search: None, ..parameter.clone() };
        meaning(self) == meaning(other)
    }

    /// Makes it default to the total number of epochs that a trial has when it starts.
    pub fn of_whole_trial(self) -> Self {
        Self { is_whole_trial: true, ..self }
    }

    /// Sets the range searched by studies without `[search.space]`. Give continuous ranges some
    /// `points`, so that they have a grid.
    pub fn searched(self, domain: Domain) -> Self {
        Self { search: Some(domain), ..self }
    }
}

/// The set of values that a parameter accepts. Bounds are inclusive unless stated otherwise.
#[derive(Debug, Clone, PartialEq)]
pub enum Accepts {
    /// `true` or `false`.
    Bool,
    /// Integers from `low` to `high`.
    Int {
        /// Smallest accepted.
        low: i64,
        /// Largest accepted.
        high: i64,
    },
    /// Finite numbers from `low` (or above it, if `open`) to `high`.
    Float {
        /// Smallest accepted, or the excluded lower end.
        low: f64,
        /// Largest accepted.
        high: f64,
        /// Whether `low` itself is excluded.
        open: bool,
    },
    /// A non-empty string.
    Text,
    /// Anything.
    Any,
    /// One of these strings.
    Words(Vec<&'static str>),
    /// A list of at most `length` integers, each from `low` to `high`.
    Ints {
        /// Smallest accepted element.
        low: i64,
        /// Largest accepted element.
        high: i64,
        /// Largest accepted number of elements.
        length: usize,
    },
    /// `true`, `false` or this string.
    BoolOr(&'static str),
}

impl Accepts {
    /// Describes the accepted values for an error message: "an integer from 1 to 4096".
    pub fn expected(&self) -> String {
        match self {
            Accepts::Bool => "true or false".to_owned(),
            Accepts::BoolOr(word) => format!("true, false or {word:?}"),
            Accepts::Int { low, high } => format!("an integer from {low} to {high}"),
            Accepts::Float { low, high, open } => {
                let start = if *open { "above" } else { "from" };
                let low = Value::Float(*low);
                // Printing `f64::MAX` would not help.
                let end = match *high < f64::MAX {
                    true => format!(" to {}", Value::Float(*high)),
                    false => String::new(),
                };
                format!("a number {start} {low}{end}")
            }
            Accepts::Text => "a string".to_owned(),
            Accepts::Any => {
                "a number, a string, true, false, { none = true } or a list of them".to_owned()
            }
            Accepts::Words(words) => format!("one of {}", words.join(", ")),
            Accepts::Ints { low, high, length } => {
                format!("a list of at most {length} integers from {low} to {high}")
            }
        }
    }

    /// Whether `value` is accepted.
    pub fn contains(&self, value: &Value) -> bool {
        match self {
            Accepts::Bool => matches!(value, Value::Bool(_)),
            Accepts::BoolOr(word) => Accepts::Bool.contains(value) || value.as_text() == Some(word),
            Accepts::Int { low, high } => {
                value.as_i64().is_some_and(|n| (*low..=*high).contains(&n))
            }
            Accepts::Float { low, high, open } => value.as_f64().is_some_and(|number| {
                let above = if *open { number > *low } else { number >= *low };
                number.is_finite() && above && number <= *high
            }),
            Accepts::Text => value.as_text().is_some_and(|text| !text.is_empty()),
            Accepts::Any => true,
            Accepts::Words(words) => value.as_text().is_some_and(|word| words.contains(&word)),
            Accepts::Ints { low, high, length } => value.as_list().is_some_and(|list| {
                let fits = |v: &Value| v.as_i64().is_some_and(|n| (*low..=*high).contains(&n));
                list.len() <= *length && list.iter().all(fits)
            }),
        }
    }
}

/// `given` completed by the defaults of `parameters`.
pub fn complete(parameters: &[Parameter], given: &Config) -> Config {
    let named = parameters.iter().filter(|parameter| !parameter.name.is_empty());
    let defaults = named.map(|parameter| (parameter.name.to_owned(), parameter.default.clone()));
    defaults.chain(given.iter().map(|(name, value)| (name.clone(), value.clone()))).collect()
}

/// The space of a study without `[search.space]`.
pub fn default_space(parameters: &[Parameter]) -> Space {
    let domain =
        |parameter: &Parameter| Some((parameter.name.to_owned(), parameter.search.clone()?));
    parameters.iter().filter_map(domain).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::space::Scale;

    fn dropout() -> Parameter {
        Parameter::new("dropout", Accepts::Float { low: 0.0, high: 0.9, open: false }, 0.0, "")
    }

    #[test]
    fn an_open_bound_excludes_its_end() {
        let rate = Accepts::Float { low: 0.0, high: 1.0, open: true };
        assert!(!rate.contains(&Value::Float(0.0)));
        assert!(rate.contains(&Value::Int(1)));
        assert!(!rate.contains(&Value::Float(f64::NAN)));
        assert_eq!(rate.expected(), "a number above 0 to 1");
    }

    #[test]
    fn an_unlimited_upper_bound_is_not_printed() {
        let float = |low, open| Accepts::Float { low, high: f64::MAX, open };
        assert_eq!(float(0.0, true).expected(), "a number above 0");
        assert_eq!(float(0.0, false).expected(), "a number from 0");
        let tiny = Accepts::Float { low: 1e-37, high: 1e38, open: false };
        assert_eq!(tiny.expected(), "a number from 1e-37 to 1e38");
    }

    #[test]
    fn given_values_win_over_defaults() {
        let given = Config::from([("dropout".to_owned(), Value::Float(0.5))]);
        assert_eq!(complete(&[dropout()], &given), given);
        assert_eq!(complete(&[dropout()], &Config::new())["dropout"], Value::Float(0.0));
    }

    #[test]
    fn the_default_space_has_only_searched_parameters() {
        let rates = Domain::Float { low: 0.0, high: 0.5, scale: Scale::Linear, points: Some(3) };
        let searched = Parameter { name: "rate", ..dropout().searched(rates.clone()) };
        let space = default_space(&[dropout(), searched]);
        assert_eq!(space.domains, [("rate".to_owned(), rates)].into());
    }
}
