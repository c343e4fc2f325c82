//! Detects whether a program is saving into its checkpoint folder. Logs there do not count: they
//! are written all the time.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

/// The size and modification time of each saved file.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Saves(BTreeMap<PathBuf, (u64, Option<SystemTime>)>);

impl Saves {
    pub(crate) fn of(folder: &Path) -> Self {
        let mut saves = Self::default();
        let mut folders = vec![folder.to_owned()];
        while let Some(folder) = folders.pop() {
            for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
                let (path, Ok(metadata)) = (entry.path(), entry.metadata()) else { continue };
                if metadata.is_dir() {
                    folders.push(path);
                } else if !is_log(&path) {
                    saves.0.insert(path, (metadata.len(), metadata.modified().ok()));
                }
            }
        }
        saves
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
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
