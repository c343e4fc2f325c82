//! The decimal mark of ambiguous numbers in rows to predict.
//!
//! A column is read with the mark that the whole file suggests. Each ambiguous cell must get the
//! same mark from its own row and the training schema, or the file is rejected. So other rows can
//! cause an error, but never another prediction.

use super::Stated;
use crate::cell::Detail;
use crate::cell::number::Mark;
use crate::error::DataError;
use crate::inference::marks::Marks;
use crate::inference::seen::{Example, Seen};
use crate::mistake::{Mistake, Mistakes};
use crate::rows::{Cells, Chunk};
use crate::source::files::Files;
use crate::transform::encoder::Found;
use crate::transform::{Becomes, Column, Transform};

pub(super) struct Decimals<'a> {
    stated: &'a Stated,
    transform: &'a Transform,
    files: &'a Files,
    columns: &'a [Seen],
    of_file: Marks,
    /// Whether the file has the delimiter of a training file whose columns differed in their marks.
    keeps_mixed_marks: bool,
}

impl<'a> Decimals<'a> {
    pub(super) fn new(
        stated: &'a Stated,
        transform: &'a Transform,
        files: &'a Files,
        columns: &'a [Seen],
        numeric: impl Iterator<Item = usize>,
    ) -> Self {
        let was_mixed = transform.columns.iter().any(|it| it.spelling.decimal.is_some());
        let keeps_mixed_marks = was_mixed && files.delimiter() == transform.notation.delimiter;
        Self {
            stated,
            transform,
            files,
            columns,
            of_file: Marks::of_file(numeric.map(|at| &columns[at])),
            keeps_mixed_marks,
        }
    }

    fn trained(&self, column: &Column) -> char {
        column.spelling.decimal.unwrap_or(self.transform.notation.decimal)
    }

    /// Version 1 could take points for grouping in any file, and did not record the delimiter.
    fn may_be_legacy_grouping(&self, column: &Column) -> bool {
        let reached_thousands =
            matches!(&column.becomes, Becomes::Number { scale, .. } if scale.reaches(1e3));
        self.transform.is_legacy()
            && self.trained(column) == ','
            && reached_thousands
            && self.files.delimiter().is_some()
    }

    /// The mark that other columns cannot change.
    fn fixed(&self, column: &Column) -> Option<char> {
        let is_trained = self.keeps_mixed_marks || self.may_be_legacy_grouping(column);
        is_trained
            .then(|| self.trained(column))
            .or(self.files.has_typed_numbers().then_some('.'))
            .or(self.stated.trained_decimal)
    }

    /// The conventional mark, for when no cell reveals it; `None` if there is no convention.
    fn conventional(&self, column: &Column, marks: Marks) -> Option<char> {
        let delimiter = self.files.delimiter().filter(|_| self.columns.len() > 1);
        if delimiter.is_none() || delimiter == self.transform.notation.delimiter {
            return Some(self.trained(column));
        }
        marks.by_delimiter(delimiter).or((delimiter != Some(';')).then(|| self.trained(column)))
    }

    pub(super) fn of_column(&self, column: &Column, at: usize) -> char {
        if !matches!(column.becomes, Becomes::Number { .. }) {
            let by_delimiter =
                self.conventional(column, Marks::default()).unwrap_or(self.trained(column));
            return self.stated.decimal.or(self.fixed(column)).unwrap_or(by_delimiter);
        }
        let own = self.columns[at].marks;
        self.stated
            .decimal
            .or(own.certain())
            .unwrap_or_else(|| self.beside(column, own, self.of_file))
    }

    /// The mark of ambiguous numbers with the marks `own`, given the marks of the `others`.
    fn beside(&self, column: &Column, own: Marks, others: Marks) -> char {
        let by_others = others
            .certain()
            .filter(|it| *it == '.' || !own.are_plain_points(self.files.delimiter()));
        self.fixed(column).or(by_others).or(self.conventional(column, own)).unwrap_or('.')
    }

    /// Rejects a cell that would be parsed differently if its row stood alone.
    pub(super) fn check(&self, chunk: &Chunk, columns: &[Found<'_>]) -> Result<(), DataError> {
        let numeric =
            || columns.iter().filter(|it| matches!(it.column.becomes, Becomes::Number { .. }));
        if self.stated.decimal.is_some()
            || !numeric().any(|it| self.columns[it.at].marks.is_ambiguous())
        {
            return Ok(());
        }
        let mut ambiguous = Vec::new();
        for row in 0..chunk.places.len() {
            let mut of_row = Marks::default();
            for found in numeric() {
                if let Cells::Texts(texts) = &chunk.columns[found.at]
                    && let (_, Detail::Number { mark, .. }) = found.parser.parse(texts.get(row))
                {
                    of_row.add(mark);
                    ambiguous.extend(matches!(mark, Mark::Ambiguous(_)).then_some((
                        found,
                        mark,
                        texts.get(row),
                    )));
                }
            }
            for (Found { column, parser, .. }, mark, cell) in ambiguous.drain(..) {
                let mut own = Marks::default();
                own.add(mark);
                let alone = self.beside(column, own, of_row);
                let mark = parser.decimal();
                if alone != mark && !self.may_be_legacy_grouping(column) {
                    let problem = format!(
                        "column {}: a number is ambiguous; its row and the study suggest the decimal mark {alone:?}, but other cells have {mark:?}",
                        column.name
                    );
                    let example = Example { place: chunk.places.name(row), cell: cell.to_owned() };
                    return Err(Mistakes(vec![Mistake::new(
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
    pub(super) fn warning(&self, Found { at, column, parser, .. }: &Found<'_>) -> Option<String> {
        let seen = &self.columns[*at];
        let mark = parser.decimal();
        let example = seen.first_ambiguous.as_ref().filter(|_| {
            self.stated.decimal.is_none() && matches!(column.becomes, Becomes::Number { .. })
        })?;
        let of_file = self.of_file.certain().filter(|_| !self.keeps_mixed_marks);
        let suggested = seen
            .marks
            .certain()
            .or(of_file)
            .or(self.conventional(column, seen.marks))
            .or(self.fixed(column));
        (suggested != Some(mark) && !self.files.has_typed_numbers() || seen.marks.is_mixed()).then(|| {
            format!("column {}: {example} is ambiguous, and is read with {mark:?} as the decimal mark; --decimal sets it", column.name)
        })
    }
}
