//! Detects whether a program is saving into its checkpoint folder. Logs there do not count: they
//! are written all the time.

use crate::listing::{Entry, Listing};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The size and modification time of each saved file.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Saves(BTreeMap<PathBuf, Entry>);

impl Saves {
    pub(crate) fn of(folder: &Path) -> Self {
        let root = folder.canonicalize().unwrap_or_else(|_| folder.to_owned());
        let files = Listing::of(&root).0.into_iter().map(|(path, entry)| (root.join(path), entry));
        Self(files.filter(|(path, _)| !is_log(path)).collect())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether a file has been opened for another save, and has no content yet.
    pub(crate) fn has_truncated(&self, before: &Self) -> bool {
        self.0.iter().any(|(path, now)| {
            now.bytes == 0 && before.0.get(path).is_some_and(|then| then.bytes > 0)
        })
    }

    pub(crate) fn contains(&self, path: &Path) -> bool {
        self.0.contains_key(path)
    }
}

pub(crate) fn is_log(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let signs = ["log", "logs", "csv", "jsonl", "tfevents", "wandb", "stdout", "stderr", "lock"];
    name.split(['.', '_', '-']).any(|part| signs.contains(&part))
}
