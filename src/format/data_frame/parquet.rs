//! Writes a table as Parquet with the low-level column writers. Uses one row group and no
//! compression: exports are small, and every reader supports this.

use super::{ColumnType, DataFrame, FrameCell};
use parquet::basic::{LogicalType, Repetition, Type as Physical};
use parquet::data_type::{BoolType, ByteArray, ByteArrayType, DataType, DoubleType, Int64Type};
use parquet::errors::ParquetError;
use parquet::file::properties::WriterProperties;
use parquet::file::writer::{SerializedColumnWriter, SerializedFileWriter};
use parquet::schema::types::{Type, TypePtr};
use std::sync::Arc;
use wallaby_core::value::Value;

/// Returns the file's bytes.
pub(super) fn write(frame: &DataFrame, name: &str) -> Result<Vec<u8>, ParquetError> {
    let kinds: Vec<ColumnType> =
        (0..frame.columns.len()).map(|column| frame.column_type(column)).collect();
    let fields = frame.columns.iter().zip(&kinds).map(|(name, kind)| field(name, *kind));
    let fields = fields.collect::<Result<Vec<TypePtr>, _>>()?;
    let schema = Arc::new(Type::group_type_builder(name).with_fields(fields).build()?);
    let properties = Arc::new(WriterProperties::builder().build());
    let mut file = SerializedFileWriter::new(Vec::new(), schema, properties)?;
    let mut group = file.next_row_group()?;
    for (index, kind) in kinds.iter().enumerate() {
        if let Some(mut column) = group.next_column()? {
            let cells = frame.rows.iter().map(|row| &row[index]);
            write_column(&mut column, cells, *kind)?;
            column.close()?;
        }
    }
    group.close()?;
    file.into_inner()
}

fn field(name: &str, kind: ColumnType) -> Result<TypePtr, ParquetError> {
    let (physical, logical) = match kind {
        ColumnType::Bool => (Physical::BOOLEAN, None),
        ColumnType::Int => (Physical::INT64, None),
        ColumnType::Float | ColumnType::Empty => (Physical::DOUBLE, None),
        ColumnType::Text => (Physical::BYTE_ARRAY, Some(LogicalType::String)),
    };
    let builder = Type::primitive_type_builder(name, physical)
        .with_repetition(Repetition::OPTIONAL)
        .with_logical_type(logical);
    Ok(Arc::new(builder.build()?))
}

fn write_column<'a>(
    column: &mut SerializedColumnWriter<'_>,
    cells: impl Iterator<Item = &'a FrameCell>,
    kind: ColumnType,
) -> Result<(), ParquetError> {
    match kind {
        ColumnType::Bool => write_values::<BoolType>(column, cells, |value| match value {
            Value::Bool(flag) => Some(*flag),
            _ => None,
        }),
        ColumnType::Int => write_values::<Int64Type>(column, cells, Value::as_i64),
        ColumnType::Float | ColumnType::Empty => {
            write_values::<DoubleType>(column, cells, Value::as_f64)
        }
        ColumnType::Text => write_values::<ByteArrayType>(column, cells, |value| {
            Some(ByteArray::from(value.to_string().into_bytes()))
        }),
    }
}

/// Writes the non-null values. Definition levels mark which rows have one.
fn write_values<'a, T: DataType>(
    column: &mut SerializedColumnWriter<'_>,
    cells: impl Iterator<Item = &'a FrameCell>,
    value: impl Fn(&Value) -> Option<T::T>,
) -> Result<(), ParquetError> {
    let cells: Vec<Option<T::T>> = cells.map(|cell| cell.as_ref().and_then(&value)).collect();
    let levels: Vec<i16> = cells.iter().map(|cell| i16::from(cell.is_some())).collect();
    let values: Vec<T::T> = cells.into_iter().flatten().collect();
    column.typed::<T>().write_batch(&values, Some(&levels), None)?;
    Ok(())
}
