//! Applies a [`Transform`] to chunks of a file, which gives model inputs.

use crate::cell::timestamp::TimeUnit;
use crate::cell::{Cell, Parser};
use crate::partition::Width;
use crate::rows::{Cells, Chunk};
use crate::transform::scaling::Scale;
use crate::transform::vocabulary::Vocabulary;
use crate::transform::{Becomes, Column, Transform};

/// The inputs of some rows, in row-major order.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Encoded {
    pub(crate) numbers: Vec<f32>,
    pub(crate) categories: Vec<i32>,
    pub(crate) pixels: Vec<u8>,
}

impl Encoded {
    pub(crate) fn extend(&mut self, more: Self) {
        self.numbers.extend(more.numbers);
        self.categories.extend(more.categories);
        self.pixels.extend(more.pixels);
    }
}

/// A transform, bound to the columns of one file.
pub(crate) struct Encoder<'a> {
    pub(crate) columns: Vec<Found<'a>>,
    width: Width,
}

/// A used column of the transform, bound to its index and parser in a file.
pub(crate) struct Found<'a> {
    pub(crate) at: usize,
    pub(crate) column: &'a Column,
    pub(crate) parser: Parser,
    pub(crate) vocabulary: Vocabulary<'a>,
}

impl Found<'_> {
    /// The value of a cell in a numeric or date column; `None` if it is missing or of the wrong type.
    pub(crate) fn value(&self, cell: (Cell, &str)) -> Option<f64> {
        match (&self.column.becomes, cell.0) {
            (Becomes::Date { scale, .. }, Cell::Number(number)) => self.numeric_date(number, scale),
            (Becomes::Date { .. }, _) => self.parser.time(cell),
            // Training may have had Unix times.
            (Becomes::Number { scale, .. }, Cell::Date(time)) => {
                scale.is_plausible(time).then_some(time)
            }
            _ => self.parser.value(cell),
        }
    }

    /// Reads a number as a date: in the training unit if that lands near the training range, else
    /// in the unit that its size suggests.
    fn numeric_date(&self, number: f64, scale: &Scale) -> Option<f64> {
        let trained = self
            .parser
            .spelling
            .time_unit
            .or(self.parser.is_legacy().then(|| TimeUnit::of_version_1(number)));
        let as_trained = trained.and_then(|unit| unit.time(number));
        let own = match TimeUnit::of_range(number, number) {
            TimeUnit::Seconds if number.abs() < 1e8 => None,
            TimeUnit::Serial if number < 1e4 => None,
            unit => unit.time(number),
        };
        let plausible =
            [as_trained, own].into_iter().flatten().find(|time| scale.is_plausible(*time));
        plausible.or(own).or(as_trained.filter(|_| self.parser.spelling.time_unit.is_some()))
    }
}

impl<'a> Encoder<'a> {
    /// `locate` gives the position and the parser of each used column.
    pub(crate) fn new(
        transform: &'a Transform,
        locate: impl Fn(&Column) -> (usize, Parser),
    ) -> Self {
        let found = |column: &'a Column| {
            let (at, parser) = locate(column);
            Found { at, column, vocabulary: Vocabulary::new(column.categories(), &parser), parser }
        };
        let columns = transform.columns.iter().filter(|it| it.is_used()).map(found).collect();
        Self { columns, width: transform.inputs().width() }
    }

    /// The inputs of all rows of a chunk.
    pub(crate) fn encode(&self, chunk: &Chunk) -> Encoded {
        let rows = chunk.places.len();
        let mut encoded = Encoded {
            numbers: vec![0.0; rows * self.width.numbers],
            categories: vec![0; rows * self.width.categories],
            pixels: Vec::new(),
        };
        let mut number = 0;
        let mut category = 0;
        for found in &self.columns {
            let cells = &chunk.columns[found.at];
            let becomes = &found.column.becomes;
            let parser = &found.parser;
            let mut reader = parser.reader();
            match becomes {
                Becomes::Number { .. } | Becomes::Date { .. } => {
                    for row in 0..rows {
                        let inputs = &mut encoded.numbers[row * self.width.numbers + number..];
                        write_number(becomes, found.value(reader.cell(cells, row)), inputs);
                    }
                    number += numbers_of(becomes);
                }
                Becomes::Category { .. } => {
                    for row in 0..rows {
                        encoded.categories[row * self.width.categories + category] =
                            found.vocabulary.id(reader.cell(cells, row), parser);
                    }
                    category += 1;
                }
                Becomes::Image { .. } => {
                    if let Cells::Pixels(pixels) = cells {
                        encoded.pixels.extend_from_slice(pixels);
                    }
                }
                Becomes::Unused { .. } => {}
            }
        }
        encoded
    }
}

/// The number of numeric inputs that a column produces.
fn numbers_of(becomes: &Becomes) -> usize {
    match becomes {
        Becomes::Number { gaps, .. } => 1 + usize::from(*gaps),
        Becomes::Date { gaps, cycles, .. } => 1 + 2 * cycles.len() + usize::from(*gaps),
        _ => 0,
    }
}

/// Writes the encoding of a number or a date.
fn write_number(becomes: &Becomes, number: Option<f64>, row: &mut [f32]) {
    let (Becomes::Number { scale, gaps } | Becomes::Date { scale, gaps, .. }) = becomes else {
        return;
    };
    row[0] = number.map_or(0.0, |number| scale.scale(number));
    let mut at = 1;
    if let Becomes::Date { cycles, .. } = becomes {
        for cycle in cycles {
            let angle = number.map(|moment| cycle.share(moment) * std::f64::consts::TAU);
            // A missing date is encoded as the centre of the circle.
            row[at] = angle.map_or(0.0, |angle| libm::sin(angle) as f32);
            row[at + 1] = angle.map_or(0.0, |angle| libm::cos(angle) as f32);
            at += 2;
        }
    }
    if *gaps {
        row[at] = f32::from(u8::from(number.is_none()));
    }
}
