//! Reads data files and cuts them into partitions. Knows formats, never models or machines.
//!
//! The way of the data: a [`Source`] is found, which gives rows of any format as columns in chunks.
//! A first pass looks at all rows, a second one learns from the training rows what becomes of each
//! column (a [`Transform`]), and the third writes [`Partition`]s. Together the first two make a
//! [`DataPlan`].

mod album;
mod archive;
mod array;
mod array_reader;
mod array_rows;
mod arrow_durations;
mod cell;
mod chunk_rows;
mod column_ref;
mod csv_rows;
mod cut;
mod data_file;
mod date_evidence;
mod decode_images;
mod dialect;
mod encoder;
mod encoding;
pub mod error;
pub mod examples;
mod files;
mod fit;
mod format;
pub mod formula;
mod giveaway;
mod header;
mod heads;
mod idx;
#[cfg(test)]
mod idx_tests;
mod image_column;
mod image_rows;
#[cfg(test)]
mod image_tests;
mod input;
mod joined;
mod json_objects;
mod json_row;
mod json_rows;
#[cfg(test)]
mod json_tests;
mod kind;
mod labels;
mod lines;
mod locate;
mod look;
mod marks;
mod metric;
#[cfg(test)]
mod misread_tests;
pub mod mistake;
mod npy;
mod numpy;
#[cfg(test)]
mod numpy_tests;
mod odd_cells;
mod orientation;
mod parquet_column;
mod parquet_images;
mod parquet_rows;
pub mod partition;
mod partition_file;
mod partition_reading;
mod partition_rows;
mod pass;
mod path_columns;
mod picture;
pub mod plan;
pub mod problem;
mod quotes;
mod record;
mod records;
mod remarks;
mod resize;
pub mod rows;
#[cfg(feature = "s3")]
mod s3;
pub mod scaling;
mod seen;
mod series;
mod shuffle;
mod source;
pub mod spec;
mod spelling;
mod split;
mod standard_input;
mod stored_partition;
mod survey;
mod suspect_rows;
pub mod target_scaling;
mod task;
#[cfg(test)]
mod testing;
mod time_steps;
pub mod transform;
#[cfg(test)]
mod twin_tests;
mod unlabelled;
mod unzip;
mod vocabulary;
mod web_file;
mod workbook;

pub use cell::{Notation, Spelling, is_date_form};
pub use column_ref::ColumnRef;
pub use cut::{PartFile, Parts};
pub use dialect::delimiter_named;
pub use encoding::is_encoding;
pub use error::DataError;
pub use files::Files;
pub use format::Format;
pub use image_column::UPLOADS;
pub use metric::{METRICS, Metric, more_is_better};
pub use partition::{Partition, Target, Width};
pub use partition_file::PartitionError;
pub use partition_rows::{PartitionRows, RowsLost};
pub use pass::Tell;
pub use picture::Tone;
pub use plan::{ColumnSummary, DataPlan};
pub use problem::{Category, Image, Inputs, Problem, Task};
pub use rows::ImageSize;
pub use source::Source;
pub use spec::{DataSpec, HeldBack, KindName, ScalingKind, TaskKind};
pub use stored_partition::{OpenError, open as open_partition};
pub use target_scaling::TargetScaling;
pub use transform::Transform;
pub use unlabelled::{Stated, Unlabelled};
// Released here.
#[doc(hidden)]
pub use wallaby_http::{ask, send};
