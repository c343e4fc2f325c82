//! Apache Parquet.

pub(crate) mod arrow_types;
pub(crate) mod parquet_column;
pub(crate) mod parquet_images;
pub(crate) mod parquet_rows;
pub(crate) mod parquet_vectors;
