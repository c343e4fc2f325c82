//! Applies a [`Transform`] to chunks of a file, which gives model inputs.

use crate::cell::timestamp::TimeUnit;
use crate::cell::{CellValue, Parser};
use crate::partition::Width;
use crate::rows::{Cells, Chunk};
use crate::transform::scaling::Scale;
use crate::transform::vocabulary::Vocabulary;
use crate::transform::{Column, ColumnEncoding, Transform};

/// The inputs of some rows, in row-major order.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct EncodedRows {
    pub(crate) numbers: Vec<f32>,
    pub(crate) categories: Vec<i32>,
    pub(crate) pixels: Vec<u8>,
}

impl EncodedRows {
    pub(crate) fn extend(&mut self, more: Self) {
        self.numbers.extend(more.numbers);
        self.categories.extend(more.categories);
        self.pixels.extend(more.pixels);
    }
}

/// A transform, bound to the columns of one file.
pub(crate) struct Encoder<'a> {
    pub(crate) columns: Vec<BoundColumn<'a>>,
    width: Width,
}

/// A used column of the transform, bound to its index and parser in a file.
pub(crate) struct BoundColumn<'a> {
    pub(crate) index: usize,
    pub(crate) column: &'a Column,
    pub(crate) parser: Parser,
    pub(crate) vocabulary: Vocabulary<'a>,
}

impl BoundColumn<'_> {
    /// The value of a cell in a numeric or date column; `None` if it is missing or of the wrong type.
    pub(crate) fn value(&self, cell: (CellValue, &str)) -> Option<f64> {
        match (&self.column.becomes, cell.0) {
            (ColumnEncoding::Date { scale, .. }, CellValue::Number(number)) => {
                self.numeric_date(number, scale)
            }
            (ColumnEncoding::Date { .. }, _) => self.parser.time(cell),
            // Training may have had Unix times.
            (ColumnEncoding::Number { scale, .. }, CellValue::Date(time)) => {
                scale.is_plausible(time).then_some(time)
            }
            _ => self.parser.value(cell),
        }
    }

    /// Reads a number as a date: in the training unit if that lands near the training range, else
    /// in the unit that its size suggests.
    fn numeric_date(&self, number: f64, scale: &Scale) -> Option<f64> {
        let trained = self.parser.spelling.time_unit.or(self.parser.unit_of_value(number));
        let as_trained = trained.and_then(|unit| unit.to_unix_seconds(number));
        let by_magnitude = match TimeUnit::infer_from_range(number, number) {
            TimeUnit::Seconds if number.abs() < 1e8 => None,
            TimeUnit::Serial if number < 1e4 => None,
            unit => unit.to_unix_seconds(number),
        };
        let plausible =
            [as_trained, by_magnitude].into_iter().flatten().find(|time| scale.is_plausible(*time));
        plausible
            .or(by_magnitude)
            .or(as_trained.filter(|_| self.parser.spelling.time_unit.is_some()))
    }
}

impl<'a> Encoder<'a> {
    /// `locate` gives the position and the parser of each used column.
    pub(crate) fn new(
        transform: &'a Transform,
        locate: impl Fn(&Column) -> (usize, Parser),
    ) -> Self {
        let bound = |column: &'a Column| {
            let (at, parser) = locate(column);
            BoundColumn {
                index: at,
                column,
                vocabulary: Vocabulary::new(column.categories(), &parser),
                parser,
            }
        };
        let columns =
            transform.columns.iter().filter(|column| column.is_used()).map(bound).collect();
        Self { columns, width: transform.inputs().width() }
    }

    /// The inputs of all rows of a chunk.
    pub(crate) fn encode(&self, chunk: &Chunk) -> EncodedRows {
        let rows = chunk.locations.len();
        let mut encoded = EncodedRows {
            numbers: vec![0.0; rows * self.width.numbers],
            categories: vec![0; rows * self.width.categories],
            pixels: Vec::new(),
        };
        let mut number = 0;
        let mut category = 0;
        for bound in &self.columns {
            let cells = &chunk.columns[bound.index];
            let encoding = &bound.column.becomes;
            let parser = &bound.parser;
            let mut reader = parser.cached();
            match encoding {
                ColumnEncoding::Number { .. } | ColumnEncoding::Date { .. } => {
                    for row in 0..rows {
                        let inputs = &mut encoded.numbers[row * self.width.numbers + number..];
                        write_number(encoding, bound.value(reader.cell(cells, row)), inputs);
                    }
                    number += numeric_width(encoding);
                }
                ColumnEncoding::Category { .. } => {
                    for row in 0..rows {
                        encoded.categories[row * self.width.categories + category] =
                            bound.vocabulary.id(reader.cell(cells, row), parser);
                    }
                    category += 1;
                }
                ColumnEncoding::Image { .. } => {
                    if let Cells::Pixels(pixels) = cells {
                        encoded.pixels.extend_from_slice(pixels);
                    }
                }
                ColumnEncoding::Unused { .. } => {}
            }
        }
        encoded
    }
}

/// The number of numeric inputs that a column produces.
pub(super) fn numeric_width(encoding: &ColumnEncoding) -> usize {
    match encoding {
        ColumnEncoding::Number { gaps: has_missing, .. } => 1 + usize::from(*has_missing),
        ColumnEncoding::Date { gaps: has_missing, cycles, .. } => {
            1 + 2 * cycles.len() + usize::from(*has_missing)
        }
        _ => 0,
    }
}

/// Writes the encoding of a number or a date.
fn write_number(encoding: &ColumnEncoding, number: Option<f64>, row: &mut [f32]) {
    let (ColumnEncoding::Number { scale, gaps: has_missing }
    | ColumnEncoding::Date { scale, gaps: has_missing, .. }) = encoding
    else {
        return;
    };
    row[0] = number.map_or(0.0, |number| scale.scale(number));
    let mut at = 1;
    if let ColumnEncoding::Date { cycles, .. } = encoding {
        for cycle in cycles {
            let angle = number.map(|timestamp| cycle.phase(timestamp) * std::f64::consts::TAU);
            // A missing date is encoded as the centre of the circle.
            row[at] = angle.map_or(0.0, |angle| libm::sin(angle) as f32);
            row[at + 1] = angle.map_or(0.0, |angle| libm::cos(angle) as f32);
            at += 2;
        }
    }
    if *has_missing {
        row[at] = f32::from(u8::from(number.is_none()));
    }
}
