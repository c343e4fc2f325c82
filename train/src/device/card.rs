//! The GPU training path. Rows, losses, weights and optimizer moments stay on the device, so
//! nothing is read back between the batches of a unit. The CPU has its own, faster path, but this
//! code also runs there and is tested there.

mod held_rows;
mod losses;
mod moments;

pub(crate) use held_rows::HeldRows;
pub(crate) use losses::{Answers, Losses};
pub(crate) use moments::{Manner, Moments};
