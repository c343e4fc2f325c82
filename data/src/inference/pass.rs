//! All rows of a data set, file after file, as often as they are wanted: those of the data itself,
//! then those of files that are held back. Columns are found by name, so files may order them
//! differently.

use crate::cell::number::{self, other_mark};
use crate::column_ref::listed;
use crate::error::DataError;
use crate::readers::heads::Index;
use crate::rows::{Cells, Chunk, ColumnHead, Form, Texts};
use crate::source::files::Files;
use crate::transform::moment_as_text;
use std::sync::{Arc, OnceLock};

/// What a row is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Side {
    /// Models learn from it.
    Training,
    /// Models are compared by it.
    Validation,
    /// The best model is scored by it.
    Test,
}

/// Hears in each pass how many rows have been read so far.
pub type Tell = Arc<dyn Fn(usize) + Send + Sync>;

/// Files whose rows are all for the same.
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
    /// The data itself comes first.
    parts: Vec<Part>,
    /// The decimal mark of each column of the data itself.
    pub(crate) marks: Vec<char>,
    tell: Tell,
    /// How many rows the first pass found.
    count: Arc<OnceLock<usize>>,
}

impl AllRows {
    /// The rows of `data`, and those of files that are held back.
    pub(crate) fn new(data: Files, held_back: Vec<Part>, tell: Tell) -> Self {
        let data = Part { files: data, side: None, marks: Vec::new() };
        Self {
            parts: std::iter::once(data).chain(held_back).collect(),
            marks: Vec::new(),
            tell,
            count: Arc::default(),
        }
    }

    /// The files of the data itself.
    pub(crate) fn data(&self) -> &Files {
        &self.parts[0].files
    }

    /// The names of files beside the data that have the same bytes.
    pub(crate) fn copies(&self) -> Vec<&str> {
        let others = self.parts[1..].iter().map(|part| &part.files);
        others.filter(|files| files.is_copy_of(self.data())).map(Files::name).collect()
    }

    /// The data itself, then the held-out files.
    pub(crate) fn files(&self) -> impl Iterator<Item = &Files> {
        self.parts.iter().map(|part| &part.files)
    }

    pub(crate) fn files_of(&self, side: Option<Side>) -> &Files {
        self.parts.iter().find(|part| part.side == side).map_or(self.data(), |part| &part.files)
    }

    /// Goes through all rows. `each` is told the number of a chunk's first row, counted through all
    /// files, and what the rows of that file are for. Images are decoded only if `pixels` says so.
    pub(crate) fn go_through(
        &self,
        pixels: bool,
        mut each: impl FnMut(usize, Option<Side>, &Chunk) -> Result<(), DataError>,
    ) -> Result<usize, DataError> {
        let (mut first, heads) = (0, self.data().heads());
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

/// Where each column of the data is in another file.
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

/// Cells of another file as they would stand in the data, if that is a text table. `decimal` is the
/// decimal mark of the file, if the data has another one.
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
            // Numbers are read the same way wherever they stand.
            _ => return cells.clone(),
        }
    }
    Cells::Texts(texts)
}

/// Numbers with a comma for each point, and the other way round.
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
