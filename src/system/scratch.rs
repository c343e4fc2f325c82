//! The program's temporary folders, which are deleted on drop, or by a later process after a crash.

use crate::error::Error;
use std::path::{Path, PathBuf};
use wallaby_util::scratch::{Naming, ScratchFolder, remove_stale};

/// A temporary folder that is private to this process.
#[derive(Debug)]
pub(crate) struct ScratchDir(ScratchFolder);

impl ScratchDir {
    /// Creates a folder in `parent`, and deletes any that dead processes left there.
    ///
    /// # Errors
    /// An I/O error.
    pub(crate) fn new(parent: &Path) -> Result<Self, Error> {
        let file_error = |source| Error::file(parent, source);
        std::fs::create_dir_all(parent).map_err(file_error)?;
        remove_stale(parent);
        ScratchFolder::new(parent, Naming::Hidden).map(Self).map_err(file_error)
    }

    pub(crate) fn path(&self) -> &Path {
        self.0.path()
    }

    pub(crate) fn join(&self, name: &str) -> PathBuf {
        self.path().join(name)
    }
}

/// Deletes what dead processes left in the system's temporary folders.
pub(crate) fn remove_stale_temporary_folders() {
    let (temporary, workspaces) = (std::env::temp_dir(), wallaby_programs::workspace_parent());
    remove_stale(&temporary);
    if workspaces != temporary {
        remove_stale(&workspaces);
    }
}
