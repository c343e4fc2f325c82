//! Lists the files in a folder.

use std::collections::BTreeMap;
use std::fs::{self, Metadata};
use std::path::Path;
use std::time::UNIX_EPOCH;
use wallaby_contract::folder::{Entry, Listing};

/// No link is followed.
pub(crate) fn list(root: &Path) -> Listing {
    list_where(root, |_, _| true)
}

/// Leaves out the files and folders that `is_listed` rejects.
pub(crate) fn list_where(root: &Path, is_listed: impl Fn(&str, &Metadata) -> bool) -> Listing {
    let mut files = BTreeMap::new();
    let mut folders = vec![String::new()];
    while let Some(prefix) = folders.pop() {
        for entry in fs::read_dir(root.join(&prefix)).into_iter().flatten().flatten() {
            let path = format!("{prefix}{}", entry.file_name().display());
            match entry.metadata().ok().filter(|it| is_listed(&path, it)) {
                Some(metadata) if metadata.is_dir() => folders.push(path + "/"),
                Some(metadata) => drop(files.insert(path, entry_of(&metadata))),
                None => {}
            }
        }
    }
    Listing(files)
}

pub(crate) fn entry_of(file: &Metadata) -> Entry {
    Entry { bytes: file.len(), modified: file.modified().unwrap_or(UNIX_EPOCH).max(UNIX_EPOCH) }
}

/// The folders that lead to a relative path, and then the path itself.
pub(crate) fn prefixes(path: &str) -> impl Iterator<Item = &str> {
    path.match_indices('/').map(|(end, _)| &path[..end]).chain([path])
}
