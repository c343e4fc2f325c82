//! `--where`: a comparison that selects rows of a table, like `accuracy>0.95` or `end=completed`.

use crate::format::data_frame::{DataFrame, FrameCell};
use std::cmp::Ordering::{self, Equal};
use wallaby_core::value::Value;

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
    column: usize,
    accepts: OrderingPredicate,
    value: String,
}

impl Filter {
    /// Parses `COLUMN OPERATOR VALUE`. The value is the rest of the text, written as in
    /// `trials.csv`. An empty value matches an empty cell.
    ///
    /// # Errors
    /// A missing operator, or an unknown column, with a suggestion.
    pub(crate) fn parse(text: &str, frame: &DataFrame) -> Result<Self, String> {
        let (name, rest) = text.split_at(text.find(['=', '!', '<', '>']).unwrap_or(text.len()));
        let operator = |&(sign, accepts)| Some((accepts, rest.strip_prefix(sign)?.trim()));
        let Some((accepts, value)) = OPERATORS.iter().find_map(operator) else {
            return Err("expected a comparison, as in accuracy>0.95 or end=completed".to_owned());
        };
        let column = frame.column_index(name.trim()).map_err(|unknown| unknown.to_string());
        Ok(Self { column: column?, accepts, value: value.to_owned() })
    }

    /// Whether `row` matches. It must come from the table that the filter was parsed for.
    pub(crate) fn accepts(&self, row: &[FrameCell]) -> bool {
        let cell = row[self.column].as_ref();
        let text = cell.map(Value::to_string).unwrap_or_default();
        (self.accepts)(match cell.and_then(Value::as_f64).zip(self.value.parse::<f64>().ok()) {
            Some((cell, value)) => cell.partial_cmp(&value),
            None => (text == self.value).then_some(Equal),
        })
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
            ("accuracy!=0.8", vec![0, 1, 3]),
        ] {
            let filter = Filter::parse(text, &frame).unwrap_or_else(|error| panic!("{error}"));
            let accepted = (0..4).filter(|row| filter.accepts(&frame.rows[*row]));
            assert_eq!(accepted.collect::<Vec<_>>(), expected, "{text}");
        }
        for (text, expected) in [("accuracy", "expected a comparison"), ("acuracy>0", "accuracy?")]
        {
            let error = Filter::parse(text, &frame).map(drop).unwrap_err();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }
}
