//! Sees when a program that says nothing has finished a save: no file of its folder is open for
//! writing, and none has changed for a while.

use super::listing::flush_time;
use super::{LARGE_BYTES_MIN, Listing, POLL, SaveRhythm, UnfinishedSave};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant, SystemTime};

/// A save has ended after a pause of a quarter of the time before it, within these bounds.
pub(super) const QUIET_MIN: Duration = Duration::from_millis(300);
const QUIET_MAX: Duration = Duration::from_secs(10);
/// A folder that never rests is stored after this many such pauses, when no file is open.
pub(super) const RESTLESS_PAUSES: u32 = 6;
/// A file is a log if it is still open, and grows slowly, when another one is saved this much later.
const LOG_AGE_MIN: Duration = Duration::from_secs(2);
const LOG_BYTES_PER_SECOND_MAX: u64 = 100_000;
/// Until then, a restarted program's first small change may be its configuration, and no save.
const START_UP: Duration = Duration::from_secs(60);
/// Small changes wait for a hundredth of the running time, up to this, which bounds the journal.
const SMALL_INTERVAL_MAX: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub struct SaveDetector {
    started: Instant,
    next_poll: Instant,
    /// The saves at the last poll and at the last capture, and when they were new.
    seen: (Listing, Instant),
    captured: (Listing, Instant),
    /// When the current save began, and the pause that ends it.
    saving: Option<(Instant, Duration)>,
    /// Since when each open file is known, and its size then.
    opened: BTreeMap<String, (Instant, u64)>,
    pub unfinished: UnfinishedSave,
    /// How many series of changes it has made.
    bursts: u32,
    pub rhythm: SaveRhythm,
}

/// The pause that ends a save which began after this time without one.
pub(super) fn pause_after(idle: Duration) -> Duration {
    (idle / 4).clamp(QUIET_MIN, QUIET_MAX)
}

fn is_slow(now: Instant, (since, then): (Instant, u64), bytes: u64) -> bool {
    let age = now - since;
    age >= LOG_AGE_MIN && bytes.saturating_sub(then) < age.as_secs() * LOG_BYTES_PER_SECOND_MAX
}

impl SaveDetector {
    pub fn new(now: Instant, listing: &Listing) -> Self {
        let saves = listing.clone().saves();
        Self {
            started: now,
            next_poll: now,
            seen: (saves.clone(), now),
            captured: (saves.clone(), now),
            saving: None,
            opened: BTreeMap::new(),
            unfinished: UnfinishedSave { before: saves, ..UnfinishedSave::default() },
            bursts: 0,
            rhythm: SaveRhythm::new(now),
        }
    }

    pub fn is_poll_due(&self, now: Instant) -> bool {
        now >= self.next_poll
    }

    /// Polling takes at most a fiftieth of the time.
    pub fn note_poll(&mut self, began: Instant, ended: Instant) {
        self.next_poll = began + ((ended - began) * 50).clamp(POLL / 2, QUIET_MAX);
    }

    /// The saves in a folder, if [`Self::observe`] needs to know which of them are open.
    pub fn changed(&self, folder: Listing) -> Option<Listing> {
        let saves = folder.saves().without(&self.unfinished.logs);
        // A file that was taken for a log is a save again once it is closed.
        let has_open = !self.opened.is_empty() || !self.unfinished.logs.is_empty();
        (has_open || saves != self.seen.0).then_some(saves)
    }

    pub fn observe(&mut self, now: Instant, saves: Listing, mut open: BTreeSet<String>) {
        self.unfinished.logs.retain(|path| open.contains(path));
        open.retain(|path| saves.0.contains_key(path));
        self.opened.retain(|path, _| open.contains(path));
        let has_saved_another = saves.since(&self.seen.0).any(|(path, _)| !open.contains(path));
        for path in open {
            let bytes = saves.0[&path].bytes;
            let opened = *self.opened.entry(path.clone()).or_insert((now, bytes));
            if has_saved_another && is_slow(now, opened, bytes) {
                self.unfinished.logs.insert(path);
            }
        }
        if saves != self.seen.0 {
            let idle = now - self.seen.1;
            self.bursts += u32::from(self.saving.is_none() || idle > QUIET_MIN);
            self.saving.get_or_insert((now, pause_after(idle)));
            let largest = saves.since(&self.seen.0).map(|(_, entry)| entry.bytes).max();
            self.rhythm.note_change(now, largest.unwrap_or(0));
            self.seen = (saves, now);
        }
        self.update_unfinished();
    }

    fn update_unfinished(&mut self) {
        let UnfinishedSave { open, before, logs } = &mut self.unfinished;
        self.opened.retain(|path, _| !logs.contains(path));
        for listing in [&mut self.seen.0, before] {
            listing.0.retain(|path, _| !logs.contains(path));
        }
        *open = self.opened.keys().cloned().collect();
        if open.is_empty() {
            before.clone_from(&self.seen.0);
        }
    }

    /// A small file is a log if it is open although the program `has_asked` for the capture, or if it is
    /// among `logs`.
    pub fn note_captured(
        &mut self,
        now: Instant,
        listing: &Listing,
        has_asked: bool,
        logs: &BTreeSet<String>,
    ) {
        let is_log = |path: &&String| {
            let is_small = listing.0.get(*path).is_some_and(|entry| entry.bytes < LARGE_BYTES_MIN);
            has_asked && is_small || logs.contains(*path)
        };
        self.unfinished.logs.extend(self.opened.keys().filter(is_log).cloned());
        self.update_unfinished();
        (self.captured, self.saving) = ((listing.clone().saves(), now), None);
        self.bursts += 2;
    }

    /// Whether files are open, and all behave like logs.
    pub(super) fn writes_only_slowly(&self, now: Instant) -> bool {
        let is_log = |(path, opened): (&String, &(Instant, u64))| {
            self.seen.0.0.get(path).is_some_and(|entry| is_slow(now, *opened, entry.bytes))
        };
        !self.opened.is_empty() && self.opened.iter().all(is_log)
    }

    /// Whether another file has been written since the last of the open ones was opened.
    pub fn has_saved_beside_open_files(
        &self,
        now: (Instant, SystemTime),
        folder: &Listing,
    ) -> bool {
        let others =
            folder.clone().saves().without(&self.unfinished.open).without(&self.unfinished.logs);
        let age = others.newest().and_then(|time| now.1.duration_since(time).ok());
        age.is_some_and(|age| self.opened.values().all(|(since, _)| age < now.0 - *since))
    }

    pub(super) fn is_quiet_for(&self, now: Instant, pause: Duration) -> bool {
        self.opened.is_empty() && now - self.seen.1 >= pause
    }

    /// Whether a snapshot is due. If none is taken, it is due again after another pause.
    pub fn take_due(&mut self, now: Instant) -> bool {
        let Some((began, pause)) = self.saving else { return false };
        let is_restless = self.opened.is_empty() && now - began >= pause * RESTLESS_PAUSES;
        if !self.is_quiet_for(now, pause) && !is_restless {
            return false;
        }
        let changed = self.seen.0.since(&self.captured.0).map(|(_, entry)| entry.bytes);
        let Some(bytes) = changed.reduce(u64::saturating_add) else { return false };
        let largest = self.captured.0.0.values().map(|entry| entry.bytes).max().unwrap_or(0);
        let age = now - self.started;
        // Storing a torn save again with a new configuration would displace the intact one before it.
        let is_start_up = self.bursts < 2 && bytes < largest / 2 && age < START_UP;
        let is_early =
            bytes < LARGE_BYTES_MIN && now - self.captured.1 < (age / 100).min(SMALL_INTERVAL_MAX);
        // A report may follow, which would have to wait for this snapshot.
        let is_flushing = now - began < QUIET_MAX * RESTLESS_PAUSES
            && now - self.seen.1 < flush_time(bytes).min(QUIET_MAX);
        if is_start_up || is_early || is_flushing {
            return false;
        }
        (self.seen.1, self.saving) = (now, Some((now, pause)));
        true
    }
}
