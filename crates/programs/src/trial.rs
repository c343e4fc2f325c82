//! A command or function: one process per trial. A unit ends with its next epoch, or with a snapshot
//! of its folder. Between units the process keeps its slot, usually blocked in `wallaby.report` or
//! stopped by SIGSTOP.

pub(crate) mod annotations;
mod capture;
mod epoch;
mod events;
mod fallback;
mod marks;
mod notice;
mod restart;
mod scored;
mod snapshot;
mod start;
mod storage;
mod watch;

pub(crate) use storage::Storage;

use crate::channel::Sender;
use crate::checkpoint::Checkpoint;
use crate::listing::Listing;
use crate::machine::Lease;
use crate::process::Process;
use crate::reports::Reports;
use crate::shared_files::TrialWrites;
use crate::workspace::Leftover;
use crate::{Error, Hosting, Job, locked};
use annotations::Annotator;
use capture::SaveHistory;
use std::os::unix::net::UnixListener;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::{Duration, Instant};
use storage::InMemory;
use wallaby_core::program::{Exit, ProgramOutput};
use wallaby_core::workload::ProgramKind;

/// After an unexpected exit, how long it may take for the job's SIGTERM to reach Wallaby too.
pub(crate) const SIGNAL_DELAY: Duration = Duration::from_millis(200);

/// Long trials can afford to wait longer.
const SIGNAL_DELAY_MAX: Duration = Duration::from_secs(2);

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
    let machine = hosting.machine();
    before.has_ended &= job.donor().is_none() && !job.has(|it| it.is_extended);
    let mut output =
        ProgramOutput { holds_slot: true, resumable: job.resumes(), ..ProgramOutput::default() };
    if before.has_ended {
        output.exit = Some(Exit { early: true, ..Exit::default() });
        return storage.keep_previous().map(|()| output);
    }
    // One report has passed several marks.
    if hosting.progress().is_some() && (1..=before.reports).contains(&hosting.epoch) {
        output.holds_slot = hosting.holds_slot();
        return storage.keep_previous().map(|()| output);
    }
    let resident = locked(&machine.residents).remove(&hosting.slot).map(|(_, it)| it);
    let resident =
        resident.filter(|it| it.belongs_to(hosting) && it.stored.epochs == before.reports);
    let mut trial = match resident {
        Some(resident) => resident,
        None if job.must_stop() => return Err(Error::Stopped),
        None => {
            hosting.check_code()?;
            machine.await_gpu(job)?;
            let (workspace, leftover) = start::workspace(job, kind, storage)?;
            if let Leftover::Checkpoint(header) = leftover {
                return storage::recover(job, storage, workspace, *header);
            }
            match TrialProcess::start(job, kind, (workspace, leftover), &before, storage, epochs) {
                Ok(started) => started,
                Err(error) => {
                    machine.check_terminating(SIGNAL_DELAY)?;
                    return fail(job, storage, error, output);
                }
            }
        }
    };
    machine.note_use(hosting, &trial.lease);
    let stored =
        trial.run(job, &before, storage, epochs, &mut output).and_then(|mut checkpoint| {
            trial.store(job, storage, &mut checkpoint, epochs).map(|()| checkpoint)
        });
    let checkpoint = match stored {
        Ok(checkpoint) => checkpoint,
        Err(error) => {
            trial.leave_files_after(&error);
            return fail(job, storage, error, output);
        }
    };
    storage::describe(job, &checkpoint, &mut output);
    if let Some(warning) = hosting.edit_warning() {
        trial.reports.warn(warning);
    }
    output.warnings = trial.reports.take_warnings();
    for warning in &output.warnings {
        trial.process.output.log(format!("wallaby: {warning}\n").as_bytes());
    }
    if output.holds_slot && !checkpoint.has_ended && checkpoint.reports < epochs {
        locked(&machine.residents).insert(hosting.slot, (Instant::now(), trial));
    }
    Ok(output)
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
    Ok(ProgramOutput { holds_slot: false, failure: Some(error.into_failure(None)), ..output })
}

#[derive(Debug)]
pub(crate) struct TrialProcess {
    /// The study and the trial.
    owner: (u64, u32),
    /// Epochs that this process has done, or has resumed after.
    epoch: u32,
    started: Instant,
    restart: restart::Restart,
    origin: fallback::Origin,
    marks: Option<marks::Marks>,

    /// The folder at its last capture.
    captured: Listing,
    stored: snapshot::Stored,
    history: SaveHistory,
    scoring: scored::Scoring,
    /// Set if it resumes from its latest save.
    watch: Option<watch::Watch>,
    notice: Option<notice::Notice>,
    /// The machine's flag, if the folder is to outlive a shutdown.
    terminating: Option<Arc<AtomicBool>>,

    reports: Reports,
    annotator: Annotator,
    /// The error for a function that has returned no metric, in case it has reported none either.
    unusable_result: Option<String>,
    listener: UnixListener,
    blocked: Option<Sender>,
    writes: TrialWrites,
    process: Process,
    /// Dropped after the process.
    lease: Lease,
}

impl TrialProcess {
    /// A file that another trial has overwritten may be why this one has failed.
    fn note_shared_files(
        &mut self,
        trained: Result<Checkpoint, Error>,
    ) -> Result<Checkpoint, Error> {
        let warnings = self.writes.take_warnings();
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

    /// Runs until the unit's result is captured.
    fn run(
        &mut self,
        job: &Job<'_>,
        before: &Checkpoint,
        storage: &dyn Storage,
        epochs: u32,
        output: &mut ProgramOutput,
    ) -> Result<Checkpoint, Error> {
        let hosting = job.hosting;
        let trained = self.train(job, before, storage, epochs, output);
        let trained = self.note_shared_files(trained);
        output.annotations = self.annotator.take();
        if hosting.is_dynamic() && (trained.is_err() || output.exit.is_some()) {
            // It may have asked for nothing.
            output.annotations.get_or_insert_default();
        }
        if self.watch.is_some() && trained.is_ok() && output.exit.is_none() {
            return trained;
        }
        let is_announced = |it: &Exit| !it.early || it.returned.is_some() || it.pruned.is_some();
        let is_expected = match &trained {
            Ok(_) => output.exit.as_ref().is_none_or(is_announced),
            Err(error) => *error == Error::Stopped,
        };
        let delay = (self.started.elapsed() / 5).clamp(SIGNAL_DELAY, SIGNAL_DELAY_MAX);
        match hosting
            .machine()
            .check_terminating(if is_expected { Duration::ZERO } else { delay })
            .and(trained)
        {
            Err(Error::Stopped) => {
                (output.holds_slot, output.exit, output.is_unscored) = (false, None, None);
                self.last_save(job, before)
            }
            Err(Error::Failed(reason)) => {
                hosting.check_code()?;
                Err(self.blame_save(job, reason))
            }
            trained => trained,
        }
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
