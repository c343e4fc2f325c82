//! The rows of a Parquet file, read one row group at a time. Maps, and lists that are no vectors, are
//! excluded.

use crate::error::DataError;
use crate::readers::chunk_rows::chunk_rows;
use crate::readers::column_names;
use crate::readers::images::image_stats::ImageStats;
use crate::readers::list_length::feature_name;
use crate::readers::parquet::arrow_types;
use crate::readers::parquet::parquet_column::{ColumnData, OpenColumn, ParquetType};
use crate::readers::parquet::parquet_images::{self, BYTES, is_file_name};
use crate::readers::parquet::parquet_vectors::{
    VectorColumn, VectorLengths, VectorReader, vector_at,
};
use crate::rows::{Chunk, ColumnHeader, LocationUnit, RowLocations, RowReader, StorageType};
use crate::source::data_file::DataFile;
use crate::source::format::Format;
use crate::source::input;
use crate::transform::rules::{Rule, Rules};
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
    heads: Vec<ColumnHeader>,
    fields: Vec<Field>,
    excluded: Vec<String>,
    pixels: bool,
    /// The open row group, and how many of its rows are left.
    group: Vec<OpenField>,
    rows_left: usize,
    /// How many row groups were opened, and how many rows were returned.
    groups: usize,
    rows_read: u64,
}

/// A part of the schema that is read.
enum Field {
    /// The index and type of a leaf.
    Scalar(usize, ParquetType),
    /// A vector and its length.
    Vector(VectorColumn, usize),
}

enum OpenField {
    Scalar(Box<OpenColumn>),
    Vector(VectorReader, usize),
}

/// The next rows before their images are decoded.
struct UndecodedChunk {
    numbers: Vec<u64>,
    columns: Vec<ColumnData>,
}

impl ParquetRows {
    /// Opens `file`. Its `images` columns are decoded if `pixels` is set.
    ///
    /// # Errors
    /// The file is corrupt, or has no scalar column.
    pub(crate) fn open(
        file: &DataFile,
        images: &[(String, ImageStats)],
        vectors: &VectorLengths,
        pixels: bool,
        rules: Rules,
    ) -> Result<Self, DataError> {
        let path = file.name.clone();
        let file = open_file(file)?;
        let columns = file.metadata().file_metadata().schema_descr().columns();
        let types = arrow_types::read(file.metadata().file_metadata()).unwrap_or_default();
        let mut fields = Vec::new();
        let mut names = Vec::new();
        let mut excluded = Vec::new();
        let mut vector_end = 0;
        for (number, column) in columns.iter().enumerate() {
            if number < vector_end {
                continue;
            }
            if let Some(vector) = vector_at(columns, number)
                && let Some(length) = vectors.get(&vector.name)
            {
                vector_end = vector.leaves.end;
                match length.features() {
                    Ok(length) => {
                        let name = |at| (feature_name(&vector.name, at), StorageType::Number);
                        names.extend((0..length).map(name));
                        fields.push(Field::Vector(vector, length));
                    }
                    Err(reason) => excluded.push(format!("{} ({reason})", vector.name)),
                }
                continue;
            }
            let name = column.path().string();
            let image = images.iter().find(|(image, _)| *image == name);
            match ParquetType::from_descriptor(column) {
                _ if is_file_name(&name, images) => {
                    excluded.push(format!("{name} (an image's file name)"));
                }
                Err(reason) => excluded.push(format!("{name} ({reason})")),
                Ok(kind) => {
                    let kind = if !rules.has(Rule::Durations) {
                        kind
                    } else {
                        kind.in_seconds(column, types.durations.get(&name).copied())
                    };
                    let kind =
                        image.map_or(kind, |(_, image_stats)| ParquetType::Image(image_stats.spec));
                    fields.push(Field::Scalar(number, kind));
                    let short = name.strip_suffix(BYTES).filter(|_| image.is_some());
                    names.push((short.unwrap_or(&name).to_owned(), kind.form()));
                }
            }
        }
        if fields.is_empty() {
            let path = path.to_string();
            let found = "has no column of scalar values";
            return Err(DataError::NoRows { path, found, expected: "a table" });
        }
        let mut heads = column_names::unique_headers(
            &path,
            names.iter().map(|(name, form)| (name.as_str(), *form)),
        )?;
        for (head, (name, _)) in heads.iter_mut().zip(&names) {
            head.is_categorical = types.categories.contains(name);
        }
        let group = Vec::new();
        let left = 0;
        let groups = 0;
        let given = 0;
        Ok(Self {
            path,
            file,
            heads,
            fields,
            excluded,
            pixels,
            group,
            rows_left: left,
            groups,
            rows_read: given,
        })
    }

    /// The columns that are not read, each with the reason: `tags (a list)`.
    pub(crate) fn excluded_columns(&self) -> &[String] {
        &self.excluded
    }

    /// Opens the next row group; `false` if there is none.
    fn open_group(&mut self) -> Result<bool, ParquetError> {
        if self.groups == self.file.num_row_groups() {
            return Ok(false);
        }
        let group = self.file.get_row_group(self.groups)?;
        self.rows_left = usize::try_from(group.metadata().num_rows()).unwrap_or(0);
        let open = |field: &Field| match field {
            Field::Scalar(number, kind) => {
                let column = OpenColumn::new(*kind, group.get_column_reader(*number)?);
                Ok(OpenField::Scalar(Box::new(column)))
            }
            Field::Vector(vector, length) => {
                Ok(OpenField::Vector(VectorReader::open(&*group, vector)?, *length))
            }
        };
        self.group = self.fields.iter().map(open).collect::<Result<_, ParquetError>>()?;
        self.groups += 1;
        Ok(true)
    }

    fn read(&mut self) -> Result<Option<UndecodedChunk>, ParquetError> {
        while self.rows_left == 0 {
            if !self.open_group()? {
                return Ok(None);
            }
        }
        let rows = chunk_rows(&self.heads).min(self.rows_left);
        let mut columns = Vec::with_capacity(self.heads.len());
        for field in &mut self.group {
            match field {
                OpenField::Scalar(column) => columns.push(column.read(rows, self.pixels)?),
                OpenField::Vector(vector, length) => {
                    columns.extend(vector.read(rows, *length)?.into_iter().map(ColumnData::Cells));
                }
            }
        }
        let numbers = (self.rows_read + 1..).take(rows).collect();
        self.rows_left -= rows;
        self.rows_read += rows as u64;
        Ok(Some(UndecodedChunk { numbers, columns }))
    }
}

impl RowReader for ParquetRows {
    fn headers(&self) -> &[ColumnHeader] {
        &self.heads
    }

    fn next(&mut self) -> Result<Option<Chunk>, DataError> {
        let path = self.path.clone();
        let Some(UndecodedChunk { numbers, columns }) = catch_corrupt(&path, || self.read())?
        else {
            return Ok(None);
        };
        let cells = |read| match read {
            ColumnData::Cells(cells) => Ok(cells),
            ColumnData::Images(images, size) => {
                parquet_images::decode(images, size, &numbers, &path)
            }
        };
        let columns = columns.into_iter().map(cells).collect::<Result<_, DataError>>()?;
        Ok(Some(Chunk {
            locations: RowLocations { path, unit: LocationUnit::Row, numbers },
            columns,
        }))
    }
}

/// Turns an error or a panic of the `parquet` crate into a corrupt-file error.
pub(crate) fn catch_corrupt<T>(
    path: &str,
    read: impl FnOnce() -> Result<T, ParquetError>,
) -> Result<T, DataError> {
    let read = catch_unwind(AssertUnwindSafe(read));
    let result = read.unwrap_or_else(|_| Err(ParquetError::General("it is malformed".into())));
    result.map_err(|error| {
        let path = path.to_owned();
        let reason = error.to_string();
        DataError::Corrupt { path, format: Format::Parquet, reason }
    })
}

/// Opens a Parquet file, and checks that its compression is supported.
pub(crate) fn open_file(file: &DataFile) -> Result<SerializedFileReader<File>, DataError> {
    let path = &file.name;
    let bytes = input::open_seekable(file)?;
    let file = catch_corrupt(path, || SerializedFileReader::new(bytes))?;
    match unsupported_compression(&file) {
        None => Ok(file),
        Some(kind) => {
            let path = path.to_string();
            let expected = "one compressed with Snappy, Zstandard, gzip, LZ4 or Brotli";
            Err(DataError::Foreign { path, kind, expected })
        }
    }
}

fn unsupported_compression(file: &SerializedFileReader<File>) -> Option<&'static str> {
    let columns = file.metadata().row_groups().iter().flat_map(|group| group.columns());
    columns.into_iter().find_map(|column| match column.compression() {
        Compression::LZO => Some("a Parquet file compressed with LZO"),
        _ => None,
    })
}

#[cfg(test)]
#[path = "parquet_rows_tests.rs"]
mod tests;
