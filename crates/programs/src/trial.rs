//! A command or function: one process per trial, of which each unit takes one epoch. Between units
//! the process waits in its slot, blocked in `wallaby.report` or stopped by SIGSTOP.

pub(crate) mod annotations;
mod capture;
mod restart;
mod start;
mod storage;

pub(crate) use storage::Storage;

use crate::channel::{self, Note, ProgramMessage, Sender};
use crate::checkpoint::Checkpoint;
use crate::machine::Lease;
use crate::process::{POLL, Process};
use crate::reports::Reports;
use crate::shared_files::TrialWrites;
use crate::{Error, Hosting, Job, interrupted, locked};
use annotations::Annotator;
use capture::SaveHistory;
use rustix::process::Signal;
use std::os::fd::AsFd;
use std::os::unix::net::UnixListener;
use std::time::{Duration, Instant};
use storage::InMemory;
use wallaby_core::program::{Exit, ProgramOutput};
use wallaby_core::unit::Metrics;
use wallaby_core::workload::ProgramKind;

/// After an unexpected exit, how long it may take for the job's SIGTERM to reach Wallaby too.
pub(crate) const SIGNAL_DELAY: Duration = Duration::from_millis(200);

/// Long trials can afford to wait longer.
const SIGNAL_DELAY_MAX: Duration = Duration::from_secs(2);

/// How late a long trial may notice a request to stop, which bounds the wake-ups of a node. Output
/// and reports are noticed at once.
const STOP_DELAY_PER_SLOT: Duration = Duration::from_millis(20);
const STOP_DELAY_MAX: Duration = Duration::from_secs(1);

/// Trains the epoch after `state`, of `epochs` in total.
pub fn run_epoch(
    job: &Job<'_>,
    kind: ProgramKind,
    state: Option<&[u8]>,
    epochs: u32,
) -> Result<(Vec<u8>, ProgramOutput), Error> {
    let previous = state.map(Checkpoint::header).transpose()?;
    let mut storage = InMemory { previous: state.unwrap_or_default(), next: Vec::new() };
    let output = run_epoch_after(job, kind, previous.unwrap_or_default(), epochs, &mut storage)?;
    Ok((storage.next, output))
}

/// [`run_epoch`] for checkpoints of any size. `before` is the header of the one that it starts from.
pub(crate) fn run_epoch_after(
    job: &Job<'_>,
    kind: ProgramKind,
    mut before: Checkpoint,
    epochs: u32,
    storage: &mut dyn Storage,
) -> Result<ProgramOutput, Error> {
    let hosting = job.hosting;
    let machine = job.hosting.machine();
    // It is the donor's program that has ended.
    before.has_ended &= job.donor().is_none();
    let mut output =
        ProgramOutput { holds_slot: true, resumable: job.resumes(), ..ProgramOutput::default() };
    if before.has_ended {
        output.exit = Some(Exit { early: true, ..Exit::default() });
        return storage.keep_previous().map(|()| output);
    }
    let resident = locked(&machine.residents).remove(&hosting.slot).map(|(_, it)| it);
    let resident = resident.filter(|it| it.belongs_to(hosting) && it.epoch == before.reports);
    let started = resident.as_ref().map_or_else(Instant::now, |it| it.started);
    let trained = (|| {
        machine.check_terminating(Duration::ZERO)?;
        let mut trial = match resident {
            Some(resident) => resident,
            None => {
                hosting.check_code()?;
                TrialProcess::start(job, kind, &before, storage, epochs)?
            }
        };
        let checkpoint = trial.train(job, before, epochs, &mut output);
        let checkpoint = trial.note_shared_files(checkpoint);
        output.annotations = trial.annotator.take();
        if hosting.is_dynamic() && (checkpoint.is_err() || output.exit.is_some()) {
            // It may have asked for nothing.
            output.annotations.get_or_insert_default();
        }
        Ok((checkpoint?, trial))
    })();
    let is_announced = |it: &Exit| !it.early || it.returned.is_some() || it.pruned.is_some();
    let is_expected = trained.is_ok() && output.exit.as_ref().is_none_or(is_announced);
    let delay = (started.elapsed() / 5).clamp(SIGNAL_DELAY, SIGNAL_DELAY_MAX);
    machine.check_terminating(if is_expected { Duration::ZERO } else { delay })?;
    if trained.is_err() {
        // It may have loaded a half-finished edit, which is not the trial's failure.
        hosting.check_code()?;
    }
    // An `Error` cannot carry the hyperparameters that led to it, so the failure goes in the
    // output.
    output.failure = match &trained {
        _ if !hosting.is_dynamic() => None,
        Err(error @ (Error::Failed(_) | Error::Diverged(_) | Error::Interrupted(_))) => {
            Some(error.clone().into_failure(None))
        }
        _ => None,
    };
    if output.failure.is_some() {
        storage::store(job, storage, &Checkpoint::default())?;
        return Ok(ProgramOutput { holds_slot: false, ..output });
    }
    let (mut checkpoint, mut trial) = trained?;
    trial.store(job, storage, &mut checkpoint)?;
    output.file_order =
        Some(checkpoint.file_order.clone()).filter(|order| job.resumes() && order.len() > 1);
    if let Some(warning) = hosting.edit_warning() {
        trial.reports.warn(warning);
    }
    output.warnings = trial.reports.take_warnings();
    for warning in &output.warnings {
        trial.process.output.log(format!("wallaby: {warning}\n").as_bytes());
    }
    if !checkpoint.has_ended && checkpoint.reports < epochs {
        locked(&machine.residents).insert(hosting.slot, (Instant::now(), trial));
    }
    Ok(output)
}

#[derive(Debug)]
pub(crate) struct TrialProcess {
    /// The study and the trial.
    owner: (u64, u32),
    /// Epochs that this process has done, or has resumed after.
    epoch: u32,
    /// It has not reported yet.
    is_new: bool,
    started: Instant,
    history: SaveHistory,
    reports: Reports,
    annotator: Annotator,
    /// The error for a function that has returned no metric, in case it has reported none either.
    unusable_result: Option<String>,
    listener: UnixListener,
    blocked: Option<Sender>,
    writes: Option<TrialWrites>,
    process: Process,
    /// Dropped after the process.
    _lease: Lease,
}

impl TrialProcess {
    /// A file that another trial has overwritten may be why this one has failed.
    fn note_shared_files(
        &mut self,
        trained: Result<Checkpoint, Error>,
    ) -> Result<Checkpoint, Error> {
        let warnings = self.writes.as_mut().map(TrialWrites::take_warnings).unwrap_or_default();
        if let (Err(Error::Failed(reason)), Some(warning)) = (&trained, warnings.first()) {
            return Err(Error::Failed(format!("{reason}; {warning}")));
        }
        for warning in warnings {
            self.reports.warn(warning);
        }
        trained
    }

    pub(crate) fn belongs_to(&self, hosting: &Hosting) -> bool {
        self.owner == (hosting.study(), hosting.trial)
    }

    fn train(
        &mut self,
        job: &Job<'_>,
        before: Checkpoint,
        epochs: u32,
        output: &mut ProgramOutput,
    ) -> Result<Checkpoint, Error> {
        let report = self.next_new_report(job, &before, &mut output.repeated_epochs)?;
        let first_number =
            self.reports.whole_number().and_then(|number| number.checked_sub(before.reports));
        let first_number = first_number.filter(|number| {
            *number <= 1 && (before.reports == 0 || before.first_number == Some(*number))
        });
        let is_early = report.is_none() && (before.reports > 0 || self.reports.is_pruned);
        let mut checkpoint = match report {
            Some(metrics) => {
                let counters = self.counters(job, &before, &metrics);
                Checkpoint { first_number, counters, ..self.capture(job, metrics)? }
            }
            None if is_early => Checkpoint { has_ended: true, ..before },
            None => {
                let metrics = self.reports.only_result().map_err(|error| {
                    match (error, self.unusable_result.take()) {
                        (Error::Failed(_), Some(reason)) => Error::Failed(reason),
                        (error, _) => error,
                    }
                })?;
                Checkpoint { reports: 1, has_ended: true, metrics, ..Checkpoint::default() }
            }
        };
        output.source_line = self.reports.take_source_line();
        if !checkpoint.has_ended && checkpoint.reports >= epochs {
            self.process.workspace.detach(job.hosting, &mut checkpoint)?;
            checkpoint.has_ended = self.await_exit(job, epochs)?;
            if !checkpoint.has_ended && job.hosting.is_dynamic() {
                // Its reports must not compete with the values that other trials return.
                output.exit = Some(Exit { pruned: Some(true), ..Exit::default() });
            }
        }
        if checkpoint.has_ended {
            let returned = self.reports.returned()?;
            self.add_final_files(job, &mut checkpoint, returned.as_ref())?;
            let pruned = self.reports.is_pruned.then_some(true);
            output.exit = Some(Exit { early: is_early, returned, pruned });
            if checkpoint.reports < epochs && !job.hosting.is_dynamic() {
                self.reports.warn(format!(
                    "the program exited after fewer reports than budget.epochs = {epochs}"
                ));
            }
        }
        Ok(checkpoint)
    }

    /// Runs until the next epoch is complete; `None` if the program exits successfully instead.
    fn next_report(&mut self, job: &Job<'_>) -> Result<Option<Metrics>, Error> {
        let mut last_active = Instant::now();
        if !self.reports.has_next() {
            self.process.signal(Signal::CONT);
        }
        loop {
            let failure = self
                .process
                .status
                .filter(|status| !status.success())
                .map(|status| self.process.failure(status));
            match (self.reports.next(), failure) {
                // What it printed last may come from a signal handler.
                (_, Some(error @ Error::Interrupted(_))) | (None, Some(error)) => {
                    return Err(error);
                }
                (None, None) if self.process.status.is_none() => {}
                (report, _) => return Ok(report),
            }
            if let Some(sender) = self.blocked.take() {
                sender.release();
            }
            job.send_heartbeat(true)
                .and(job.hosting.machine().check_terminating(Duration::ZERO))?;
            let timeout =
                (STOP_DELAY_PER_SLOT * job.hosting.slots).min(self.started.elapsed() / 20);
            let mut is_active = self.read_output(timeout.clamp(POLL, STOP_DELAY_MAX))?;
            if let Some((message, sender)) = channel::receive(&self.listener)? {
                is_active = true;
                self.handle_message(job, message, sender)?;
            }
            if is_active {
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
            ProgramMessage::Attributes(all) => {
                for warning in self.annotator.store(all) {
                    self.reports.warn(warning);
                }
                Ok(String::new())
            }
            ProgramMessage::Note(Note::Warning(warning)) => {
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
        Ok(())
    }

    fn read_output(&mut self, timeout: Duration) -> Result<bool, Error> {
        if self.process.status.is_some() {
            return Ok(false);
        }
        let start = Instant::now();
        let is_active = self.process.poll(Some(self.listener.as_fd()), timeout);
        self.history.running += start.elapsed();
        if let Some(writes) = &mut self.writes {
            writes.read_journal();
        }
        for line in &self.process.output.lines {
            self.reports.add_line(line)?;
        }
        if self.process.status.is_some_and(|status| status.success()) {
            self.reports.finish()?;
        }
        Ok(is_active)
    }

    /// After its last epoch a program may still save and return. Returns false if it keeps training
    /// instead.
    fn await_exit(&mut self, job: &Job<'_>, epochs: u32) -> Result<bool, Error> {
        if self.next_report(job)?.is_none() {
            return Ok(true);
        }
        // One more printed value is often a final evaluation.
        let has_exited = self.blocked.is_none() && self.next_report(job)?.is_none();
        let outcome = if has_exited {
            "its last report was not recorded"
        } else {
            "it was stopped while still reporting"
        };
        self.reports.warn(format!(
            "the program reports more often than budget.epochs = {epochs}, and {outcome}; each report \
             counts as an epoch, as `wallaby check --trial` shows"
        ));
        Ok(has_exited)
    }

    fn add_final_files(
        &self,
        job: &Job<'_>,
        checkpoint: &mut Checkpoint,
        returned: Option<&Metrics>,
    ) -> Result<(), Error> {
        let mut at_report = std::mem::take(&mut checkpoint.files);
        self.process.workspace.capture(job.hosting, checkpoint)?;
        // A different return value describes the final files, and a print is not synchronised with
        // any files.
        let matches_last_report = returned
            .into_iter()
            .flatten()
            .all(|(name, value)| checkpoint.metrics.get(name) == Some(value));
        if matches_last_report && self.reports.uses_channel() {
            at_report.retain(|path, then| {
                !checkpoint.files.get(path).is_some_and(|now| now.equals(then))
            });
            checkpoint.overwritten = at_report;
        }
        Ok(())
    }
}

impl Drop for TrialProcess {
    fn drop(&mut self) {
        self.process.terminate(|| drop((self.blocked.take(), self.listener.accept())));
    }
}

#[cfg(test)]
#[path = "trial_tests.rs"]
mod tests;
