//! Whether an epoch's files are known to hold the model that its metrics describe. They are if they
//! were saved together with the report; the program may have trained on after an earlier save.

use super::listing::flush_time;
use super::{CLOCK_TICK, Listing};
use std::time::{Duration, SystemTime};
use wallaby_core::ids::Digest;

/// A save is with its report if it is within this, or within a tenth of the time between reports.
const DELAY_MAX: Duration = Duration::from_millis(250);
/// Beside a file of this size, smaller ones are not the model.
const MODEL_BYTES_MIN: u64 = 64 << 10;

#[derive(Debug, Default)]
pub struct Scoring {
    /// The model's files at the last epoch, with the hashes of the small ones.
    last: Option<(Listing, Vec<Digest>)>,
    /// They were saved together with its report.
    was_scored: bool,
    /// Its first save came with its second report, so each may belong to the report before.
    saves_late: bool,
    /// All saves at the last epoch, and the size of the largest that has changed between two epochs.
    all: Option<Listing>,
    model_bytes: u64,
}

/// An epoch whose files have been captured.
#[derive(Debug, Clone, Copy)]
pub struct CapturedEpoch<'a> {
    pub number: u32,
    pub folder: &'a Listing,
    /// The times of the report before it, and of its own.
    pub interval: Option<[SystemTime; 2]>,
    /// The files may be another epoch's for some other reason.
    pub is_doubtful: bool,
    /// Its report has not waited for the capture.
    pub may_save_late: bool,
}

/// The verdict on one checkpoint.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Scored {
    pub is_unscored: bool,
    /// A part of the model was saved soon after the report before, which it probably belongs to.
    pub has_late_save: bool,
    /// The same, but also for a new name, and if its report has waited for the capture.
    pub follows_previous: bool,
}

impl Scoring {
    fn model_files(&self, mut saves: Listing) -> Listing {
        let largest = saves.0.values().map(|entry| entry.bytes).max().unwrap_or(0);
        saves.0.retain(|_, entry| entry.bytes >= self.model_bytes.min(largest) / 4);
        if saves.0.values().any(|entry| entry.bytes >= MODEL_BYTES_MIN) {
            saves.0.retain(|_, entry| entry.bytes >= MODEL_BYTES_MIN);
        }
        saves
    }

    /// `hash` gives the digest of a small file.
    pub fn judge_epoch(
        &mut self,
        epoch: &CapturedEpoch<'_>,
        hash: impl Fn(&str) -> Option<Digest>,
    ) -> Scored {
        let CapturedEpoch { number, folder, interval, is_doubtful, may_save_late } = *epoch;
        let saves = folder.clone().saves();
        let all = self.all.replace(saves.clone());
        let changed = all.iter().flat_map(|earlier| saves.since(earlier)).map(|(_, it)| it.bytes);
        self.model_bytes = changed.fold(self.model_bytes, u64::max);
        let largest = saves.0.values().map(|entry| entry.bytes).max().unwrap_or(0);
        let files = self.model_files(saves);
        // A new name in a later epoch is one of a series of saves.
        let rewritten = all.iter().flat_map(|earlier| {
            files
                .since(earlier)
                .filter(move |(path, _)| number == 2 || earlier.0.contains_key(*path))
        });
        let oldest_change = rewritten.map(|(_, entry)| entry.modified).min();
        let new = all.iter().flat_map(|earlier| files.since(earlier));
        let oldest_new = new.map(|(_, entry)| entry.modified).min();
        let (saved, hashes) = (files.newest(), files.0.keys().filter_map(|it| hash(it)).collect());
        let last = self.last.replace((files, hashes));
        self.was_scored = false;
        let Some(saved) = saved else { return Scored::default() };
        self.saves_late |=
            number == 2 && last.as_ref().is_some_and(|(files, _)| files.0.is_empty());
        let (mut is_old, mut has_late_save, mut follows_previous) = (false, false, false);
        if let Some([previous, now]) = interval {
            let length = now.duration_since(previous).unwrap_or_default();
            let delay = DELAY_MAX.max(length / 10) + flush_time(largest);
            is_old = saved + CLOCK_TICK < previous || saved + delay < now;
            let is_early = |it: SystemTime| it < previous + length / 2 && it + delay < now;
            has_late_save = may_save_late && oldest_change.is_some_and(is_early);
            follows_previous = oldest_new.is_some_and(is_early);
        }
        self.was_scored =
            !(is_old || has_late_save || is_doubtful || self.saves_late || last == self.last);
        Scored { is_unscored: !self.was_scored, has_late_save, follows_previous }
    }

    /// Judges the files of a program that has exited after its last epoch. `None` if that epoch keeps its
    /// own, since the scored model has been replaced, or since another process has reported it.
    pub fn judge_exit(&self, folder: &Listing) -> Option<Scored> {
        let (at_report, _) = self.last.as_ref()?;
        if self.was_scored {
            return at_report.since(folder).next().is_none().then(Scored::default);
        }
        // A model that is saved after the last report is the one that it describes.
        let files = self.model_files(folder.clone().saves());
        let is_unchanged = files.since(at_report).next().is_none();
        Some(Scored { is_unscored: is_unchanged && !files.0.is_empty(), ..Scored::default() })
    }
}
