//! Lists the files in a folder.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::time::UNIX_EPOCH;
use wallaby_contract::folder::{Entry, Listing};

/// No link is followed.
pub(crate) fn list(root: &Path) -> Listing {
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
    Listing(files)
}
