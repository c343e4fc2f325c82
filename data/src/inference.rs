//! The first pass: column types, spellings, the task, and warnings about them.

pub(crate) mod column_stats;
pub(crate) mod date_evidence;
pub(crate) mod decimal_marks;
pub(crate) mod kind;
pub(crate) mod labels;
pub(crate) mod leakage;
pub(crate) mod pass;
pub(crate) mod quantities;
pub(crate) mod scan;
pub(crate) mod spelling;
pub(crate) mod suspect_rows;
pub(crate) mod task;
pub(crate) mod time_steps;
pub(crate) mod type_mismatch;
pub(crate) mod warnings;
