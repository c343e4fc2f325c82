//! Temporary folders that are deleted on drop, or by a later process after a crash.

use crate::error::Error;
use std::fs::File;
use std::path::{Path, PathBuf};

/// Attempts to delete a folder in which new files keep appearing.
const REMOVE_ATTEMPTS: usize = 10;

const PREFIX: &str = ".wallaby-";

/// A file in each folder that stays locked while the folder is in use.
const LOCK: &str = "lock";

/// A temporary folder that is private to this process.
#[derive(Debug)]
pub(crate) struct ScratchDir {
    path: PathBuf,
    _lock: File,
}

impl ScratchDir {
    /// Creates a folder in `parent`, and deletes any that dead processes left there.
    ///
    /// # Errors
    /// An I/O error.
    pub(crate) fn new(parent: &Path) -> Result<Self, Error> {
        let file_error = |source| Error::file(parent, source);
        std::fs::create_dir_all(parent).map_err(file_error)?;
        remove_stale(parent);
        loop {
            let folder =
                tempfile::Builder::new().prefix(PREFIX).tempdir_in(parent).map_err(file_error)?;
            let path = folder.path().join(LOCK);
            let lock = File::create(&path).map_err(file_error)?;
            // Without lock support, other processes cannot mistake the folder for a stale one
            // either.
            let _ = lock.lock();
            // Another process may have deleted the folder as stale before the lock was taken.
            if path.exists() {
                return Ok(Self { path: folder.keep(), _lock: lock });
            }
        }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) fn join(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }
}

/// Deletes the folders whose lock is no longer held.
fn remove_stale(parent: &Path) {
    for entry in std::fs::read_dir(parent).into_iter().flatten().flatten() {
        let is_ours = entry.file_name().to_str().is_some_and(|name| name.starts_with(PREFIX));
        let lock = is_ours.then(|| File::open(entry.path().join(LOCK)));
        if let Some(Ok(lock)) = lock
            && lock.try_lock().is_ok()
        {
            // Another process may be doing the same.
            let _ = std::fs::remove_dir_all(entry.path());
        }
    }
}

impl Drop for ScratchDir {
    fn drop(&mut self) {
        // A concurrent writer can make removal fail, so retry. A final error cannot be reported.
        let is_gone = || std::fs::remove_dir_all(&self.path).is_ok() || !self.path.exists();
        let _ = (0..REMOVE_ATTEMPTS).any(|_| is_gone());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_stale_folders_are_removed() {
        let parent = tempfile::tempdir().unwrap();
        let stale = parent.path().join(".wallaby-left");
        std::fs::create_dir(&stale).unwrap();
        std::fs::write(stale.join(LOCK), "").unwrap();
        let first = ScratchDir::new(parent.path()).unwrap();
        let second = ScratchDir::new(parent.path()).unwrap();
        assert!(!stale.exists() && first.path().exists() && second.path().exists());
    }

    #[test]
    fn folder_being_created_is_not_mistaken_for_stale() {
        let parent = tempfile::tempdir().unwrap();
        let make = || {
            for _ in 0..500 {
                let folder = ScratchDir::new(parent.path()).unwrap();
                std::fs::write(folder.join("file"), "").unwrap();
            }
        };
        std::thread::scope(|scope| (0..4).for_each(|_| drop(scope.spawn(make))));
    }
}
