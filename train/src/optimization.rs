//! Losses, optimizers and learning-rate schedules.

pub(crate) mod loss;
pub(crate) mod optimizer;
pub(crate) mod recipe;
pub(crate) mod rule;
pub(crate) mod schedule;
