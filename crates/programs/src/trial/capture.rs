//! Captures a program's files: at a report, between two reports, and when it is gone.

use super::preemption::is_preempted;
use super::{Storage, TrialProcess, UnitResult};
use crate::checkpoint::{Checkpoint, Content};
use crate::{Error, Job};
use rustix::process::Signal;
use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, Instant, SystemTime};
use wallaby_contract::folder::{Attribution, CLOCK_TICK, CapturedReport, Listing, POLL, SaveWait};
use wallaby_contract::{Ahead, DENSE_EPOCHS, Files, Header, Occasion, Outcome, Report, Source};
use wallaby_core::program::ProgramOutput;

/// How long a program that has run ahead may take to close its save. The file may also be a log.
const CLOSING_MAX: Duration = Duration::from_secs(1);

/// How long a report waits for the exit that the other trials predict.
const EXIT_WAIT_MAX: Duration = Duration::from_secs(30);

/// The files of a report that is being recorded.
#[derive(Debug, Default)]
pub(super) struct AtReport {
    checkpoint: Checkpoint,
    listing: Listing,
    /// The files that are still being written. None of them is a model yet.
    open: BTreeSet<String>,
    report: CapturedReport,
    may_hide_report: bool,
    has_exited: bool,
}

/// The files of a report.
struct Captured {
    checkpoint: Checkpoint,
    /// They are taken to be that epoch's.
    is_exact: bool,
    /// The program may have had the time to save the next epoch.
    is_late: bool,
}

/// Whether the program's files may be kept: all that it writes in a private view, or else those in its folder.
fn may_save(job: &Job<'_>) -> bool {
    job.hosting.has_private_directory()
        || job.mentions(|text| {
            text.contains("WALLABY_FOLDER") || text.contains("wallaby") && text.contains("folder")
        })
}

/// On tmpfs, a write through a memory map may leave a file's times as they are.
fn has_reliable_times(folder: &Path) -> bool {
    cfg!(target_os = "linux")
        && rustix::fs::statfs(folder).is_ok_and(|system| system.f_type != 0x0102_1994)
}

impl TrialProcess {
    /// Passes on to the project what belongs there.
    fn settle_view(&mut self, job: &Job<'_>) -> Result<(), Error> {
        let process = &mut self.process;
        let has_result = self.at_report.is_some() || process.status.is_some_and(|it| it.success());
        let is_setting_up = process.workspace.private.as_ref().is_some_and(|it| it.is_setting_up());
        let open = (has_result && is_setting_up).then(|| process.open_files(false));
        let has_exited = process.status.is_some();
        process
            .workspace
            .private
            .as_mut()
            .map_or(Ok(()), |it| it.settle(job, open.as_ref(), has_exited))
    }

    /// The trial's files.
    fn capture_files(&mut self, job: &Job<'_>) -> Result<Checkpoint, Error> {
        let (folder, mut checkpoint) = (self.process.workspace.files(), Checkpoint::default());
        self.settle_view(job)?;
        self.listing = self.process.workspace.list();
        if let Some(path) = self.process.workspace.capture(job.hosting, &mut checkpoint)? {
            self.reports
                .warn(format!("{path} is not kept: it must be readable, and named in UTF-8"));
        }
        let has_large =
            checkpoint.files.values().any(|content| matches!(content, Content::Large(_)));
        if has_large && has_reliable_times(&folder) {
            // Any write after this gets another time.
            std::thread::sleep(CLOCK_TICK);
            let open = self.process.open_files(true);
            for (_, content) in
                checkpoint.files.iter_mut().filter(|(path, _)| !open.contains(*path))
            {
                content.trust_stamp();
            }
        }
        Ok(checkpoint)
    }

    /// Returns whether the files are known to be this report's.
    pub(super) fn capture_report(
        &mut self,
        job: &Job<'_>,
        storage: &dyn Storage,
        report: &Report,
    ) -> Result<bool, Error> {
        // Until it is stored, the report counts as unrecorded.
        self.at_report = Some(AtReport::default());
        let is_printed = report.source != Source::Call && !report.is_recovered;
        let previous_files = self.listing.digest();
        self.held_since = Some(SystemTime::now());
        let Captured { mut checkpoint, is_exact, is_late } = match is_printed {
            true => self.capture_printed(job, storage)?,
            false => {
                Captured { checkpoint: self.capture_files(job)?, is_exact: true, is_late: false }
            }
        };
        // A save that follows a print may be the one for SIGTERM, or one that an error has cut off.
        let is_ending = self.grace.is_some() || self.process.status.is_some_and(|it| !it.success());
        let is_overtaken = report.is_carried || report.is_recovered && self.reports.has_next();
        let is_doubtful =
            !is_exact || is_printed && is_ending || is_overtaken || report.time.is_none();
        let is_ahead = is_overtaken || !is_exact && self.reports.has_next();
        if self.contract.may_run_ahead() {
            let is_unchanged = is_printed && self.listing.digest() == previous_files;
            checkpoint.header.ahead = self.ahead(report, is_ahead, is_unchanged);
        }
        let interval = match report.time.filter(|_| report.is_recovered) {
            Some(time) => Some([time - Duration::from_secs(1), time]),
            None => self.reports.last_interval(),
        };
        let mut steps = self.steps.take(interval);
        // Such a report is read after the next epoch has begun.
        if report.source == Source::File || self.reports.lags() {
            steps.clear();
        }
        let (not_before, hold) = (self.silent_at, self.last_hold);
        let may_be_paused = self.may_be_paused(job);
        if is_printed && may_be_paused && job.has(|it| it.may_end) {
            self.await_exit(job, storage, &mut checkpoint)?;
        }
        let status = self.process.status;
        // A later report that has been read is lost at a pause, and its save may be among these files.
        let has_next = is_printed && self.reports.has_next();
        let has_exited = may_be_paused && !has_next && status.is_some_and(|it| it.success());
        let has_exited = has_exited && self.add_final_files(job, &mut checkpoint)?;
        let is_writable = self.process.status.is_none() && self.listing.has_saves();
        self.at_report = Some(AtReport {
            checkpoint,
            open: if is_writable { self.process.open_files(false) } else { BTreeSet::new() },
            listing: self.listing.clone(),
            report: CapturedReport {
                interval,
                not_before,
                hold,
                steps,
                is_printed,
                is_doubtful,
                is_overtaken: is_ahead,
            },
            may_hide_report: may_be_paused && (has_next || is_late && status.is_none()),
            has_exited,
        });
        Ok(is_exact)
    }

    /// The [`Header::ahead`] of a report. The last one of a backlog has the same files as the others.
    fn ahead(&mut self, report: &Report, is_ahead: bool, is_unchanged: bool) -> Option<Ahead> {
        let before = self.contract.unit().before.ahead.as_ref();
        let was_ahead = before.is_some_and(|it| !it.reports.is_empty());
        if !(is_ahead || was_ahead && is_unchanged) {
            return None;
        }
        let reports = self.reports.ahead(self.contract.terms());
        if report.is_recovered {
            return Some(Ahead { reports, ..before.cloned().unwrap_or_default() });
        }
        Some(Ahead {
            reports,
            has_exited: self.process.status.is_some_and(|it| it.success()),
            was_saving: self.keeps_file_open,
        })
    }

    /// A program that has run ahead may have been stopped in the middle of a later save. This lets it
    /// run until it has no save open, and leaves it stopped.
    fn finish_save(&mut self, job: &Job<'_>) -> Result<(), Error> {
        let began = Instant::now();
        let is_ahead = self.contract.may_run_ahead() && self.reports.has_next();
        while is_ahead && self.process.status.is_none() && !self.keeps_file_open {
            let saves = self.prints.saves_in(self.process.workspace.list());
            if !self.process.is_writing(&saves) {
                break;
            }
            self.check_stop(job)?;
            self.process.signal(Signal::CONT);
            self.read_output(Duration::from_millis(1))?;
            self.freeze()?;
            self.keeps_file_open =
                began.elapsed() > CLOSING_MAX || self.reports.queued() > DENSE_EPOCHS;
        }
        Ok(())
    }

    /// Leaves the process stopped.
    fn capture_printed(&mut self, job: &Job<'_>, storage: &dyn Storage) -> Result<Captured, Error> {
        self.process.signal(Signal::STOP);
        let delay = self.last_unreported.elapsed();
        self.freeze()?;
        self.finish_save(job)?;
        let mut checkpoint = self.capture_files(job)?;
        let open = if self.listing.has_saves() {
            self.process.open_files(false)
        } else {
            Default::default()
        };
        self.prints.note_open(&open);
        let at_print = self.prints.saves_in(self.listing.clone());
        let is_empty = at_print.0.is_empty();
        let is_late = !is_empty
            && (self.reports.has_lagging_prints() || self.prints.is_late(delay, &at_print));
        let captured = |checkpoint, is_exact| Captured { checkpoint, is_exact, is_late };
        // Waiting lets it run ahead, which is wasted if the trial is then pruned.
        if self.reports.has_next()
            || self.reports.lags()
            || is_empty && !*self.may_save.get_or_insert_with(|| job.resumes() || may_save(job))
        {
            self.prints.skip(at_print);
            return Ok(captured(checkpoint, is_empty));
        }
        let mut wait = self.prints.wait_after(Instant::now(), self.contract.terms(), at_print);
        if is_preempted(job, storage) && self.prints.can_skip(&wait) {
            return Ok(captured(checkpoint, true));
        }
        self.process.workspace.detach(job.hosting, &mut checkpoint, |it| storage.has_part(it))?;
        self.await_saves(job, &mut wait)?;
        self.freeze()?;
        self.finish_save(job)?;
        let after = self.prints.saves_in(self.process.workspace.list());
        if let Some(status) = self.process.status.filter(|it| !it.success()) {
            // It may have died in the middle of a save. After an error of its own, its value still counts.
            let error = self.process.failure(status);
            let is_own = matches!(error, Error::Failed(_));
            if after.has_truncated(&wait.before)
                || after != wait.at_print && !is_own && self.grace.is_none()
            {
                return Err(error);
            }
        }
        let is_at_rest = !self.reports.has_next() && !self.process.is_writing(&after);
        match self.prints.attribute(&wait, after, is_at_rest) {
            Attribution::AtPrint => Ok(captured(checkpoint, true)),
            Attribution::Later { is_exact } => Ok(captured(self.capture_files(job)?, is_exact)),
        }
    }

    fn freeze(&mut self) -> Result<(), Error> {
        self.process.signal(Signal::STOP);
        self.held_since = Some(SystemTime::now());
        self.read_output(Duration::ZERO).map(drop)
    }

    /// Lets it run until it has started no save for a while, or until it prints the next epoch or exits.
    fn await_saves(&mut self, job: &Job<'_>, wait: &mut SaveWait) -> Result<(), Error> {
        self.resume();
        let mut pause = Duration::ZERO;
        while self.process.status.is_none()
            && !self.reports.has_next()
            && job.hosting.stall.is_none_or(|stall| wait.quiet(Instant::now()) < stall)
            && (wait.quiet(Instant::now()) < wait.delay || self.process.is_writing(wait.saves()))
        {
            self.check_stop(job)?;
            let timeout = (wait.delay / 8).clamp(Duration::from_micros(200), POLL).max(pause);
            let polled = Instant::now();
            self.read_output(timeout)?;
            // Output comes at any rate, and listing a large folder takes long.
            if polled.elapsed() >= timeout || wait.quiet(Instant::now()) >= wait.delay {
                let began = Instant::now();
                wait.observe(began, self.prints.saves_in(self.process.workspace.list()));
                pause = began.elapsed() * 10;
                self.poll_folder(false);
            }
        }
        Ok(())
    }

    /// Lets it run until it exits, reports or announces a save. Only its exit before a pause shows
    /// that the captured files hide no last epoch.
    fn await_exit(
        &mut self,
        job: &Job<'_>,
        storage: &dyn Storage,
        checkpoint: &mut Checkpoint,
    ) -> Result<(), Error> {
        let is_awaited = |it: &mut Self| {
            let is_stopping = it.grace.is_some() || job.must_stop() || is_preempted(job, storage);
            let goes_on = it.reports.has_next() || it.reports.occasion.is_some();
            it.process.status.is_none() && !goes_on && !is_stopping
        };
        if !is_awaited(self) {
            return Ok(());
        }
        self.detach(job, storage, checkpoint)?;
        self.resume();
        let began = Instant::now();
        while is_awaited(self) && began.elapsed() < EXIT_WAIT_MAX {
            self.release();
            self.listen(job, self.prints.poll_interval().min(POLL))?;
            self.poll_folder(false);
        }
        self.freeze()
    }

    /// Adds what a program has saved between its last report and its exit, since it may not do so again
    /// after a pause. Returns false if that would replace a save of the report.
    fn add_final_files(
        &mut self,
        job: &Job<'_>,
        checkpoint: &mut Checkpoint,
    ) -> Result<bool, Error> {
        let at_report = self.prints.saves_in(self.listing.clone());
        let at_exit = self.process.workspace.list();
        if at_report.since(&at_exit).next().is_some() {
            return Ok(false);
        }
        if at_exit != self.listing {
            let header = std::mem::take(&mut checkpoint.header);
            *checkpoint = self.capture_files(job)?.with_header(header);
        }
        Ok(true)
    }

    /// Copies the files of the last epoch, since the program runs on to its exit.
    pub(super) fn hold(&mut self, job: &Job<'_>, storage: &dyn Storage) -> Result<(), Error> {
        let Some(mut at_report) = self.at_report.take() else { return Ok(()) };
        let detached = self.detach(job, storage, &mut at_report.checkpoint);
        self.at_report = Some(at_report);
        detached
    }

    /// `None` if there is nothing to store, or no consistent state.
    pub(super) fn snapshot(
        &mut self,
        job: &Job<'_>,
        storage: &dyn Storage,
        header: Header,
    ) -> Result<Option<UnitResult>, Error> {
        let occasion = header.occasion;
        if occasion == Some(Occasion::Report)
            && self.contract.has_stored(&self.process.workspace.list())
        {
            return Ok(None);
        }
        if occasion == Some(Occasion::Change) {
            self.freeze()?;
            self.poll_folder(true);
            let is_saving = self.detector.as_ref().is_none_or(|it| !it.unfinished.open.is_empty());
            if self.reports.has_next() || self.process.status.is_some() || is_saving {
                return Ok(None);
            }
        }
        let mut checkpoint = self.capture_files(job)?.with_header(header);
        let changed = self
            .process
            .workspace
            .detach(job.hosting, &mut checkpoint, |it| storage.has_part(it))?;
        if occasion == Some(Occasion::Change) {
            // SIGSTOP takes effect a little later, and misses a process that has just left the group.
            if changed.is_some() || self.process.workspace.list().digest() != self.listing.digest()
            {
                return Ok(None);
            }
        } else if let Some(path) = changed {
            self.reports.warn(format!("{path} was still being written, so that save was not stored; finish each save first"));
            return Ok(None);
        }
        let output = ProgramOutput { holds_slot: true, ..self.contract.take_output() };
        Ok(Some(UnitResult { checkpoint, output }))
    }

    /// Gives a unit's result its files, and says what is known about them.
    pub(super) fn complete(
        &mut self,
        job: &Job<'_>,
        outcome: Outcome,
    ) -> Result<UnitResult, Error> {
        let Outcome { mut header, files, mut output, fault } = outcome;
        if files == Files::None {
            self.terminate();
            (self.listing, self.terminating) = (Listing::default(), None);
            return Ok(UnitResult {
                checkpoint: Checkpoint::default().with_header(header),
                output,
            });
        }
        let at_report = self.at_report.take_if(|_| files == Files::Captured || header.has_ended);
        header.is_inexact |= at_report.as_ref().is_some_and(|it| it.checkpoint.header.is_inexact);
        if let Some(at) = at_report.as_ref().filter(|_| output.reported.is_some()) {
            let is_overtaken = at.report.is_overtaken || output.is_unscored.is_some();
            self.models.add_report(
                &at.listing.clone().without(&at.open),
                &CapturedReport { is_overtaken, ..at.report.clone() },
            );
        }
        let checkpoint = match (files, at_report) {
            (
                Files::Captured,
                Some(AtReport { mut checkpoint, listing, may_hide_report, has_exited, .. }),
            ) => {
                output.has_exited = has_exited.then_some(true);
                output.may_hide_report = may_hide_report.then_some(true);
                self.listing = listing;
                if output.reported.is_none() {
                    self.models.add_later(&self.listing, false);
                }
                header.ahead = std::mem::take(&mut checkpoint.header.ahead);
                checkpoint
            }
            (_, Some(at_report)) => {
                let mut checkpoint = self.capture_files(job)?;
                if !self.models.add_later(&self.listing, true) {
                    self.keep_overwritten(
                        (&header, &output),
                        at_report.checkpoint,
                        &mut checkpoint,
                    );
                }
                checkpoint
            }
            (_, None) => {
                let checkpoint = self.capture_files(job)?;
                if output.reported.is_some() {
                    let interval = self.reports.last_interval();
                    let (steps, is_printed) =
                        (self.steps.take(interval), !self.reports.uses_channel());
                    let report =
                        CapturedReport { interval, steps, is_printed, ..Default::default() };
                    self.models.add_report(&self.listing, &report);
                    self.models.add_later(&self.listing, header.has_ended);
                } else if header.has_ended {
                    let may_complete = self.models.may_complete(&self.listing);
                    let completes = self.models.add_later(&self.listing, true) || may_complete;
                    output.completes_epoch = completes.then_some(true);
                }
                checkpoint
            }
        };
        let has_final_best = header.has_ended
            && self.models.has_final_best()
            && !self.steps.has_saved_last_as_best();
        let is_unscored = self.models.is_unscored() && !has_final_best;
        output.is_unscored = output.is_unscored.or(is_unscored.then_some(true));
        output.has_saves = (fault.is_none() && self.listing.has_saves()).then_some(true);
        let models = &self.models;
        output.lacks_model = models.lacks_model.then_some(true);
        output.saves_models = models.saves_models.then_some(true);
        output.has_final_best = has_final_best.then_some(true);
        output.has_previous_model = (models.is_late && output.reported.is_some()).then_some(true);
        output.failure = fault.map(|fault| Error::from(fault).into_failure(None));
        output.holds_slot = true;
        Ok(UnitResult { checkpoint: checkpoint.with_header(header), output })
    }

    /// Keeps both versions of the files that have changed between the last report and the exit.
    fn keep_overwritten(
        &self,
        (header, output): (&Header, &ProgramOutput),
        mut at_report: Checkpoint,
        at_exit: &mut Checkpoint,
    ) {
        // A different return value describes the final files, and a print is not synchronised with
        // any files.
        let mut returned = output.exit.iter().flat_map(|exit| &exit.returned).flatten();
        if returned.all(|(name, value)| header.metrics.get(name) == Some(value))
            && self.reports.uses_channel()
        {
            at_report.files.retain(|path, then| {
                !at_exit
                    .files
                    .get(path)
                    .is_some_and(|now| then.is_untouched(now).unwrap_or_else(|| now.equals(then)))
            });
            at_exit.overwritten = at_report.files;
        }
    }
}
