//! Errors in data files, worded so that the user can fix them.
//! Lines are counted from 1 as in an editor, columns from 0 as in [`crate::ColumnRef`].

use crate::diagnostic::Diagnostics;
use crate::examples::Examples;
use crate::source::format::Format;
use std::io;
use thiserror::Error;

/// Why files cannot be read as a table. `path` is always the path as the user gave it.
#[derive(Debug, Error)]
pub enum DataError {
    /// Cells that cannot be used.
    #[error(transparent)]
    Diagnostics(#[from] Diagnostics),
    /// A setting of the study does not fit the data.
    #[error("{problem}")]
    Key {
        /// The key in `[data]`.
        key: &'static str,
        /// What is wrong, and what was expected.
        problem: String,
    },
    /// Several settings of the study do not fit the data.
    #[error("{}", .0.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n"))]
    Keys(Vec<DataError>),
    /// There is no usable feature column.
    #[error("there is no usable feature column ({0})")]
    NothingToLearnFrom(String),
    /// A file was modified while it was read.
    #[error(
        "{path}: the data changed while it was read, expected files that are not being modified"
    )]
    Changed { path: String },
    /// A partition cannot be written.
    #[error("{path}: cannot be written: {source}")]
    Write { path: String, source: io::Error },
    /// The rows lack some of the model's feature columns.
    #[error("{path}: no column {names}, expected every feature column of the model{hint}")]
    MissingColumns {
        path: String,
        names: String,
        /// How the format writes a missing cell; may be empty.
        hint: &'static str,
    },
    /// A time series is shorter than one window.
    #[error(
        "{path}: {rows} rows, expected at least {expected} steps of a series with their targets"
    )]
    TooFewRows { path: String, rows: usize, expected: usize },
    /// The model's prediction for a row is not finite.
    #[error(
        "{place}: the model has no finite prediction for this row; its {column} is far outside the training range"
    )]
    NoAnswer {
        /// The location of the row.
        place: String,
        /// The column that is furthest outside the training range.
        column: String,
    },
    /// The path does not exist.
    #[error("{path}: no such file or folder")]
    Missing { path: String },
    /// A folder, a pipe or a device.
    #[error("{path}: is {kind}, expected a data file")]
    NotAFile { path: String, kind: &'static str },
    /// Permission to open the file was denied.
    #[error("{path}: permission denied, expected a readable file")]
    Denied { path: String },
    /// Any other I/O error.
    #[error("{path}: cannot be read: {source}")]
    Read { path: String, source: io::Error },
    /// A compressed file or archive is corrupt.
    #[error("{path}: corrupt {packing} ({source}), expected an intact file")]
    Packed {
        path: String,
        /// The compression or archive format.
        packing: &'static str,
        source: io::Error,
    },
    /// A file is truncated or corrupt.
    #[error("{path}: corrupt {format} ({reason}), expected an intact file")]
    Corrupt { path: String, format: Format, reason: String },
    /// Some rows are not JSON objects.
    #[error("{path}: no JSON object in {rows}, expected one for each row, such as {{\"age\": 31}}")]
    NotJson { path: String, rows: Examples },
    /// A URL cannot be downloaded.
    #[error("{address}: cannot be downloaded ({reason}), expected the URL of a data file")]
    Download {
        /// The URL, without credentials.
        address: String,
        reason: String,
    },
    /// Images that cannot be decoded.
    #[error("{path}: cannot decode {images}, expected intact PNG or JPEG files")]
    NoImages {
        /// The folder or the table, as given.
        path: String,
        /// The failing images, each with the reason.
        images: Examples,
    },
    /// A glob pattern or a folder has no data files.
    #[error("{path}: {found}, expected {expected}")]
    NoFiles { path: String, found: String, expected: &'static str },
    /// The files of one table have different columns.
    #[error("{path}: {difference} {other}, expected files with the same columns")]
    Different {
        path: String,
        difference: String,
        /// The file that it is compared with.
        other: String,
    },
    /// An unsupported file format.
    #[error("{path}: is {kind}, expected {expected}")]
    Foreign { path: String, kind: &'static str, expected: &'static str },
    /// Bytes that are not text in the file's encoding.
    #[error(
        "{path}:{line}: not {encoding}, expected text in one encoding; correct the line, or name the \
         encoding in data.encoding (predict: --encoding), such as \"windows-1252\""
    )]
    Encoding {
        /// The encoding that was tried.
        encoding: &'static str,
        path: String,
        line: u64,
    },
    /// A line exceeds the length limit.
    #[error("{path}:{line}: the line is longer than {limit} bytes, expected a line for each row")]
    LongLine {
        path: String,
        line: u64,
        /// In bytes.
        limit: usize,
    },
    /// A quote that is never closed.
    #[error(
        "{path}:{line}: a quote (\") opens here and never closes, \
         expected one at the end of the cell; if quotes are part of the values, set \
         data.quoting = false (predict: --quoting false)"
    )]
    OpenQuote { path: String, line: u64 },
    /// A character that cannot serve as a delimiter.
    #[error("delimiter = {delimiter:?}: expected one ASCII character, no quote and no line break")]
    Delimiter { delimiter: char },
    /// No row at all, or a header and no row.
    #[error("{path}: {found}, expected {expected}")]
    NoRows { path: String, found: &'static str, expected: &'static str },
    /// The table exceeds the column limit.
    #[error("{path}: {columns} columns, expected at most {limit}")]
    TooManyColumns { path: String, columns: usize, limit: usize },
    /// There is no column of that name or number.
    #[error("{path}: no column {column}, expected {expected}")]
    NoColumn { path: String, column: String, expected: String },
    /// Two columns have the same name, often because the first line is not a header.
    #[error(
        "{path}: columns {first} and {second} are both named {name:?}, expected unique column \
         names; if the first line is a data row, set header = false"
    )]
    TwoColumns {
        path: String,
        name: String,
        /// The index of the first column of that name.
        first: usize,
        /// The index of the second.
        second: usize,
    },
    /// Rows with too few or too many cells.
    #[error("{path}: expected {expected} cells in each row, as in the first, but {rows}{hint}")]
    Ragged {
        path: String,
        expected: usize,
        /// The rows with a different number of cells.
        rows: Examples,
        /// A likely cause; may be empty.
        hint: &'static str,
    },
}

impl DataError {
    /// Combines `(key, problem)` pairs into one error.
    pub(crate) fn from_key_problems(problems: Vec<(&'static str, String)>) -> Self {
        let one = |(key, problem)| DataError::Key { key, problem };
        DataError::Keys(problems.into_iter().map(one).collect())
    }

    /// Splits [`DataError::Keys`] into its errors. Any other error is returned alone.
    pub fn each(self) -> Vec<Self> {
        match self {
            DataError::Keys(all) => all,
            one => vec![one],
        }
    }
}
