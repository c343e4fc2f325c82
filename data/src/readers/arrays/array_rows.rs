//! The rows of a table whose columns come from several arrays: those of one NumPy file, or of two
//! IDX files. All arrays are read in step, a few rows at a time.

use crate::error::DataError;
use crate::readers::arrays::array::{ArrayLayout, ArrayRole};
use crate::readers::arrays::array_reader::{ArrayReader, ArraySource};
use crate::readers::chunk_rows::chunk_rows;
use crate::readers::column_names::{self, COLUMNS_MAX};
use crate::rows::{Cells, Chunk, ColumnHeader, LocationUnit, RowLocations, RowReader, StorageType};
use crate::source::format::Format;
use crate::source::input;
use std::io;
use std::sync::Arc;

/// An array with a name, not yet read.
pub(crate) struct NamedArray {
    /// The column name, or the prefix of numbered columns. Empty if the file gives none.
    pub(crate) name: String,
    pub(crate) layout: ArrayLayout,
    pub(crate) data: ArraySource,
}

/// Open arrays with the same number of rows.
pub(crate) struct ArrayRows {
    path: Arc<str>,
    format: Format,
    heads: Vec<ColumnHeader>,
    arrays: Vec<OpenArray>,
    rows: usize,
    rows_read: usize,
}

struct OpenArray {
    layout: ArrayLayout,
    role: ArrayRole,
    reader: ArrayReader,
    /// False for images whose pixels are not needed.
    is_needed: bool,
}

impl ArrayRows {
    /// The table made of the `arrays` of the file `path`. Images are read only if `pixels` is set.
    ///
    /// # Errors
    /// There is no array, one cannot be mapped to columns, or their lengths differ.
    pub(crate) fn open(
        path: &Arc<str>,
        format: Format,
        arrays: Vec<NamedArray>,
        pixels: bool,
    ) -> Result<Self, DataError> {
        let invalid = |found: String, expected| DataError::NoFiles {
            path: path.to_string(),
            found,
            expected,
        };
        let Some(first) = arrays.first() else {
            let expected = "arrays of numbers with a row for each example";
            return Err(invalid("has no array that can be read as a table".to_owned(), expected));
        };
        let rows = first.layout.rows();
        let first = first.name.clone();
        let mut names = Vec::new();
        let mut open = Vec::new();
        for NamedArray { name, layout, data } in arrays {
            let role = layout.role().map_err(|reason| {
                invalid(format!("is an array of {reason}"), "one or two dimensions, or images")
            })?;
            if layout.rows() != rows {
                let other = layout.rows();
                let found = format!("has {rows} rows in {first} and {other} in {name}");
                return Err(invalid(found, "the same number in both"));
            }
            names.extend(columns(path, &name, role)?);
            let is_needed = pixels || matches!(role, ArrayRole::Columns(..));
            let reader = ArrayReader::new(layout.clone(), data);
            let reader = reader.map_err(|error| input::corrupt_error(path, format, error))?;
            open.push(OpenArray { layout, role, reader, is_needed });
        }
        let heads = column_names::unique_headers(
            path,
            names.iter().map(|(name, form)| (name.as_str(), *form)),
        )?;
        Ok(Self { path: path.clone(), format, heads, arrays: open, rows, rows_read: 0 })
    }

    fn read(&mut self, rows: usize) -> io::Result<Vec<Cells>> {
        let mut columns = Vec::with_capacity(self.heads.len());
        for OpenArray { layout, role, reader, is_needed: wanted } in &mut self.arrays {
            if *wanted {
                columns.extend(layout.cells(*role, reader.read(rows)?));
            } else {
                reader.skip(rows)?;
                columns.push(Cells::Pixels(Vec::new()));
            }
        }
        Ok(columns)
    }
}

/// The names of an array's columns.
fn columns(
    path: &str,
    name: &str,
    role: ArrayRole,
) -> Result<Vec<(String, StorageType)>, DataError> {
    match role {
        ArrayRole::Images { size, .. } if name.is_empty() => {
            Ok(vec![("image".to_owned(), StorageType::Image(size))])
        }
        ArrayRole::Images { size, .. } => Ok(vec![(name.to_owned(), StorageType::Image(size))]),
        ArrayRole::Columns(1, form) => Ok(vec![(name.to_owned(), form)]),
        ArrayRole::Columns(columns, _) if columns > COLUMNS_MAX => {
            Err(DataError::TooManyColumns { path: path.to_owned(), columns, limit: COLUMNS_MAX })
        }
        ArrayRole::Columns(columns, form) if name.is_empty() => {
            Ok(vec![(String::new(), form); columns])
        }
        ArrayRole::Columns(columns, form) => {
            Ok((0..columns).map(|column| (format!("{name}_{column}"), form)).collect())
        }
    }
}

impl RowReader for ArrayRows {
    fn headers(&self) -> &[ColumnHeader] {
        &self.heads
    }

    fn next(&mut self) -> Result<Option<Chunk>, DataError> {
        let rows = chunk_rows(&self.heads).min(self.rows - self.rows_read);
        if rows == 0 {
            return Ok(None);
        }
        let columns = self.read(rows);
        let columns =
            columns.map_err(|error| input::corrupt_error(&self.path, self.format, error))?;
        let numbers = (self.rows_read as u64 + 1..).take(rows).collect();
        self.rows_read += rows;
        let places = RowLocations { path: self.path.clone(), unit: LocationUnit::Row, numbers };
        Ok(Some(Chunk { locations: places, columns }))
    }
}
