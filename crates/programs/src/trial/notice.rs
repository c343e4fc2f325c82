//! Stops a program. One that resumes from its latest save runs on through its grace period, with its
//! reports, and what it then leaves is its unit's result.

use super::TrialProcess;
use super::events::NOTICE_POLL;
use super::fallback::discarded;
use crate::checkpoint::{Checkpoint, Occasion};
use crate::listing::Listing;
use crate::process::POLL;
use crate::{Error, Job, channel};
use std::collections::BTreeSet;
use std::os::fd::AsFd;
use std::time::{Duration, Instant};
use wallaby_core::compat::Rule;
use wallaby_core::unit::{Discard, Failure};

pub(super) const LATER_SAVE: &str = "a save after the last report was discarded; if the program keeps its own \
    position, model.resumes = \"latest\" continues from such a save";
pub(super) const TORN_SAVE: &str = "the program was ended in the middle of a save, and continues from the one \
    before; if it saves on SIGTERM, raise budget.grace_period";

#[derive(Debug)]
pub(super) struct Notice {
    /// For how long the program has run since the notice, and then since SIGTERM.
    spent: Duration,
    checked: Instant,
    is_signalled: bool,
    /// The files that have been open ever since before the notice.
    interrupted: BTreeSet<String>,
}

impl TrialProcess {
    /// Fails once the program may run no longer.
    pub(super) fn check_stop(&mut self, job: &Job<'_>) -> Result<(), Error> {
        if !job.must_stop() && self.notice.is_none() {
            return Ok(());
        }
        let Some(watch) = &mut self.watch else { return Err(Error::Stopped) };
        let notice = self.notice.get_or_insert_with(|| Notice {
            spent: Duration::ZERO,
            checked: Instant::now(),
            is_signalled: false,
            interrupted: watch.unfinished.open.clone(),
        });
        let grace = job.hosting.grace();
        // A longer gap is time for which the program was held at a report.
        notice.spent +=
            std::mem::replace(&mut notice.checked, Instant::now()).elapsed().min(5 * POLL);
        if !notice.is_signalled {
            // SIGTERM would tear a save, also one that a signal to the whole job has started.
            watch.look(&mut self.process, true);
            let pause =
                if self.blocked.is_some() || notice.spent > POLL { Duration::ZERO } else { POLL };
            if watch.is_quiet_for(pause) || watch.writes_only_slowly() || notice.spent >= grace / 2
            {
                (notice.spent, notice.is_signalled) = (Duration::ZERO, true);
                self.process.ask_to_stop();
            }
        }
        notice.interrupted.retain(|path| watch.unfinished.open.contains(path));
        if notice.spent < grace { Ok(()) } else { Err(Error::Stopped) }
    }

    /// Ends the process, and captures its folder if that counts and has changed.
    pub(super) fn last_save(
        &mut self,
        job: &Job<'_>,
        before: &Checkpoint,
    ) -> Result<Checkpoint, Error> {
        let folder = self.process.workspace.files();
        if self.watch.is_none() {
            self.terminate();
            let has_saved = Listing::of(&folder).digest() != self.stored.listing.digest();
            let is_said = has_saved && job.resumes() && job.hosting.follows(Rule::Snapshots);
            return Err(if is_said {
                discarded(Discard::Unstored, LATER_SAVE)
            } else {
                Error::Stopped
            });
        }
        let is_cut_off = !self.await_descendants(job);
        self.process.kill();
        let is_interrupted = self.notice.as_ref().is_some_and(|it| !it.interrupted.is_empty())
            && !self.watch.as_ref().is_some_and(|it| it.has_saved_beside_open_files(&folder));
        let save =
            self.watch.as_mut().map(|it| std::mem::take(&mut it.unfinished)).unwrap_or_default();
        // A handler that has exited by itself has finished its save, even if that was not seen.
        let is_torn = (is_cut_off || is_interrupted) && save.is_torn(&folder);
        let is_usable = !is_torn || save.undo(&folder);
        // Without a save of its own, a clone still has its donor's files.
        let has_changed = Listing::of(&folder).digest() != self.stored.listing.digest();
        if is_torn && !(is_usable && has_changed) {
            return Err(discarded(Discard::Unstored, TORN_SAVE));
        }
        if !has_changed && (job.donor().is_some() || Listing::of(&folder) == self.stored.listing) {
            return Err(Error::Stopped);
        }
        if is_torn {
            self.reports.warn(TORN_SAVE.to_owned());
        }
        self.watch = None;
        if let Some(folder) = &mut self.process.workspace.durable {
            folder.note_unfinished(&Default::default());
        }
        self.capture_snapshot(job, before, Occasion::Change)
    }

    /// A launcher may have exited before the notice. Returns whether all processes have done so in time.
    fn await_descendants(&mut self, job: &Job<'_>) -> bool {
        while self.check_stop(job).is_ok() && self.process.is_alive() {
            self.release();
            self.process.poll(Some(self.listener.as_fd()), NOTICE_POLL);
            self.blocked =
                channel::receive(&self.listener).ok().flatten().map(|(_, sender)| sender);
            if let Some(watch) = &mut self.watch {
                watch.look(&mut self.process, true);
            }
        }
        !self.process.is_alive()
    }

    /// Leaves the folder for the next process, unless the error is final or the folder's own.
    pub(super) fn leave_files_after(&mut self, error: &Error) {
        let is_kept = match error {
            Error::Storage(Failure::SaveDiscarded(..)) => {
                self.terminating = None;
                false
            }
            Error::Storage(_) | Error::Interrupted(_) | Error::CodeChanged(_) => true,
            _ => false,
        };
        self.process.workspace.keep_files(is_kept);
    }
}
