//! Reads data files and splits them into partitions. Knows formats, never models or machines.
//!
//! A [`Source`] is resolved to files, whose readers yield rows of any format as columnar chunks.
//! The first pass scans all rows, the second fits a [`Transform`] on the training rows, and the
//! third writes [`Partition`]s. The first two passes make a [`DataPlan`].

mod audit;
mod baseline;
mod cell;
mod column_ref;
pub mod diagnostic;
pub mod error;
pub mod examples;
mod inference;
mod metric;
#[cfg(test)]
mod misread_tests;
pub mod partition;
pub mod plan;
pub mod problem;
pub mod raw;
mod readers;
pub mod rows;
pub mod shards;
mod source;
pub mod spec;
#[cfg(test)]
mod testing;
pub mod transform;
mod unlabelled;

pub use baseline::{Baseline, Predicted};
pub use cell::{Notation, Spelling, is_date_form};
pub use column_ref::ColumnRef;
pub use error::DataError;
pub use inference::pass::ProgressCallback;
pub use metric::{METRICS, Metric};
pub use partition::file_format::PartitionError;
pub use partition::folds::Folds;
pub use partition::partition_rows::{PartitionRows, RowsLost};
pub use partition::row_subset::RowSubset;
pub use partition::stored_partition::{OpenError, open as open_partition};
pub use partition::write::{PartitionFile, PartitionFiles};
pub use partition::{Partition, Target, Width};
pub use plan::{ColumnSummary, DataPlan};
pub use problem::{Category, Image, Inputs, Problem, Task};
pub use readers::delimited::dialect::delimiter_named;
pub use readers::delimited::formula;
pub use readers::images::codec::Tone;
pub use rows::ImageSize;
pub use source::Source;
pub use source::download::cache_folder;
pub use source::encoding::is_encoding;
pub use source::files::Files;
pub use source::format::Format;
pub use spec::{ColumnKind, DataSpec, Holdout, ScalingKind, TaskKind};
pub use transform::Transform;
pub use transform::scaling;
pub use transform::target_scaling::TargetScaling;
pub use unlabelled::{KnownTargets, ParseOverrides, Unlabelled};
