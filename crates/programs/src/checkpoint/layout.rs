//! What a folder holds besides the contents of its files.

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Layout {
    pub(crate) links: BTreeMap<String, Link>,
    pub(crate) empty_folders: BTreeSet<String>,
    pub(crate) executables: BTreeSet<String>,
}

/// The target of a symbolic link.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Link {
    Verbatim(String),
    /// An absolute path without its start, the folder, which is elsewhere in the next process.
    InFolder(String),
}

impl Layout {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// The sorted paths of `files`, of the links, and of all folders.
    pub(crate) fn paths<'a>(&'a self, files: impl Iterator<Item = &'a String>) -> Vec<String> {
        let mut all = BTreeSet::new();
        for path in files.chain(self.links.keys()).chain(&self.empty_folders) {
            all.extend(path.match_indices('/').map(|(end, _)| &path[..end]).chain([&**path]));
        }
        all.into_iter().map(str::to_owned).collect()
    }
}
