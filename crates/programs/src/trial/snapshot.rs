//! Captures the folder of a program that resumes, between two of its epochs.

use super::{Storage, TrialProcess};
use crate::checkpoint::{Checkpoint, IN_PLACE_BYTES_MIN, Occasion};
use crate::listing::{CLOCK_TICK, Listing};
use crate::{Error, Job};
use rustix::process::Signal;
use std::time::Duration;
use wallaby_core::compat::Rule;

/// The checkpoint that a process has stored last, or has started from.
#[derive(Debug, Default)]
pub(super) struct Stored {
    pub(super) epochs: u32,
    pub(super) listing: Listing,
    /// It was taken at a report, and long enough after the save that the next one changes the listing.
    is_settled_report: bool,
    /// This process has stored it.
    pub(super) is_own: bool,
    /// This process has stored a large file.
    pub(super) has_large: bool,
}

impl Stored {
    pub(super) fn new(epochs: u32, listing: Listing) -> Self {
        Self { epochs, is_settled_report: listing.0.is_empty(), listing, ..Self::default() }
    }

    pub(super) fn note(&mut self, checkpoint: &Checkpoint, listing: &Listing) {
        let is_settled =
            listing.newest().is_none_or(|time| time.elapsed().is_ok_and(|age| age > CLOCK_TICK));
        *self = Self {
            epochs: checkpoint.reports,
            listing: listing.clone(),
            is_settled_report: is_settled
                && checkpoint.occasion.is_none_or(|it| it == Occasion::Report),
            is_own: true,
            has_large: self.has_large
                || listing.0.values().any(|entry| entry.bytes >= IN_PLACE_BYTES_MIN),
        };
    }
}

pub(super) fn takes_snapshots(job: &Job<'_>, storage: &dyn Storage) -> bool {
    job.resumes() && job.hosting.follows(Rule::Snapshots) && storage.is_durable()
}

impl TrialProcess {
    /// `None` if there is nothing to store, or no consistent state.
    pub(super) fn snapshot(
        &mut self,
        job: &Job<'_>,
        before: &Checkpoint,
        storage: &dyn Storage,
        occasion: Occasion,
    ) -> Result<Option<Checkpoint>, Error> {
        if occasion == Occasion::Request && !(job.resumes() && job.hosting.follows(Rule::Snapshots))
        {
            self.reports.warn("wallaby.checkpoint() stores nothing: it needs model.resumes, and a study from 0.5 on".to_owned());
        }
        // `WALLABY_EPOCH` would not fit the files of a program that is still catching up.
        let is_behind = !job.resumes_latest()
            && !self.stored.is_own
            && (before.is_inexact || self.epoch < before.reports);
        if !takes_snapshots(job, storage) || is_behind {
            return Ok(None);
        }
        let folder = self.process.workspace.files();
        if occasion == Occasion::Report
            && self.stored.is_settled_report
            && Listing::of(&folder) == self.stored.listing
        {
            return Ok(None);
        }
        if occasion == Occasion::Change {
            self.process.signal(Signal::STOP);
            self.read_output(Duration::ZERO)?;
            if self.reports.has_next() || !self.is_at_rest() {
                return Ok(None);
            }
        }
        let mut snapshot = self.capture_snapshot(job, before, occasion)?;
        match self
            .process
            .workspace
            .detach(job.hosting, &mut snapshot, |it| storage.has_part(it))?
        {
            // SIGSTOP takes effect a little later, and misses a process that has just left the group.
            changed if occasion == Occasion::Change => {
                let is_same =
                    changed.is_none() && Listing::of(&folder).digest() == self.captured.digest();
                Ok(is_same.then_some(snapshot))
            }
            None => Ok(Some(snapshot)),
            Some(path) => {
                self.reports.warn(format!("{path} was still being written, so that save was not stored; finish each save first"));
                Ok(None)
            }
        }
    }

    fn is_at_rest(&mut self) -> bool {
        self.process.status.is_none()
            && self.watch.as_mut().is_some_and(|watch| {
                watch.look(&mut self.process, true);
                watch.unfinished.open.is_empty()
            })
    }

    pub(super) fn capture_snapshot(
        &mut self,
        job: &Job<'_>,
        before: &Checkpoint,
        occasion: Occasion,
    ) -> Result<Checkpoint, Error> {
        let pending = match &self.marks {
            Some(marks) => marks.tail.clone().unwrap_or_default(),
            None => self.reports.last_values(),
        };
        let mut snapshot =
            Checkpoint { occasion: Some(occasion), pending, is_inexact: false, ..before.clone() };
        snapshot.evaluations = self.evaluations(job, &snapshot);
        if job.donor().is_some() {
            snapshot.counters.clear();
        }
        self.capture_files(job, &mut snapshot).map(|()| snapshot)
    }

    /// The [`Checkpoint::evaluations`] of the checkpoint that is taken now.
    pub(super) fn evaluations(&self, job: &Job<'_>, checkpoint: &Checkpoint) -> Option<u32> {
        let counts = job.hosting.follows(Rule::Snapshots) && job.resumes() && !job.resumes_latest();
        let count = self.restart.evaluations + self.reports.single_epoch_count();
        let is_own_count = count != checkpoint.reports && (count > 0 || self.marks.is_some());
        (counts && is_own_count).then_some(count)
    }
}
