//! The first pass: column types, spellings, the task, and warnings about them.

pub(crate) mod date_evidence;
pub(crate) mod giveaway;
pub(crate) mod kind;
pub(crate) mod labels;
pub(crate) mod look;
pub(crate) mod marks;
pub(crate) mod odd_cells;
pub(crate) mod pass;
pub(crate) mod remarks;
pub(crate) mod seen;
pub(crate) mod spelling;
pub(crate) mod suspect_rows;
pub(crate) mod task;
pub(crate) mod time_steps;
