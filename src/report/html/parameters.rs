//! The searched parameters as axes: their range and the value of each trial on it.

use super::numbers::round_significant;
use schemars::JsonSchema;
use serde::Serialize;
use wallaby_core::space::{Domain, Scale};
use wallaby_core::study::Study;
use wallaby_core::value::Value;

/// A searched parameter.
#[derive(Debug, PartialEq, Serialize, JsonSchema)]
pub(super) struct Axis {
    name: String,
    #[serde(flatten)]
    range: Range,
    /// For each trial: the number, or the index in the list of values.
    at: Vec<Option<f64>>,
    /// Whether it is a range of integers.
    integer: bool,
}

/// What an axis spans.
#[derive(Debug, PartialEq, Serialize, JsonSchema)]
#[serde(tag = "range", rename_all = "lowercase")]
enum Range {
    /// Numbers.
    Numbers { low: f64, high: f64, log: bool },
    /// One of these, in the order of the study file.
    Choice { values: Vec<String> },
}

/// An axis for each searched parameter, by name.
pub(super) fn axes(study: &Study) -> Vec<Axis> {
    study.overall_space().domains.iter().map(|(name, domain)| axis(study, name, domain)).collect()
}

fn axis(study: &Study, name: &str, domain: &Domain) -> Axis {
    let values = study.trials.iter().map(|trial| trial.config.get(name));
    let at = values.map(|value| axis_position(domain, value?)).collect();
    let integer = matches!(domain, Domain::Int { .. });
    Axis { name: name.to_owned(), range: range(domain), at, integer }
}

fn range(domain: &Domain) -> Range {
    match domain {
        Domain::Choice(values) | Domain::Ordered(values) => {
            Range::Choice { values: values.iter().map(Value::to_string).collect() }
        }
        Domain::Int { low, high, scale, .. } => {
            let log = *scale == Scale::Log;
            Range::Numbers { low: *low as f64, high: *high as f64, log }
        }
        Domain::Float { low, high, scale, .. } => {
            Range::Numbers { low: *low, high: *high, log: *scale == Scale::Log }
        }
    }
}

fn axis_position(domain: &Domain, value: &Value) -> Option<f64> {
    match domain {
        Domain::Choice(values) | Domain::Ordered(values) => {
            values.iter().position(|choice| choice == value).map(|index| index as f64)
        }
        Domain::Int { .. } => value.as_f64(),
        Domain::Float { .. } => value.as_f64().and_then(round_significant),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_choice_is_placed_by_its_order_in_the_study_file() {
        let optimizers = Domain::Choice(vec!["sgd".into(), "adam".into()]);
        assert_eq!(axis_position(&optimizers, &"adam".into()), Some(1.0));
        assert_eq!(axis_position(&optimizers, &"lion".into()), None);
        let values = vec!["sgd".to_owned(), "adam".to_owned()];
        assert_eq!(range(&optimizers), Range::Choice { values });
    }

    #[test]
    fn integers_are_not_rounded() {
        let width = Domain::Int { low: 1, high: 10_000_000, scale: Scale::Log, points: None };
        assert_eq!(axis_position(&width, &Value::Int(1_234_567)), Some(1_234_567.0));
        assert_eq!(range(&width), Range::Numbers { low: 1.0, high: 1e7, log: true });
    }
}
