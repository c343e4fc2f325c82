//! The knobs of a model family: name, accepted values, default, and what is searched. A family
//! declares them once; the study file is checked against them, and a configuration is completed
//! from them.

use crate::space::{Domain, Space};
use crate::value::{Config, Value};

/// One hyper-parameter that a model family understands.
#[derive(Debug, Clone, PartialEq)]
pub struct Parameter {
    /// The name in `[model]` and `[search.space]`; empty for all that are not named.
    pub name: &'static str,
    /// What values are accepted.
    pub accepts: Accepts,
    /// The value used when a study says nothing.
    pub default: Value,
    /// What a study searches that has no `[search.space]`; `None` for what is left alone then.
    pub search: Option<Domain>,
    /// Whether the state of a model depends on it: a trial that goes on from another one's state must
    /// have the same value.
    pub shapes: bool,
    /// Whether a study that says nothing takes the number of epochs of a whole trial instead of the
    /// default.
    pub is_whole_trial: bool,
    /// One sentence for `--help` and `docs/study-file.md`.
    pub help: &'static str,
}

impl Parameter {
    /// A parameter that is searched only if a study says so.
    pub fn new(
        name: &'static str,
        accepts: Accepts,
        default: impl Into<Value>,
        help: &'static str,
    ) -> Self {
        let default = default.into();
        Self { name, accepts, default, search: None, shapes: false, is_whole_trial: false, help }
    }

    /// Stands for all parameters that are not named: the model knows what they mean.
    pub fn others(help: &'static str) -> Self {
        Self::new("", Accepts::Any, 0, help)
    }

    /// The same, but the state of a model depends on it: the widths of layers, the kind of optimizer.
    pub fn shaping(self) -> Self {
        Self { shapes: true, ..self }
    }

    /// Whether a value means the same to both; they may say it in other words and search elsewhere.
    pub fn is_like(&self, other: &Self) -> bool {
        let meaning = |it: &Self| Self { help: "", search: None, ..it.clone() };
        meaning(self) == meaning(other)
    }

    /// The same; a study that says nothing takes the number of epochs that a whole trial has when it
    /// begins.
    pub fn of_whole_trial(self) -> Self {
        Self { is_whole_trial: true, ..self }
    }

    /// The same, searched in `domain` by studies without a `[search.space]`. Give continuous ranges
    /// some `points`, so that there is a grid of them.
    pub fn searched(self, domain: Domain) -> Self {
        Self { search: Some(domain), ..self }
    }
}

/// The set of values that a parameter accepts. Bounds are inclusive unless said.
#[derive(Debug, Clone, PartialEq)]
pub enum Accepts {
    /// `true` or `false`.
    Bool,
    /// Whole numbers from `low` to `high`.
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
    /// A text that is not empty.
    Text,
    /// Anything.
    Any,
    /// One of these words.
    Words(Vec<&'static str>),
    /// A list of whole numbers, each from `low` to `high`, at most `length` of them.
    Ints {
        /// Smallest accepted element.
        low: i64,
        /// Largest accepted element.
        high: i64,
        /// Largest accepted number of elements.
        length: usize,
    },
}

impl Accepts {
    /// What is expected, as the end of a sentence: "a whole number from 1 to 4096".
    pub fn expected(&self) -> String {
        match self {
            Accepts::Bool => "true or false".to_owned(),
            Accepts::Int { low, high } => format!("an integer from {low} to {high}"),
            Accepts::Float { low, high, open } => {
                let start = if *open { "above" } else { "from" };
                let low = Value::Float(*low);
                // The end of all numbers, digit for digit, is no help.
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

/// What a study searches that has no `[search.space]`.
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
    fn a_bound_that_is_no_bound_is_not_spelt_out() {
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
    fn the_default_space_has_what_is_searched_alone() {
        let rates = Domain::Float { low: 0.0, high: 0.5, scale: Scale::Linear, points: Some(3) };
        let searched = Parameter { name: "rate", ..dropout().searched(rates.clone()) };
        let space = default_space(&[dropout(), searched]);
        assert_eq!(space.domains, [("rate".to_owned(), rates)].into());
    }
}
