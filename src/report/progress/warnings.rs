//! Progress for `--quiet`: only failures, on standard error.

use super::Progress;
use super::news::news;
use std::io::Write;
use wallaby_core::record::{Entry, Record};
use wallaby_core::study::Study;
use wallaby_core::unit::Failure;

/// Writes a line for each failed unit, except units lost with their process, which are retried.
pub(crate) struct Warnings<W>(pub(crate) W);

impl<W: Write + Send> Progress for Warnings<W> {
    fn entry(&mut self, study: &Study, entry: &Entry) {
        let failed = match &entry.record {
            Record::UnitFailed { failure, .. } => *failure != Failure::TrainerLost,
            _ => false,
        };
        if failed && let Some(message) = news(study, entry) {
            // A closed pipe must not stop the study.
            let _ = writeln!(self.0, "wallaby: {message}");
        }
    }
}
