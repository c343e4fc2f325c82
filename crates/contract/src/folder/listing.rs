//! The names, sizes and times of the files in a program's folder.

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};
use wallaby_core::ids::Digest;

/// File times come from a clock that lags by up to this much.
pub const CLOCK_TICK: Duration = Duration::from_millis(12);

/// From this size on, a file is worth avoiding a copy of.
pub const LARGE_BYTES_MIN: u64 = 1 << 20;

/// How long syncing or renaming a file may take after its last write.
pub(super) fn flush_time(bytes: u64) -> Duration {
    Duration::from_secs_f64(bytes as f64 / 300e6)
}

/// Whether a file's name suggests a log.
pub fn is_log(path: &str) -> bool {
    let name = path.rsplit('/').next().unwrap_or(path);
    let signs = ["log", "logs", "csv", "jsonl", "tfevents", "wandb", "stdout", "stderr", "lock"];
    name.split(['.', '_', '-']).any(|part| signs.contains(&part))
}

/// Whether a file's name leaves no doubt that it is a log.
fn is_surely_log(path: &str) -> bool {
    const ENDINGS: [&str; 8] =
        [".log", "log.txt", ".csv", ".jsonl", ".out", ".err", ".lock", ".wandb"];
    ENDINGS.iter().any(|it| path.ends_with(it)) || path.contains("tfevents")
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    pub bytes: u64,
    pub modified: SystemTime,
}

/// By relative path.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Listing(pub BTreeMap<String, Entry>);

impl Listing {
    /// Without the files that are surely logs.
    pub fn saves(mut self) -> Self {
        self.0.retain(|path, _| !is_surely_log(path));
        self
    }

    /// Without the files that may be logs.
    pub(crate) fn likely_saves(mut self) -> Self {
        self.0.retain(|path, _| !is_log(path));
        self
    }

    pub fn has_saves(&self) -> bool {
        self.0.keys().any(|path| !is_log(path) && !is_surely_log(path))
    }

    pub fn without(mut self, paths: &BTreeSet<String>) -> Self {
        self.0.retain(|path, _| !paths.contains(path));
        self
    }

    /// The files that are new or different since `earlier`.
    pub fn since<'a>(&'a self, earlier: &'a Self) -> impl Iterator<Item = (&'a String, &'a Entry)> {
        self.0.iter().filter(|(path, entry)| earlier.0.get(*path) != Some(entry))
    }

    pub fn newest(&self) -> Option<SystemTime> {
        self.0.values().map(|entry| entry.modified).max()
    }

    /// Whether a file has been opened for another save, and has no content yet.
    pub fn has_truncated(&self, before: &Self) -> bool {
        self.0.iter().any(|(path, now)| {
            now.bytes == 0 && before.0.get(path).is_some_and(|then| then.bytes > 0)
        })
    }

    /// Identifies the saves among the files.
    pub fn digest(&self) -> Digest {
        let saves: BTreeMap<_, _> = self.0.iter().filter(|it| !is_surely_log(it.0)).collect();
        Digest::of(&serde_json::to_vec(&saves).unwrap_or_default())
    }
}

/// A save that was being written when the folder was last polled.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct UnfinishedSave {
    /// The files that were open for writing.
    pub open: BTreeSet<String>,
    /// The saves when none was last open.
    pub before: Listing,
    /// Logs that their names do not reveal.
    pub logs: BTreeSet<String>,
}

impl UnfinishedSave {
    /// A save is torn only if one of its files was still open when its writer was killed. Any other
    /// may have been finished since the poll.
    pub fn is_torn(&self, folder: &Listing, open_at_kill: &BTreeSet<String>) -> bool {
        self.open.intersection(open_at_kill).any(|path| folder.0.contains_key(path))
    }

    /// The files that it has added; `None` if it has also touched earlier ones.
    pub fn added(&self, folder: &Listing) -> Option<Vec<String>> {
        let now = folder.clone().saves().without(&self.logs);
        let is_undoable = self.before.since(&now).next().is_none();
        is_undoable.then(|| now.since(&self.before).map(|(path, _)| path.clone()).collect())
    }
}
