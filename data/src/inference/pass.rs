//! Repeatable passes over all rows of a data set: the main files first, then the holdout files.
//! Columns are matched by name, so files may order them differently.

use crate::cell::number::{self, other_mark};
use crate::column_ref::join_names;
use crate::error::DataError;
use crate::readers::column_names::NameIndex;
use crate::rows::{Cells, Chunk, ColumnHeader, StorageType, Texts};
use crate::source::files::Files;
use crate::transform::format_timestamp;
use std::sync::{Arc, OnceLock};

/// The subset of the data that a row belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Subset {
    Training,
    /// Ranks the trials.
    Validation,
    /// Scores the best model.
    Test,
}

/// Called during each pass with the number of rows read so far.
pub type ProgressCallback = Arc<dyn Fn(usize) + Send + Sync>;

/// Files whose rows all belong to the same subset.
#[derive(Clone)]
pub(crate) struct FileGroup {
    pub(crate) files: Files,
    /// `None` where the rows are still to be split.
    pub(crate) subset: Option<Subset>,
    /// The decimal mark of each column, if the files show one.
    pub(crate) marks: Vec<Option<char>>,
}

/// The files of a data set.
#[derive(Clone)]
pub(crate) struct AllRows {
    /// The main data comes first.
    groups: Vec<FileGroup>,
    /// The decimal mark of each column of the main data.
    pub(crate) marks: Vec<char>,
    on_progress: ProgressCallback,
    /// How many rows the first pass found.
    count: Arc<OnceLock<usize>>,
}

impl AllRows {
    /// The rows of `data`, followed by those of the holdout files.
    pub(crate) fn new(data: Files, holdout: Vec<FileGroup>, on_progress: ProgressCallback) -> Self {
        let data = FileGroup { files: data, subset: None, marks: Vec::new() };
        Self {
            groups: std::iter::once(data).chain(holdout).collect(),
            marks: Vec::new(),
            on_progress,
            count: Arc::default(),
        }
    }

    /// The files of the main data.
    pub(crate) fn data(&self) -> &Files {
        &self.groups[0].files
    }

    /// The names of the holdout files that are byte-identical to the main data.
    pub(crate) fn copies(&self) -> Vec<&str> {
        let others = self.groups[1..].iter().map(|part| &part.files);
        others.filter(|files| files.is_copy_of(self.data())).map(Files::name).collect()
    }

    /// The main data, then the holdout files.
    pub(crate) fn files(&self) -> impl Iterator<Item = &Files> {
        self.groups.iter().map(|part| &part.files)
    }

    pub(crate) fn files_of(&self, subset: Option<Subset>) -> &Files {
        self.groups
            .iter()
            .find(|part| part.subset == subset)
            .map_or(self.data(), |part| &part.files)
    }

    /// Makes one pass and returns the row count. `visit` receives the index of a chunk's first row,
    /// counted across all files, and the subset of its file. Images are decoded only if `pixels` is
    /// set.
    pub(crate) fn for_each_chunk(
        &self,
        pixels: bool,
        mut visit: impl FnMut(usize, Option<Subset>, &Chunk) -> Result<(), DataError>,
    ) -> Result<usize, DataError> {
        let mut first = 0;
        let heads = self.data().headers();
        for FileGroup { files, subset, marks } in &self.groups {
            let mut rows = files.open(pixels)?;
            let order = match subset {
                None => None,
                Some(_) => Some(column_indices(heads, rows.headers(), files)?),
            };
            while let Some(mut chunk) = rows.next()? {
                if let Some(order) = &order {
                    let holdout_heads = rows.headers();
                    let cells = |((at, head), mark): ((&usize, &ColumnHeader), &char)| {
                        let other = marks[*at].filter(|other| other != mark);
                        convert_to_main_notation(
                            &chunk.columns[*at],
                            holdout_heads[*at].storage_type,
                            head.storage_type,
                            other,
                        )
                    };
                    chunk.columns = order.iter().zip(heads).zip(&self.marks).map(cells).collect();
                }
                let next = first + chunk.locations.len();
                if self.count.get().is_some_and(|count| next > *count) {
                    return Err(changed_error(files));
                }
                visit(first, *subset, &chunk)?;
                first = next;
                (self.on_progress)(first);
            }
        }
        match *self.count.get_or_init(|| first) == first {
            true => Ok(first),
            false => Err(changed_error(self.data())),
        }
    }
}

/// The index in a holdout file of each column of the main data.
fn column_indices(
    heads: &[ColumnHeader],
    holdout_heads: &[ColumnHeader],
    files: &Files,
) -> Result<Vec<usize>, DataError> {
    let index = NameIndex::new(holdout_heads, heads.iter().map(|head| &*head.name));
    let position = |head: &ColumnHeader| index.find(&head.name);
    let missing: Vec<&str> = heads
        .iter()
        .filter(|head| position(head).is_none())
        .map(|head| head.name.as_str())
        .collect();
    if missing.is_empty() {
        return Ok(heads.iter().filter_map(position).collect());
    }
    let path = files.name().to_owned();
    Err(DataError::MissingColumns { path, names: join_names(&missing), hint: "" })
}

fn changed_error(files: &Files) -> DataError {
    DataError::Changed { path: files.name().to_owned() }
}

/// Converts the cells of a holdout file to the notation of the main data, if that is a text table.
/// `decimal` is the file's decimal mark, if it differs from the main data's.
fn convert_to_main_notation(
    cells: &Cells,
    form: StorageType,
    main_form: StorageType,
    decimal: Option<char>,
) -> Cells {
    if let (Cells::Texts(texts), Some(decimal)) = (cells, decimal) {
        return swap_decimal_marks(texts, decimal);
    }
    let (Cells::Numbers(numbers), StorageType::Text) = (cells, main_form) else {
        return cells.clone();
    };
    let mut texts = Texts::default();
    for number in numbers {
        match form {
            StorageType::Flag | StorageType::Date | StorageType::Day if number.is_nan() => {
                texts.push("")
            }
            StorageType::Flag => texts.push(&(*number != 0.0).to_string()),
            StorageType::Date | StorageType::Day => texts.push(&format_timestamp(form, *number)),
            // Numbers need no conversion.
            _ => return cells.clone(),
        }
    }
    Cells::Texts(texts)
}

/// Swaps points and commas in the cells that are numbers.
fn swap_decimal_marks(texts: &Texts, decimal: char) -> Cells {
    let swapped =
        |character| if matches!(character, '.' | ',') { other_mark(character) } else { character };
    let mut written = Texts::default();
    for text in texts.iter() {
        match text.contains(['.', ',']) && number::parse(text, decimal).is_some() {
            true => written.push(&text.chars().map(swapped).collect::<String>()),
            false => written.push(text),
        }
    }
    Cells::Texts(written)
}
