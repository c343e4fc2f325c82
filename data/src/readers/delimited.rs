//! CSV and its dialects, and xlsx sheets by way of CSV.

pub(crate) mod csv_rows;
pub(crate) mod dialect;
mod extent;
pub mod formula;
pub(crate) mod header;
pub(crate) mod lines;
pub(crate) mod quotes;
pub(crate) mod record;
pub(crate) mod records;
pub(crate) mod workbook;
