//! Decides whether a column's units, times of day and gap marks are read. The counts do not depend
//! on whether they already are.

use crate::cell::quantity::Unit;
use crate::cell::{CellValue, Detail, Spelling};
use crate::inference::column_stats::ColumnStats;
use crate::inference::decimal_marks::DecimalMarks;
use std::collections::BTreeSet;

/// More distinct values than this are measurements, not labels.
const LABELS_MAX: usize = 20;

/// Counts of the cells whose meaning depends on their column.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct QuantityEvidence {
    gap_marks: u64,
    times: u64,
    pub(crate) with_unit: u64,
    first_unit: Option<Unit>,
    units_vary: bool,
    marks: DecimalMarks,
    /// The first distinct times and numbers with a unit.
    distinct: BTreeSet<String>,
    /// How many of all these were read as text, and as numbers.
    as_text: u64,
    as_numbers: u64,
}

impl QuantityEvidence {
    pub(crate) fn add(&mut self, cell: CellValue, detail: Detail<'_>, text: &str) {
        match detail {
            Detail::GapMark => self.gap_marks += 1,
            Detail::TimeOfDay => self.times += 1,
            Detail::Quantity { mark, unit } => {
                self.with_unit += 1;
                self.units_vary |= *self.first_unit.get_or_insert(unit) != unit;
                self.marks.add(mark);
            }
            _ => return,
        }
        self.as_text += u64::from(cell == CellValue::Text);
        self.as_numbers += u64::from(matches!(cell, CellValue::Number(_)));
        if !self.is_varied() && !self.distinct.contains(text) {
            self.distinct.insert(text.to_owned());
        }
    }

    pub(crate) fn is_varied(&self) -> bool {
        self.distinct.len() > LABELS_MAX
    }
}

/// The spelling that reads the column as numbers or dates, if every cell then is one or is missing.
/// Bare numbers rule out a unit, since `5k` beside `500` is not 5.
pub(crate) fn reading(stats: &ColumnStats, reads_gap_marks: bool) -> Option<Spelling> {
    let evidence = &stats.quantities;
    let other_texts =
        (stats.texts - evidence.as_text).saturating_sub(stats.date_evidence.unresolved);
    let dates = stats.dates + stats.date_evidence.unresolved;
    let bare = stats.numbers - evidence.as_numbers + dates;
    let kinds = [bare, evidence.times, evidence.with_unit].iter().filter(|it| **it > 0).count();
    let gap_marks = evidence.gap_marks > 0;
    let is_uniform = kinds == 1 && other_texts + stats.flags == 0 && !evidence.units_vary;
    let is_needed = bare == 0 || gap_marks;
    (is_uniform && is_needed && (reads_gap_marks || !gap_marks)).then(|| Spelling {
        unit: evidence.first_unit,
        time_of_day: evidence.times > 0,
        gap_marks,
        decimal: evidence.marks.certain(),
        ..Spelling::default()
    })
}
