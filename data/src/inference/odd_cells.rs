//! Describes the cells that do not have their column's type, with a fix that covers all of them.

use crate::cell::number::zero_padded;
use crate::inference::seen::{Example, Seen};
use crate::mistake::{Mistake, counted, grouped};

/// The cells that a column accepts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Expected {
    Numbers,
    NumbersOrFlags,
    Dates,
    DatesOrNumbers,
}

impl Expected {
    pub(crate) fn fitting(self, seen: &Seen) -> u64 {
        match self {
            Self::Numbers => seen.numbers + seen.codes,
            Self::NumbersOrFlags => seen.numbers + seen.codes + seen.flags,
            Self::Dates => seen.dates,
            Self::DatesOrNumbers => seen.dates + seen.numbers,
        }
    }

    fn is_date(self) -> bool {
        matches!(self, Self::Dates | Self::DatesOrNumbers)
    }

    /// The distinct cells of another type, and whether that list is complete.
    fn misfits(self, seen: &Seen) -> (Vec<Example>, bool) {
        let samples = [
            (&seen.first_texts, true),
            (&seen.first_flags, self != Self::NumbersOrFlags),
            (&seen.first_dates, !self.is_date()),
            (&seen.first_numbers, self == Self::Dates),
        ];
        let samples = || samples.iter().filter(|(_, is_odd)| *is_odd).map(|(samples, _)| samples);
        let cells = samples()
            .flat_map(|it| &it.cells)
            .filter(|it| self.is_date() || zero_padded(&it.cell).is_none());
        (cells.cloned().collect(), samples().all(|it| !it.has_more))
    }

    pub(crate) fn fix(self, seen: &Seen) -> String {
        let (cells, is_complete) = self.misfits(seen);
        let markers: Vec<String> =
            cells.iter().map(|it| serde_json::json!(it.cell).to_string()).collect();
        match unresolved_dates(seen) {
            Some(why) if self.is_date() => why,
            _ if self == Self::Dates && seen.texts + seen.flags == 0 && seen.low >= 1e4 => {
                format!(
                    "read the numbers as dates (data.kinds.{} = \"date\")",
                    crate::inference::kind::key(&seen.head.name)
                )
            }
            _ if is_complete && self.fitting(seen) > 0 => format!(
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
pub(crate) fn odd_cells(seen: &Seen, expected: Expected, categorical: &str) -> Option<Mistake> {
    let name = &seen.head.name;
    let what = if expected.is_date() { "dates" } else { "numbers" };
    let problem = match seen.filled() - expected.fitting(seen) {
        0 => return None,
        odd if odd == seen.filled() => format!("column {name} holds no {what}"),
        odd => format!(
            "column {name} holds {what}, except in {} of {}",
            counted(odd, "cell", "cells"),
            grouped(seen.filled())
        ),
    };
    let advice =
        format!("{}, or treat the column as categorical ({categorical})", expected.fix(seen));
    Some(Mistake::new(problem, &expected.misfits(seen).0, advice))
}

/// Why a column of dates cannot be read.
pub(crate) fn unresolved_dates(seen: &Seen) -> Option<String> {
    let formats = seen.date_evidence.suggestions().filter(|_| seen.is_mostly_dates())?;
    let example = seen.first_texts.cells.first()?;
    Some(match seen.date_evidence.is_inconsistent() {
        true => format!(
            "it mixes day-first and month-first dates, such as {example}; write them in one order"
        ),
        false => format!(
            "the order of day and month is unclear in {example}; set data.dates = {formats}"
        ),
    })
}
