//! Ends a process whose slot another study needs, at a moment when that costs it no progress.

use super::{Storage, TrialProcess};
use crate::{Job, locked};
use std::time::{Duration, Instant};

/// A handler of SIGTERM need not save, so a save of the program's own accord is awaited for this long first.
const HANDLER_DELAY: Duration = Duration::from_secs(4);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Preemption {
    None,
    /// The leader has asked for the slot. When its handler of SIGTERM is looked for.
    Asked(Instant),
    /// It has just saved, and is being stopped.
    Saved,
    /// It is being stopped, and is expected to save on the signal.
    Signalled,
}

impl Preemption {
    pub(super) fn is_stopping(self) -> bool {
        matches!(self, Self::Saved | Self::Signalled)
    }
}

/// Whether the leader has asked for the slot, before this unit or during it.
pub(super) fn is_preempted(job: &Job<'_>, storage: &dyn Storage) -> bool {
    job.has(|it| it.is_preempted) || storage.is_shortened()
}

impl TrialProcess {
    /// Call it before the process continues, and at each poll.
    pub(super) fn review_preemption(&mut self, job: &Job<'_>, storage: &dyn Storage) {
        let Some(detector) = self.detector.as_mut().filter(|_| !self.preemption.is_stopping())
        else {
            return;
        };
        let (now, is_held_at_save) = (Instant::now(), detector.rhythm.take_held_at_save());
        let is_closed = detector.unfinished.open.is_empty();
        let has_saved = is_held_at_save || is_closed && detector.rhythm.has_just_saved(now);
        let before = self.preemption;
        self.preemption = match before {
            _ if !is_preempted(job, storage) => Preemption::None,
            // A report that waits to be recorded comes first.
            _ if has_saved && !self.reports.has_next() => Preemption::Saved,
            Preemption::Asked(at) if now < at => Preemption::Asked(at),
            Preemption::Asked(_) if self.may_save_on_signal(job) => Preemption::Signalled,
            _ => Preemption::Asked(now + HANDLER_DELAY),
        };
    }

    fn may_save_on_signal(&mut self, job: &Job<'_>) -> bool {
        !locked(&job.hosting.machine().without_last_save).contains(&job.hosting.study())
            && self.process.handles_sigterm()
    }

    /// After a stop: notes a program whose handler has saved nothing, so that its other trials wait for a save.
    pub(super) fn note_last_save(&self, job: &Job<'_>) {
        let saves = || self.process.workspace.list().saves();
        if self.preemption == Preemption::Signalled && saves() == self.at_signal.clone().saves() {
            locked(&job.hosting.machine().without_last_save).insert(job.hosting.study());
        }
    }
}
