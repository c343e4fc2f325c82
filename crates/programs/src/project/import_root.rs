//! What a folder on the import path holds, read once: most lookups then need no system call.

use super::rules::{extension, is_site_packages};
use std::collections::{HashMap, HashSet};
use std::fs;
use std::path::{Component, Path, PathBuf};

/// A folder with more entries holds data, and is not listed to its end.
const ENTRIES_MAX: usize = 10_000;

/// A folder under which imports and relative paths are looked up.
pub(super) struct ImportRoot {
    /// The [`key`] of each entry. `None` if the folder could not be listed whole.
    keys: Option<HashSet<String>>,
    /// The files that an installer has put here, as `pip install --target` does, and their sizes.
    installed: HashMap<PathBuf, u64>,
}

impl ImportRoot {
    pub(super) fn read(folder: &Path) -> Self {
        let entries: Option<Vec<PathBuf>> = fs::read_dir(folder).ok().and_then(|entries| {
            entries.take(ENTRIES_MAX).map(|entry| Some(entry.ok()?.path())).collect()
        });
        let packages = entries.iter().flatten().filter(|path| extension(path) == "dist-info");
        let recorded = packages.flat_map(|metadata| recorded_files(metadata));
        let installed = recorded.map(|(name, size)| (folder.join(name), size)).collect();
        let keys = entries.filter(|entries| entries.len() < ENTRIES_MAX).map(|entries| {
            let names = entries.iter().filter_map(|path| path.file_name());
            names.map(|name| stem(&name.to_string_lossy())).collect()
        });
        Self { keys, installed }
    }

    /// False only if nothing with this [`key`] is here.
    pub(super) fn may_contain(&self, key: Option<&str>) -> bool {
        self.keys.as_ref().zip(key).is_none_or(|(keys, key)| keys.contains(key))
    }

    /// A file whose size has changed since its installation is the user's.
    pub(super) fn is_installed(&self, file: &Path) -> bool {
        let recorded = self.installed.get(file);
        recorded.is_some_and(|size| file.metadata().is_ok_and(|found| found.len() == *size))
    }
}

/// The names and sizes in a package's `RECORD`. Empty if it was installed from a local folder
/// (PEP 610), since that is the user's own code.
fn recorded_files(metadata: &Path) -> Vec<(String, u64)> {
    let read = |name| fs::read_to_string(metadata.join(name)).unwrap_or_default();
    if read("direct_url.json").contains("\"dir_info\"") {
        return Vec::new();
    }
    let file = |line: &str| {
        Some((line.split_once(',')?.0.to_owned(), line.rsplit_once(',')?.1.parse().ok()?))
    };
    read("RECORD").lines().filter_map(file).collect()
}

/// What a relative path or a module name has in common with the entry that it starts at. `None` if
/// only the file system can tell, which may also normalise Unicode.
pub(super) fn key(name: &str) -> Option<String> {
    let first = Path::new(name).components().find(|part| *part != Component::CurDir)?;
    let Component::Normal(first) = first else { return None };
    (name.is_ascii() && !name.contains("..")).then(|| stem(&first.to_string_lossy()))
}

/// In lower case, since some file systems ignore it.
fn stem(name: &str) -> String {
    name.split('.').next().unwrap_or_default().to_ascii_lowercase()
}

/// Whether a path, or the link that it is, leads into a Python environment's packages.
pub(super) fn is_in_site_packages(path: &Path) -> bool {
    path.canonicalize().is_ok_and(|real| real.ancestors().any(is_site_packages))
}
