//! One reader per format. Each gives chunks of columns, and none knows what a cell means.

pub(crate) mod arrays;
pub(crate) mod chunk_rows;
pub(crate) mod delimited;
pub(crate) mod heads;
pub(crate) mod images;
pub(crate) mod json;
pub(crate) mod parquet;
