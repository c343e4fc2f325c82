//! What a study and the scheduler ask of a program.

use crate::Header;
use wallaby_core::program::{ProgressAxis, Resume};
use wallaby_core::spec::{Direction, EPOCHS};
use wallaby_core::unit::Metrics;

/// The settings that do not change while a process runs.
#[derive(Debug, Clone)]
pub struct Terms {
    pub resume: Resume,
    /// The metrics that make a report; the first one ranks.
    pub metrics: Vec<String>,
    /// The direction of the first.
    pub direction: Direction,
    pub progress: Option<ProgressAxis>,
    /// The function defines its search space.
    pub is_dynamic: bool,
    /// No policy compares trials by their number of reports.
    pub never_prunes: bool,
    /// A later process may resume from a snapshot.
    pub is_durable: bool,
}

impl Terms {
    pub fn resumes(&self) -> bool {
        self.resume != Resume::Never
    }

    pub fn resumes_latest(&self) -> bool {
        self.resume == Resume::Latest
    }

    /// Whether the folder is also stored between two epochs.
    pub fn takes_snapshots(&self) -> bool {
        self.resumes() && self.is_durable
    }

    /// Whether a trial of so many epochs has no declared length, so that the program's own counters
    /// place its reports.
    pub fn is_open(&self, epochs: u32) -> bool {
        epochs >= *EPOCHS.end() && self.progress.is_none() && !self.is_dynamic
    }

    /// Whether a restart gets the newest save, even if that is later than the last recorded report.
    pub fn may_run_ahead(&self, epochs: u32) -> bool {
        self.resumes_latest() && self.is_open(epochs)
    }

    /// Whether such a trial is one epoch, which ends when its program exits.
    pub fn is_single(&self, epochs: u32) -> bool {
        epochs <= 1 && self.progress.is_none()
    }

    pub(crate) fn objective(&self, report: &Metrics) -> Option<f64> {
        report.get(self.metrics.first()?).copied()
    }

    pub(crate) fn differ(&self, a: &Metrics, b: &Metrics) -> bool {
        self.metrics.iter().any(|name| a.get(name) != b.get(name))
    }
}

/// One order of the scheduler: run until the next checkpoint.
#[derive(Debug, Clone, Default)]
pub struct Unit {
    /// The header of the checkpoint that it starts from.
    pub before: Header,
    /// The trial's length.
    pub epochs: u32,
    /// That checkpoint is another trial's.
    pub is_clone: bool,
    /// The program had exited with it, and a user has extended the trial.
    pub is_extended: bool,
    /// A newer checkpoint was discarded, since the program could not continue from it.
    pub is_fallback: bool,
    /// This epoch has been started over once, since a report seemed to be missing.
    pub is_redone: bool,
    /// That checkpoint was captured so late that it may have the save of the next report.
    pub may_hide_report: bool,
    /// The program was not seen to exit after that checkpoint's report.
    pub may_go_on: bool,
    /// The training up to that checkpoint is cheap to repeat.
    pub is_brief: bool,
}

impl Unit {
    /// Whether the program was interrupted at that checkpoint, instead of being given it.
    pub(crate) fn is_own(&self) -> bool {
        !self.is_clone && !self.is_extended
    }
}
