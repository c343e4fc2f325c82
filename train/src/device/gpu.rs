//! The GPU training path. Rows, losses, weights and optimizer moments stay on the device, so
//! nothing is read back between the batches of a unit. The CPU has its own, faster path, but this
//! code also runs there and is tested there.

mod losses;
mod moments;
mod row_cache;

pub(crate) use losses::{LossAccumulator, TargetTensor};
pub(crate) use moments::{GpuOptimizerState, StepOptions};
pub(crate) use row_cache::GpuRowCache;
