//! A node's copy of a study's code. It lies in a temporary folder for days, where a cleaner or a trial
//! may corrupt it, so it is checked before each process.

use super::{PREFIX, Unpack};
use crate::listing::list;
use crate::{Error, interrupted, workspace};
use std::fs;
use std::path::{Path, PathBuf};
use wallaby_contract::folder::Listing;
use wallaby_util::scratch::{Naming, ScratchFolder};

/// Trials may write other files of the project, as they do in a plain run.
const CODE_ENDINGS: [&str; 12] =
    ["py", "pyx", "ipynb", "sh", "r", "jl", "js", "lua", "pl", "rb", "so", "jar"];

/// A project that changes more often does so by design, as with generated code.
const REPAIRS_MAX: usize = 8;

pub(super) struct Unpacked {
    scratch: ScratchFolder,
    files: Listing,
    replaced: Vec<ScratchFolder>,
}

impl Unpacked {
    pub(super) fn new(parent: &Path, unpack: &Unpack, user: Option<u32>) -> Result<Self, Error> {
        fs::create_dir_all(parent).map_err(interrupted)?;
        let scratch = ScratchFolder::new(parent, Naming::Visible).map_err(interrupted)?;
        if let Some(user) = user {
            workspace::share(scratch.path(), None, user).map_err(interrupted)?;
        }
        let mut copy = Self { scratch, files: Listing::default(), replaced: Vec::new() };
        let code = copy.path();
        fs::create_dir(&code).map_err(interrupted)?;
        unpack(&code).map_err(|reason| interrupted(format!("cannot unpack the code: {reason}")))?;
        copy.files = list(&code);
        if let Some(user) = user {
            workspace::share(&code, Some(user), user).map_err(interrupted)?;
        }
        Ok(copy)
    }

    /// A subfolder, so that the scratch folder's lock file is not among the project's files.
    pub(super) fn path(&self) -> PathBuf {
        self.scratch.path().join(format!("{PREFIX}code"))
    }

    /// Whether a file is missing or code has changed.
    fn is_corrupt(&self) -> bool {
        let root = self.path();
        !root.is_dir()
            || self.files.0.iter().any(|(name, then)| {
                let Ok(now) = root.join(name).symlink_metadata() else { return true };
                let is_code = || {
                    name.rsplit_once('.')
                        .is_none_or(|(_, it)| CODE_ENDINGS.contains(&&*it.to_lowercase()))
                };
                (now.len() != then.bytes || now.modified().ok() != Some(then.modified)) && is_code()
            })
    }

    /// Replaces a corrupt copy. Running trials keep theirs, and nothing is written where they may have put links.
    pub(super) fn repair(
        &mut self,
        fresh: impl FnOnce() -> Result<Self, Error>,
    ) -> Result<(), Error> {
        if self.replaced.len() < REPAIRS_MAX && self.is_corrupt() {
            let corrupt = std::mem::replace(self, fresh()?);
            self.replaced = corrupt.replaced;
            self.replaced.push(corrupt.scratch);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::Project;
    use std::fs;
    use std::path::Path;

    #[test]
    fn corrupt_code_is_unpacked_again_and_other_files_may_change() {
        let parent = tempfile::tempdir().unwrap();
        let unpack = |to: &Path| {
            ["train.py", "results.csv"].iter().try_for_each(|it| fs::write(to.join(it), "text"))
        };
        let project = Project::packed(
            parent.path().to_owned(),
            Box::new(move |to| unpack(to).map_err(|it| it.to_string())),
        );
        let file = |name| project.folder(None).unwrap().join(name);
        fs::write(file("results.csv"), "more text").unwrap();
        assert_eq!(fs::read(file("results.csv")).unwrap(), b"more text");
        fs::write(file("train.py"), "").unwrap();
        assert_eq!(fs::read(file("train.py")).unwrap(), b"text");
        fs::remove_file(file("results.csv")).unwrap();
        assert!(file("results.csv").exists());
        fs::remove_dir_all(parent.path()).unwrap();
        assert!(file("train.py").exists());
    }
}
