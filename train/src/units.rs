//! Training and validation of one unit: batches, metrics, memory and progress.

pub(crate) mod augmentation;
pub(crate) mod batch_source;
mod calibration;
pub(crate) mod inference;
pub(crate) mod memory;
pub(crate) mod metrics;
pub(crate) mod partition_check;
pub(crate) mod progress;
pub(crate) mod session;
pub(crate) mod shuffle;
pub(crate) mod unit_error;
