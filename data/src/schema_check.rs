//! Compares rows to predict with the columns that the model was trained on.

use crate::cell::{Cell, moment_of, shortened};
use crate::look::read;
use crate::mistake::{Mistake, counted};
use crate::rows::{Chunk, Form};
use crate::seen::Example;
use crate::transform::{Becomes, Column, Transform, word_in};
use std::collections::HashSet;

/// Spreadsheet day numbers stay below this. As Unix times, they all fall on the first two days of 1970.
const SERIAL_MAX: f64 = 100_000.0;

/// The cells of one column that do not fit.
pub(crate) struct SchemaCheck<'a> {
    column: &'a Column,
    at: usize,
    form: Form,
    known: HashSet<&'a str>,
    /// The known categories in lower case.
    folded: HashSet<String>,
    filled: u64,
    misfits: u64,
    example: Option<Example>,
    differs_in_case: bool,
}

impl<'a> SchemaCheck<'a> {
    pub(crate) fn new(column: &'a Column, at: usize, form: Form) -> Self {
        let known: HashSet<&str> = categories(column).iter().map(String::as_str).collect();
        let folded = known.iter().map(|word| word.to_lowercase()).collect();
        Self {
            column,
            at,
            form,
            known,
            folded,
            filled: 0,
            misfits: 0,
            example: None,
            differs_in_case: false,
        }
    }

    pub(crate) fn add(&mut self, chunk: &Chunk, transform: &Transform) {
        let (cells, notation) = (&chunk.columns[self.at], &transform.notation);
        for row in 0..chunk.places.len() {
            let word = || word_in(cells, row, self.form, notation).unwrap_or_default();
            let fits = match (&self.column.becomes, read(cells, row, notation, self.form).0) {
                (_, Cell::Missing) => continue,
                (Becomes::Category { .. }, _) => self.known.contains(&*word()),
                // Either may be what training had: Unix times as numbers, or small offsets as dates.
                (Becomes::Number { scale, .. }, Cell::Date(moment)) => scale.is_plausible(moment),
                (Becomes::Date { scale, .. }, Cell::Number(number)) => {
                    number.abs() >= SERIAL_MAX || scale.is_plausible(moment_of(number))
                }
                _ => true,
            };
            self.filled += 1;
            if !fits {
                self.misfits += 1;
                let differs_in_case =
                    !self.differs_in_case && self.folded.contains(&word().to_lowercase());
                if self.example.is_none() || differs_in_case {
                    self.example =
                        Some(Example { place: chunk.places.name(row), cell: shortened(&word()) });
                }
                self.differs_in_case |= differs_in_case;
            }
        }
    }

    /// Cells of the wrong type.
    pub(crate) fn mistake(&self) -> Option<Mistake> {
        let (found, advice) = match self.column.becomes {
            Becomes::Number { .. } => ("a date", "expected numbers, as in training"),
            Becomes::Date { .. } => (
                "a number that is no Unix time",
                "expected dates, as in training; in a spreadsheet, format the column as YYYY-MM-DD",
            ),
            _ => return None,
        };
        let problem = format!(
            "column {}: {} {found}",
            self.column.name,
            counted(self.misfits, "cell holds", "cells hold")
        );
        (self.misfits > 0)
            .then(|| Mistake::new(problem, self.example.as_slice(), advice.to_owned()))
    }

    /// Unknown categories, if they are a third of the cells or differ from a known one only in case.
    pub(crate) fn warning(&self) -> Option<String> {
        let Example { place, cell } = self
            .example
            .as_ref()
            .filter(|_| self.differs_in_case || 3 * self.misfits >= self.filled)?;
        let distance =
            |word: &&String| strsim::levenshtein(&word.to_lowercase(), &cell.to_lowercase());
        let nearest = shortened(categories(self.column).iter().min_by_key(distance)?);
        Some(format!(
            "column {}: {} of {} values were unseen or rare in training and count as missing, such as \
             {cell:?} at {place}; the nearest known value is {nearest:?}",
            self.column.name, self.misfits, self.filled
        ))
    }
}

fn categories(column: &Column) -> &[String] {
    match &column.becomes {
        Becomes::Category { words } => words,
        _ => &[],
    }
}
