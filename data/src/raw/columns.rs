//! Infers the type of a raw column. An untyped column is text unless all its cells parse as one
//! other type.

use super::ColumnType;
use super::records::{FLOAT, RawCell, float};
use serde_json::Value;
use std::borrow::Cow;

/// Missing values among numbers. In text they stay as they are.
const MISSING: [&str; 7] = ["", "NA", "N/A", "NaN", "nan", "null", "NULL"];

/// Parses an untyped cell; `None` if it is text. `007` and `+1` are text, as in JSON.
fn parse_untyped(text: &str) -> Option<Value> {
    match text.trim() {
        text if MISSING.contains(&text) => Some(Value::Null),
        "True" | "TRUE" => Some(true.into()),
        "False" | "FALSE" => Some(false.into()),
        text @ ("inf" | "-inf") => text.parse().ok().map(float),
        text => match serde_json::from_str(text) {
            Ok(Value::String(_) | Value::Object(_)) => None,
            // An identifier of 20 digits or more would be rounded.
            Ok(Value::Number(number)) if !number.is_i64() && !text.contains(['.', 'e', 'E']) => {
                None
            }
            Ok(value) => Some(value),
            // `.5` and `5.`
            Err(_)
                if text.trim_start_matches('-').starts_with('.')
                    || text.ends_with('.') && !text.starts_with('0') =>
            {
                text.parse().ok().map(float)
            }
            Err(_) => None,
        },
    }
}

pub(super) fn number(value: &Value) -> Option<f64> {
    value.as_f64().or_else(|| value.get(FLOAT)?.as_str()?.parse().ok())
}

/// Whether a float holds it exactly.
fn fits_float(value: &Value) -> bool {
    let is_large =
        value.as_i64().map_or(value.is_u64(), |integer| integer.unsigned_abs() > 1 << 53);
    number(value).is_some() && !is_large
}

/// Converts a cell to a column type; `None` if it does not fit.
pub(super) fn coerce(cell: &RawCell, kind: ColumnType) -> Option<Cow<'_, Value>> {
    let value = match cell {
        RawCell::Untyped(text) if kind == ColumnType::Text => {
            return Some(Cow::Owned(text.as_str().into()));
        }
        RawCell::Untyped(text) if kind == ColumnType::Object => {
            Cow::Owned(parse_untyped(text).unwrap_or_else(|| text.as_str().into()))
        }
        RawCell::Untyped(text) => Cow::Owned(parse_untyped(text)?),
        RawCell::Typed(value) => Cow::Borrowed(value),
    };
    let items = |fits: fn(&Value) -> bool| value.as_array().is_some_and(|all| all.iter().all(fits));
    let fits = match kind {
        ColumnType::Integer => value.is_i64(),
        ColumnType::Float => value.is_null() || fits_float(&value),
        ColumnType::Boolean => value.is_boolean(),
        ColumnType::Text if !value.is_null() && !value.is_string() => {
            return Some(Cow::Owned(cell.text().into()));
        }
        ColumnType::Integers => items(Value::is_i64),
        ColumnType::Floats => items(fits_float),
        ColumnType::Text | ColumnType::Object => true,
    };
    fits.then_some(value)
}

/// The types that all cells of a column so far allow.
#[derive(Debug, Clone)]
pub(super) struct TypeCandidates {
    /// The narrowest first.
    kinds: Vec<ColumnType>,
    length: Option<usize>,
    has_strings: bool,
    has_typed_others: bool,
    pub(super) missing: u64,
}

impl Default for TypeCandidates {
    fn default() -> Self {
        let kinds = vec![
            ColumnType::Integer,
            ColumnType::Float,
            ColumnType::Boolean,
            ColumnType::Integers,
            ColumnType::Floats,
        ];
        Self { kinds, length: None, has_strings: false, has_typed_others: false, missing: 0 }
    }
}

impl TypeCandidates {
    pub(super) fn add(&mut self, cell: &RawCell) {
        let value = match cell {
            RawCell::Untyped(text) if self.has_strings => {
                self.missing += u64::from(text.is_empty());
                return;
            }
            RawCell::Untyped(text) => {
                Cow::Owned(RawCell::Typed(parse_untyped(text).unwrap_or_else(|| "".into())))
            }
            typed => Cow::Borrowed(typed),
        };
        let RawCell::Typed(inner) = &*value else { return };
        self.missing += u64::from(inner.is_null());
        self.has_strings |= inner.is_string();
        self.has_typed_others |= matches!(cell, RawCell::Typed(typed_value) if !typed_value.is_string() && !typed_value.is_null());
        let length = inner.as_array().map(Vec::len);
        let is_ragged = length.is_some_and(|length| *self.length.get_or_insert(length) != length);
        self.kinds.retain(|kind| !is_ragged && coerce(&value, *kind).is_some());
    }

    pub(super) fn kind(&self) -> ColumnType {
        let is_text = self.has_strings && !self.has_typed_others;
        self.kinds.first().copied().unwrap_or(if is_text {
            ColumnType::Text
        } else {
            ColumnType::Object
        })
    }
}
