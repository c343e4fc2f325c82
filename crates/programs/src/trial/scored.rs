//! Whether an epoch's files are known to hold the model that its metrics describe. They are if they
//! were saved together with the report; the program may have trained on after an earlier save.

use super::TrialProcess;
use crate::Job;
use crate::checkpoint::{Checkpoint, Content};
use crate::listing::{CLOCK_TICK, Listing, flush_time};
use std::time::Duration;
use wallaby_core::compat::Rule;
use wallaby_core::ids::Digest;

/// A save is with its report if it is within this, or within a tenth of the time between reports.
const DELAY_MAX: Duration = Duration::from_millis(250);
/// Beside a file of this size, smaller ones are not the model.
const MODEL_BYTES_MIN: u64 = 64 << 10;

#[derive(Debug, Default)]
pub(super) struct Scoring {
    /// The model's files at the last epoch, with the hashes of the small ones.
    last: Option<(Listing, Vec<Digest>)>,
    /// Its first save came with its second report, so each may belong to the report before.
    saves_late: bool,
    /// All saves at the last epoch, and the size of the largest that has changed between two epochs.
    all: Option<Listing>,
    model_bytes: u64,
}

impl TrialProcess {
    pub(super) fn is_unscored(&mut self, job: &Job<'_>, checkpoint: &Checkpoint) -> bool {
        let mut files = Listing::of(&self.process.workspace.files()).saves();
        let all = self.scoring.all.replace(files.clone());
        let changed =
            all.iter().flat_map(|earlier| files.since(earlier)).map(|(_, entry)| entry.bytes);
        self.scoring.model_bytes = changed.fold(self.scoring.model_bytes, u64::max);
        let largest = files.0.values().map(|entry| entry.bytes).max().unwrap_or(0);
        files.0.retain(|_, entry| entry.bytes >= self.scoring.model_bytes.min(largest) / 4);
        if files.0.values().any(|entry| entry.bytes >= MODEL_BYTES_MIN) {
            files.0.retain(|_, entry| entry.bytes >= MODEL_BYTES_MIN);
        }
        let hash = |path| match checkpoint.files.get(path)? {
            Content::Memory(bytes) => Some(Digest::of(bytes)),
            _ => None,
        };
        let (saved, hashes) = (files.newest(), files.0.keys().filter_map(hash).collect());
        let last = self.scoring.last.replace((files, hashes));
        let Some(saved) = saved.filter(|_| job.hosting.follows(Rule::Snapshots)) else {
            return false;
        };
        self.scoring.saves_late |=
            checkpoint.reports == 2 && last.as_ref().is_some_and(|(files, _)| files.0.is_empty());
        let is_old = self.reports.last_interval().is_some_and(|[previous, now]| {
            let interval = now.duration_since(previous).unwrap_or_default();
            saved + CLOCK_TICK < previous
                || saved + DELAY_MAX.max(interval / 10) + flush_time(largest) < now
        });
        // A save that follows a print may then be the one for SIGTERM, from a later step.
        let is_stopping = self.notice.is_some() && !self.reports.uses_channel();
        is_old
            || is_stopping
            || checkpoint.is_inexact
            || self.scoring.saves_late
            || last == self.scoring.last
    }
}
