//! Values as text: tables, CSV, Parquet, JSON, dates and sizes. Depends on no other module.

pub(crate) mod filter;
pub(crate) mod json;
pub(crate) mod moment;
mod nearest;
pub(crate) mod sheet;
pub(crate) mod table;
pub(crate) mod text;

pub(crate) use nearest::nearest;
