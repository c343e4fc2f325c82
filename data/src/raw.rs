//! Raw tables for users' model classes: split and partitioned, but neither scaled nor encoded.
//!
//! A partition is JSON lines: its [`Schema`], then one list per row, which holds the target's class
//! index or value, and then the cells.

mod columns;
mod plan;
mod records;
mod writer;

pub use plan::RawPlan;

use crate::column_ref::ColumnRef;
use crate::error::DataError;
use crate::partition::Target;
use crate::problem::Task;
use crate::source::Source;
use crate::spec::DataSpec;
use records::Table;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::io::{self, BufRead};

/// A study's settings for a raw table, besides its [`DataSpec`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RawSpec {
    /// Any number of target columns.
    pub targets: Vec<ColumnRef>,
    /// The column of sample weights.
    pub weight: Option<ColumnRef>,
}

/// The type of a column.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ColumnType {
    /// 64-bit integers, none missing.
    Integer,
    /// Numbers; missing ones are NaN.
    Float,
    /// Booleans, none missing.
    Boolean,
    /// Strings.
    Text,
    /// Lists of integers, all of one length.
    Integers,
    /// Lists of numbers, all of one length.
    Floats,
    /// Anything else.
    Object,
}

/// A column of a raw table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Column {
    pub name: String,
    pub kind: ColumnType,
    /// Whether it is a feature, rather than a target, the weight or the split.
    pub is_input: bool,
}

/// The columns of a raw table, and their roles.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schema {
    /// In the order of a row's cells.
    pub columns: Vec<Column>,
    /// The names of the targets.
    pub targets: Vec<String>,
    /// The name of the sample weight column.
    pub weight: Option<String>,
}

/// The targets of a partition, for metrics.
///
/// # Errors
/// It cannot be read.
pub fn targets(partition: impl BufRead, task: &Task) -> io::Result<Target> {
    let first = |line: io::Result<String>| {
        let line = line?;
        let cell = line.trim_start_matches('[').split([',', ']']).next().unwrap_or_default();
        Ok(cell.parse::<f64>().unwrap_or(0.0))
    };
    let values =
        partition.lines().skip(1).map(first).collect::<io::Result<Vec<f64>>>()?.into_iter();
    Ok(match task {
        Task::Classification { .. } => Target::Classes(values.map(|value| value as _).collect()),
        _ => Target::Values(values.map(|value| value as f32).collect()),
    })
}

/// Rows to predict.
#[derive(Debug)]
pub struct RawRows {
    /// A partition of their input columns.
    pub partition: Vec<u8>,
    pub rows: usize,
    /// The names and cells of the columns that are passed through to the output.
    pub kept: Vec<(String, Vec<String>)>,
}

impl Schema {
    /// Reads the input columns of other rows, with the types that they had in training.
    ///
    /// # Errors
    /// A column is missing, or a cell has another type.
    pub fn read(&self, source: &Source, keep: &[ColumnRef]) -> Result<RawRows, DataError> {
        let inputs: Vec<Column> =
            self.columns.iter().filter(|column| column.is_input).cloned().collect();
        let mut table = Table::open(source, inputs.iter().map(|column| &*column.name).collect())?;
        let names = table.columns()?;
        let all: Vec<&str> = names.iter().map(String::as_str).collect();
        let mut requested: Vec<String> = inputs.iter().map(|column| column.name.clone()).collect();
        let mut kept = Vec::new();
        for column in keep {
            kept.push((names[column.resolve(table.name(), &all)?].clone(), Vec::new()));
        }
        requested.extend(kept.iter().map(|(name, _)| name.clone()));
        let schema = Self { columns: inputs, targets: Vec::new(), weight: None };
        let mut partition = writer::header(&schema);
        let mut rows = 0;
        table.read(&requested, |place, cells| {
            let (input_cells, kept_cells) = cells.split_at(schema.columns.len());
            writer::row(&mut partition, &Value::Null, input_cells, &schema, place)?;
            for ((_, texts), cell) in kept.iter_mut().zip(kept_cells) {
                texts.push(cell.text().into_owned());
            }
            rows += 1;
            Ok(())
        })?;
        if rows == 0 {
            return Err(DataError::NoRows {
                path: table.name().to_owned(),
                found: "is empty",
                expected: "rows",
            });
        }
        Ok(RawRows { partition, rows, kept })
    }
}

impl RawSpec {
    /// Reads the table twice: for its types, and for its split.
    ///
    /// # Errors
    /// The first error that makes the table unusable.
    pub fn plan(
        &self,
        spec: &DataSpec,
        on_progress: crate::ProgressCallback,
    ) -> Result<RawPlan, DataError> {
        RawPlan::new(self, spec, on_progress)
    }
}

#[cfg(test)]
mod tests;
