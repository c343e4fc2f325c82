//! The rows of a Parquet file, read one row group at a time. List and map columns are excluded.

use crate::error::DataError;
use crate::readers::chunk_rows::chunk_rows;
use crate::readers::heads;
use crate::readers::images::survey::Survey;
use crate::readers::parquet::arrow_durations;
use crate::readers::parquet::parquet_column::{Column, Kind, Read};
use crate::readers::parquet::parquet_images::{self, BYTES, is_file_name};
use crate::rows::{Chunk, ColumnHead, PlaceUnit, Places, Rows};
use crate::source::data_file::DataFile;
use crate::source::format::Format;
use crate::source::input;
use parquet::basic::Compression;
use parquet::errors::ParquetError;
use parquet::file::reader::{FileReader, SerializedFileReader};
use std::fs::File;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

/// An open file.
pub(crate) struct ParquetRows {
    path: Arc<str>,
    file: SerializedFileReader<File>,
    heads: Vec<ColumnHead>,
    /// The index and type of each column that is read.
    kinds: Vec<(usize, Kind)>,
    left_out: Vec<String>,
    pixels: bool,
    /// The open row group, and how many of its rows are left.
    group: Vec<Column>,
    left: usize,
    /// How many row groups were opened, and how many rows were returned.
    groups: usize,
    given: u64,
}

/// The next rows before their images are decoded.
struct Part {
    numbers: Vec<u64>,
    columns: Vec<Read>,
}

impl ParquetRows {
    /// Opens `file`. Its `images` columns are decoded if `pixels` is set.
    ///
    /// # Errors
    /// The file is corrupt, or has no scalar column.
    pub(crate) fn open(
        file: &DataFile,
        images: &[(String, Survey)],
        pixels: bool,
        legacy: bool,
    ) -> Result<Self, DataError> {
        let path = file.name.clone();
        let file = open_file(file)?;
        let columns = file.metadata().file_metadata().schema_descr().columns();
        let durations = arrow_durations::of(file.metadata().file_metadata()).unwrap_or_default();
        let mut kinds = Vec::new();
        let mut names = Vec::new();
        let mut left_out = Vec::new();
        for (number, column) in columns.iter().enumerate() {
            let name = column.path().string();
            let image = images.iter().find(|(image, _)| *image == name);
            match Kind::of(column) {
                _ if is_file_name(&name, images) => {
                    left_out.push(format!("{name} (an image's file name)"));
                }
                Err(reason) => left_out.push(format!("{name} ({reason})")),
                Ok(kind) => {
                    let kind = if legacy {
                        kind
                    } else {
                        kind.in_seconds(column, durations.get(&name).copied())
                    };
                    let kind = image.map_or(kind, |(_, survey)| Kind::Image(survey.spec));
                    kinds.push((number, kind));
                    let short = name.strip_suffix(BYTES).filter(|_| image.is_some());
                    names.push((short.unwrap_or(&name).to_owned(), kind.form()));
                }
            }
        }
        if kinds.is_empty() {
            let path = path.to_string();
            let found = "has no column of scalar values";
            return Err(DataError::NoRows { path, found, expected: "a table" });
        }
        let heads = heads::of(&path, names.iter().map(|(name, form)| (name.as_str(), *form)))?;
        let group = Vec::new();
        let left = 0;
        let groups = 0;
        let given = 0;
        Ok(Self { path, file, heads, kinds, left_out, pixels, group, left, groups, given })
    }

    /// The columns that are not read, each with the reason: `tags (a list)`.
    pub(crate) fn left_out(&self) -> &[String] {
        &self.left_out
    }

    /// Opens the next row group; `false` if there is none.
    fn open_group(&mut self) -> Result<bool, ParquetError> {
        if self.groups == self.file.num_row_groups() {
            return Ok(false);
        }
        let group = self.file.get_row_group(self.groups)?;
        self.left = usize::try_from(group.metadata().num_rows()).unwrap_or(0);
        self.group = self
            .kinds
            .iter()
            .map(|(number, kind)| Ok(Column::new(*kind, group.get_column_reader(*number)?)))
            .collect::<Result<_, ParquetError>>()?;
        self.groups += 1;
        Ok(true)
    }

    fn read(&mut self) -> Result<Option<Part>, ParquetError> {
        while self.left == 0 {
            if !self.open_group()? {
                return Ok(None);
            }
        }
        let rows = chunk_rows(&self.heads).min(self.left);
        let columns = self.group.iter_mut().map(|column| column.read(rows, self.pixels));
        let columns = columns.collect::<Result<Vec<_>, ParquetError>>()?;
        let numbers = (self.given + 1..).take(rows).collect();
        self.left -= rows;
        self.given += rows as u64;
        Ok(Some(Part { numbers, columns }))
    }
}

impl Rows for ParquetRows {
    fn heads(&self) -> &[ColumnHead] {
        &self.heads
    }

    fn next(&mut self) -> Result<Option<Chunk>, DataError> {
        let path = self.path.clone();
        let Some(Part { numbers, columns }) = guarded(&path, || self.read())? else {
            return Ok(None);
        };
        let cells = |read| match read {
            Read::Cells(cells) => Ok(cells),
            Read::Images(images, size) => parquet_images::decode(images, size, &numbers, &path),
        };
        let columns = columns.into_iter().map(cells).collect::<Result<_, DataError>>()?;
        Ok(Some(Chunk { places: Places { path, unit: PlaceUnit::Row, numbers }, columns }))
    }
}

/// Turns an error or a panic of the `parquet` crate into a corrupt-file error.
pub(crate) fn guarded<T>(
    path: &str,
    read: impl FnOnce() -> Result<T, ParquetError>,
) -> Result<T, DataError> {
    let read = catch_unwind(AssertUnwindSafe(read));
    let result = read.unwrap_or_else(|_| Err(ParquetError::General("it is malformed".into())));
    result.map_err(|error| {
        let path = path.to_owned();
        let reason = error.to_string();
        DataError::Damaged { path, format: Format::Parquet, reason }
    })
}

/// Opens a Parquet file, and checks that its compression is supported.
pub(crate) fn open_file(file: &DataFile) -> Result<SerializedFileReader<File>, DataError> {
    let path = &file.name;
    let bytes = input::open_in_any_order(file)?;
    let file = guarded(path, || SerializedFileReader::new(bytes))?;
    match unknown_packing(&file) {
        None => Ok(file),
        Some(kind) => {
            let path = path.to_string();
            let expected = "one compressed with Snappy, Zstandard, gzip, LZ4 or Brotli";
            Err(DataError::Foreign { path, kind, expected })
        }
    }
}

fn unknown_packing(file: &SerializedFileReader<File>) -> Option<&'static str> {
    let columns = file.metadata().row_groups().iter().flat_map(|group| group.columns());
    columns.into_iter().find_map(|column| match column.compression() {
        Compression::LZO => Some("a Parquet file compressed with LZO"),
        _ => None,
    })
}

#[cfg(test)]
#[path = "parquet_rows_tests.rs"]
mod tests;
