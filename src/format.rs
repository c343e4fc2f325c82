//! Values as text: tables, CSV, Parquet, JSON, dates and sizes. Depends on no other module.

pub(crate) mod data_frame;
pub(crate) mod filter;
pub(crate) mod json;
mod nearest;
pub(crate) mod table;
pub(crate) mod text;
pub(crate) mod timestamp;

pub(crate) use nearest::nearest;
