//! Temporary folders that are removed on drop, or by a later process if their owner was killed.
//!
//! The owner holds the lock of a file in the folder. [`remove_stale`] removes only what has such a
//! file, and only if it can take the lock; where the file system has no locks, it removes nothing.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

/// Attempts to delete a folder in which new files keep appearing.
const REMOVE_ATTEMPTS: usize = 10;

/// The name prefix of the partial files of [`locked_file_in`].
const PARTIAL_FILE: &str = ".wallaby-partial-";

/// How a scratch folder is named.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Naming {
    /// `.wallaby-*`, for a folder among the user's files.
    Hidden,
    /// `wallaby-*`, for a folder that user code works in. Some libraries skip hidden paths.
    Visible,
    /// `.unfinished-*`, for a folder that may be in a blob store.
    Unfinished,
}

impl Naming {
    const ALL: [Self; 3] = [Self::Hidden, Self::Visible, Self::Unfinished];

    fn prefix(self) -> &'static str {
        match self {
            Self::Hidden => ".wallaby-",
            Self::Visible => "wallaby-",
            Self::Unfinished => ".unfinished-",
        }
    }

    fn lock_file(self) -> &'static str {
        match self {
            Self::Hidden => "lock",
            // A folder of the user's may well be named `wallaby-*` and contain a `lock`.
            Self::Visible | Self::Unfinished => ".wallaby-lock",
        }
    }
}

/// A temporary folder of this process.
#[derive(Debug)]
pub struct ScratchFolder {
    path: PathBuf,
    naming: Naming,
    lock: Option<File>,
}

impl ScratchFolder {
    /// Creates a folder in `parent`.
    ///
    /// # Errors
    /// An I/O error.
    pub fn new(parent: &Path, naming: Naming) -> io::Result<Self> {
        loop {
            let folder = tempfile::TempDir::with_prefix_in(naming.prefix(), parent)?;
            let path = folder.path().join(naming.lock_file());
            let lock = File::create(&path)?;
            let _ = lock.lock();
            // Another process may have removed the folder as stale before the lock was taken.
            if path.exists() {
                return Ok(Self { path: folder.keep(), naming, lock: Some(lock) });
            }
        }
    }

    pub fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for ScratchFolder {
    fn drop(&mut self) {
        // NFS does not remove a folder with an open file.
        self.lock.take();
        // A concurrent writer can make removal fail, so retry. A final error cannot be reported.
        let is_gone = || remove_folder(&self.path, self.naming).is_ok() || !self.path.exists();
        let _ = (0..REMOVE_ATTEMPTS).any(|_| is_gone());
    }
}

/// Creates a private file with a random name, which is stale once it has been closed.
pub(crate) fn locked_file_in(folder: &Path) -> io::Result<(File, PathBuf)> {
    loop {
        let (file, path) = tempfile::NamedTempFile::with_prefix_in(PARTIAL_FILE, folder)?.keep()?;
        let _ = file.lock();
        if path.exists() {
            return Ok((file, path));
        }
    }
}

/// Removes the scratch folders and partial files that dead processes have left in `parent`. What
/// cannot be removed is left for the next call.
pub fn remove_stale(parent: &Path) {
    for entry in fs::read_dir(parent).into_iter().flatten().flatten() {
        let (name, path) = (entry.file_name(), entry.path());
        let name = name.to_string_lossy();
        if name.starts_with(PARTIAL_FILE) {
            if let Some(_lock) = take_lock(&path) {
                let _ = fs::remove_file(&path);
            }
        } else if let Some(naming) =
            Naming::ALL.into_iter().find(|naming| name.starts_with(naming.prefix()))
            && entry.file_type().is_ok_and(|kind| kind.is_dir())
            && let Some(_lock) = take_lock(&path.join(naming.lock_file()))
        {
            let _ = remove_folder(&path, naming);
        }
    }
}

fn take_lock(path: &Path) -> Option<File> {
    // Opening a named pipe would block.
    fs::symlink_metadata(path).ok().filter(fs::Metadata::is_file)?;
    // NFS grants an exclusive lock only on a file that is open for writing.
    File::options().write(true).open(path).ok().filter(|file| file.try_lock().is_ok())
}

/// Removes the lock file last, so that a folder whose removal was interrupted is still recognised.
fn remove_folder(folder: &Path, naming: Naming) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            fs::remove_dir_all(entry.path())?;
        } else if entry.file_name() != naming.lock_file() {
            fs::remove_file(entry.path())?;
        }
    }
    fs::remove_dir_all(folder)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn count(folder: &Path) -> usize {
        fs::read_dir(folder).unwrap().count()
    }

    #[test]
    fn only_what_a_dead_process_has_left_is_removed() {
        let parent = tempfile::tempdir().unwrap();
        let parent = parent.path();
        let live = Naming::ALL.map(|naming| ScratchFolder::new(parent, naming).unwrap());
        let (_open, live_file) = locked_file_in(parent).unwrap();
        for naming in Naming::ALL {
            let stale = parent.join(format!("{}left", naming.prefix()));
            fs::create_dir_all(stale.join("a/b")).unwrap();
            fs::write(stale.join(naming.lock_file()), "").unwrap();
        }
        drop(locked_file_in(parent).unwrap());
        assert_eq!(count(parent), 8);

        remove_stale(parent);
        assert_eq!(count(parent), 4);
        assert!(live.iter().all(|folder| folder.path().exists()) && live_file.exists());
        drop(live);
        assert_eq!(count(parent), 1);
    }

    #[test]
    fn a_folder_of_the_user_or_behind_a_link_is_left_alone() {
        let parent = tempfile::tempdir().unwrap();
        let files =
            ["wallaby-notes/lock", "other/.wallaby-lock"].map(|name| parent.path().join(name));
        for file in &files {
            fs::create_dir(file.parent().unwrap()).unwrap();
            fs::write(file, "").unwrap();
        }
        std::os::unix::fs::symlink("other", parent.path().join("wallaby-link")).unwrap();
        remove_stale(parent.path());
        assert!(files.iter().all(|file| file.exists()));
        assert_eq!(count(parent.path()), 3);
    }

    #[test]
    fn a_folder_that_is_being_created_is_not_mistaken_for_stale() {
        let parent = tempfile::tempdir().unwrap();
        let make = || {
            for _ in 0..500 {
                remove_stale(parent.path());
                let folder = ScratchFolder::new(parent.path(), Naming::Hidden).unwrap();
                fs::write(folder.path().join("file"), "").unwrap();
            }
        };
        std::thread::scope(|scope| (0..4).for_each(|_| drop(scope.spawn(make))));
    }
}
