//! Converts what earlier releases have stored to today's types, on reading. No other code asks which
//! release made a study. Journals and mirrors are never rewritten.
//!
//! Formats 3 to 12 are one CBOR schema, so nearly all records pass unchanged. Format 1 is migrated on
//! disk, by the journal crate.
//!
//! Replay derives three things that no record states: the best epoch and trial, the partitions that are
//! due, and the checkpoints that are pinned. Their rules are therefore part of the stored format.

mod event_log;
pub(crate) mod format2;
pub(crate) mod layouts;
pub(crate) mod spec;
mod upgrade;

pub use upgrade::FORMAT_1_CLASS;
pub(crate) use upgrade::Upgrade;
