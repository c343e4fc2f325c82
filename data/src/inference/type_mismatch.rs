//! Describes the cells that do not have their column's type, with a fix that covers all of them.

use crate::cell::number::zero_padded;
use crate::diagnostic::{Diagnostic, counted, with_thousands_separators};
use crate::inference::column_stats::{ColumnStats, Example};

/// The cells that a column accepts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ExpectedType {
    Numbers,
    NumbersOrFlags,
    Dates,
    DatesOrNumbers,
}

impl ExpectedType {
    pub(crate) fn matching_count(self, stats: &ColumnStats) -> u64 {
        match self {
            Self::Numbers => stats.numbers + stats.codes,
            Self::NumbersOrFlags => stats.numbers + stats.codes + stats.flags,
            Self::Dates => stats.dates,
            Self::DatesOrNumbers => stats.dates + stats.numbers,
        }
    }

    fn is_date(self) -> bool {
        matches!(self, Self::Dates | Self::DatesOrNumbers)
    }

    /// The distinct cells of another type, and whether that list is complete.
    fn mismatches(self, stats: &ColumnStats) -> (Vec<Example>, bool) {
        let samples = [
            (&stats.first_texts, true),
            (&stats.first_flags, self != Self::NumbersOrFlags),
            (&stats.first_dates, !self.is_date()),
            (&stats.first_numbers, self == Self::Dates),
        ];
        let samples =
            || samples.iter().filter(|(_, is_mismatch)| *is_mismatch).map(|(samples, _)| samples);
        let cells = samples()
            .flat_map(|sample| &sample.cells)
            .filter(|example| self.is_date() || zero_padded(&example.cell).is_none());
        (cells.cloned().collect(), samples().all(|sample| !sample.has_more))
    }

    pub(crate) fn advice(self, stats: &ColumnStats) -> String {
        let (cells, is_complete) = self.mismatches(stats);
        let markers: Vec<String> =
            cells.iter().map(|example| serde_json::json!(example.cell).to_string()).collect();
        match unresolved_dates(stats) {
            Some(why) if self.is_date() => why,
            _ if self == Self::Dates && stats.texts + stats.flags == 0 && stats.min >= 1e4 => {
                format!(
                    "read the numbers as dates (data.kinds.{} = \"date\")",
                    crate::inference::kind::toml_key(&stats.head.name)
                )
            }
            _ if is_complete && self.matching_count(stats) > 0 => format!(
                "correct them, or count them as missing (add {} to data.missing)",
                markers.join(", ")
            ),
            _ if self.is_date() => {
                "correct them, or give their format in data.dates, such as \"%d.%m.%Y\"".to_owned()
            }
            _ => "correct them".to_owned(),
        }
    }
}

/// Reports the cells that do not have the `expected` type, if any. `categorical` is the setting
/// that would accept every cell.
pub(crate) fn type_mismatch(
    stats: &ColumnStats,
    expected: ExpectedType,
    categorical: &str,
) -> Option<Diagnostic> {
    let name = &stats.head.name;
    let what = if expected.is_date() { "dates" } else { "numbers" };
    let problem = match stats.non_missing() - expected.matching_count(stats) {
        0 => return None,
        odd if odd == stats.non_missing() => format!("column {name} holds no {what}"),
        odd => format!(
            "column {name} holds {what}, except in {} of {}",
            counted(odd, "cell", "cells"),
            with_thousands_separators(stats.non_missing())
        ),
    };
    let advice =
        format!("{}, or treat the column as categorical ({categorical})", expected.advice(stats));
    Some(Diagnostic::new(problem, &expected.mismatches(stats).0, advice))
}

/// Why a column of dates cannot be read.
pub(crate) fn unresolved_dates(stats: &ColumnStats) -> Option<String> {
    let formats = stats.date_evidence.suggestions().filter(|_| stats.is_mostly_dates())?;
    let example = stats.first_texts.cells.first()?;
    Some(match stats.date_evidence.is_inconsistent() {
        true => format!(
            "it mixes day-first and month-first dates, such as {example}; write them in one order"
        ),
        false => format!(
            "the order of day and month is unclear in {example}; set data.dates = {formats}"
        ),
    })
}
