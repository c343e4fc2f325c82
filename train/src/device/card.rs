//! What graphics cards do themselves: they keep rows, losses, weights and moments, so that between two
//! batches of a unit nothing comes back from them. The processor has ways of its own, which are faster
//! there. All of this runs on the processor too, and is tested there.

mod held_rows;
mod losses;
mod moments;

pub(crate) use held_rows::HeldRows;
pub(crate) use losses::{Answers, Losses};
pub(crate) use moments::{Manner, Moments};
