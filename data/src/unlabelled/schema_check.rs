//! Compares the cells of a column to predict with what the model was trained on.

use crate::cell::{CellValue, as_iso_day, case_folded, truncated};
use crate::diagnostic::{Diagnostic, counted};
use crate::inference::column_stats::{ColumnStats, EXAMPLES, Example};
use crate::rows::Chunk;
use crate::transform::ColumnEncoding;
use crate::transform::encoder::BoundColumn;
use crate::transform::rules::Rule;
use std::collections::HashSet;

/// Whether a value lies outside the training range by more than its length.
fn is_far(value: f64, [low, high]: [f64; 2]) -> bool {
    (low - value).max(value - high) > high - low
}

pub(super) struct SchemaCheck<'a> {
    bound: &'a BoundColumn<'a>,
    stats: &'a ColumnStats,
    /// The known categories, case-folded.
    folded: HashSet<String>,
    filled: u64,
    /// The number of rows so far, and those of them without a value.
    rows: u32,
    gaps: Vec<u32>,
    /// Cells of the wrong type, or unknown categories.
    mismatches: u64,
    examples: Vec<Example>,
    near_miss: Option<Example>,
    /// Values far outside the training range, and the first of them.
    outliers: u64,
    outlier: Option<Example>,
    /// The first number in a date column that had none in training, and the time it was read as.
    numeric_date: Option<(Example, f64)>,
}

impl<'a> SchemaCheck<'a> {
    pub(super) fn new(bound: &'a BoundColumn<'a>, stats: &'a ColumnStats) -> Self {
        let folded =
            bound.column.categories().iter().map(|category| case_folded(category)).collect();
        Self {
            bound,
            stats,
            folded,
            filled: 0,
            rows: 0,
            gaps: Vec::new(),
            mismatches: 0,
            examples: Vec::new(),
            near_miss: None,
            outliers: 0,
            outlier: None,
            numeric_date: None,
        }
    }

    pub(super) fn add(&mut self, chunk: &Chunk) {
        let BoundColumn { index: at, column, parser, vocabulary } = self.bound;
        for row in 0..chunk.locations.len() {
            let cell = parser.cell(&chunk.columns[*at], row);
            let example = || Example {
                place: chunk.locations.name(row),
                cell: super::text_of(chunk, *at, row, parser.form),
            };
            let fits = match (&column.becomes, self.bound.value(cell)) {
                _ if cell.0 == CellValue::Missing => {
                    self.gaps.push(self.rows + row as u32);
                    continue;
                }
                (ColumnEncoding::Category { .. }, _) => vocabulary.id(cell, parser) > 0,
                // `1930` could be seconds or half past seven. A typed time has no text.
                _ if column.spelling.time_of_day && !cell.1.is_empty() && !cell.1.contains(':') => {
                    false
                }
                (ColumnEncoding::Number { scale, .. }, Some(value))
                    if column
                        .range
                        .map_or(!scale.is_plausible(value), |range| is_far(value, range)) =>
                {
                    self.outliers += 1;
                    self.outlier.get_or_insert_with(example);
                    scale.is_plausible(value) || !matches!(cell.0, CellValue::Flag(_))
                }
                (ColumnEncoding::Date { .. }, Some(time))
                    if matches!(cell.0, CellValue::Number(_))
                        && parser.spelling.time_unit.is_none() =>
                {
                    self.numeric_date.get_or_insert_with(|| (example(), time));
                    true
                }
                (_, value) => value.is_some(),
            };
            self.filled += 1;
            if !fits {
                self.mismatches += 1;
                self.examples.extend((self.examples.len() < EXAMPLES).then(example));
                if self.near_miss.is_none() && self.folded.contains(&case_folded(cell.1)) {
                    self.near_miss = Some(example());
                }
            }
        }
        self.rows += chunk.locations.len() as u32;
    }

    /// Reports cells of the wrong type.
    pub(super) fn diagnostic(&self) -> Option<Diagnostic> {
        let dates = &self.stats.date_evidence;
        let (kind, advice) = match (&self.bound.column.becomes, dates.suggestions()) {
            _ if self.mismatches == 0 => return None,
            _ if self.bound.column.spelling.time_of_day => {
                ("time of day", "expected times such as 19:30, as in training".to_owned())
            }
            (ColumnEncoding::Number { .. }, _) => (
                "number",
                "expected numbers, as in training; an empty cell is a missing value".to_owned(),
            ),
            (ColumnEncoding::Date { .. }, _) if dates.is_inconsistent() => (
                "date in the order of the others",
                "expected day and month in one order".to_owned(),
            ),
            (ColumnEncoding::Date { .. }, Some(formats)) => (
                "date whose order of day and month is known from training",
                format!("state the format: --dates {formats}"),
            ),
            (ColumnEncoding::Date { .. }, None) => {
                ("date", "expected dates, as in training; --dates states another format".to_owned())
            }
            _ => return None,
        };
        let problem = format!(
            "column {}: {} no {kind}",
            self.bound.column.name,
            counted(self.mismatches, "cell holds", "cells hold")
        );
        Some(Diagnostic::new(problem, &self.examples, advice))
    }

    /// The values of the `ignored` rows, which are ascending, are not imputed.
    pub(super) fn warnings(&self, ignored: &[u32]) -> impl Iterator<Item = String> {
        let column = self.bound.column;
        let stats = self.stats;
        let is_number = matches!(column.becomes, ColumnEncoding::Number { .. });
        let outliers = self.outlier.as_ref().filter(|_| {
            column.range.is_some() || self.outliers > 1 && 2 * self.outliers > self.filled
        });
        let gaps =
            self.gaps.iter().filter(|row| ignored.binary_search(row).is_err()).count() as u64;
        let has_percent = stats.units.iter().any(|unit| unit == "%");
        let percent = match (column.spelling.percent, has_percent) {
            _ if !is_number || !self.bound.parser.follows(Rule::ColumnSpelling) => None,
            (false, true) => Some("it has percent signs, unlike in training; 12% is read as 12"),
            (true, false) if stats.numbers > 0 && stats.max <= 1.0 => {
                Some("training had percent signs, and read 12% as 12, not as 0.12")
            }
            _ => None,
        };
        let missing = match column.becomes {
            _ if gaps == 0 => None,
            ColumnEncoding::Number { gaps: false, .. }
            | ColumnEncoding::Date { gaps: false, .. } => Some(format!(
                "{} missing, unlike in training, and imputed",
                counted(gaps, "value is", "values are")
            )),
            _ => (self.filled == 0 && stats.missing > 1)
                .then(|| format!("all {} values are missing", stats.missing)),
        };
        let has_short_years = matches!(column.becomes, ColumnEncoding::Date { .. })
            && stats.date_evidence.has_short_years;
        let warnings = [
            self.unknown_categories(),
            outliers.map(|example| {
                format!(
                    "{} of {} values are far outside the training range, such as {example}",
                    self.outliers, self.filled
                )
            }),
            self.numeric_date.as_ref().map(|(example, time)| {
                format!("numbers are read as dates, such as {example} as {}", as_iso_day(*time))
            }),
            percent.map(str::to_owned),
            (is_number && stats.flags > 0 && stats.numbers > 0).then(|| {
                format!(
                    "{} among the numbers, read as 1 or 0",
                    counted(stats.flags, "boolean", "booleans")
                )
            }),
            missing,
            has_short_years.then(|| {
                format!(
                    "two-digit years give dates from {} to {}; --dates states another order",
                    as_iso_day(stats.time_range[0]),
                    as_iso_day(stats.time_range[1])
                )
            }),
        ];
        warnings.into_iter().flatten().map(|warning| format!("column {}: {warning}", column.name))
    }

    /// Warns of unknown categories if they are a third of the cells, or one differs from a known
    /// category only in case.
    fn unknown_categories(&self) -> Option<String> {
        let example = self
            .near_miss
            .as_ref()
            .or(self.examples.first().filter(|_| 3 * self.mismatches >= self.filled))?;
        let cell = case_folded(&truncated(&example.cell));
        let nearest = self
            .bound
            .column
            .categories()
            .iter()
            .map(|category| truncated(category))
            .min_by_key(|category| strsim::levenshtein(&case_folded(category), &cell))?;
        Some(format!(
            "{} of {} values were unseen or rare in training and count as missing, such as {example}; the nearest known value is {nearest:?}",
            self.mismatches, self.filled
        ))
    }
}
