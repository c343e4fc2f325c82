//! `--where`: a comparison that selects rows of a table, like `accuracy>0.95` or `end=completed`.

use crate::format::data_frame::{ColumnType, DataFrame, FrameCell};
use crate::format::text::{END_NAMES, domain_text};
use std::cmp::Ordering::{self, Equal};
use wallaby_core::ids::Digest;
use wallaby_core::space::{Domain, Space};
use wallaby_core::value::Value;
use wallaby_programs::stored_name;

/// The states that text output tells apart, and the column `end` does not.
const SHOWN_STATES: [&str; 6] =
    ["running", "paused", "waiting", "cut off", "stopped early", "replaced"];

/// Tests how a cell compares with the value. `None` means unequal but unordered.
type OrderingPredicate = fn(Option<Ordering>) -> bool;

/// Longer operators come before their prefixes, so that the first match is the right one.
const OPERATORS: [(&str, OrderingPredicate); 7] = [
    ("==", |compared| compared == Some(Equal)),
    ("=", |compared| compared == Some(Equal)),
    ("!=", |compared| compared != Some(Equal)),
    ("<=", |compared| compared.is_some_and(Ordering::is_le)),
    ("<", |compared| compared.is_some_and(Ordering::is_lt)),
    (">=", |compared| compared.is_some_and(Ordering::is_ge)),
    (">", |compared| compared.is_some_and(Ordering::is_gt)),
];

/// A comparison of one column with a value.
pub(crate) struct Filter {
    /// `None` for one of [`SHOWN_STATES`].
    column: Option<usize>,
    accepts: OrderingPredicate,
    value: String,
}

impl Filter {
    /// Parses `COLUMN OPERATOR VALUE`. The value is the rest of the text, written as in
    /// `trials.csv`. An empty value matches an empty cell.
    ///
    /// # Errors
    /// A missing operator, an unknown column, or a value that no trial from `space` can have.
    pub(crate) fn parse(text: &str, frame: &DataFrame, space: &Space) -> Result<Self, String> {
        let (name, rest) = text.split_at(text.find(['=', '!', '<', '>']).unwrap_or(text.len()));
        let operator = |&(sign, accepts)| Some((sign, accepts, rest.strip_prefix(sign)?.trim()));
        let Some((sign, accepts, value)) = OPERATORS.iter().find_map(operator) else {
            return Err("expected a comparison, as in accuracy>0.95 or end=completed".to_owned());
        };
        let (name, value) = match name.trim() {
            // The column of that name holds a checkpoint's hash.
            "state" if !value.is_empty() && Digest::from_hex(value).is_none() => {
                (if space.domains.contains_key("state") { "config.state" } else { "end" }, value)
            }
            name => (name, value),
        };
        let value = if (name, value) == ("end", "pruned") { "stopped" } else { value };
        let is_ordering = sign.starts_with(['<', '>']);
        if name == "end" && !is_ordering && SHOWN_STATES.contains(&value) {
            return Ok(Self { column: None, accepts, value: value.to_owned() });
        }
        let column = frame.column_index(name).map_err(|unknown| unknown.to_string())?;
        match impossible(frame, column, space, value, is_ordering) {
            Some(expected) => Err(format!("{name} is never {sign} {value:?}, expected {expected}")),
            None => Ok(Self { column: Some(column), accepts, value: value.to_owned() }),
        }
    }

    /// The name of its column, if a hyperparameter has the same name and other values.
    pub(crate) fn hidden_hyperparameter<'a>(&self, frame: &'a DataFrame) -> Option<&'a str> {
        let (column, name) = self.column.map(|at| (at, &frame.columns[at]))?;
        let hidden =
            frame.columns.iter().position(|it| it.strip_prefix("config.") == Some(name))?;
        let number = |cell: &FrameCell| cell.as_ref().and_then(Value::as_f64);
        frame.rows.iter().any(|row| number(&row[column]) != number(&row[hidden])).then_some(name)
    }

    /// Whether `row` matches. It must come from the table that the filter was parsed for. `state` is
    /// its trial's state as text output names it.
    pub(crate) fn accepts(&self, row: &[FrameCell], state: &str) -> bool {
        let state = Value::from(state);
        let cell = self.column.map_or(Some(&state), |column| row[column].as_ref());
        let text = cell.map(Value::to_string).unwrap_or_default();
        (self.accepts)(match cell.and_then(Value::as_f64).zip(self.value.parse::<f64>().ok()) {
            Some((cell, value)) => cell.partial_cmp(&value),
            None => (text == self.value).then_some(Equal),
        })
    }
}

/// What a column can hold, if `value` cannot be compared with it, or cannot equal any of it.
fn impossible(
    frame: &DataFrame,
    column: usize,
    space: &Space,
    value: &str,
    is_ordering: bool,
) -> Option<String> {
    let name = frame.columns[column].as_str();
    let number = value.parse::<f64>().ok();
    let is_numeric = matches!(frame.column_type(column), ColumnType::Int | ColumnType::Float);
    let is_same =
        |known: &Value| known.to_string() == value || number.is_some() && known.as_f64() == number;
    let occurs = || frame.rows.iter().filter_map(|row| row[column].as_ref()).any(is_same);
    let domain =
        name.strip_prefix("config.").and_then(|name| space.domains.get(&stored_name(name)));
    match domain {
        _ if is_ordering => number.is_none().then(|| "a number".to_owned()),
        _ if value.is_empty() || occurs() => None,
        _ if name == "end" => {
            let names = [&END_NAMES[..], &["pruned"], &SHOWN_STATES].concat();
            (!END_NAMES.contains(&value)).then(|| format!("one of {}", names.join(", ")))
        }
        Some(domain @ (Domain::Choice(choices) | Domain::Ordered(choices))) => {
            (!choices.iter().any(is_same)).then(|| domain_text(domain))
        }
        Some(domain) => {
            let unit = number.and_then(|number| domain.nearest(&Value::Float(number)));
            unit.is_none().then(|| domain_text(domain))
        }
        None if frame.column_type(column) == ColumnType::Bool => {
            value.parse::<bool>().is_err().then(|| "true or false".to_owned())
        }
        None => (is_numeric && number.is_none()).then(|| "a number".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comparisons_select_matching_rows() {
        let row = |trial: i64, end: &str, accuracy: Option<f64>, width: i64| {
            let hidden = Value::List(vec![Value::Int(width), Value::Int(64)]);
            vec![Some(trial.into()), Some(end.into()), accuracy.map(Value::Float), Some(hidden)]
        };
        let rows = vec![
            row(0, "completed", Some(0.96), 128),
            row(1, "completed", Some(0.97), 256),
            row(2, "stopped", Some(0.80), 128),
            row(3, "failed", None, 256),
        ];
        let columns = ["trial", "end", "accuracy", "config.hidden"].map(str::to_owned).into();
        let frame = DataFrame { columns, rows };
        let hidden = |width: i64| Value::List(vec![width.into(), 64.into()]);
        let space = Space::from([("hidden", Domain::Choice([128, 256, 512].map(hidden).into()))]);
        for (text, expected) in [
            ("accuracy > 0.95", vec![0, 1]),
            ("accuracy>=0.96", vec![0, 1]),
            ("accuracy<0.96", vec![2]),
            ("accuracy <= .96", vec![0, 2]),
            ("trial=1.0", vec![1]),
            ("end == completed", vec![0, 1]),
            ("end != completed", vec![2, 3]),
            ("hidden = [256, 64]", vec![1, 3]),
            ("accuracy=", vec![3]),
            ("state=failed", vec![3]),
            ("end=pruned", vec![2]),
            ("state=replaced", vec![2]),
            ("state!=running", vec![0, 1, 2, 3]),
            ("end=cancelled", vec![]),
            ("hidden=[512, 64]", vec![]),
            ("accuracy!=0.8", vec![0, 1, 3]),
        ] {
            let filter =
                Filter::parse(text, &frame, &space).unwrap_or_else(|error| panic!("{error}"));
            let states = ["completed", "completed", "replaced", "failed"];
            let accepted = (0..4).filter(|row| filter.accepts(&frame.rows[*row], states[*row]));
            assert_eq!(accepted.collect::<Vec<_>>(), expected, "{text}");
        }
        for (text, expected) in [
            ("accuracy", "expected a comparison"),
            ("acuracy>0", "accuracy?"),
            ("end=done", "one of completed"),
            ("state!=FAIL", "one of completed"),
            ("accuracy=high", "a number"),
            ("end>failed", "a number"),
            ("hidden=[1, 64]", "[512, 64]"),
        ] {
            let error = Filter::parse(text, &frame, &space).map(drop).unwrap_err();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }
}
