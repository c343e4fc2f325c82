//! Ends a process that has failed or must stop. One that resumes from its latest save runs on through
//! its grace period, with its reports.

use super::events::NOTICE_POLL;
use super::{TrialProcess, UnitResult};
use crate::{Error, Job, channel, metrics_file};
use rustix::process::Signal;
use std::os::fd::AsFd;
use std::time::{Instant, SystemTime};
use wallaby_contract::folder::{Grace, GraceStep};
use wallaby_contract::{Action, Ending, Event, Fault, Torn};
use wallaby_core::unit::{Discard, Failure};

impl TrialProcess {
    /// Fails once the program may run no longer.
    pub(super) fn check_stop(&mut self, job: &Job<'_>) -> Result<(), Error> {
        if !job.must_stop() && self.grace.is_none() && !self.preemption.is_stopping() {
            return Ok(());
        }
        let Some(detector) = &self.detector else { return Err(Error::Stopped) };
        if self.grace.is_none() {
            // A signal to the whole job may have ended it already, with or without a handler.
            self.dies_on_sigterm = cfg!(target_os = "linux")
                && !self.process.handles_sigterm()
                && self.process.has_members();
        }
        let new = || Grace::new(Instant::now(), job.hosting.grace(), detector);
        if !self.grace.get_or_insert_with(new).is_signalled {
            self.poll_folder(true);
        }
        let step =
            self.grace.as_mut().zip(self.detector.as_ref()).map(|(grace, detector)| {
                grace.step(Instant::now(), detector, self.blocked.is_some())
            });
        if step == Some(GraceStep::Signal) {
            // What it writes from here on is seen to follow the signal.
            self.process.signal(Signal::STOP);
            self.poll_folder(true);
            self.at_signal = self.process.workspace.list();
            self.dies_on_sigterm &= !self.process.handles_sigterm();
            self.process.ask_to_stop();
        }
        if step == Some(GraceStep::Kill) { Err(Error::Stopped) } else { Ok(()) }
    }

    /// Ends the process after an error. The contract may still make a result of what it has left.
    pub(super) fn end_with(&mut self, job: &Job<'_>, error: Error) -> Result<UnitResult, Error> {
        let ending = match error.fault().ok_or(error)? {
            Fault::Stopped => Ending::Stopped(self.stop(job), self.process.workspace.list()),
            fault => {
                if !matches!(fault, Fault::Discarded(..)) {
                    // It may have loaded a half-finished edit, which is not the trial's failure.
                    job.hosting.check_code()?;
                }
                self.terminate();
                Ending::Fault(fault, self.process.workspace.list())
            }
        };
        match self.contract.handle(Event::Exited(ending, self.reports.readings())) {
            Action::Store(outcome) => {
                let fault = outcome.fault.clone();
                let mut result =
                    self.complete(job, *outcome).map_err(|it| fault.map_or(it, Error::from))?;
                result.output.holds_slot = result.output.awaits_exit.is_some();
                Ok(result)
            }
            Action::Fail(fault) => Err(fault.into()),
            action => unreachable!("a process that is gone cannot {action:?}"),
        }
    }

    /// Ends the process, and says whether that has torn a save.
    fn stop(&mut self, job: &Job<'_>) -> Torn {
        if self.detector.is_none() {
            self.terminate();
            return Torn::No;
        }
        self.await_descendants(job);
        self.process.signal(Signal::STOP);
        let mut open = self.process.open_files(false);
        self.process.kill();
        self.note_last_save(job);
        let folder = self.process.workspace.list();
        let (Some(detector), Some(grace)) = (self.detector.take(), &self.grace) else {
            return Torn::No;
        };
        // SIGTERM has killed the writer of a file that was open, and that nothing was written to since.
        if !detector.has_saved_beside_open_files((Instant::now(), SystemTime::now()), &folder) {
            let is_untouched = |path: &&String| folder.0.get(*path) == self.at_signal.0.get(*path);
            open.extend(grace.interrupted.iter().filter(is_untouched).cloned());
        }
        let Some(durable) = &mut self.process.workspace.durable else {
            return if detector.unfinished.is_torn(&folder, &open) { Torn::Yes } else { Torn::No };
        };
        durable.note_unfinished(&Default::default());
        match detector.unfinished.is_torn(&folder, &open) {
            false => Torn::No,
            true if durable.undo(&detector.unfinished, &folder) => Torn::Undone,
            true => Torn::Yes,
        }
    }

    /// A launcher may have exited before the notice.
    fn await_descendants(&mut self, job: &Job<'_>) {
        while self.check_stop(job).is_ok() && self.process.is_alive() {
            self.release();
            self.process.poll(Some(self.listener.as_fd()), NOTICE_POLL);
            self.blocked =
                channel::receive(&self.listener).ok().flatten().map(|(_, sender)| sender);
            self.poll_folder(true);
        }
    }

    /// The error for a fault, with what is known about a metric that is missing.
    pub(super) fn explain(&mut self, job: &Job<'_>, fault: Fault) -> Error {
        let Fault::Missing(metric) = fault else { return fault.into() };
        let reason = match self.reports.explain_absence(&metric) {
            Error::Failed(reason) => self.unusable_result.take().unwrap_or(reason),
            error => return error,
        };
        match metrics_file::suggestion(job, &self.process.workspace) {
            // Every trial would train to its end, and fail alike.
            Some(advice) => Error::Misread(format!("{advice}. Without it, {reason}")),
            None => Error::Failed(reason),
        }
    }

    /// After a unit without a result, the folder stays. One that must not be resumed from is moved.
    pub(super) fn leave_files_after(&mut self, error: Error) -> Error {
        self.terminate();
        let workspace = &mut self.process.workspace;
        let has_files = !workspace.list().0.is_empty();
        let Error::Storage(Failure::SaveDiscarded(discard, why)) = error else {
            // Its notes may have reports that are not recorded.
            workspace.keep_files(has_files || self.contract.terms().resumes());
            return error;
        };
        self.terminating = None;
        // A stored save is given up only on suspicion, and may be all that a failed trial had left.
        let is_lasting = !matches!(discard, Discard::Unstored | Discard::All);
        let folder = workspace.durable.as_mut().filter(|_| has_files);
        let place = folder.and_then(|it| it.set_aside(is_lasting));
        Error::Storage(Failure::SaveDiscarded(
            discard,
            [why].into_iter().chain(place).collect::<Vec<_>>().join("; "),
        ))
    }
}
