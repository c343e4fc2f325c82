//! One reader per format. Each yields columnar chunks, and none interprets the cells.

pub(crate) mod arrays;
pub(crate) mod chunk_rows;
pub(crate) mod column_names;
pub(crate) mod delimited;
pub(crate) mod images;
pub(crate) mod json;
pub(crate) mod list_length;
pub(crate) mod parquet;
