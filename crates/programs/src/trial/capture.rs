//! Captures an epoch's files. `wallaby.report` waits for the capture; a print does not, and scripts
//! often save right after it.

use super::TrialProcess;
use crate::checkpoint::Checkpoint;
use crate::process::POLL;
use crate::project::Rules;
use crate::project::sources::Sources;
use crate::saves::Saves;
use crate::{Error, Job};
use rustix::process::Signal;
use std::time::{Duration, Instant};
use wallaby_core::unit::Metrics;
use wallaby_core::workload::ProgramKind;

/// A save belongs to the print before it if it starts within a quarter of an epoch, and within this.
const SAVE_DELAY_MAX: Duration = Duration::from_secs(2);

/// The timing and saves of a process's earlier printed epochs, which predict the next.
#[derive(Debug, Default)]
pub(super) struct SaveHistory {
    /// Running time since the last print.
    pub(super) running: Duration,
    shortest_epoch: Option<Duration>,
    pub(super) saves: Saves,
    may_save: Option<bool>,
}

impl SaveHistory {
    pub(super) fn new(saves: Saves) -> Self {
        Self { saves, ..Self::default() }
    }
}

/// Whether the command or its sources mention the checkpoint folder.
fn may_save(job: &Job<'_>) -> bool {
    let mentions = |text: &str| {
        text.contains("WALLABY_FOLDER") || text.contains("wallaby") && text.contains("folder")
    };
    let (command, Ok(folder)) = (job.code(ProgramKind::Command), job.folder()) else { return true };
    job.resumes()
        || mentions(command)
        || Sources::find(&folder, &[command], &Rules::default()).paths().any(|path| {
            std::fs::read_to_string(folder.join(path)).is_ok_and(|text| mentions(&text))
        })
}

impl TrialProcess {
    pub(super) fn capture(&mut self, job: &Job<'_>, metrics: Metrics) -> Result<Checkpoint, Error> {
        self.epoch += 1;
        let metrics = self.reports.finite(metrics)?;
        let mut checkpoint = Checkpoint { reports: self.epoch, metrics, ..Checkpoint::default() };
        if self.reports.uses_channel() {
            self.process.workspace.capture(job.hosting, &mut checkpoint)?;
            return Ok(checkpoint);
        }
        checkpoint.is_inexact = !self.capture_printed(job, &mut checkpoint)?;
        if checkpoint.is_inexact {
            self.reports.warn(
                "the program was past an epoch when its metric was read, so the kept files may \
                 be incomplete or from a later one; `wallaby.report` waits until they are \
                 captured"
                    .to_owned(),
            );
        }
        Ok(checkpoint)
    }

    /// Leaves the process stopped. Returns whether the files are known to be this epoch's.
    fn capture_printed(
        &mut self,
        job: &Job<'_>,
        checkpoint: &mut Checkpoint,
    ) -> Result<bool, Error> {
        let at_print = self.stop()?;
        self.process.workspace.capture(job.hosting, checkpoint)?;
        let before = std::mem::replace(&mut self.history.saves, at_print.clone());
        let duration = std::mem::take(&mut self.history.running);
        if self.reports.has_next() || self.reports.lags() {
            return Ok(at_print.is_empty());
        }
        // Waiting lets it run ahead, which is wasted if the trial is then pruned.
        if at_print.is_empty() && !*self.history.may_save.get_or_insert_with(|| may_save(job)) {
            return Ok(true);
        }
        let is_first = self.history.shortest_epoch.is_none();
        let shortest = self.history.shortest_epoch.unwrap_or(duration).min(duration);
        self.history.shortest_epoch = Some(shortest);
        if !is_first && before.is_empty() && !at_print.is_empty() {
            self.reports.warn(
                "the first epoch saved no files and a later one did: a save long after the printed \
                 metric counts for the next epoch; save before printing".to_owned(),
            );
        }
        let has_saved = at_print != before && !self.process.is_writing(&at_print);
        // The first epoch's duration includes the start-up, and says little about the second.
        if has_saved && (is_first || job.resumes()) {
            return Ok(true);
        }
        let delay = (shortest / 4).min(SAVE_DELAY_MAX);
        let gap = if is_first { delay / 8 } else { delay };
        self.process.workspace.detach(job.hosting, checkpoint)?;
        self.await_saves(job, at_print.clone(), delay, gap)?;
        let after = self.stop()?;
        let is_exact = !self.reports.has_next() && !self.process.is_writing(&after);
        if after == at_print || has_saved && !is_exact {
            return Ok(true);
        }
        self.process.workspace.capture(job.hosting, checkpoint)?;
        self.history.saves = after;
        Ok(is_exact)
    }

    fn stop(&mut self) -> Result<Saves, Error> {
        self.process.signal(Signal::STOP);
        self.read_output(Duration::ZERO)?;
        Ok(Saves::of(&self.process.workspace.files()))
    }

    /// Lets it run until it has started no save for `delay`, or no further one for `gap`; or until
    /// it prints the next epoch or exits.
    fn await_saves(
        &mut self,
        job: &Job<'_>,
        mut saves: Saves,
        mut delay: Duration,
        gap: Duration,
    ) -> Result<(), Error> {
        self.process.signal(Signal::CONT);
        let at_print = saves.clone();
        let mut changed = Instant::now();
        while self.process.status.is_none()
            && !self.reports.has_next()
            && job.hosting.stall.is_none_or(|stall| changed.elapsed() < stall)
            && (changed.elapsed() < delay || self.process.is_writing(&saves))
        {
            job.send_heartbeat(true)
                .and(job.hosting.machine().check_terminating(Duration::ZERO))?;
            self.read_output((delay / 8).clamp(Duration::from_micros(200), POLL))?;
            let now = Saves::of(&self.process.workspace.files());
            if now != saves {
                (saves, changed, delay) = (now, Instant::now(), delay.min(gap));
            }
        }
        // It may have died in the middle of a save.
        let death = self.process.status.filter(|status| !status.success() && saves != at_print);
        death.map_or(Ok(()), |status| Err(self.process.failure(status)))
    }
}
