//! A command or function: one process per trial. This module observes the process and acts on it;
//! its [`Contract`] decides. A unit ends with the next epoch, or with a snapshot of the folder. Between
//! units the process keeps its slot, usually blocked in `wallaby.report` or stopped by SIGSTOP. A policy
//! that pauses the trial [suspends](suspension) it.

pub(crate) mod annotations;
mod capture;
mod ending;
mod events;
mod preemption;
mod start;
mod steps;
mod storage;
mod suspension;

pub(crate) use start::start_command;
pub(crate) use storage::{Storage, Ticking};
pub(crate) use suspension::Footprint;

use crate::channel::Sender;
use crate::checkpoint::Checkpoint;
use crate::machine::Lease;
use crate::process::Process;
use crate::reads::WatchedSaves;
use crate::reports::Reports;
use crate::{Error, Hosting, Job, locked};
use annotations::Annotator;
use preemption::Preemption;
use std::os::unix::net::UnixListener;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::{Duration, Instant, SystemTime};
use wallaby_contract::folder::{Grace, Leftover, Listing, ModelSaves, PrintHistory, SaveDetector};
use wallaby_contract::{Action, Contract, Event, Header, Unit};
use wallaby_core::program::{Exit, ProgramOutput};
use wallaby_core::workload::ProgramKind;

/// After an unexpected exit, how long it may take for the job's SIGTERM to reach Wallaby too.
pub(crate) const SIGNAL_DELAY: Duration = Duration::from_millis(200);

/// Long trials can afford to wait longer.
const SIGNAL_DELAY_MAX: Duration = Duration::from_secs(2);

/// Trains one epoch of `epochs` in total. `before` is the header of the checkpoint that it starts from.
pub(crate) fn run_epoch_after(
    job: &Job<'_>,
    kind: ProgramKind,
    before: Header,
    epochs: u32,
    storage: &mut dyn Storage,
) -> Result<ProgramOutput, Error> {
    let hosting = job.hosting;
    let machine = hosting.machine();
    let unit = job.unit(before, epochs);
    if let Some(woken) = suspension::wake(job)? {
        locked(&machine.residents).insert(hosting.slot, (Instant::now(), woken));
    }
    if let Some(output) = known_result(job, &unit) {
        return storage.keep_previous().map(|()| output);
    }
    let resident = locked(&machine.residents).remove(&hosting.slot);
    let resident = resident
        .filter(|(_, it)| it.belongs_to(hosting) && it.stored_epochs == unit.before.reports);
    let mut trial = match resident {
        Some((since, mut resident)) => {
            resident.continue_with(unit, since.elapsed());
            resident
        }
        None if job.must_stop() => return Err(Error::Stopped),
        None => {
            hosting.check_code()?;
            machine.await_leaving(job)?;
            machine.await_gpu(job)?;
            let prepared = start::prepare(job, kind, unit, storage)?;
            if let Leftover::Checkpoint(header) = prepared.leftover {
                return storage::recover(job, storage, prepared.workspace, *header);
            }
            match TrialProcess::start(job, kind, prepared, storage) {
                Ok(started) => started,
                Err(error) => {
                    machine.check_terminating(SIGNAL_DELAY)?;
                    return fail(job, storage, error, ProgramOutput::default());
                }
            }
        }
    };
    machine.note_use(hosting, &trial.lease);
    let stored = trial.run(job, storage).and_then(|result| trial.store(job, storage, result));
    trial.send_points(storage);
    let mut annotations = trial.annotator.take();
    let has_ended = |it: &UnitResult| it.output.exit.is_some() || it.output.failure.is_some();
    if hosting.is_dynamic() && stored.as_ref().ok().is_none_or(has_ended) {
        // It may have asked for nothing.
        annotations.get_or_insert_default();
    }
    let UnitResult { checkpoint, mut output } = match stored {
        Ok(result) => result,
        Err(error) => {
            let error = trial.leave_files_after(error);
            return fail(job, storage, error, ProgramOutput { annotations, ..Default::default() });
        }
    };
    storage::describe(job, &checkpoint, &mut output);
    (output.annotations, output.warnings) = (annotations, trial.take_warnings(hosting));
    let terms = trial.contract.terms();
    if let Some(objective) = terms.metrics.first().and_then(|it| checkpoint.header.metrics.get(it))
    {
        trial.cost = terms.direction.cost(*objective);
    }
    let Header { has_ended, reports, awaits_exit, .. } = checkpoint.header;
    if output.holds_slot && !has_ended && (reports < epochs || awaits_exit) {
        locked(&machine.residents).insert(hosting.slot, (Instant::now(), trial));
    }
    Ok(output)
}

/// The result of a unit that has nothing left to run.
fn known_result(job: &Job<'_>, unit: &Unit) -> Option<ProgramOutput> {
    let (hosting, before) = (job.hosting, &unit.before);
    let output = ProgramOutput { resumable: job.resumes(), ..ProgramOutput::default() };
    if before.has_ended {
        let exit = Some(Exit { early: true, ..Exit::default() });
        return Some(ProgramOutput { holds_slot: true, exit, ..output });
    }
    // One report has passed several marks.
    (hosting.progress().is_some() && (1..=before.reports).contains(&hosting.epoch)).then(|| {
        ProgramOutput {
            holds_slot: hosting.holds_slot(),
            reported: Some(before.metrics.clone()),
            awaits_exit: before.awaits_exit.then_some(true),
            ..output
        }
    })
}

/// An `Error` cannot carry the hyperparameters that a define-by-run function has asked for, so its
/// failure goes in the output.
fn fail(
    job: &Job<'_>,
    storage: &mut dyn Storage,
    error: Error,
    output: ProgramOutput,
) -> Result<ProgramOutput, Error> {
    if !matches!(error, Error::Stopped | Error::Storage(_)) {
        // It may have loaded a half-finished edit, which is not the trial's failure.
        job.hosting.check_code()?;
    }
    if !job.hosting.is_dynamic()
        || !matches!(error, Error::Failed(_) | Error::Diverged(_) | Error::Interrupted(_))
    {
        return Err(error);
    }
    storage::store(storage, &Checkpoint::default(), || {})?;
    Ok(ProgramOutput { failure: Some(error.into_failure(None)), ..output })
}

/// What a unit has captured, and what it tells the scheduler.
#[derive(Debug)]
struct UnitResult {
    checkpoint: Checkpoint,
    output: ProgramOutput,
}

#[derive(Debug)]
pub(crate) struct TrialProcess {
    /// The study and the trial.
    owner: (u64, u32),
    contract: Contract,
    started: Instant,
    /// The epochs of the checkpoint that it has stored last, or has started from.
    stored_epochs: u32,
    /// Its last objective; lower is better.
    cost: f64,
    /// Whether a new process would continue exactly, if the program has said.
    is_exact: Option<bool>,
    /// It has stored a large file.
    has_stored_large: bool,

    /// The folder at its last capture.
    listing: Listing,
    /// The files that it has started with, until its first report.
    watched: Option<WatchedSaves>,
    /// The files of the report that is being recorded.
    at_report: Option<capture::AtReport>,
    prints: PrintHistory,
    /// Its next report was not made before this moment.
    last_unreported: Instant,
    /// It has not closed a file of its folder in time, so it is not waited for again.
    keeps_file_open: bool,
    /// Whether its code mentions the folder, once that is known.
    may_save: Option<bool>,
    /// When it was last seen to have neither printed nor sent a report.
    silent_at: Option<SystemTime>,
    /// Since when it has been blocked or stopped for a capture, and from when to when it was the time before.
    held_since: Option<SystemTime>,
    last_hold: Option<[SystemTime; 2]>,
    steps: steps::OptimizerSteps,
    models: ModelSaves,
    /// Set if it resumes from its latest save.
    detector: Option<SaveDetector>,
    preemption: Preemption,
    grace: Option<Grace>,
    /// It had no handler when it was to stop, so none of its reports answers the signal.
    dies_on_sigterm: bool,
    /// The folder when it got SIGTERM.
    at_signal: Listing,
    /// The machine's flag: the folder outlives a shutdown.
    terminating: Option<Arc<AtomicBool>>,

    reports: Reports,
    annotator: Annotator,
    /// The error for a function that has returned no metric, in case it has reported none either.
    unusable_result: Option<String>,
    listener: UnixListener,
    blocked: Option<Sender>,
    /// The rendezvous port of its ranks, and whether it has several, once that is known.
    ranks: (Option<u16>, Option<bool>),
    process: Process,
    /// Dropped after the process.
    lease: Lease,
}

impl TrialProcess {
    pub(crate) fn belongs_to(&self, hosting: &Hosting) -> bool {
        self.owner == (hosting.study(), hosting.trial)
    }

    /// Whether it runs several ranks, whose collectives time out while rank 0 is held.
    pub(crate) fn has_ranks(&mut self) -> bool {
        let (port, known) = &mut self.ranks;
        *known.get_or_insert_with(|| self.process.has_ranks(*port))
    }

    fn continue_with(&mut self, unit: Unit, held: Duration) {
        // Most waits are only for the journal.
        let is_long = held >= Duration::from_secs(1);
        let has_ranks = is_long && self.has_ranks();
        let has_died = is_long && self.blocked.is_some() && !self.process.has_members();
        self.contract.continue_with(unit, held, has_ranks, has_died);
    }

    /// Runs until the unit's result is captured.
    fn run(&mut self, job: &Job<'_>, storage: &dyn Storage) -> Result<UnitResult, Error> {
        if let Some(fault) = self.contract.pending_fault() {
            return self.end_with(job, fault.into());
        }
        let followed = self.follow(job, storage);
        let followed = followed.map_err(|error| self.excuse_conflict(job, error));
        let is_announced = |it: &Exit| !it.early || it.returned.is_some() || it.pruned.is_some();
        let is_expected = match followed.as_ref().map(|result| &result.output.exit) {
            Ok(None) if self.detector.is_some() => return followed,
            Ok(exit) => exit.as_ref().is_none_or(is_announced),
            Err(error) => *error == Error::Stopped,
        };
        let delay = (self.started.elapsed() / 5).clamp(SIGNAL_DELAY, SIGNAL_DELAY_MAX);
        let wait = if is_expected { Duration::ZERO } else { delay };
        let followed = job.hosting.machine().check_terminating(wait).and(followed);
        followed.or_else(|error| self.end_with(job, error))
    }

    /// Passes the program's events to the contract, and does what that answers.
    fn follow(&mut self, job: &Job<'_>, storage: &dyn Storage) -> Result<UnitResult, Error> {
        loop {
            let event = self.next_event(job, storage)?;
            let report =
                if let Event::Reported(report) = &event { Some(report.clone()) } else { None };
            let is_own_report = report.as_ref().is_some_and(|it| !it.is_recovered);
            if self.watched.take_if(|_| is_own_report).is_some_and(|it| it.unread().is_some()) {
                self.contract.note_unread_saves();
            }
            let mut action = self.contract.handle(event);
            match (&action, &report) {
                (Action::Capture, Some(report)) => {
                    let is_exact = self.capture_report(job, storage, report)?;
                    action = self.contract.handle(Event::Captured { is_exact });
                }
                (_, Some(_)) => self.prints.running = Duration::ZERO,
                _ => {}
            }
            match action {
                Action::Continue | Action::Capture => {}
                Action::Hold => self.hold(job, storage)?,
                Action::Snapshot(header) => {
                    if let Some(result) = self.snapshot(job, storage, *header)? {
                        return Ok(result);
                    }
                }
                Action::Store(outcome) => return self.complete(job, *outcome),
                Action::Fail(fault) => return Err(self.explain(job, fault)),
            }
        }
    }

    /// The warnings that no unit has returned yet. They also go to the trial's log.
    fn take_warnings(&mut self, hosting: &Hosting) -> Vec<String> {
        for warning in self.contract.take_warnings().into_iter().chain(hosting.edit_warning()) {
            self.reports.warn(warning);
        }
        let warnings = self.reports.take_warnings();
        for warning in &warnings {
            self.process.output.log(format!("wallaby: {warning}\n").as_bytes());
        }
        warnings
    }

    fn terminate(&mut self) {
        self.process.terminate(|| drop((self.blocked.take(), self.listener.accept())));
    }
}

impl Drop for TrialProcess {
    fn drop(&mut self) {
        self.terminate();
        // The node may be gone before its last result is recorded.
        if self.terminating.as_ref().is_some_and(|flag| flag.load(SeqCst)) {
            self.process.workspace.keep_files(true);
        }
    }
}

#[cfg(test)]
#[path = "trial_tests.rs"]
mod tests;
