//! Named columns of typed cells. Trials and epochs are listed, sorted, filtered and exported in
//! this form. Knows nothing about studies.

mod csv_writer;
mod parquet;

pub(crate) use csv_writer::{CsvWriter, Formulas};

use crate::format::{json, nearest};
use serde::{Serialize, Serializer};
use serde_json::Value as Json;
use std::cmp::Ordering;
use thiserror::Error;
use wallaby_core::value::Value;

/// One cell; `None` is a missing value.
pub(crate) type FrameCell = Option<Value>;

/// A table of typed cells; every row has a cell for each column.
#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct DataFrame {
    /// Unique column names.
    pub(crate) columns: Vec<String>,
    pub(crate) rows: Vec<Vec<FrameCell>>,
}

/// A name that no column has.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("unknown column {name}{hint}")]
pub(crate) struct UnknownColumn {
    name: String,
    hint: String,
}

/// The narrowest type that holds all cells of a column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ColumnType {
    /// All values are missing.
    Empty,
    Bool,
    Int,
    /// Floats, possibly mixed with integers.
    Float,
    /// Strings, lists, or mixed types.
    Text,
}

impl DataFrame {
    /// The index of column `name`. A hyperparameter may omit its `config.` prefix, as printed
    /// tables do.
    ///
    /// # Errors
    /// There is no such column. The error suggests the nearest one.
    pub(crate) fn column_index(&self, name: &str) -> Result<usize, UnknownColumn> {
        let find = |name: &str| self.columns.iter().position(|column| column == name);
        find(name)
            .or_else(|| find(&format!("config.{name}")))
            .ok_or_else(|| UnknownColumn { name: name.to_owned(), hint: self.hint(name) })
    }

    fn hint(&self, name: &str) -> String {
        match nearest(name, self.columns.iter().map(String::as_str)) {
            Some(column) => format!("; did you mean {column}?"),
            None => format!(", expected one of {}", self.columns.join(", ")),
        }
    }

    pub(crate) fn column_type(&self, column: usize) -> ColumnType {
        let cells = self.rows.iter().filter_map(|row| row[column].as_ref());
        cells.map(type_of).fold(ColumnType::Empty, common_type)
    }

    /// Stable sort by one column. Missing values come last in both directions.
    pub(crate) fn sort(&mut self, column: usize, descending: bool) {
        self.rows.sort_by(|a, b| match (&a[column], &b[column]) {
            (Some(a), Some(b)) if descending => compare_values(b, a),
            (Some(a), Some(b)) => compare_values(a, b),
            (a, b) => b.is_some().cmp(&a.is_some()),
        });
    }

    /// CSV with a header. Missing values are empty cells.
    pub(crate) fn to_csv(&self) -> Vec<u8> {
        self.to_csv_with(Formulas::default())
    }

    pub(crate) fn to_csv_with(&self, formulas: Formulas) -> Vec<u8> {
        let mut writer = CsvWriter::new(formulas);
        let text = |cell: &FrameCell| cell.as_ref().map(Value::to_string).unwrap_or_default();
        writer.row(&self.columns);
        for row in &self.rows {
            writer.row(row.iter().map(text));
        }
        writer.finish()
    }

    /// A JSON array with one object per row and fields in column order. Missing values are `null`.
    pub(crate) fn to_json(&self) -> String {
        serde_json::to_string_pretty(self).expect("texts and numbers are JSON") + "\n"
    }

    /// As [`DataFrame::to_json`], with one object on each line.
    pub(crate) fn to_json_lines(&self) -> String {
        let line = |row| {
            serde_json::to_string(&Row(&self.columns, row)).expect("texts and numbers are JSON")
                + "\n"
        };
        self.rows.iter().map(Vec::as_slice).map(line).collect()
    }

    /// An uncompressed Parquet file: integers as INT64, floats as DOUBLE, booleans as BOOLEAN, and
    /// everything else as UTF-8. All columns are nullable.
    ///
    /// # Errors
    /// The `parquet` crate's error message. None is expected when writing to memory.
    pub(crate) fn to_parquet(&self, name: &str) -> Result<Vec<u8>, String> {
        parquet::write(self, name).map_err(|error| error.to_string())
    }
}

impl Serialize for DataFrame {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.rows.iter().map(|row| Row(&self.columns, row)))
    }
}

/// Serializes a row in column order, which `serde_json::Map` would not preserve.
struct Row<'a>(&'a [String], &'a [FrameCell]);

impl Serialize for Row<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let cell = |cell: &FrameCell| cell.as_ref().map_or(Json::Null, json::value);
        serializer.collect_map(self.0.iter().zip(self.1.iter().map(cell)))
    }
}

fn type_of(value: &Value) -> ColumnType {
    match value {
        Value::Bool(_) => ColumnType::Bool,
        Value::Int(_) => ColumnType::Int,
        Value::Float(_) => ColumnType::Float,
        Value::Text(_) | Value::List(_) | Value::Null => ColumnType::Text,
    }
}

fn common_type(a: ColumnType, b: ColumnType) -> ColumnType {
    match (a, b) {
        (ColumnType::Empty, other) | (other, ColumnType::Empty) => other,
        (a, b) if a == b => a,
        (ColumnType::Int, ColumnType::Float) | (ColumnType::Float, ColumnType::Int) => {
            ColumnType::Float
        }
        _ => ColumnType::Text,
    }
}

/// Numbers sort first, by value. Everything else sorts by its text.
fn compare_values(a: &Value, b: &Value) -> Ordering {
    match (a.as_f64(), b.as_f64()) {
        (Some(a), Some(b)) => a.total_cmp(&b),
        (None, None) => a.to_string().cmp(&b.to_string()),
        (a, b) => b.is_some().cmp(&a.is_some()),
    }
}

#[cfg(test)]
#[path = "data_frame_tests.rs"]
mod tests;
