//! The interface of all format readers: rows in columnar chunks of bounded size. Cells are not
//! interpreted here.

use crate::cell::is_exact;
use crate::error::DataError;
use std::fmt;
use std::sync::Arc;

/// The approximate number of cells in a chunk: few enough to stay in the CPU cache.
pub(crate) const CHUNK_CELLS: usize = 1 << 16;

/// A column's name and type, as the file declares them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ColumnHeader {
    /// Its name, or `column_N` where the file names none.
    pub(crate) name: String,
    pub(crate) storage_type: StorageType,
    /// Such as a `category` of pandas.
    pub(crate) is_categorical: bool,
}

/// The type of a column's cells according to the file format, before any inference.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StorageType {
    /// Untyped text.
    Text,
    Number,
    /// 1 for true and 0 for false.
    Flag,
    /// Seconds since 1970.
    Date,
    /// Seconds since 1970, at the start of a day.
    Day,
    /// Images of one size, a byte for each pixel and channel.
    Image(ImageSize),
}

/// The size of an image. Its bytes are in HWC order: row-major, with interleaved channels.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct ImageSize {
    pub height: u32,
    pub width: u32,
    /// 1 for grey, 3 for red, green and blue.
    pub channels: u32,
}

impl ImageSize {
    /// The size of one image in bytes.
    pub fn bytes(&self) -> usize {
        self.height as usize * self.width as usize * self.channels as usize
    }
}

impl fmt::Display for ImageSize {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} × {} × {}", self.height, self.width, self.channels)
    }
}

/// Some consecutive rows of one file.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Chunk {
    pub(crate) locations: RowLocations,
    /// The cells of each column, one per row.
    pub(crate) columns: Vec<Cells>,
}

/// The locations of a chunk's rows in their file, for messages.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RowLocations {
    /// The path as given.
    pub(crate) path: Arc<str>,
    /// What the numbers count.
    pub(crate) unit: LocationUnit,
    /// The number of each row, from 1.
    pub(crate) numbers: Vec<u64>,
}

/// How a row is located.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum LocationUnit {
    /// By its line, in a text file.
    Line,
    /// By its number among the rows.
    Row,
    /// By the name of its own file.
    File(Vec<String>),
}

impl RowLocations {
    /// The number of rows.
    pub(crate) fn len(&self) -> usize {
        self.numbers.len()
    }

    /// `sales.csv:12`, or `sales.parquet, row 12`.
    pub(crate) fn name(&self, row: usize) -> String {
        let path = &self.path;
        let number = self.numbers[row];
        match &self.unit {
            LocationUnit::Line => format!("{path}:{number}"),
            LocationUnit::Row => format!("{path}, row {number}"),
            LocationUnit::File(names) => names[row].clone(),
        }
    }
}

/// The cells of one column of a chunk.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Cells {
    /// A [`StorageType::Text`] column, or integers too large for an `f64`.
    Texts(Texts),
    /// Numbers, flags or dates; NaN is missing.
    Numbers(Vec<f64>),
    /// The concatenated images; empty if pixels were not requested.
    Pixels(Vec<u8>),
}

impl Cells {
    /// Integers without loss: as numbers if all are exact in an `f64`, otherwise as text. `None` is
    /// missing.
    pub(crate) fn from_integers(numbers: &[Option<i128>]) -> Self {
        if numbers.iter().flatten().all(|number| is_exact(*number)) {
            let number = |number: &Option<i128>| number.map_or(f64::NAN, |number| number as f64);
            return Cells::Numbers(numbers.iter().map(number).collect());
        }
        let mut texts = Texts::default();
        let text =
            |number: &Option<i128>| number.map_or_else(String::new, |number| number.to_string());
        for number in numbers.iter() {
            texts.push(&text(number));
        }
        Cells::Texts(texts)
    }
}

/// Many short strings in one buffer.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Texts {
    all: String,
    ends: Vec<usize>,
}

impl Texts {
    pub(crate) fn with_capacity(rows: usize) -> Self {
        Self { all: String::with_capacity(8 * rows), ends: Vec::with_capacity(rows) }
    }

    /// Appends a string, trimmed.
    #[inline]
    pub(crate) fn push(&mut self, text: &str) {
        let bytes = text.as_bytes();
        let is_trimmed = bytes
            .first()
            .zip(bytes.last())
            .is_none_or(|(a, b)| a.is_ascii_graphic() && b.is_ascii_graphic());
        self.all.push_str(if is_trimmed { text } else { text.trim() });
        self.ends.push(self.all.len());
    }

    pub(crate) fn len(&self) -> usize {
        self.ends.len()
    }

    /// The text of a row.
    #[inline]
    pub(crate) fn get(&self, row: usize) -> &str {
        let start = row.checked_sub(1).map_or(0, |before| self.ends[before]);
        &self.all[start..self.ends[row]]
    }

    pub(crate) fn has_line_breaks(&self) -> bool {
        memchr::memchr(b'\n', self.all.as_bytes()).is_some()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &str> {
        (0..self.len()).map(|row| self.get(row))
    }
}

/// A reader that yields chunks of rows.
pub(crate) trait RowReader {
    /// The columns that every chunk has, in order.
    fn headers(&self) -> &[ColumnHeader];

    /// The next rows, at least one; `None` at the end.
    ///
    /// # Errors
    /// The file is malformed. The meaning of cells is checked elsewhere.
    fn next(&mut self) -> Result<Option<Chunk>, DataError>;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_come_back_in_order_and_trimmed() {
        let mut texts = Texts::default();
        for text in [" a", "", "b c "] {
            texts.push(text);
        }
        assert!(texts.iter().eq(["a", "", "b c"]));
        assert_eq!((texts.len(), texts.get(2)), (3, "b c"));
    }

    #[test]
    fn location_is_a_line_or_a_row_number() {
        let places = |unit| RowLocations { path: "t".into(), unit, numbers: vec![7] };
        assert_eq!(places(LocationUnit::Line).name(0), "t:7");
        assert_eq!(places(LocationUnit::Row).name(0), "t, row 7");
    }
}
