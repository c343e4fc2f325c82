//! Compares the cells of a column to predict with what the model was trained on.

use crate::cell::{Cell, as_iso_day, folded, shortened};
use crate::inference::seen::{EXAMPLES, Example, Seen};
use crate::mistake::{Mistake, counted};
use crate::rows::Chunk;
use crate::transform::Becomes;
use crate::transform::encoder::Found;
use std::collections::HashSet;

pub(super) struct SchemaCheck<'a> {
    found: &'a Found<'a>,
    seen: &'a Seen,
    /// The known categories, case-folded.
    folded: HashSet<String>,
    filled: u64,
    /// Cells of the wrong type, or unknown categories.
    misfits: u64,
    examples: Vec<Example>,
    near_miss: Option<Example>,
    /// Values far outside the training range, and the first of them.
    outliers: u64,
    outlier: Option<Example>,
    /// The first number in a date column that had none in training, and the time it was read as.
    numeric_date: Option<(Example, f64)>,
}

impl<'a> SchemaCheck<'a> {
    pub(super) fn new(found: &'a Found<'a>, seen: &'a Seen) -> Self {
        let folded = found.column.categories().iter().map(|it| folded(it)).collect();
        Self {
            found,
            seen,
            folded,
            filled: 0,
            misfits: 0,
            examples: Vec::new(),
            near_miss: None,
            outliers: 0,
            outlier: None,
            numeric_date: None,
        }
    }

    pub(super) fn add(&mut self, chunk: &Chunk) {
        let Found { at, column, parser, vocabulary } = self.found;
        for row in 0..chunk.places.len() {
            let cell = parser.cell(&chunk.columns[*at], row);
            let example = || Example {
                place: chunk.places.name(row),
                cell: super::text_of(chunk, *at, row, parser.form),
            };
            let fits = match (&column.becomes, self.found.value(cell)) {
                _ if cell.0 == Cell::Missing => continue,
                (Becomes::Category { .. }, _) => vocabulary.id(cell, parser) > 0,
                (Becomes::Number { scale, .. }, Some(value)) if !scale.is_plausible(value) => {
                    self.outliers += 1;
                    self.outlier.get_or_insert_with(example);
                    !matches!(cell.0, Cell::Flag(_))
                }
                (Becomes::Date { .. }, Some(time))
                    if matches!(cell.0, Cell::Number(_)) && parser.spelling.time_unit.is_none() =>
                {
                    self.numeric_date.get_or_insert_with(|| (example(), time));
                    true
                }
                (_, value) => value.is_some(),
            };
            self.filled += 1;
            if !fits {
                self.misfits += 1;
                self.examples.extend((self.examples.len() < EXAMPLES).then(example));
                if self.near_miss.is_none() && self.folded.contains(&folded(cell.1)) {
                    self.near_miss = Some(example());
                }
            }
        }
    }

    /// Reports cells of the wrong type.
    pub(super) fn mistake(&self) -> Option<Mistake> {
        let dates = &self.seen.date_evidence;
        let (kind, advice) = match (&self.found.column.becomes, dates.suggestions()) {
            _ if self.misfits == 0 => return None,
            (Becomes::Number { .. }, _) => (
                "number",
                "expected numbers, as in training; an empty cell is a missing value".to_owned(),
            ),
            (Becomes::Date { .. }, _) if dates.is_inconsistent() => (
                "date in the order of the others",
                "expected day and month in one order".to_owned(),
            ),
            (Becomes::Date { .. }, Some(formats)) => (
                "date whose order of day and month is known from training",
                format!("state the format: --dates {formats}"),
            ),
            (Becomes::Date { .. }, None) => {
                ("date", "expected dates, as in training; --dates states another format".to_owned())
            }
            _ => return None,
        };
        let problem = format!(
            "column {}: {} no {kind}",
            self.found.column.name,
            counted(self.misfits, "cell holds", "cells hold")
        );
        Some(Mistake::new(problem, &self.examples, advice))
    }

    pub(super) fn warnings(&self) -> impl Iterator<Item = String> {
        let column = self.found.column;
        let seen = self.seen;
        let is_number = matches!(column.becomes, Becomes::Number { .. });
        let outliers =
            self.outlier.as_ref().filter(|_| self.outliers > 1 && 2 * self.outliers > self.filled);
        let has_percent = seen.units.iter().any(|unit| unit == "%");
        let percent = match (column.spelling.percent, has_percent) {
            _ if !is_number || self.found.parser.is_legacy() => None,
            (false, true) => Some("it has percent signs, unlike in training; 12% is read as 12"),
            (true, false) if seen.numbers > 0 && seen.high <= 1.0 => {
                Some("training had percent signs, and read 12% as 12, not as 0.12")
            }
            _ => None,
        };
        let missing = match column.becomes {
            _ if seen.missing == 0 => None,
            Becomes::Number { gaps: false, .. } | Becomes::Date { gaps: false, .. } => {
                Some(format!(
                    "{} missing, unlike in training, and imputed",
                    counted(seen.missing, "value is", "values are")
                ))
            }
            _ => (self.filled == 0 && seen.missing > 1)
                .then(|| format!("all {} values are missing", seen.missing)),
        };
        let has_short_years =
            matches!(column.becomes, Becomes::Date { .. }) && seen.date_evidence.has_short_years;
        let warnings = [
            self.unknown_categories(),
            outliers.map(|it| {
                format!(
                    "{} of {} values are far outside the training range, such as {it}",
                    self.outliers, self.filled
                )
            }),
            self.numeric_date.as_ref().map(|(it, time)| {
                format!("numbers are read as dates, such as {it} as {}", as_iso_day(*time))
            }),
            percent.map(str::to_owned),
            (is_number && seen.flags > 0 && seen.numbers > 0).then(|| {
                format!(
                    "{} among the numbers, read as 1 or 0",
                    counted(seen.flags, "boolean", "booleans")
                )
            }),
            missing,
            has_short_years.then(|| {
                format!(
                    "two-digit years give dates from {} to {}; --dates states another order",
                    as_iso_day(seen.times[0]),
                    as_iso_day(seen.times[1])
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
            .or(self.examples.first().filter(|_| 3 * self.misfits >= self.filled))?;
        let cell = folded(&shortened(&example.cell));
        let nearest = self
            .found
            .column
            .categories()
            .iter()
            .map(|it| shortened(it))
            .min_by_key(|it| strsim::levenshtein(&folded(it), &cell))?;
        Some(format!(
            "{} of {} values were unseen or rare in training and count as missing, such as {example}; the nearest known value is {nearest:?}",
            self.misfits, self.filled
        ))
    }
}
