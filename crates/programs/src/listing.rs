//! The names, sizes and times of the files in a checkpoint folder.

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use wallaby_core::ids::Digest;

/// File times come from a clock that lags by up to this much.
pub(crate) const CLOCK_TICK: Duration = Duration::from_millis(12);

/// How long syncing or renaming a file may take after its last write.
pub(crate) fn flush_time(bytes: u64) -> Duration {
    Duration::from_secs_f64(bytes as f64 / 300e6)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(crate) bytes: u64,
    pub(crate) modified: SystemTime,
}

/// By relative path. No link is followed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Listing(pub(crate) BTreeMap<String, Entry>);

impl Listing {
    pub(crate) fn of(root: &Path) -> Self {
        let mut files = BTreeMap::new();
        let mut folders = vec![String::new()];
        while let Some(prefix) = folders.pop() {
            for entry in fs::read_dir(root.join(&prefix)).into_iter().flatten().flatten() {
                let Ok(metadata) = entry.metadata() else { continue };
                let path = format!("{prefix}{}", entry.file_name().display());
                if metadata.is_dir() {
                    folders.push(path + "/");
                } else {
                    let modified = metadata.modified().unwrap_or(UNIX_EPOCH).max(UNIX_EPOCH);
                    files.insert(path, Entry { bytes: metadata.len(), modified });
                }
            }
        }
        Self(files)
    }

    /// Without the files whose name leaves no doubt that they are logs.
    pub(crate) fn saves(mut self) -> Self {
        const ENDINGS: [&str; 8] =
            [".log", "log.txt", ".csv", ".jsonl", ".out", ".err", ".lock", ".wandb"];
        self.0.retain(|path, _| {
            !ENDINGS.iter().any(|it| path.ends_with(it)) && !path.contains("tfevents")
        });
        self
    }

    pub(crate) fn without(mut self, paths: &BTreeSet<String>) -> Self {
        self.0.retain(|path, _| !paths.contains(path));
        self
    }

    /// The files that are new or different since `earlier`.
    pub(crate) fn since<'a>(
        &'a self,
        earlier: &'a Self,
    ) -> impl Iterator<Item = (&'a String, &'a Entry)> {
        self.0.iter().filter(|(path, entry)| earlier.0.get(*path) != Some(entry))
    }

    pub(crate) fn newest(&self) -> Option<SystemTime> {
        self.0.values().map(|entry| entry.modified).max()
    }

    /// Identifies the saves among the files.
    pub(crate) fn digest(&self) -> Digest {
        Digest::of(&serde_json::to_vec(&self.clone().saves()).unwrap_or_default())
    }
}

/// A save that is being written.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct UnfinishedSave {
    /// The files that are open for writing.
    pub(crate) open: BTreeSet<String>,
    /// The saves when none was last open.
    pub(crate) before: Listing,
    /// Logs that their names do not reveal.
    pub(crate) logs: BTreeSet<String>,
}

impl UnfinishedSave {
    /// Whether the writer has ended without renaming its open files.
    pub(crate) fn is_torn(&self, root: &Path) -> bool {
        self.open.iter().any(|path| root.join(path).exists())
    }

    /// Removes the files that it has added. Returns false if it has also touched earlier ones.
    pub(crate) fn undo(&self, root: &Path) -> bool {
        let now = Listing::of(root).saves().without(&self.logs);
        let remove = |(path, _): (&String, _)| {
            let is_removed = fs::remove_file(root.join(path)).is_ok();
            for (end, _) in path.rmatch_indices('/') {
                // This fails for a folder that has other files.
                let _ = fs::remove_dir(root.join(&path[..end]));
            }
            is_removed
        };
        self.before.since(&now).next().is_none() && now.since(&self.before).all(remove)
    }
}
