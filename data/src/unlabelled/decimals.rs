//! The decimal mark of ambiguous numbers in rows to predict.
//!
//! A column is read with the mark that the whole file suggests. Each ambiguous cell must get the
//! same mark from its own row and the training schema, or the file is rejected. So other rows can
//! cause an error, but never another prediction.

use super::ParseOverrides;
use crate::cell::Detail;
use crate::cell::number::MarkEvidence;
use crate::diagnostic::{Diagnostic, Diagnostics};
use crate::error::DataError;
use crate::inference::column_stats::{ColumnStats, Example};
use crate::inference::decimal_marks::DecimalMarks;
use crate::rows::{Cells, Chunk};
use crate::source::files::Files;
use crate::transform::encoder::BoundColumn;
use crate::transform::rules::Rule;
use crate::transform::{Column, ColumnEncoding, Transform};

pub(super) struct DecimalResolver<'a> {
    overrides: &'a ParseOverrides,
    transform: &'a Transform,
    files: &'a Files,
    columns: &'a [ColumnStats],
    file_marks: DecimalMarks,
    /// Whether the file has the delimiter of a training file whose columns differed in their marks.
    keeps_mixed_marks: bool,
}

impl<'a> DecimalResolver<'a> {
    pub(super) fn new(
        overrides: &'a ParseOverrides,
        transform: &'a Transform,
        files: &'a Files,
        columns: &'a [ColumnStats],
        numeric: impl Iterator<Item = usize>,
    ) -> Self {
        let was_mixed = transform.columns.iter().any(|column| column.spelling.decimal.is_some());
        let keeps_mixed_marks = was_mixed && files.delimiter() == transform.notation.delimiter;
        Self {
            overrides,
            transform,
            files,
            columns,
            file_marks: DecimalMarks::from_columns(numeric.map(|at| &columns[at])),
            keeps_mixed_marks,
        }
    }

    fn trained(&self, column: &Column) -> char {
        column.spelling.decimal.unwrap_or(self.transform.notation.decimal)
    }

    /// Version 1 could take points for grouping in any file, and did not record the delimiter.
    fn may_be_unrecorded_grouping(&self, column: &Column) -> bool {
        let reached_thousands =
            matches!(&column.becomes, ColumnEncoding::Number { scale, .. } if scale.reaches(1e3));
        !self.transform.rules().has(Rule::ColumnSpelling)
            && self.trained(column) == ','
            && reached_thousands
            && self.files.delimiter().is_some()
    }

    /// The mark that other columns cannot change.
    fn fixed(&self, column: &Column) -> Option<char> {
        let is_trained = self.keeps_mixed_marks || self.may_be_unrecorded_grouping(column);
        is_trained
            .then(|| self.trained(column))
            .or(self.files.has_typed_numbers().then_some('.'))
            .or(self.overrides.trained_decimal)
    }

    /// The conventional mark, for when no cell reveals it; `None` if there is no convention.
    fn conventional(&self, column: &Column, marks: DecimalMarks) -> Option<char> {
        let delimiter = self.files.delimiter().filter(|_| self.columns.len() > 1);
        if delimiter.is_none() || delimiter == self.transform.notation.delimiter {
            return Some(self.trained(column));
        }
        marks.by_delimiter(delimiter).or((delimiter != Some(';')).then(|| self.trained(column)))
    }

    pub(super) fn column_mark(&self, column: &Column, at: usize) -> char {
        if !matches!(column.becomes, ColumnEncoding::Number { .. }) {
            let by_delimiter =
                self.conventional(column, DecimalMarks::default()).unwrap_or(self.trained(column));
            return self.overrides.decimal.or(self.fixed(column)).unwrap_or(by_delimiter);
        }
        let column_marks = self.columns[at].marks;
        self.overrides
            .decimal
            .or(column_marks.certain())
            .unwrap_or_else(|| self.resolve(column, column_marks, self.file_marks))
    }

    /// The mark of ambiguous numbers with the marks `own`, given the marks of the `others`.
    fn resolve(&self, column: &Column, own: DecimalMarks, others: DecimalMarks) -> char {
        let by_others = others
            .certain()
            .filter(|mark| *mark == '.' || !own.are_plain_points(self.files.delimiter()));
        self.fixed(column).or(by_others).or(self.conventional(column, own)).unwrap_or('.')
    }

    /// Rejects a cell that would be parsed differently if its row stood alone.
    pub(super) fn check(
        &self,
        chunk: &Chunk,
        columns: &[BoundColumn<'_>],
    ) -> Result<(), DataError> {
        let numeric = || {
            columns
                .iter()
                .filter(|bound| matches!(bound.column.becomes, ColumnEncoding::Number { .. }))
        };
        if self.overrides.decimal.is_some()
            || !numeric().any(|bound| self.columns[bound.index].marks.is_ambiguous())
        {
            return Ok(());
        }
        let mut ambiguous = Vec::new();
        for row in 0..chunk.locations.len() {
            let mut row_marks = DecimalMarks::default();
            for bound in numeric() {
                if let Cells::Texts(texts) = &chunk.columns[bound.index]
                    && let (_, Detail::Number { mark, .. }) = bound.parser.parse(texts.get(row))
                {
                    row_marks.add(mark);
                    ambiguous.extend(matches!(mark, MarkEvidence::Ambiguous(_)).then_some((
                        bound,
                        mark,
                        texts.get(row),
                    )));
                }
            }
            for (BoundColumn { column, parser, .. }, mark, cell) in ambiguous.drain(..) {
                let mut own = DecimalMarks::default();
                own.add(mark);
                let alone = self.resolve(column, own, row_marks);
                let mark = parser.decimal();
                if alone != mark && !self.may_be_unrecorded_grouping(column) {
                    let problem = format!(
                        "column {}: a number is ambiguous; its row and the study suggest the decimal mark {alone:?}, but other cells have {mark:?}",
                        column.name
                    );
                    let example =
                        Example { place: chunk.locations.name(row), cell: cell.to_owned() };
                    return Err(Diagnostics(vec![Diagnostic::new(
                        problem,
                        &[example],
                        format!("state the file's mark: --decimal {mark}"),
                    )])
                    .into());
                }
            }
        }
        Ok(())
    }

    /// Warns of a mark that the file itself does not confirm.
    pub(super) fn warning(
        &self,
        BoundColumn { index: at, column, parser, .. }: &BoundColumn<'_>,
    ) -> Option<String> {
        let stats = &self.columns[*at];
        let mark = parser.decimal();
        let example = stats.first_ambiguous.as_ref().filter(|_| {
            self.overrides.decimal.is_none()
                && matches!(column.becomes, ColumnEncoding::Number { .. })
        })?;
        let file_mark = self.file_marks.certain().filter(|_| !self.keeps_mixed_marks);
        let suggested = stats
            .marks
            .certain()
            .or(file_mark)
            .or(self.conventional(column, stats.marks))
            .or(self.fixed(column));
        (suggested != Some(mark) && !self.files.has_typed_numbers() || stats.marks.is_mixed()).then(|| {
            format!("column {}: {example} is ambiguous, and is read with {mark:?} as the decimal mark; --decimal sets it", column.name)
        })
    }
}
