//! Progress for `--quiet`: only failures, on standard error.

use super::ProgressReporter;
use super::notice::notice;
use std::io::Write;
use wallaby_core::record::{JournalEntry, Record};
use wallaby_core::study::Study;
use wallaby_core::unit::Failure;

/// Writes a line for each failed unit, except units lost with their process, which are retried.
pub(crate) struct QuietReporter<W>(pub(crate) W);

impl<W: Write + Send> ProgressReporter for QuietReporter<W> {
    fn on_entry(&mut self, study: &Study, entry: &JournalEntry) {
        let failed = match &entry.record {
            Record::UnitFailed { failure, .. } => *failure != Failure::TrainerLost,
            _ => false,
        };
        if failed && let Some(message) = notice(study, entry) {
            // A closed pipe must not stop the study.
            let _ = writeln!(self.0, "wallaby: {message}");
        }
    }
}
