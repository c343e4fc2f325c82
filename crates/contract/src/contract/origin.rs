//! What is known about the files that a process has started from, and what follows when it cannot
//! continue from them. A save may be torn, or lie after an evaluation that was never reported.

use super::Contract;
use crate::folder::Listing;
use crate::{
    Action, Ahead, Fault, Files, Occasion, Outcome, Readings, Start, StartFolder, Terms, Unit,
};
use wallaby_core::unit::Discard;

/// A first report this many of the program's intervals beyond the last recorded one has skipped another.
pub(super) const GAP_INTERVALS: f64 = 1.9;

/// The distance of a restarted program's first report from the last recorded one.
#[derive(Debug, Clone, Copy)]
pub(super) struct Gap {
    /// In the program's longest intervals.
    pub(super) intervals: f64,
    /// Its recorded reports are evenly spaced.
    pub(super) breaks_schedule: bool,
}

const MISSED: &str = "the program was interrupted after a save whose report was not recorded yet, and continues from an earlier save";

pub(super) const FAILED_ON_LATER_SAVE: &str = "the program had run ahead of its recorded epochs when it was stopped, \
    and failed on that save, which may be torn, so it starts over";
pub(super) const GAP: &str = "after a restart the program seemed to skip an epoch, whose save had come before its report \
    was read, so its curve may lack its best value";
const SAVED_UNREPORTED: &str = "after a restart the program seemed to skip an epoch, which it may have \
    saved and not printed yet, so it starts over; `wallaby.report` waits for each epoch";

#[derive(Debug, Default)]
pub(super) struct Origin {
    /// The process has got the files of its checkpoint.
    pub(super) is_restored: bool,
    /// They include a save.
    pub(super) has_saves: bool,
    /// It has read none of them before its first report.
    is_unread: bool,
    /// They were found on the disk, and are not in the store.
    pub(super) is_leftover: bool,
    may_be_torn: bool,
    /// They are recorded for an epoch that the program had already left behind.
    is_late: bool,
    pub(super) may_be_ahead: bool,
    /// Set if they were captured at an arbitrary moment, since the program had run ahead.
    ahead: Option<Ahead>,
    /// They were captured at a report that the program has not waited for.
    is_at_print: bool,
    /// They are a stored copy, so what the last process did after their capture is not known.
    is_from_store: bool,
    /// That copy was captured so late that it may have the save of the next report.
    may_hide_report: bool,
    /// Such files have been given up, so the folder is empty.
    is_emptied: bool,
    /// The process has given a result of its own.
    pub(super) has_reported: bool,
    /// The last report was an earlier process's, so its checkpoint has no new save.
    pub(super) is_recovering: bool,
    /// The epochs that were recorded when it started, until it is known whether it has resumed.
    unobserved: Option<u32>,
    /// How many of them it has trained again.
    repeated: u32,
    /// Its first report was at the trial's first position.
    pub(super) has_started_over: bool,
}

impl Origin {
    pub(super) fn new(terms: &Terms, unit: &Unit, start: &Start, folder: &Listing) -> Self {
        let (before, is_leftover) = (&unit.before, start.has_unstored_save);
        let is_ahead = before.is_inexact && terms.resumes_latest();
        let is_unvouched =
            before.occasion.map_or(before.is_unannounced, |it| it == Occasion::Change) || is_ahead;
        let is_late = unit.is_own() && !is_leftover && is_ahead;
        let is_overtaken = before.ahead.is_some() && !unit.is_clone && !is_leftover;
        Self {
            is_from_store: start.folder == StartFolder::Restored,
            may_hide_report: unit.may_hide_report && unit.is_own(),
            is_restored: start.is_restored,
            has_saves: folder.has_saves(),
            is_leftover,
            is_late,
            ahead: before.ahead.clone().filter(|_| is_overtaken && folder.has_saves()),
            is_at_print: is_unvouched
                && before.occasion.is_none()
                && unit.is_own()
                && !is_leftover
                && folder.has_saves(),
            is_emptied: is_overtaken && !folder.has_saves(),
            may_be_torn: is_leftover || unit.is_own() && is_unvouched,
            may_be_ahead: is_leftover
                || is_late
                || is_overtaken
                || before.occasion.is_some_and(|it| it != Occasion::Report),
            unobserved: Some(before.reports).filter(|reports| *reports > 0 && unit.is_own()),
            ..Self::default()
        }
    }

    /// Whether the process may have continued from a save.
    pub(super) fn may_have_loaded(&self) -> bool {
        self.has_saves && !self.is_unread
    }

    /// For a program that has skipped an epoch.
    pub(super) fn missed_report(&self) -> Fault {
        let discard = if self.is_late { Discard::Newest } else { Discard::Epoch };
        Fault::Discarded(discard, MISSED.to_owned())
    }
}

impl Contract {
    /// The process is about to make its first report, and has read none of the files in its folder.
    pub fn note_unread_saves(&mut self) {
        self.origin.is_unread = true;
    }

    pub(super) fn count_repeat(&mut self) {
        self.output.repeated_epochs += 1;
        self.origin.repeated += 1;
    }

    /// Says whether a restarted program has resumed, once it is beyond what was recorded.
    pub(super) fn observe_restart(&mut self) {
        let is_known = self.origin.has_reported && !self.origin.is_emptied;
        let Some(recorded) = self.origin.unobserved.take_if(|_| is_known) else { return };
        let has_started_over = self.origin.has_started_over || self.origin.repeated >= recorded;
        self.output.has_resumed = Some(!has_started_over);
        // A program that saves after its report has nothing to resume from until its second epoch.
        if !has_started_over || !self.terms.resumes() || recorded == 1 {
            return;
        }
        self.warn(match self.origin.has_saves {
            true => "after a restart the program started over, although $WALLABY_FOLDER had its files; if it \
                     needs to be told where they are, pass {checkpoint} or {checkpoint:PATTERN}",
            false => "after a restart the program started over, since it had saved nothing in $WALLABY_FOLDER; \
                      save checkpoints there, and load the newest at the start",
        });
    }

    /// At most one stored save is given up in a row, since the cause may be another.
    fn one_back(&self) -> Option<Discard> {
        match self.origin.is_leftover {
            _ if self.stored.is_own || self.origin.has_reported => None,
            true => Some(Discard::Unstored),
            // The checkpoint before has the same files.
            false if self.origin.ahead.is_some() => None,
            false => (!self.unit.is_fallback).then_some(Discard::Newest),
        }
    }

    /// Whether a failure may be due to files that were captured at an arbitrary moment. The cause may be
    /// another, so a long training keeps its save unless that is known to be torn.
    pub(super) fn may_start_over(&self) -> bool {
        let is_first = !self.stored.is_own && !self.origin.has_reported;
        let is_worth_it =
            self.origin.ahead.as_ref().is_some_and(|it| self.unit.is_brief || it.was_saving);
        is_first && is_worth_it && self.terms.takes_snapshots()
    }

    /// What to do about a first report that is beyond a gap. Returns whether the program is to start over.
    pub(super) fn judge_gap(&mut self, gap: Gap) -> bool {
        let origin = &self.origin;
        // A capture that was not seen to be late can still have missed one report.
        let is_one = origin.is_at_print && gap.intervals.round() == 2.0;
        let is_in_doubt =
            origin.ahead.is_some() || origin.may_hide_report || is_one && gap.breaks_schedule;
        let starts_over = is_in_doubt && self.may_be_paused();
        if starts_over {
            self.warn(SAVED_UNREPORTED);
        } else if is_one || origin.may_be_ahead && origin.has_saves {
            self.warn(GAP);
        }
        starts_over
    }

    /// Whether a program that has now exited is to start over, since a policy may have paused it between
    /// its last save and that print.
    pub(super) fn may_have_skipped_last(&self) -> bool {
        let origin = &self.origin;
        let is_in_doubt = origin.ahead.as_ref().map_or(origin.may_hide_report, |it| !it.has_exited);
        is_in_doubt && !origin.has_reported && self.may_be_paused()
            || self.unit.is_brief && self.ends_unexpectedly()
    }

    /// Whether a paused program has exited without a report, and was not seen to exit before the pause.
    /// However promptly its files were captured, its next save may have come first.
    fn ends_unexpectedly(&self) -> bool {
        let origin = &self.origin;
        let is_silent = origin.is_at_print && origin.ahead.is_none() && !origin.has_reported;
        is_silent && self.unit.may_go_on && self.is_open() && self.may_be_paused()
    }

    /// In a folder that a crash has left, no report is missing that the plain run would have.
    fn may_be_paused(&self) -> bool {
        self.origin.is_from_store && !self.terms.never_prunes && self.terms.takes_snapshots()
    }

    /// Gives up the files and keeps the recorded epochs, which the next process repeats. A rollback would
    /// find the same files in earlier checkpoints, and would lead to the same pause again.
    pub(super) fn start_over(&mut self) -> Action {
        let mut header = self.snapshot_header(Occasion::Change, &Readings::default());
        header.ahead = Some(Ahead::default());
        let outcome =
            Outcome { header, files: Files::None, output: self.take_output(), fault: None };
        Action::Store(outcome.into())
    }

    /// The fault of a program that has failed, perhaps while it loaded its save.
    pub(super) fn blame_save(&self, reason: String) -> Fault {
        // After its last epoch, it fails again where it has failed before.
        let has_trained = self.unit.before.reports >= self.unit.epochs;
        let has_save = self.origin.has_saves;
        match self.one_back().filter(|_| self.origin.may_be_torn && has_save && !has_trained) {
            Some(discard) => Fault::Discarded(
                discard,
                format!(
                    "the program failed on its newest save, which may be torn, and continues from the one before: {reason}"
                ),
            ),
            None => Fault::Failed(reason),
        }
    }

    /// A program that exits without any report may have skipped its last evaluation.
    pub(super) fn check_silent_exit(&mut self) -> Result<(), Fault> {
        let before = &self.unit.before;
        if !(self.origin.may_be_ahead || self.ends_unexpectedly())
            || self.origin.has_reported
            || self.origin.ahead.as_ref().is_some_and(|it| it.has_exited)
            || before.reports >= self.unit.epochs
        {
            return Ok(());
        }
        // Without a declared length, nothing says that an epoch is missing.
        if !(self.is_open() && before.reports > 0) {
            if let Some(discard) = self.one_back() {
                return Err(Fault::Discarded(discard, MISSED.to_owned()));
            }
            if before.pending.is_empty() {
                return Err(self.origin.missed_report());
            }
        }
        self.warn(
            "after a restart the program exited without a report, so its result is from before, \
            and a later evaluation may be missing",
        );
        Ok(())
    }
}
