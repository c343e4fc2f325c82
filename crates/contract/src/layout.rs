//! What a folder holds besides the contents of its files.

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Layout {
    pub links: BTreeMap<String, Link>,
    pub empty_folders: BTreeSet<String>,
    pub executables: BTreeSet<String>,
}

/// The target of a symbolic link.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Link {
    Verbatim(String),
    /// An absolute path without its start, the folder, which is elsewhere in the next process.
    InFolder(String),
}

impl Layout {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// The sorted paths of `files`, of the links, and of all folders.
    pub fn paths<'a>(&'a self, files: impl Iterator<Item = &'a String>) -> Vec<String> {
        let mut all = BTreeSet::new();
        for path in files.chain(self.links.keys()).chain(&self.empty_folders) {
            all.extend(path.match_indices('/').map(|(end, _)| &path[..end]).chain([&**path]));
        }
        all.into_iter().map(str::to_owned).collect()
    }
}
