//! The parsed value of a single cell, and the settings that control parsing. Does no inference.

mod clock;
pub(crate) mod date;
pub(crate) mod number;
mod parser;
pub(crate) mod quantity;
mod text;
pub(crate) mod timestamp;

pub(crate) use parser::{Detail, Parser, canonical};
pub(crate) use text::{case_folded, normalised, truncated};
pub use timestamp::is_date_form;
pub(crate) use timestamp::{as_iso, as_iso_day};

use date::FieldOrder;
use quantity::Unit;
use serde::{Deserialize, Serialize};
use std::ops::Not;
use timestamp::TimeUnit;

/// The default missing-value markers, besides the empty cell.
pub(crate) const DEFAULT_MISSING_MARKERS: [&str; 17] = [
    "-", "?", "#N/A", "<NA>", "N/A", "NA", "NULL", "NaN", "None", "n/a", "na", "nan", "null", ".",
    "\\N", "NaT", "-nan",
];

/// The one date format that is also a number.
pub(crate) const DOTTED_MONTH: &str = "%m.%Y";

/// The file-wide conventions for missing values, numbers and dates.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notation {
    /// Missing-value markers, besides the empty cell.
    pub missing: Vec<String>,
    /// The decimal mark of ambiguous numbers such as `1.234`.
    pub decimal: char,
    /// The `strftime` formats besides ISO 8601, both configured and inferred.
    pub dates: Vec<String>,
    /// The configured formats alone, which override inference.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) stated_dates: Vec<String>,
    /// The delimiter of the training file, if its numbers revealed their decimal mark. `None` for
    /// the usual case of commas with decimal points.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delimiter: Option<char>,
    /// Whether every cell is a plain decimal number: leading zeros are allowed, missing values are not.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub plain: bool,
}

impl Default for Notation {
    fn default() -> Self {
        Self {
            missing: DEFAULT_MISSING_MARKERS.map(str::to_owned).into(),
            decimal: '.',
            dates: Vec::new(),
            stated_dates: Vec::new(),
            delimiter: None,
            plain: false,
        }
    }
}

/// Per-column parsing settings, in addition to the file's [`Notation`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Spelling {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) decimal: Option<char>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) date_order: Option<FieldOrder>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) time_unit: Option<TimeUnit>,
    /// Categories are compared as text: `3.1` is not `3.10`.
    #[serde(skip_serializing_if = "Not::not")]
    pub(crate) verbatim: bool,
    /// Numbers stay numbers even if they match a configured date format such as `%Y%m`.
    #[serde(skip_serializing_if = "Not::not")]
    pub(crate) numeric: bool,
    /// `10.2024` is a month.
    #[serde(skip_serializing_if = "Not::not")]
    pub(crate) dotted_months: bool,
    /// Some numbers have a percent sign.
    #[serde(skip_serializing_if = "Not::not")]
    pub(crate) percent: bool,
    /// Numbers are followed by this unit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) unit: Option<Unit>,
    /// `07:13` is a number of seconds.
    #[serde(skip_serializing_if = "Not::not")]
    pub(crate) time_of_day: bool,
    /// Marks such as `..` and `#DIV/0!` are missing values.
    #[serde(skip_serializing_if = "Not::not")]
    pub(crate) gap_marks: bool,
}

impl Spelling {
    pub(crate) fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

/// The parsed value of a cell.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum CellValue {
    Missing,
    /// A finite number.
    Number(f64),
    /// True or false, yes or no.
    Flag(bool),
    /// Unix time in seconds.
    Date(f64),
    /// Anything else, including codes such as `00501`.
    Text,
}

/// From this magnitude on, an `f64` cannot represent every integer.
pub(crate) const EXACT_INTEGER_LIMIT: f64 = (1u64 << 53) as f64;

pub(crate) fn is_exact(number: i128) -> bool {
    number.unsigned_abs() <= 1 << 53
}
