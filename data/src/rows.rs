//! Rows of a data file of any format, column by column, in chunks of bounded size. This is what a
//! format's reader gives; nobody here knows what a cell means.

use crate::cell::is_exact;
use crate::error::DataError;
use std::fmt;
use std::sync::Arc;

/// About how many cells a chunk has: few enough to stay in the processor's cache.
pub(crate) const CHUNK_CELLS: usize = 1 << 16;

/// What a file says of one of its columns.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ColumnHead {
    /// Its name, or `column_N` where the file names none.
    pub(crate) name: String,
    /// What its cells are, as far as the format knows.
    pub(crate) form: Form,
}

/// What the cells of a column are by their format, before anybody has looked at them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Form {
    /// Texts, which may stand for anything.
    Text,
    /// Numbers.
    Number,
    /// 1 for true and 0 for false.
    Flag,
    /// Seconds since 1970.
    Date,
    /// The same, of the begin of a day.
    Day,
    /// Images of one size, a byte for each pixel and channel.
    Image(ImageSize),
}

/// The size of an image: its bytes stand row after row, the channels of a pixel side by side.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct ImageSize {
    /// Pixels from top to bottom.
    pub height: u32,
    /// Pixels from left to right.
    pub width: u32,
    /// 1 for grey, 3 for red, green and blue.
    pub channels: u32,
}

impl ImageSize {
    /// How many bytes an image has.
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
    /// Where the rows stand.
    pub(crate) places: Places,
    /// The cells of each column, as many as there are places.
    pub(crate) columns: Vec<Cells>,
}

/// Where the rows of a chunk stand in their file, for messages.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Places {
    /// The path as given.
    pub(crate) path: Arc<str>,
    /// What the numbers count.
    pub(crate) unit: PlaceUnit,
    /// The number of each row, from 1.
    pub(crate) numbers: Vec<u64>,
}

/// How a row is found again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum PlaceUnit {
    /// By its line, in a text file.
    Line,
    /// By its number among the rows.
    Row,
    /// Each in a file of this name.
    File(Vec<String>),
}

impl Places {
    /// How many rows there are.
    pub(crate) fn len(&self) -> usize {
        self.numbers.len()
    }

    /// `sales.csv:12`, or `sales.parquet, row 12`.
    pub(crate) fn name(&self, row: usize) -> String {
        let (path, number) = (&self.path, self.numbers[row]);
        match &self.unit {
            PlaceUnit::Line => format!("{path}:{number}"),
            PlaceUnit::Row => format!("{path}, row {number}"),
            PlaceUnit::File(names) => names[row].clone(),
        }
    }
}

/// The cells of one column of a chunk.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Cells {
    /// Of a [`Form::Text`], or numbers that are too large to be exact as others.
    Texts(Texts),
    /// Of a number, a flag or a date; a missing cell is no number (NaN).
    Numbers(Vec<f64>),
    /// The images one after the other; nothing if they were not asked for.
    Pixels(Vec<u8>),
}

impl Cells {
    /// Whole numbers, each as it is; `None` is missing.
    pub(crate) fn of_wholes(numbers: &[Option<i128>]) -> Self {
        if numbers.iter().flatten().all(|number| is_exact(*number)) {
            let number = |number: &Option<i128>| number.map_or(f64::NAN, |number| number as f64);
            return Cells::Numbers(numbers.iter().map(number).collect());
        }
        let mut texts = Texts::default();
        let text = |number: &Option<i128>| number.map_or_else(String::new, |it| it.to_string());
        numbers.iter().for_each(|number| texts.push(&text(number)));
        Cells::Texts(texts)
    }
}

/// Many short texts in one piece of memory.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Texts {
    all: String,
    ends: Vec<usize>,
}

impl Texts {
    pub(crate) fn with_capacity(rows: usize) -> Self {
        Self { all: String::with_capacity(8 * rows), ends: Vec::with_capacity(rows) }
    }

    /// Appends a text without the white space around it.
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

    /// How many texts there are.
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

    /// All texts in order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &str> {
        (0..self.len()).map(|row| self.get(row))
    }
}

/// An open source of rows.
pub(crate) trait Rows {
    /// The columns that every chunk has, in order.
    fn heads(&self) -> &[ColumnHead];

    /// The next rows, at least one; `None` at the end.
    ///
    /// # Errors
    /// What is wrong with the file itself; what cells mean is checked by others.
    fn next(&mut self) -> Result<Option<Chunk>, DataError>;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_come_back_in_order_and_trimmed() {
        let mut texts = Texts::default();
        [" a", "", "b c "].into_iter().for_each(|text| texts.push(text));
        assert!(texts.iter().eq(["a", "", "b c"]));
        assert_eq!((texts.len(), texts.get(2)), (3, "b c"));
    }

    #[test]
    fn a_row_is_named_as_an_editor_or_a_table_would_find_it() {
        let places = |unit| Places { path: "t".into(), unit, numbers: vec![7] };
        assert_eq!(places(PlaceUnit::Line).name(0), "t:7");
        assert_eq!(places(PlaceUnit::Row).name(0), "t, row 7");
    }
}
