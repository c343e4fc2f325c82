//! The temporary workspace of a user's process: its layout and its permissions.
//!
//! ```text
//! module/   the package `wallaby`, unless the process is a fork
//! given/    the checkpoint and the rows that the process reads
//! files/    what a program keeps from epoch to epoch
//! made/     the checkpoints and scores that a worker writes; a trial's records
//! home/     whatever else it writes
//! socket    its control socket
//! ```
//!
//! A worker's `given` and `made` are in [`Hosting::scratch`]: the temporary folder may be in memory.
//! The `files` of a trial, and its view of the project, are in its [`DurableFolder`].
//!
//! A process that runs as another user may write only in `files`, `made` and `home`. Their contents
//! are untrusted: no link is followed, and only regular files are read.

mod durable;
mod folder;
pub(crate) mod times;

pub(crate) use durable::DurableFolder;
pub use durable::{SET_ASIDE, sweep_folders};

use crate::checkpoint::SavedFile;
use crate::listing::list;
use crate::private_directory::{self, PrivateDirectory};
use crate::{Error, Hosting, interrupted};
use rustix::fs::{CWD, Mode, OFlags, openat};
use std::cell::Cell;
use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::{PermissionsExt, lchown, symlink};
use std::os::unix::net::UnixListener;
use std::path::{Component, Path, PathBuf};
use wallaby_contract::folder::Listing;
use wallaby_core::ids::Digest;
use wallaby_util::scratch::{Naming, ScratchFolder};

/// The folders in which the process may write.
const WRITABLE: [&str; 3] = ["files", "made", "home"];

/// The longest usable temporary directory: a socket's path has at most 107 bytes, and ours adds
/// about 40.
const TEMP_PATH_BYTES_MAX: usize = 60;

/// The folder in which workspaces are created.
pub fn workspace_parent() -> PathBuf {
    let temp_dir = std::env::temp_dir();
    if temp_dir.as_os_str().len() <= TEMP_PATH_BYTES_MAX { temp_dir } else { "/tmp".into() }
}

/// The workspace of one process, removed on drop.
#[derive(Debug)]
pub(crate) struct Workspace {
    /// The working directory of the process, unless that is the project itself. It is dropped before its files.
    pub(crate) private: Option<PrivateDirectory>,
    folder: ScratchFolder,
    scratch: Option<ScratchFolder>,
    user: Option<u32>,
    times: times::Times,
    /// The large restored files, each with its version when the process started.
    pub(crate) restored: Vec<(SavedFile, Cell<Option<Digest>>)>,
    files: PathBuf,
    pub(crate) durable: Option<DurableFolder>,
    /// An earlier process has left its files, which have their owner already.
    is_inherited: bool,
}

impl Workspace {
    /// Creates a workspace.
    ///
    /// # Errors
    /// There is no disk space.
    pub(crate) fn new(hosting: &Hosting) -> Result<Self, Error> {
        Self::with_scratch(hosting, None)
    }

    /// Creates a workspace for a worker.
    ///
    /// # Errors
    /// There is no disk space.
    pub(crate) fn for_worker(hosting: &Hosting) -> Result<Self, Error> {
        let create = |parent| ScratchFolder::new(parent, Naming::Unfinished).ok();
        Self::with_scratch(hosting, hosting.scratch.as_deref().and_then(create))
    }

    fn with_scratch(hosting: &Hosting, scratch: Option<ScratchFolder>) -> Result<Self, Error> {
        let folder =
            ScratchFolder::new(&workspace_parent(), Naming::Visible).map_err(interrupted)?;
        let workspace = Self {
            files: folder.path().join("files"),
            durable: None,
            is_inherited: false,
            folder,
            scratch,
            user: hosting.user,
            times: Default::default(),
            restored: Vec::new(),
            private: None,
        };
        for name in WRITABLE.iter().chain(&["given"]) {
            fs::create_dir(workspace.join(name)).map_err(interrupted)?;
        }
        Ok(workspace)
    }

    /// Puts the program's files in `folder`, with or without those that are there.
    pub(crate) fn attach(
        &mut self,
        mut folder: DurableFolder,
        keeps_files: bool,
    ) -> io::Result<()> {
        if !keeps_files {
            folder.clear()?;
        }
        // Commands use `$WALLABY_FOLDER` without quotes, and some libraries skip hidden paths.
        let text = folder.path.to_string_lossy();
        let is_plain = !text.contains("/.")
            && text.chars().all(|it| it.is_ascii_alphanumeric() || "/._-".contains(it));
        let alias = self.path().join("durable");
        symlink(&folder.path, &alias)?;
        self.files = if is_plain { &folder.path } else { &alias }.join("files");
        (self.durable, self.is_inherited) = (Some(folder), keeps_files);
        Ok(())
    }

    /// Whether the trial's next process on this node has the same [`Self::files`].
    pub(crate) fn has_stable_path(&self) -> bool {
        !self.files.starts_with(self.path())
    }

    /// Sets whether a durable folder outlives this workspace.
    pub(crate) fn keep_files(&mut self, is_kept: bool) {
        if let Some(folder) = &mut self.durable {
            folder.is_kept = is_kept;
        }
    }

    /// The root folder.
    pub(crate) fn path(&self) -> &Path {
        self.folder.path()
    }

    fn join(&self, name: &str) -> PathBuf {
        let scratch = self.scratch.as_ref().filter(|_| ["given", "made"].contains(&name));
        scratch.unwrap_or(&self.folder).path().join(name)
    }

    /// The root folder, then the scratch folder if there is one.
    pub(crate) fn folders(&self) -> impl Iterator<Item = &Path> {
        [&self.folder].into_iter().chain(&self.scratch).map(ScratchFolder::path)
    }

    /// Where the program keeps files.
    pub(crate) fn files(&self) -> PathBuf {
        self.files.clone()
    }

    /// Where it writes everything else.
    pub(crate) fn home(&self) -> PathBuf {
        self.join("home")
    }

    /// Where a trial has its [`PrivateDirectory`].
    pub(crate) fn view(&self) -> PathBuf {
        let own = || self.path().canonicalize().unwrap_or_else(|_| self.path().to_owned());
        self.durable.as_ref().map_or_else(own, |it| it.path.clone()).join(durable::VIEW)
    }

    /// The files that are kept: those in [`Self::files`], and the trial's own in its view of the project.
    pub(crate) fn list(&self) -> Listing {
        let mut listing = list(&self.files);
        self.private.iter().for_each(|it| it.files.add_to(&mut listing));
        listing
    }

    /// Where one of those is.
    pub(crate) fn locate(&self, name: &str) -> PathBuf {
        private_directory::locate(&self.files, &self.view(), name)
    }

    /// An empty file that the process may append to, open for reading, with its path.
    ///
    /// # Errors
    /// There is no disk space.
    pub(crate) fn append_file(&self, name: &str) -> Result<(File, PathBuf), Error> {
        let path = self.join("made").join(name);
        Ok((File::create_new(&path).map_err(interrupted)?, path))
    }

    /// A socket for the process, with its path.
    ///
    /// # Errors
    /// The socket cannot be created.
    pub(crate) fn socket(&self) -> Result<(UnixListener, PathBuf), Error> {
        let path = self.join("socket");
        let listener = UnixListener::bind(&path).map_err(interrupted)?;
        listener.set_nonblocking(true).map_err(interrupted)?;
        Ok((listener, path))
    }

    /// Lets the process's user read everything and write in the writable folders. Other users get
    /// no access.
    ///
    /// # Errors
    /// Owners or permissions cannot be changed.
    pub(crate) fn grant_access(&self) -> Result<(), Error> {
        let Some(user) = self.user else { return Ok(()) };
        let grant = || -> io::Result<()> {
            for folder in self.folders() {
                share(folder, None, user)?;
            }
            lchown(self.join("socket"), Some(user), Some(user)).or_else(ignore_not_found)?;
            WRITABLE.iter().try_for_each(|name| share(&self.join(name), Some(user), user))?;
            if let Some(folder) = &self.durable {
                lchown(&folder.path, None, Some(user))?;
                fs::set_permissions(&folder.path, Permissions::from_mode(0o750))?;
                if !self.is_inherited {
                    share(&self.files, Some(user), user)?;
                }
            }
            for folder in ["parents", "work"].map(|it| self.view().join(it)) {
                share(&folder, Some(user), user).or_else(ignore_not_found)?;
            }
            lchown(self.view(), None, Some(user)).or_else(ignore_not_found)?;
            // Changing owners has reordered the change times.
            self.times.apply()
        };
        grant().map_err(interrupted)
    }

    /// Creates an input file for the process with `write`, and returns its path.
    ///
    /// # Errors
    /// There is no disk space.
    pub(crate) fn stage_input(
        &self,
        name: &str,
        write: impl FnOnce(&Path) -> io::Result<()>,
    ) -> Result<PathBuf, Error> {
        let path = self.join("given").join(name);
        let staged = write(&path).and_then(|()| match self.user {
            Some(user) => share(&path, None, user),
            None => Ok(()),
        });
        staged.map_err(interrupted).map(|()| path)
    }

    /// Stages a unit's shards under their own names, without copying them if possible. A companion goes
    /// beside the shard before it, and is not listed.
    ///
    /// # Errors
    /// There is no disk space.
    pub(crate) fn stage_shards(
        &self,
        label: &str,
        shards: &[(String, PathBuf)],
        hosting: &Hosting,
    ) -> Result<Vec<PathBuf>, Error> {
        let companions =
            hosting.spec.as_ref().and_then(|it| it.companions.as_deref()).unwrap_or_default();
        let (mut paths, mut last_folder) = (Vec::new(), None);
        for (name, file) in shards {
            if !is_inside(name) {
                return Err(Error::Failed(format!("shard {name:?} has no relative path")));
            }
            let is_companion = companions.iter().any(|suffix| name.ends_with(suffix));
            let folder = match last_folder.take().filter(|_| is_companion) {
                Some(folder) => folder,
                // Validation shards from different folders may share a name.
                None => self.stage_input(&format!("{label}-{}", paths.len()), |folder| {
                    fs::create_dir_all(folder.join(name).parent().unwrap_or(folder))
                })?,
            };
            self.link(file, &folder.join(name)).map_err(interrupted)?;
            paths.extend((!is_companion).then(|| folder.join(name)));
            last_folder = Some(folder);
        }
        Ok(paths)
    }

    fn link(&self, blob: &Path, path: &Path) -> io::Result<()> {
        if self.user.is_none() || blob.is_symlink() {
            return symlink(blob.canonicalize()?, path);
        }
        // Another user cannot enter the blob store. The folders around the file keep it private.
        fs::hard_link(blob, path).or_else(|_| fs::copy(blob, path).map(drop))?;
        fs::set_permissions(path, Permissions::from_mode(0o644))
    }

    /// The path at which the process must write its output.
    pub(crate) fn output_path(&self) -> PathBuf {
        self.join("made").join("next")
    }

    /// Removes the files of the last unit, except the inputs whose names start with `kept`.
    pub(crate) fn clear(&self, kept: Option<&str>) {
        let is_kept = |name: &str| kept.is_some_and(|start| name.starts_with(start));
        let inputs = fs::read_dir(self.join("given")).into_iter().flatten().flatten();
        let inputs = inputs.filter(|entry| !is_kept(&entry.file_name().to_string_lossy()));
        for path in inputs.map(|entry| entry.path()).chain([self.output_path()]) {
            let _ = fs::remove_file(&path).or_else(|_| fs::remove_dir_all(&path));
        }
    }

    /// Opens the output file, if the process has written it, and returns it with its length.
    ///
    /// # Errors
    /// It is not a regular file.
    pub(crate) fn open_output(&self) -> Result<Option<(File, u64)>, Error> {
        let opened = open_no_follow(CWD, &self.output_path()).map(File::from);
        match opened.and_then(|file| Ok((file.metadata()?, file))) {
            Ok((metadata, file)) if metadata.is_file() => Ok(Some((file, metadata.len()))),
            Ok(_) => Err(save_failed("the checkpoint it saved is not a regular file")),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(save_failed(error)),
        }
    }
}

/// Whether a relative path stays inside its folder.
pub fn is_inside(path: &str) -> bool {
    Path::new(path).components().all(|part| matches!(part, Component::Normal(_)))
}

/// An error that is the program's own fault, and would recur.
fn save_failed(error: impl ToString) -> Error {
    Error::Failed(format!("its files cannot be kept: {}", error.to_string()))
}

fn ignore_not_found(error: io::Error) -> io::Result<()> {
    if error.kind() == ErrorKind::NotFound { Ok(()) } else { Err(error) }
}

pub(crate) fn write(path: &Path, bytes: &[u8]) -> io::Result<()> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    fs::write(path, bytes)
}

/// Recursively makes a path readable by `group`, and writable by `owner` if there is one.
pub(crate) fn share(path: &Path, owner: Option<u32>, group: u32) -> io::Result<()> {
    let metadata = fs::symlink_metadata(path)?;
    if metadata.is_dir() {
        for entry in fs::read_dir(path)? {
            share(&entry?.path(), owner, group)?;
        }
    }
    lchown(path, owner, Some(group))?;
    match metadata.is_dir() || metadata.is_file() && metadata.permissions().mode() & 0o100 != 0 {
        true => fs::set_permissions(path, Permissions::from_mode(0o750)),
        false if metadata.is_file() => fs::set_permissions(path, Permissions::from_mode(0o640)),
        false => Ok(()),
    }
}

/// Opens a path without following a symbolic link. Access times show what a program has read, so they are kept.
pub(crate) fn open_no_follow(folder: impl AsFd, path: &Path) -> io::Result<OwnedFd> {
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let file = openat(folder, path, flags, Mode::empty())?;
    // Only its owner and root may ask for this.
    #[cfg(target_os = "linux")]
    let _ = rustix::fs::fcntl_setfl(&file, OFlags::NONBLOCK | OFlags::NOATIME);
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checkpoint::{Archive, Checkpoint, Moment};
    use std::os::unix::fs::symlink;

    #[test]
    fn only_regular_files_are_read_from_a_program() {
        let workspace = Workspace::new(Hosting::NONE).unwrap();
        let secret = workspace.join("secret");
        fs::write(&secret, "secret").unwrap();
        write(&workspace.files().join("a/b"), b"kept").unwrap();
        symlink(&secret, workspace.files().join("link")).unwrap();
        symlink(workspace.path(), workspace.files().join("folder")).unwrap();
        let mut kept = Checkpoint::default();
        workspace.capture(Hosting::NONE, &mut kept).unwrap();
        let kept = Archive::open(&*kept.encode().unwrap(), Moment::End).unwrap().load().unwrap();
        assert_eq!(kept, [("a/b".to_owned(), b"kept".to_vec())].into());
        assert!(workspace.open_output().unwrap().is_none());
        symlink(&secret, workspace.output_path()).unwrap();
        assert!(workspace.open_output().is_err());
        workspace.clear(None);
        let fifo = std::process::Command::new("mkfifo").arg(workspace.output_path()).status();
        assert!(fifo.unwrap().success());
        assert!(workspace.open_output().is_err(), "the open must not wait for a writer");
        workspace.clear(None);
        fs::write(workspace.output_path(), "state").unwrap();
        assert_eq!(
            io::read_to_string(workspace.open_output().unwrap().unwrap().0).unwrap(),
            "state"
        );
    }
}
