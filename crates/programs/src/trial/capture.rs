//! Captures an epoch's files. `wallaby.report` waits for the capture; a print does not, and scripts
//! often save right after it.

use super::{Storage, TrialProcess};
use crate::checkpoint::{Checkpoint, Content};
use crate::listing::{CLOCK_TICK, Listing};
use crate::process::POLL;
use crate::project::Rules;
use crate::project::sources::Sources;
use crate::saves::Saves;
use crate::{Error, Job};
use rustix::process::Signal;
use std::path::Path;
use std::time::{Duration, Instant};
use wallaby_core::compat::Rule;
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

/// On tmpfs, a write through a memory map may leave a file's times as they are.
fn has_reliable_times(folder: &Path) -> bool {
    cfg!(target_os = "linux")
        && rustix::fs::statfs(folder).is_ok_and(|system| system.f_type != 0x0102_1994)
}

impl TrialProcess {
    /// Replaces the files of `checkpoint` by those in the folder.
    pub(super) fn capture_files(
        &mut self,
        job: &Job<'_>,
        checkpoint: &mut Checkpoint,
    ) -> Result<(), Error> {
        let folder = self.process.workspace.files();
        self.captured = Listing::of(&folder);
        if let Some(path) = self.process.workspace.capture(job.hosting, checkpoint)? {
            self.reports.warn(format!(
                "{path} in $WALLABY_FOLDER is not kept: it must be readable, and named in UTF-8"
            ));
        }
        let has_large =
            checkpoint.files.values().any(|content| matches!(content, Content::Large(_)));
        if has_large && job.hosting.follows(Rule::Snapshots) && has_reliable_times(&folder) {
            // Any write after this gets another time.
            std::thread::sleep(CLOCK_TICK);
            let open = self.process.open_files(true);
            for (_, content) in
                checkpoint.files.iter_mut().filter(|(path, _)| !open.contains(*path))
            {
                content.trust_stamp();
            }
        }
        Ok(())
    }

    pub(super) fn capture(
        &mut self,
        job: &Job<'_>,
        storage: &dyn Storage,
        metrics: Metrics,
    ) -> Result<Checkpoint, Error> {
        self.epoch += 1;
        let metrics = self.reports.finite(metrics)?;
        let mut checkpoint = Checkpoint { reports: self.epoch, metrics, ..Checkpoint::default() };
        if self.reports.uses_channel() {
            self.capture_files(job, &mut checkpoint)?;
            return Ok(checkpoint);
        }
        checkpoint.is_unannounced = job.resumes_latest();
        checkpoint.is_inexact = !self.capture_printed(job, storage, &mut checkpoint)?;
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
        storage: &dyn Storage,
        checkpoint: &mut Checkpoint,
    ) -> Result<bool, Error> {
        let at_print = self.stop()?;
        self.capture_files(job, checkpoint)?;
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
        let has_saved = at_print != before
            && !at_print.has_truncated(&before)
            && !self.process.is_writing(&at_print);
        // The first epoch's duration includes the start-up, and says little about the second.
        if has_saved && (is_first || job.resumes()) {
            return Ok(true);
        }
        let delay = (shortest / 4).min(SAVE_DELAY_MAX);
        let gap = if is_first { delay / 8 } else { delay };
        self.process.workspace.detach(job.hosting, checkpoint, |it| storage.has_part(it))?;
        self.await_saves(job, at_print.clone(), delay, gap)?;
        let after = self.stop()?;
        if let Some(status) =
            self.process.status.filter(|it| !it.success() && after.has_truncated(&before))
        {
            return Err(self.process.failure(status));
        }
        let is_exact = !self.reports.has_next() && !self.process.is_writing(&after);
        if after == at_print || has_saved && !is_exact {
            return Ok(true);
        }
        self.capture_files(job, checkpoint)?;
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
            self.check_stop(job)?;
            self.read_output((delay / 8).clamp(Duration::from_micros(200), POLL))?;
            let now = Saves::of(&self.process.workspace.files());
            if now != saves {
                (saves, changed, delay) = (now, Instant::now(), delay.min(gap));
            }
        }
        // It may have died in the middle of a save.
        let death = self.process.status.filter(|status| !status.success() && saves != at_print);
        death
            .filter(|_| self.notice.is_none())
            .map_or(Ok(()), |status| Err(self.process.failure(status)))
    }
}
