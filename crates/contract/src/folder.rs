//! Rules about a program's folder, as functions of its listings and the time. They turn files into
//! the events of the contract, and they guess: a program that calls `wallaby.report` and
//! `wallaby.checkpoint()` needs few of them.

mod detector;
mod grace;
mod late_save;
mod listing;
mod model_files;
mod models;
mod newest_save;
mod notes;
mod rhythm;

pub use detector::SaveDetector;
pub use grace::{Grace, GraceStep};
pub use late_save::{Attribution, PrintHistory, SaveWait};
pub use listing::{CLOCK_TICK, Entry, LARGE_BYTES_MIN, Listing, UnfinishedSave, is_log};
pub use model_files::is_model;
pub use models::{CapturedReport, ModelSaves};
pub use newest_save::newest_save;
pub use notes::{Leftover, Notes};
pub use rhythm::SaveRhythm;

use std::time::Duration;

/// The usual interval between two polls of a process.
pub const POLL: Duration = Duration::from_millis(100);
