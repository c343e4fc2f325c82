//! A folder for what is needed for a moment, removed with everything in it when it is dropped.

use crate::error::Error;
use std::fs::File;
use std::path::{Path, PathBuf};

/// How often a removal is tried that finds new files in its way.
const TRIES_MAX: usize = 10;

/// How the names of such folders begin.
const PREFIX: &str = ".wallaby-";

/// A file in each of them that is locked as long as it is used.
const LOCK: &str = "lock";

/// A folder of this process alone.
#[derive(Debug)]
pub(crate) struct Scratch {
    path: PathBuf,
    _lock: File,
}

impl Scratch {
    /// A new folder in `parent`, where the folders of processes go that did not live to do it.
    ///
    /// # Errors
    /// What the system says.
    pub(crate) fn new(parent: &Path) -> Result<Self, Error> {
        let refused = |source| Error::file(parent, source);
        std::fs::create_dir_all(parent).map_err(refused)?;
        remove_left_over(parent);
        loop {
            let folder =
                tempfile::Builder::new().prefix(PREFIX).tempdir_in(parent).map_err(refused)?;
            let path = folder.path().join(LOCK);
            let lock = File::create(&path).map_err(refused)?;
            // Where files cannot be locked, no other process takes the folder for a left one either.
            let _ = lock.lock();
            // Before the lock was held, another process may have taken the folder for a left one.
            if path.exists() {
                return Ok(Self { path: folder.keep(), _lock: lock });
            }
        }
    }

    /// The folder.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// A path in it.
    pub(crate) fn join(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }
}

/// Removes the folders whose lock nobody holds any more.
fn remove_left_over(parent: &Path) {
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

impl Drop for Scratch {
    fn drop(&mut self) {
        // Who was writing into it a moment ago may be in the way; nobody is left to be told.
        let is_gone = || std::fs::remove_dir_all(&self.path).is_ok() || !self.path.exists();
        let _ = (0..TRIES_MAX).any(|_| is_gone());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_dead_process_left_is_removed_and_nothing_else() {
        let parent = tempfile::tempdir().unwrap();
        let left = parent.path().join(".wallaby-left");
        std::fs::create_dir(&left).unwrap();
        std::fs::write(left.join(LOCK), "").unwrap();
        let first = Scratch::new(parent.path()).unwrap();
        let second = Scratch::new(parent.path()).unwrap();
        assert!(!left.exists() && first.path().exists() && second.path().exists());
    }

    #[test]
    fn a_folder_that_is_being_made_is_not_taken_for_a_left_one() {
        let parent = tempfile::tempdir().unwrap();
        let make = || {
            for _ in 0..500 {
                let folder = Scratch::new(parent.path()).unwrap();
                std::fs::write(folder.join("file"), "").unwrap();
            }
        };
        std::thread::scope(|scope| (0..4).for_each(|_| drop(scope.spawn(make))));
    }
}
