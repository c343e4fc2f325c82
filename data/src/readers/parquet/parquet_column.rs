//! Reads one column of a Parquet row group as text or numbers. Source: Parquet's `LogicalTypes.md`;
//! older files use "converted types" instead.

use crate::cell::timestamp::ticks_to_seconds;
use crate::readers::images::codec::ImageSpec;
use crate::rows::{Cells, StorageType, Texts};
use parquet::basic::{ConvertedType, LogicalType, TimeUnit, Type};
use parquet::column::reader::{ColumnReader, ColumnReaderImpl};
use parquet::data_type::{ByteArray, ByteArrayType, DataType, Int96};
use parquet::errors::ParquetError;
use parquet::schema::types::ColumnDescriptor;

const SECONDS_A_DAY: f64 = 86_400.0;
/// 1 January 1970 as a Julian day, which legacy INT96 timestamps use.
const JULIAN_1970: f64 = 2_440_588.0;

/// How the values of a Parquet column are interpreted.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum ParquetType {
    Text,
    Flag,
    /// Numbers, to be divided by the power of ten of a decimal, or 1.
    Number(f64),
    /// Unsigned integers, which the file stores as signed.
    Unsigned,
    /// 16-bit floats.
    Half,
    /// Timestamps with this many ticks per second; below 1 if a tick is a day.
    Date(f64),
    /// Dates, converted without rounding.
    Days,
    /// Timestamps with this many ticks per second, converted to the same seconds as their text
    /// would be.
    Timestamp(i64),
    /// Durations and times of day with this many ticks per second; read as seconds.
    Duration(i64),
    /// PNG or JPEG images, which are converted to this spec.
    Image(ImageSpec),
}

impl ParquetType {
    /// The type of `column`, or why it is unsupported.
    pub(crate) fn from_descriptor(column: &ColumnDescriptor) -> Result<Self, &'static str> {
        if column.max_rep_level() > 0 {
            return Err("a list");
        }
        if column.name().starts_with("__index_level_") {
            return Err("the pandas index");
        }
        match column.physical_type() {
            Type::BOOLEAN => Ok(ParquetType::Flag),
            Type::INT96 => Ok(ParquetType::Date(1.0)),
            Type::FLOAT | Type::DOUBLE => Ok(ParquetType::Number(1.0)),
            Type::INT32 | Type::INT64 => Ok(integer_type(column)),
            Type::BYTE_ARRAY => Ok(decimal(column).unwrap_or(ParquetType::Text)),
            Type::FIXED_LEN_BYTE_ARRAY => match column.logical_type_ref() {
                Some(LogicalType::Float16) => Ok(ParquetType::Half),
                _ => decimal(column).ok_or("bytes"),
            },
        }
    }

    /// The same type, with time values in seconds whatever the writer's unit.
    pub(crate) fn in_seconds(self, column: &ColumnDescriptor, duration: Option<i64>) -> Self {
        match (self, column.logical_type_ref(), column.converted_type()) {
            (ParquetType::Date(..1.0), ..) => ParquetType::Days,
            (ParquetType::Date(ticks), ..) => ParquetType::Timestamp(ticks as i64),
            (_, Some(LogicalType::Time(time)), _) => ParquetType::Duration(ticks(&time.unit)),
            (_, _, ConvertedType::TIME_MILLIS) => ParquetType::Duration(1_000),
            (_, _, ConvertedType::TIME_MICROS) => ParquetType::Duration(1_000_000),
            (ParquetType::Number(1.0), ..) => duration.map_or(self, ParquetType::Duration),
            _ => self,
        }
    }

    pub(crate) fn form(self) -> StorageType {
        match self {
            ParquetType::Text => StorageType::Text,
            ParquetType::Flag => StorageType::Flag,
            ParquetType::Number(_) | ParquetType::Unsigned | ParquetType::Half => {
                StorageType::Number
            }
            ParquetType::Date(units) if units < 1.0 => StorageType::Day,
            ParquetType::Date(_) => StorageType::Date,
            ParquetType::Image(spec) => StorageType::Image(spec.size),
            ParquetType::Days => StorageType::Day,
            ParquetType::Timestamp(_) => StorageType::Date,
            ParquetType::Duration(_) => StorageType::Number,
        }
    }

    fn decode_integer(self, number: i64, unsigned: u64) -> f64 {
        match self {
            ParquetType::Unsigned => unsigned as f64,
            ParquetType::Number(divisor) | ParquetType::Date(divisor) => number as f64 / divisor,
            ParquetType::Days => number as f64 * SECONDS_A_DAY,
            ParquetType::Timestamp(ticks) | ParquetType::Duration(ticks) => {
                ticks_to_seconds(number, ticks)
            }
            _ => number as f64,
        }
    }

    /// Decodes a big-endian decimal or a 16-bit float.
    fn decode_bytes(self, bytes: &[u8]) -> f64 {
        match (self, bytes) {
            (ParquetType::Half, [low, high]) => half::f16::from_le_bytes([*low, *high]).to_f64(),
            (ParquetType::Number(divisor), _) => signed(bytes) / divisor,
            _ => f64::NAN,
        }
    }
}

fn integer_type(column: &ColumnDescriptor) -> ParquetType {
    const DAY: f64 = 1.0 / SECONDS_A_DAY;
    match (column.logical_type_ref(), column.converted_type()) {
        (Some(LogicalType::Date), _) | (None, ConvertedType::DATE) => ParquetType::Date(DAY),
        (Some(LogicalType::Timestamp(timestamp)), _) => {
            ParquetType::Date(ticks(&timestamp.unit) as f64)
        }
        (None, ConvertedType::TIMESTAMP_MILLIS) => ParquetType::Date(1e3),
        (None, ConvertedType::TIMESTAMP_MICROS) => ParquetType::Date(1e6),
        (Some(LogicalType::Integer(integer)), _) if !integer.is_signed => ParquetType::Unsigned,
        (None, ConvertedType::UINT_32 | ConvertedType::UINT_64) => ParquetType::Unsigned,
        _ => decimal(column).unwrap_or(ParquetType::Number(1.0)),
    }
}

fn ticks(unit: &TimeUnit) -> i64 {
    match unit {
        TimeUnit::MILLIS => 1_000,
        TimeUnit::MICROS => 1_000_000,
        TimeUnit::NANOS => 1_000_000_000,
    }
}

fn decimal(column: &ColumnDescriptor) -> Option<ParquetType> {
    let decimal = matches!(column.logical_type_ref(), Some(LogicalType::Decimal(_)))
        || column.converted_type() == ConvertedType::DECIMAL;
    decimal.then(|| ParquetType::Number(10f64.powi(column.type_scale())))
}

/// Decodes a big-endian two's complement integer.
fn signed(mut bytes: &[u8]) -> f64 {
    // Wide decimals start with copies of the sign.
    while let ([0, 0..=0x7f, ..] | [0xff, 0x80..=0xff, ..], 17..) = (bytes, bytes.len()) {
        bytes = &bytes[1..];
    }
    let (high, low) = bytes.split_at(bytes.len().min(16));
    let start = if high.first().is_some_and(|byte| *byte >= 0x80) { -1 } else { 0 };
    let number = high.iter().fold(start, |number: i128, byte| (number << 8) | i128::from(*byte));
    number as f64 * 256f64.powi(low.len() as i32)
}

fn int96_to_seconds(value: &Int96) -> f64 {
    let [low, high, day] = *value.data() else { return f64::NAN };
    let nanoseconds = (u64::from(high) << 32) | u64::from(low);
    (f64::from(day) - JULIAN_1970) * SECONDS_A_DAY + nanoseconds as f64 / 1e9
}

/// Whether `column` is a byte array without a logical type.
pub(crate) fn is_bytes(column: &ColumnDescriptor) -> bool {
    column.physical_type() == Type::BYTE_ARRAY
        && column.max_rep_level() == 0
        && column.logical_type_ref().is_none()
        && column.converted_type() == ConvertedType::NONE
}

/// The data read from a column.
pub(crate) enum ColumnData {
    Cells(Cells),
    /// Encoded images; empty where one is missing.
    Images(Vec<ByteArray>, ImageSpec),
}

/// An open column.
pub(crate) struct OpenColumn {
    kind: ParquetType,
    reader: ColumnReader,
    /// Definition levels, which mark the rows that have a value.
    levels: Vec<i16>,
}

impl OpenColumn {
    pub(crate) fn new(kind: ParquetType, reader: ColumnReader) -> Self {
        Self { kind, reader, levels: Vec::new() }
    }

    /// Reads the next `rows` rows. Images are skipped unless `pixels` is set.
    pub(crate) fn read(&mut self, rows: usize, pixels: bool) -> Result<ColumnData, ParquetError> {
        let kind = self.kind;
        let levels = &mut self.levels;
        let numbers = match &mut self.reader {
            ColumnReader::ByteArrayColumnReader(reader) if let ParquetType::Image(size) = kind => {
                return match pixels {
                    true => Ok(ColumnData::Images(values(reader, rows, levels)?, size)),
                    false => {
                        reader.skip_records(rows)?;
                        Ok(ColumnData::Cells(Cells::Pixels(Vec::new())))
                    }
                };
            }
            ColumnReader::BoolColumnReader(reader) => {
                numbers(reader, rows, levels, |value| f64::from(u8::from(*value)))
            }
            ColumnReader::Int32ColumnReader(reader) => numbers(reader, rows, levels, |value| {
                kind.decode_integer(i64::from(*value), u64::from(*value as u32))
            }),
            ColumnReader::Int64ColumnReader(reader) if kind == ParquetType::Unsigned => {
                let widen = |value: &i64| i128::from(*value as u64);
                return integer_cells(reader, rows, levels, widen).map(ColumnData::Cells);
            }
            ColumnReader::Int64ColumnReader(reader) if kind == ParquetType::Number(1.0) => {
                return integer_cells(reader, rows, levels, |value| i128::from(*value))
                    .map(ColumnData::Cells);
            }
            ColumnReader::Int64ColumnReader(reader) => {
                numbers(reader, rows, levels, |value| kind.decode_integer(*value, *value as u64))
            }
            ColumnReader::Int96ColumnReader(reader) => {
                numbers(reader, rows, levels, int96_to_seconds)
            }
            ColumnReader::FloatColumnReader(reader) => {
                numbers(reader, rows, levels, |value| f64::from(*value))
            }
            ColumnReader::DoubleColumnReader(reader) => {
                numbers(reader, rows, levels, |value| *value)
            }
            ColumnReader::ByteArrayColumnReader(reader) if kind == ParquetType::Text => {
                return texts(reader, rows, levels).map(ColumnData::Cells);
            }
            ColumnReader::ByteArrayColumnReader(reader) => {
                numbers(reader, rows, levels, |value| kind.decode_bytes(value.data()))
            }
            ColumnReader::FixedLenByteArrayColumnReader(reader) => {
                numbers(reader, rows, levels, |value| kind.decode_bytes(value.data()))
            }
        };
        numbers.map(|numbers| ColumnData::Cells(Cells::Numbers(numbers)))
    }
}

/// Visits the values of the next `rows` rows, with `None` for nulls.
fn for_each_value<T: DataType>(
    reader: &mut ColumnReaderImpl<T>,
    rows: usize,
    levels: &mut Vec<i16>,
    mut visit: impl FnMut(Option<&T::T>),
) -> Result<(), ParquetError> {
    let mut values = Vec::with_capacity(rows);
    levels.clear();
    let (read, non_null, _) = reader.read_records(rows, Some(levels), None, &mut values)?;
    if read != rows {
        return Err(ParquetError::General("a column is shorter than others".to_owned()));
    }
    if non_null == rows {
        for value in values.iter() {
            visit(Some(value));
        }
        return Ok(());
    }
    // Non-null values have the highest definition level, however nulls are nested.
    let present = levels.iter().copied().max().unwrap_or(0);
    let mut values = values.iter();
    for level in levels.iter() {
        visit(if non_null > 0 && *level == present { values.next() } else { None });
    }
    Ok(())
}

fn numbers<T: DataType>(
    reader: &mut ColumnReaderImpl<T>,
    rows: usize,
    levels: &mut Vec<i16>,
    number: impl Fn(&T::T) -> f64,
) -> Result<Vec<f64>, ParquetError> {
    let mut numbers = Vec::with_capacity(rows);
    for_each_value(reader, rows, levels, |value| numbers.push(value.map_or(f64::NAN, &number)))?;
    Ok(numbers)
}

fn integer_cells<T: DataType>(
    reader: &mut ColumnReaderImpl<T>,
    rows: usize,
    levels: &mut Vec<i16>,
    widen: impl Fn(&T::T) -> i128,
) -> Result<Cells, ParquetError> {
    let mut numbers = Vec::with_capacity(rows);
    for_each_value(reader, rows, levels, |value| numbers.push(value.map(&widen)))?;
    Ok(Cells::from_integers(&numbers))
}

fn texts<T: DataType<T = ByteArray>>(
    reader: &mut ColumnReaderImpl<T>,
    rows: usize,
    levels: &mut Vec<i16>,
) -> Result<Cells, ParquetError> {
    let mut texts = Texts::default();
    for_each_value(reader, rows, levels, |value| {
        texts.push(&value.map_or("".into(), |value| String::from_utf8_lossy(value.data())));
    })?;
    Ok(Cells::Texts(texts))
}

fn values(
    reader: &mut ColumnReaderImpl<ByteArrayType>,
    rows: usize,
    levels: &mut Vec<i16>,
) -> Result<Vec<ByteArray>, ParquetError> {
    let mut values = Vec::with_capacity(rows);
    for_each_value(reader, rows, levels, |value| {
        values.push(value.cloned().unwrap_or_else(|| Vec::new().into()));
    })?;
    Ok(values)
}
