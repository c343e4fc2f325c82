//! Everything that can be wrong with data files as such, said so that their owner can mend them.
//! Lines are counted from 1 as in an editor, columns from 0 as in [`crate::ColumnRef`].

use crate::examples::Examples;
use crate::mistake::Mistakes;
use crate::source::format::Format;
use std::io;
use thiserror::Error;

/// Why files are not a table. `path` is always as people gave it.
#[derive(Debug, Error)]
pub enum DataError {
    /// Cells that cannot be used.
    #[error(transparent)]
    Mistakes(#[from] Mistakes),
    /// What a key of the study says does not go with the data.
    #[error("{problem}")]
    Key {
        /// The key in `[data]`.
        key: &'static str,
        /// What is wrong, and what was expected.
        problem: String,
    },
    /// Several keys of the study do not go with the data.
    #[error("{}", .0.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n"))]
    Keys(Vec<DataError>),
    /// Not one column helps to predict the target.
    #[error("there is no usable feature column ({0})")]
    NothingToLearnFrom(String),
    /// Somebody writes to a file while it is read.
    #[error(
        "{path}: the data changed while it was read, expected files that are not being modified"
    )]
    Changed {
        /// The path as given.
        path: String,
    },
    /// A part of the data cannot be written.
    #[error("{path}: cannot be written: {source}")]
    Write {
        /// The part's file.
        path: String,
        /// What the operating system says.
        source: io::Error,
    },
    /// Rows without some of the columns that a model learnt from.
    #[error("{path}: no column {names}, expected every feature column of the model{hint}")]
    MissingColumns {
        /// The path as given.
        path: String,
        /// Their names.
        names: String,
        /// How the format writes a missing cell, or nothing.
        hint: &'static str,
    },
    /// Fewer rows than one example has steps.
    #[error(
        "{path}: {rows} rows, expected at least {expected} steps of a series with their targets"
    )]
    TooFewRows {
        /// The path as given.
        path: String,
        /// How many there are.
        rows: usize,
        /// How many there should be.
        expected: usize,
    },
    /// A row to predict for that the model answers with no number.
    #[error(
        "{place}: the model has no finite prediction for this row; its {column} is far outside the training range"
    )]
    NoAnswer {
        /// Where the row stands.
        place: String,
        /// The column that is furthest from what the model knows.
        column: String,
    },
    /// Nothing at that path.
    #[error("{path}: no such file or folder")]
    Missing {
        /// The path as given.
        path: String,
    },
    /// A folder, a pipe or a device.
    #[error("{path}: is {kind}, expected a data file")]
    NotAFile {
        /// The path as given.
        path: String,
        /// What it is instead.
        kind: &'static str,
    },
    /// The operating system refuses to open the file.
    #[error("{path}: permission denied, expected a readable file")]
    Denied {
        /// The path as given.
        path: String,
    },
    /// Any other failure of the disk.
    #[error("{path}: cannot be read: {source}")]
    Read {
        /// The path as given.
        path: String,
        /// What the operating system or the decoder says.
        source: io::Error,
    },
    /// A packed file that cannot be unpacked.
    #[error("{path}: corrupt {packing} ({source}), expected an intact file")]
    Packed {
        /// The path as given.
        path: String,
        /// How it is packed.
        packing: &'static str,
        /// What the operating system or the decoder says.
        source: io::Error,
    },
    /// A file that breaks off or contradicts itself.
    #[error("{path}: corrupt {format} ({reason}), expected an intact file")]
    Damaged {
        /// The path as given.
        path: String,
        /// What it should be.
        format: Format,
        /// What its reader says.
        reason: String,
    },
    /// Rows that are no JSON objects.
    #[error("{path}: no JSON object in {rows}, expected one for each row, such as {{\"age\": 31}}")]
    NotJson {
        /// The path as given.
        path: String,
        /// Where they are.
        rows: Examples,
    },
    /// A file in the web that cannot be had.
    #[error("{address}: cannot be downloaded ({reason}), expected the URL of a data file")]
    Download {
        /// The address, without passwords and keys.
        address: String,
        /// What is wrong.
        reason: String,
    },
    /// Images that cannot be decoded.
    #[error("{path}: cannot decode {images}, expected intact PNG or JPEG files")]
    NoImages {
        /// The folder or the table, as given.
        path: String,
        /// Which they are, each with the reason.
        images: Examples,
    },
    /// A pattern or a folder without any data.
    #[error("{path}: {found}, expected {expected}")]
    NoFiles {
        /// The path as given.
        path: String,
        /// What is there.
        found: String,
        /// What should be there.
        expected: &'static str,
    },
    /// Files that are not rows of one table.
    #[error("{path}: {difference} {other}, expected files with the same columns")]
    Different {
        /// The path as given.
        path: String,
        /// How it differs.
        difference: String,
        /// The file that it is compared with.
        other: String,
    },
    /// A format that is not read here.
    #[error("{path}: is {kind}, expected {expected}")]
    Foreign {
        /// The path as given.
        path: String,
        /// What it is instead.
        kind: &'static str,
        /// What should be there.
        expected: &'static str,
    },
    /// Bytes that are not text in the file's encoding.
    #[error(
        "{path}:{line}: not {encoding}, expected text in one encoding; correct the line, or name the \
         encoding in data.encoding (predict: --encoding), such as \"windows-1252\""
    )]
    Encoding {
        /// The encoding that was tried.
        encoding: &'static str,
        /// The path as given.
        path: String,
        /// The line.
        line: u64,
    },
    /// A line that no table has.
    #[error("{path}:{line}: the line is longer than {limit} bytes, expected a line for each row")]
    LongLine {
        /// The path as given.
        path: String,
        /// The line.
        line: u64,
        /// The most accepted.
        limit: usize,
    },
    /// A quote that is never closed.
    #[error(
        "{path}:{line}: a quote (\") opens here and never closes, \
         expected one at the end of the cell; if quotes are part of the values, set \
         data.quoting = false (predict: --quoting false)"
    )]
    OpenQuote {
        /// The path as given.
        path: String,
        /// The line.
        line: u64,
    },
    /// A delimiter that cannot part cells.
    #[error("delimiter = {delimiter:?}: expected one ASCII character, no quote and no line break")]
    Delimiter {
        /// The delimiter as given.
        delimiter: char,
    },
    /// No row at all, or a header and no row.
    #[error("{path}: {found}, expected {expected}")]
    NoRows {
        /// The path as given.
        path: String,
        /// What is there.
        found: &'static str,
        /// What should be there.
        expected: &'static str,
    },
    /// More columns than a model could take.
    #[error("{path}: {columns} columns, expected at most {limit}")]
    TooManyColumns {
        /// The path as given.
        path: String,
        /// How many there are.
        columns: usize,
        /// The most accepted.
        limit: usize,
    },
    /// There is no column of that name or number.
    #[error("{path}: no column {column}, expected {expected}")]
    NoColumn {
        /// The path as given.
        path: String,
        /// The column as given.
        column: String,
        /// What should be there.
        expected: String,
    },
    /// Columns that nothing tells apart, as a row has them that is no header.
    #[error(
        "{path}: columns {first} and {second} are both named {name:?}, expected unique column \
         names; if the first line is a data row, set header = false"
    )]
    TwoColumns {
        /// The path as given.
        path: String,
        /// The name.
        name: String,
        /// The first column of that name.
        first: usize,
        /// The second.
        second: usize,
    },
    /// Rows with too few or too many cells.
    #[error("{path}: expected {expected} cells in each row, as in the first, but {rows}{hint}")]
    Ragged {
        /// The path as given.
        path: String,
        /// What should be there.
        expected: usize,
        /// The rows that have not.
        rows: Examples,
        /// A guess at why, or nothing.
        hint: &'static str,
    },
}

impl DataError {
    /// What is wrong with keys of the study: of each the key and the problem.
    pub(crate) fn several(wrong: Vec<(&'static str, String)>) -> Self {
        let one = |(key, problem)| DataError::Key { key, problem };
        DataError::Keys(wrong.into_iter().map(one).collect())
    }

    /// Each of several errors.
    pub fn each(self) -> Vec<Self> {
        match self {
            DataError::Keys(all) => all,
            one => vec![one],
        }
    }
}
