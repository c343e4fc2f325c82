//! Lets a process run until it reports, saves or exits.

use super::{Preemption, Storage, TrialProcess};
use crate::channel::{self, Note, ProgramMessage, Sender};
use crate::{Error, Job, interrupted};
use rustix::process::Signal;
use std::os::fd::AsFd;
use std::time::{Duration, Instant, SystemTime};
use wallaby_contract::folder::POLL;
use wallaby_contract::{Ending, Event, Occasion, Report};

/// How late a long trial may notice a request to stop, which bounds the wake-ups of a node. Output
/// and reports are noticed at once.
const STOP_DELAY_PER_SLOT: Duration = Duration::from_millis(30);
const STOP_DELAY_MAX: Duration = Duration::from_secs(2);
/// The same for one whose save on SIGTERM counts.
const SAVING_STOP_DELAY_MAX: Duration = Duration::from_secs(1);

/// The interval between two polls of a process that has been asked to stop.
pub(super) const NOTICE_POLL: Duration = Duration::from_millis(10);

impl TrialProcess {
    pub(super) fn next_event(
        &mut self,
        job: &Job<'_>,
        storage: &dyn Storage,
    ) -> Result<Event, Error> {
        let mut last_active = Instant::now();
        self.last_hold =
            self.held_since.take().map(|it| [it, SystemTime::now()]).or(self.last_hold);
        self.review_preemption(job, storage);
        self.check_stop(job)?;
        if !self.reports.has_next() {
            self.resume();
        }
        loop {
            self.review_preemption(job, storage);
            self.check_stop(job)?;
            self.send_points(storage);
            let status = self.process.status;
            let failure = status
                .filter(|status| !status.success())
                .map(|status| self.process.failure(status));
            match (self.reports.has_next(), failure) {
                (false, _) if self.grace.is_some() && status.is_some() => {
                    return Err(Error::Stopped);
                }
                // What it printed last may come from a signal handler.
                (_, Some(error @ Error::Interrupted(_))) if self.grace.is_none() => {
                    return Err(error);
                }
                (false, Some(error)) => return Err(error),
                (false, None) if status.is_some() => {
                    return Ok(Event::Exited(Ending::Success, self.reports.readings()));
                }
                (false, None) => {}
                (true, _) => {
                    let Some(report) = self.reports.next() else { continue };
                    let has_notice = self.grace.is_some() || self.process.has_got_sigterm();
                    return Ok(Event::Reported(Report {
                        is_blocking: self.blocked.is_some(),
                        follows_notice: has_notice && !self.dies_on_sigterm,
                        ..report
                    }));
                }
            }
            if let Some(occasion) = self.reports.occasion.take() {
                return Ok(Event::Saved(occasion, self.reports.readings()));
            }
            self.release();
            self.poll_folder(self.grace.is_some());
            let detector = self.detector.as_mut().filter(|_| self.grace.is_none());
            if detector.is_some_and(|it| it.take_due(Instant::now())) {
                return Ok(Event::Saved(Occasion::Change, self.reports.readings()));
            }
            let timeout =
                (STOP_DELAY_PER_SLOT * job.hosting.slots).min(self.started.elapsed() / 20);
            let timeout = if self.grace.is_some() {
                NOTICE_POLL
            } else if self.preemption != Preemption::None {
                POLL
            } else {
                let most =
                    if self.detector.is_some() { SAVING_STOP_DELAY_MAX } else { STOP_DELAY_MAX };
                timeout.clamp(POLL, most)
            };
            let timeout = match self.may_be_paused(job) && !self.reports.uses_channel() {
                true => timeout.min(self.prints.poll_interval()),
                false => timeout,
            };
            if self.listen(job, timeout)? {
                last_active = Instant::now();
            } else if let Some(stall) = job.hosting.stall.filter(|_| self.process.is_spinning()) {
                return Err(interrupted(format!(
                    "no output for {stall:?}, and it only spins in a wait; if the wait is intended, print \
                     during it or raise budget.stall"
                )));
            } else if let Some(stall) =
                job.hosting.stall.filter(|limit| last_active.elapsed() > *limit)
            {
                return Err(interrupted(format!(
                    "no output and no CPU use for {stall:?} (budget.stall)"
                )));
            }
        }
    }

    /// Waits for output or a message. Returns whether the program was active.
    pub(super) fn listen(&mut self, job: &Job<'_>, timeout: Duration) -> Result<bool, Error> {
        let is_active = self.read_output(timeout)?;
        let polled = SystemTime::now();
        let Some((message, sender)) = channel::receive(&self.listener)? else {
            if !self.reports.has_next() {
                self.silent_at = Some(polled);
            }
            return Ok(is_active);
        };
        self.handle_message(job, message, sender).map(|()| true)
    }

    fn handle_message(
        &mut self,
        job: &Job<'_>,
        message: ProgramMessage,
        sender: Sender,
    ) -> Result<(), Error> {
        let mut sender = Some(sender);
        // Its earlier output comes first in the log.
        self.read_output(Duration::ZERO)?;
        let line = match message {
            ProgramMessage::Suggest(request) => {
                let (response, line) = self.annotator.suggest(job, request);
                if let Some(sender) = sender.take() {
                    sender.respond(&response);
                }
                Ok(line)
            }
            ProgramMessage::Peers {} => {
                let peers = job.hosting.history.as_ref().and_then(|it| it.peers.as_ref());
                if let Some(sender) = sender.take() {
                    sender.respond(&serde_json::json!(peers));
                }
                Ok(String::new())
            }
            ProgramMessage::Attributes(all) => {
                for warning in self.annotator.store(all) {
                    self.reports.warn(warning);
                }
                Ok(String::new())
            }
            ProgramMessage::Note(Note::ResumesExactly {}) => {
                self.is_exact.get_or_insert(true);
                Ok(String::new())
            }
            ProgramMessage::Note(Note::Warning(warning)) => {
                self.is_exact = Some(false);
                self.reports.warn(warning.chars().take(Note::CHARS_MAX).collect());
                Ok(String::new())
            }
            ProgramMessage::Note(Note::UnusableResult(reason)) => {
                self.process.note_children();
                self.unusable_result = Some(reason.chars().take(Note::CHARS_MAX).collect());
                Ok(String::new())
            }
            message => {
                if matches!(message, ProgramMessage::Returned(_) | ProgramMessage::Pruned {}) {
                    self.process.note_children();
                }
                self.reports.add_message(message)
            }
        };
        self.blocked = sender;
        self.process.output.log(line?.as_bytes());
        self.note_reports();
        Ok(())
    }

    pub(super) fn read_output(&mut self, timeout: Duration) -> Result<bool, Error> {
        if self.process.status.is_some() {
            return Ok(false);
        }
        let start = Instant::now();
        let is_active = self.process.poll(Some(self.listener.as_fd()), timeout);
        let polled = Instant::now();
        self.prints.running += polled - start;
        for line in &self.process.output.lines {
            self.reports.add_line(line)?;
        }
        self.reports.read_file(self.process.status.map(|status| status.success()))?;
        if self.process.status.is_some_and(|status| status.success()) {
            self.reports.finish()?;
        }
        self.note_reports();
        if !self.reports.has_next() {
            self.last_unreported = polled;
        }
        Ok(is_active)
    }

    /// Whether a policy may pause it with a save that is later than its last recorded report.
    pub(super) fn may_be_paused(&self, job: &Job<'_>) -> bool {
        self.contract.may_run_ahead() && !job.hosting.never_prunes
    }

    /// Lets a process run on whose reports have all been taken.
    pub(super) fn resume(&mut self) {
        self.last_unreported = Instant::now();
        self.process.signal(Signal::CONT);
    }

    /// Notes new reports beside the folder, so that a crash before they are recorded loses none.
    fn note_reports(&mut self) {
        if let Some(folder) = &mut self.process.workspace.durable
            && self.contract.may_run_ahead()
        {
            let new = self.reports.take_unnoted();
            folder.note_reports(self.contract.terms(), new, self.reports.queued());
        }
    }

    /// Passes on the reports of a trial of one epoch, which are only shown, and other new points.
    pub(super) fn send_points(&mut self, storage: &dyn Storage) {
        for report in self.reports.take_points() {
            self.contract.handle(Event::Reported(report));
        }
        for point in self.contract.take_points() {
            storage.add_point(point);
        }
    }

    /// Shows the folder to the detector of saves. Unless it `is_urgent`, that takes little of the time.
    pub(super) fn poll_folder(&mut self, is_urgent: bool) {
        let now = Instant::now();
        let Some(detector) = self.detector.as_mut().filter(|it| is_urgent || it.is_poll_due(now))
        else {
            return;
        };
        if let Some(saves) = detector.changed(self.process.workspace.list()) {
            let open = self.process.open_files(false);
            // Dying closes files too.
            if !open.is_empty() || self.process.has_members() {
                detector.observe(now, saves, open);
            }
            if let Some(folder) = &mut self.process.workspace.durable {
                folder.note_unfinished(&detector.unfinished);
            }
        }
        detector.note_poll(now, Instant::now());
    }

    /// Lets a blocked call of the program return.
    pub(super) fn release(&mut self) {
        if let Some(sender) = self.blocked.take() {
            sender.release();
        }
    }
}
