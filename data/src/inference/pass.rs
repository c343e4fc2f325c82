//! Repeatable passes over all rows of a data set: the main files first, then the holdout files.
//! Columns are matched by name, so files may order them differently.

use crate::cell::number::{self, other_mark};
use crate::column_ref::listed;
use crate::error::DataError;
use crate::readers::heads::Index;
use crate::rows::{Cells, Chunk, ColumnHead, Form, Texts};
use crate::source::files::Files;
use crate::transform::moment_as_text;
use std::sync::{Arc, OnceLock};

/// The subset of the data that a row belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Side {
    Training,
    /// Ranks the trials.
    Validation,
    /// Scores the best model.
    Test,
}

/// Called during each pass with the number of rows read so far.
pub type Tell = Arc<dyn Fn(usize) + Send + Sync>;

/// Files whose rows all belong to the same subset.
#[derive(Clone)]
pub(crate) struct Part {
    pub(crate) files: Files,
    /// `None` where the rows are still to be split.
    pub(crate) side: Option<Side>,
    /// The decimal mark of each column, if the files show one.
    pub(crate) marks: Vec<Option<char>>,
}

/// The files of a data set.
#[derive(Clone)]
pub(crate) struct AllRows {
    /// The main data comes first.
    parts: Vec<Part>,
    /// The decimal mark of each column of the main data.
    pub(crate) marks: Vec<char>,
    tell: Tell,
    /// How many rows the first pass found.
    count: Arc<OnceLock<usize>>,
}

impl AllRows {
    /// The rows of `data`, followed by those of the holdout files.
    pub(crate) fn new(data: Files, held_back: Vec<Part>, tell: Tell) -> Self {
        let data = Part { files: data, side: None, marks: Vec::new() };
        Self {
            parts: std::iter::once(data).chain(held_back).collect(),
            marks: Vec::new(),
            tell,
            count: Arc::default(),
        }
    }

    /// The files of the main data.
    pub(crate) fn data(&self) -> &Files {
        &self.parts[0].files
    }

    /// The names of the holdout files that are byte-identical to the main data.
    pub(crate) fn copies(&self) -> Vec<&str> {
        let others = self.parts[1..].iter().map(|part| &part.files);
        others.filter(|files| files.is_copy_of(self.data())).map(Files::name).collect()
    }

    /// The main data, then the holdout files.
    pub(crate) fn files(&self) -> impl Iterator<Item = &Files> {
        self.parts.iter().map(|part| &part.files)
    }

    pub(crate) fn files_of(&self, side: Option<Side>) -> &Files {
        self.parts.iter().find(|part| part.side == side).map_or(self.data(), |part| &part.files)
    }

    /// Makes one pass and returns the row count. `each` receives the index of a chunk's first row,
    /// counted across all files, and the subset of its file. Images are decoded only if `pixels` is
    /// set.
    pub(crate) fn go_through(
        &self,
        pixels: bool,
        mut each: impl FnMut(usize, Option<Side>, &Chunk) -> Result<(), DataError>,
    ) -> Result<usize, DataError> {
        let mut first = 0;
        let heads = self.data().heads();
        for Part { files, side, marks } in &self.parts {
            let mut rows = files.open(pixels)?;
            let order = match side {
                None => None,
                Some(_) => Some(places_of(heads, rows.heads(), files)?),
            };
            while let Some(mut chunk) = rows.next()? {
                if let Some(order) = &order {
                    let there = rows.heads();
                    let cells = |((at, head), mark): ((&usize, &ColumnHead), &char)| {
                        let other = marks[*at].filter(|other| other != mark);
                        as_in_data(&chunk.columns[*at], there[*at].form, head.form, other)
                    };
                    chunk.columns = order.iter().zip(heads).zip(&self.marks).map(cells).collect();
                }
                let next = first + chunk.places.len();
                if self.count.get().is_some_and(|count| next > *count) {
                    return Err(changed(files));
                }
                each(first, *side, &chunk)?;
                first = next;
                (self.tell)(first);
            }
        }
        match *self.count.get_or_init(|| first) == first {
            true => Ok(first),
            false => Err(changed(self.data())),
        }
    }
}

/// The index in a holdout file of each column of the main data.
fn places_of(
    heads: &[ColumnHead],
    there: &[ColumnHead],
    files: &Files,
) -> Result<Vec<usize>, DataError> {
    let index = Index::new(there, heads.iter().map(|head| &*head.name));
    let place = |head: &ColumnHead| index.find(&head.name);
    let missing: Vec<&str> =
        heads.iter().filter(|head| place(head).is_none()).map(|head| head.name.as_str()).collect();
    if missing.is_empty() {
        return Ok(heads.iter().filter_map(place).collect());
    }
    let path = files.name().to_owned();
    Err(DataError::MissingColumns { path, names: listed(&missing), hint: "" })
}

fn changed(files: &Files) -> DataError {
    DataError::Changed { path: files.name().to_owned() }
}

/// Converts the cells of a holdout file to the notation of the main data, if that is a text table.
/// `decimal` is the file's decimal mark, if it differs from the main data's.
fn as_in_data(cells: &Cells, form: Form, wanted: Form, decimal: Option<char>) -> Cells {
    if let (Cells::Texts(texts), Some(decimal)) = (cells, decimal) {
        return with_other_marks(texts, decimal);
    }
    let (Cells::Numbers(numbers), Form::Text) = (cells, wanted) else { return cells.clone() };
    let mut texts = Texts::default();
    for number in numbers {
        match form {
            Form::Flag | Form::Date | Form::Day if number.is_nan() => texts.push(""),
            Form::Flag => texts.push(&(*number != 0.0).to_string()),
            Form::Date | Form::Day => texts.push(&moment_as_text(form, *number)),
            // Numbers need no conversion.
            _ => return cells.clone(),
        }
    }
    Cells::Texts(texts)
}

/// Swaps points and commas in the cells that are numbers.
fn with_other_marks(texts: &Texts, decimal: char) -> Cells {
    let swapped = |letter| if matches!(letter, '.' | ',') { other_mark(letter) } else { letter };
    let mut written = Texts::default();
    for text in texts.iter() {
        match text.contains(['.', ',']) && number::parse(text, decimal).is_some() {
            true => written.push(&text.chars().map(swapped).collect::<String>()),
            false => written.push(text),
        }
    }
    Cells::Texts(written)
}
