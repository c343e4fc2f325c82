//! Infers the decimal mark of ambiguous numbers such as `1.234` from how other numbers are spelled,
//! never from their size.

use crate::cell::number::MarkEvidence;
use crate::cell::{Notation, Parser};
use crate::error::DataError;
use crate::inference::column_stats::ColumnStats;
use crate::source::files::Files;
use std::collections::HashSet;

/// The decimal marks that occur in some numbers. Index 0 is the point, index 1 the comma.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct DecimalMarks {
    certain: [bool; 2],
    ambiguous: [bool; 2],
}

impl DecimalMarks {
    #[inline]
    pub(crate) fn add(&mut self, mark: MarkEvidence) {
        match mark {
            MarkEvidence::None => {}
            MarkEvidence::Certain(mark) => self.certain[usize::from(mark == ',')] = true,
            MarkEvidence::Ambiguous(mark) => self.ambiguous[usize::from(mark == ',')] = true,
        }
    }

    /// The union of the marks of the numeric `columns`.
    pub(crate) fn from_columns<'a>(columns: impl Iterator<Item = &'a ColumnStats>) -> Self {
        let mut all = Self::default();
        for marks in columns.filter(|stats| stats.is_mostly_numbers()).map(|stats| stats.marks) {
            all.certain = [0, 1].map(|at| all.certain[at] || marks.certain[at]);
            all.ambiguous = [0, 1].map(|at| all.ambiguous[at] || marks.ambiguous[at]);
        }
        all
    }

    /// The mark that all unambiguous numbers agree on.
    pub(crate) fn certain(self) -> Option<char> {
        match self.certain {
            [true, false] => Some('.'),
            [false, true] => Some(','),
            _ => None,
        }
    }

    pub(crate) fn is_mixed(self) -> bool {
        self.certain == [true, true]
    }

    pub(crate) fn is_ambiguous(self) -> bool {
        self.ambiguous.contains(&true)
    }

    /// Whether the dialect settles the mark: in a comma-separated file, `1.234` is never an
    /// integer.
    pub(crate) fn are_plain_points(self, delimiter: Option<char>) -> bool {
        delimiter == Some(',') && self.ambiguous == [true, false]
    }

    /// The mark that the delimiter implies. Semicolons come with either mark, but rarely with
    /// `1,234` for thousands.
    pub(crate) fn by_delimiter(self, delimiter: Option<char>) -> Option<char> {
        match delimiter {
            Some(',') => Some('.'),
            Some(';') if self.ambiguous[1] => Some(','),
            _ => None,
        }
    }

    /// The mark of a file with these numbers.
    pub(crate) fn for_file(self, files: &Files, configured: Option<char>) -> Option<char> {
        let typed = files.has_typed_numbers().then_some('.');
        typed.or(configured).or(self.certain()).or(self.by_delimiter(files.delimiter()))
    }
}

/// The mark of each column of a held-out file, which may come from another program than the data.
pub(crate) fn infer_for_holdout(
    files: &Files,
    notation: &Notation,
    configured: Option<char>,
    ignored: &HashSet<&str>,
) -> Result<Vec<Option<char>>, DataError> {
    let columns =
        ColumnStats::scan(files, &Parser::new(notation).for_columns(files.headers()), usize::MAX)?;
    let used_columns = columns.iter().filter(|stats| !ignored.contains(&*stats.head.name));
    let file = DecimalMarks::from_columns(used_columns).for_file(files, configured);
    let mark = |stats: &ColumnStats| {
        let is_plain = configured.is_none() && stats.marks.are_plain_points(files.delimiter());
        stats
            .marks
            .certain()
            .or(is_plain.then_some('.'))
            .or(file)
            .filter(|_| stats.is_mostly_numbers())
    };
    Ok(columns.iter().map(mark).collect())
}
