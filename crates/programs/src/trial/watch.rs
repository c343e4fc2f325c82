//! Sees when a program that says nothing has finished a save: no file of its folder is open for
//! writing, and none has changed for a while.

use crate::checkpoint::IN_PLACE_BYTES_MIN;
use crate::listing::{Listing, UnfinishedSave, flush_time};
use crate::process::{POLL, Process};
use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

/// A save has ended after a pause of a quarter of the time before it, within these bounds.
const QUIET_MIN: Duration = Duration::from_millis(300);
const QUIET_MAX: Duration = Duration::from_secs(10);
/// A folder that never rests is stored after this many such pauses, when no file is open.
const RESTLESS_PAUSES: u32 = 6;
/// A file is a log if it is still open, and grows slowly, when another one is saved this much later.
const LOG_AGE_MIN: Duration = Duration::from_secs(2);
const LOG_BYTES_PER_SECOND_MAX: u64 = 100_000;
/// Until then, a restarted program's first small change may be its configuration, and no save.
const START_UP: Duration = Duration::from_secs(60);
/// Small changes wait for a hundredth of the running time, up to this, which bounds the journal.
const SMALL_INTERVAL_MAX: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(super) struct Watch {
    started: Instant,
    next_look: Instant,
    /// The saves at the last look and at the last capture, and when they were new.
    seen: (Listing, Instant),
    captured: (Listing, Instant),
    /// When the current save began, and the pause that ends it.
    saving: Option<(Instant, Duration)>,
    /// Since when each open file is known, and its size then.
    opened: BTreeMap<String, (Instant, u64)>,
    pub(super) unfinished: UnfinishedSave,
    /// How many series of changes it has made.
    bursts: u32,
}

fn is_slow((since, then): (Instant, u64), bytes: u64) -> bool {
    let age = since.elapsed();
    age >= LOG_AGE_MIN && bytes.saturating_sub(then) < age.as_secs() * LOG_BYTES_PER_SECOND_MAX
}

impl Watch {
    pub(super) fn new(listing: &Listing) -> Self {
        let (now, saves) = (Instant::now(), listing.clone().saves());
        Self {
            started: now,
            next_look: now,
            seen: (saves.clone(), now),
            captured: (saves.clone(), now),
            saving: None,
            opened: BTreeMap::new(),
            unfinished: UnfinishedSave { before: saves, ..UnfinishedSave::default() },
            bursts: 0,
        }
    }

    /// Unless it `is_urgent`, it takes at most a fiftieth of the time.
    pub(super) fn look(&mut self, process: &mut Process, is_urgent: bool) {
        let now = Instant::now();
        if now < self.next_look && !is_urgent {
            return;
        }
        let saves = Listing::of(&process.workspace.files()).saves().without(&self.unfinished.logs);
        // A file that was taken for a log is a save again once it is closed.
        if saves != self.seen.0 || !self.opened.is_empty() || !self.unfinished.logs.is_empty() {
            self.update(process, saves, now);
        }
        self.next_look = now + (now.elapsed() * 50).clamp(POLL / 2, QUIET_MAX);
    }

    fn update(&mut self, process: &mut Process, saves: Listing, now: Instant) {
        let mut open = process.open_files(false);
        // Dying closes files too.
        if open.is_empty() && !process.has_members() {
            return;
        }
        self.unfinished.logs.retain(|path| open.contains(path));
        open.retain(|path| saves.0.contains_key(path));
        self.opened.retain(|path, _| open.contains(path));
        let has_saved_another = saves.since(&self.seen.0).any(|(path, _)| !open.contains(path));
        for path in open {
            let bytes = saves.0[&path].bytes;
            let opened = *self.opened.entry(path.clone()).or_insert((now, bytes));
            if has_saved_another && is_slow(opened, bytes) {
                self.unfinished.logs.insert(path);
            }
        }
        if saves != self.seen.0 {
            let idle = now - self.seen.1;
            self.bursts += u32::from(self.saving.is_none() || idle > QUIET_MIN);
            self.saving.get_or_insert((now, (idle / 4).clamp(QUIET_MIN, QUIET_MAX)));
            self.seen = (saves, now);
        }
        self.publish(process);
    }

    fn publish(&mut self, process: &mut Process) {
        let UnfinishedSave { open, before, logs } = &mut self.unfinished;
        self.opened.retain(|path, _| !logs.contains(path));
        for listing in [&mut self.seen.0, before] {
            listing.0.retain(|path, _| !logs.contains(path));
        }
        *open = self.opened.keys().cloned().collect();
        if open.is_empty() {
            before.clone_from(&self.seen.0);
        }
        if let Some(folder) = &mut process.workspace.durable {
            folder.note_unfinished(&self.unfinished);
        }
    }

    /// A small file that is open although the program `has_asked` for the capture is a log.
    pub(super) fn note_captured(
        &mut self,
        process: &mut Process,
        listing: &Listing,
        has_asked: bool,
    ) {
        self.look(process, true);
        let is_small = |path: &&String| {
            listing.0.get(*path).is_some_and(|entry| entry.bytes < IN_PLACE_BYTES_MIN)
        };
        self.unfinished
            .logs
            .extend(self.opened.keys().filter(|_| has_asked).filter(is_small).cloned());
        self.publish(process);
        (self.captured, self.saving) = ((listing.clone().saves(), Instant::now()), None);
        self.bursts += 2;
    }

    /// Whether files are open, and all behave like logs.
    pub(super) fn writes_only_slowly(&self) -> bool {
        let is_log = |(path, opened): (&String, &(Instant, u64))| {
            self.seen.0.0.get(path).is_some_and(|now| is_slow(*opened, now.bytes))
        };
        !self.opened.is_empty() && self.opened.iter().all(is_log)
    }

    /// Whether another file has been written since the last of the open ones was opened.
    pub(super) fn has_saved_beside_open_files(&self, folder: &Path) -> bool {
        let others = Listing::of(folder)
            .saves()
            .without(&self.unfinished.open)
            .without(&self.unfinished.logs);
        let age = others.newest().and_then(|time| time.elapsed().ok());
        age.is_some_and(|age| self.opened.values().all(|(since, _)| age < since.elapsed()))
    }

    pub(super) fn is_quiet_for(&self, pause: Duration) -> bool {
        self.opened.is_empty() && self.seen.1.elapsed() >= pause
    }

    /// Whether a snapshot is due. If none is taken, it is due again after another pause.
    pub(super) fn take_due(&mut self) -> bool {
        let Some((began, pause)) = self.saving else { return false };
        let is_restless = self.opened.is_empty() && began.elapsed() >= pause * RESTLESS_PAUSES;
        if !self.is_quiet_for(pause) && !is_restless {
            return false;
        }
        let changed = self.seen.0.since(&self.captured.0).map(|(_, entry)| entry.bytes);
        let Some(bytes) = changed.reduce(u64::saturating_add) else { return false };
        let largest = self.captured.0.0.values().map(|entry| entry.bytes).max().unwrap_or(0);
        let age = self.started.elapsed();
        // Storing a torn save again with a new configuration would displace the intact one before it.
        let is_start_up = self.bursts < 2 && bytes < largest / 2 && age < START_UP;
        let is_early = bytes < IN_PLACE_BYTES_MIN
            && self.captured.1.elapsed() < (age / 100).min(SMALL_INTERVAL_MAX);
        // A report may follow, which would have to wait for this snapshot.
        let is_flushing = began.elapsed() < QUIET_MAX * RESTLESS_PAUSES
            && self.seen.1.elapsed() < flush_time(bytes).min(QUIET_MAX);
        if is_start_up || is_early || is_flushing {
            return false;
        }
        (self.seen.1, self.saving) = (Instant::now(), Some((Instant::now(), pause)));
        true
    }
}
