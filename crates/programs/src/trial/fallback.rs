//! Gives up a save that a restarted program cannot continue from. It may be torn, or lie after an
//! evaluation that was never reported.

use super::TrialProcess;
use crate::checkpoint::{Checkpoint, Occasion};
use crate::{Error, Job};
use wallaby_core::unit::{Discard, Failure};

const MISSED: &str = "the program was interrupted after a save whose report was not recorded yet, and continues from an earlier save";

/// What is not known about the files that a process has started from.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Origin {
    /// They were found on the disk, and are not in the store.
    is_leftover: bool,
    may_be_torn: bool,
    /// They are recorded for an epoch that the program had already left behind.
    is_late: bool,
    pub(super) may_be_ahead: bool,
}

impl Origin {
    pub(super) fn new(job: &Job<'_>, before: &Checkpoint, is_leftover: bool) -> Self {
        let is_own = job.donor().is_none() && !job.has(|it| it.is_extended);
        let is_unvouched =
            before.occasion.map_or(before.is_unannounced, |it| it == Occasion::Change)
                || before.is_inexact && job.resumes_latest();
        let is_late = is_own && !is_leftover && before.is_inexact && job.resumes_latest();
        Self {
            is_leftover,
            is_late,
            may_be_torn: is_leftover || is_own && is_unvouched,
            may_be_ahead: is_leftover
                || is_late
                || before.occasion.is_some_and(|it| it != Occasion::Report),
        }
    }

    /// For a program that has skipped an epoch.
    pub(super) fn missed_report(self) -> Error {
        discarded(if self.is_late { Discard::Newest } else { Discard::Epoch }, MISSED)
    }
}

pub(super) fn discarded(discard: Discard, why: impl Into<String>) -> Error {
    Error::Storage(Failure::SaveDiscarded(discard, why.into()))
}

impl TrialProcess {
    /// At most one stored save is given up in a row, since the cause may be another.
    fn one_back(&self, job: &Job<'_>) -> Option<Discard> {
        match self.origin.is_leftover {
            _ if self.stored.is_own || self.reports.has_any() => None,
            true => Some(Discard::Unstored),
            false => (!job.has(|it| it.is_fallback)).then_some(Discard::Newest),
        }
    }

    /// The error of a program that has failed, perhaps while it loaded its save.
    pub(super) fn blame_save(&self, job: &Job<'_>, reason: String) -> Error {
        match self.one_back(job).filter(|_| self.origin.may_be_torn) {
            Some(discard) => discarded(
                discard,
                format!(
                    "the program failed on its newest save, which may be torn, and continues from the one before: {reason}"
                ),
            ),
            None => Error::Failed(reason),
        }
    }

    /// A program that exits without any report may have skipped its last evaluation.
    pub(super) fn check_silent_exit(
        &mut self,
        job: &Job<'_>,
        before: &Checkpoint,
    ) -> Result<(), Error> {
        if !self.origin.may_be_ahead || self.reports.has_any() {
            return Ok(());
        }
        if let Some(discard) = self.one_back(job) {
            return Err(discarded(discard, MISSED));
        }
        if before.pending.is_empty() {
            return Err(self.origin.missed_report());
        }
        self.reports.warn("after a restart the program exited without a report, so its result is its last report from before, \
            and a later evaluation may be missing".to_owned());
        Ok(())
    }
}
