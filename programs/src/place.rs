//! The folder of a process that runs code of the user's: what lies where, and whose it is.
//!
//! ```text
//! module/   the package `wallaby`, unless the process is a fork
//! given/    the state and the rows that the process is to read
//! files/    what a program keeps from epoch to epoch
//! made/     the states and scores that a worker writes
//! home/     whatever else it writes
//! socket    where it is spoken to
//! ```
//!
//! A worker's `given` and `made` are in [`Hosting::scratch`]: the temporary folder may be in memory.
//!
//! Another user may write only in `files`, `made` and `home`. What lies there is read as somebody's who may
//! mean harm: no link is followed, and nothing but files is read.

use crate::{Error, Hosting, interrupted};
use rustix::fs::{CWD, Dir, FileType, Mode, OFlags, fstat, openat};
use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind, Read};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::{PermissionsExt, lchown, symlink};
use std::os::unix::net::UnixListener;
use std::path::{Component, Path, PathBuf};
use tempfile::TempDir;

/// The folders in which the process may write.
const OWN: [&str; 3] = ["files", "made", "home"];

/// The files of a command or function pass through memory.
const KEPT_BYTES_MAX: u64 = 2 << 30;

/// The longest path of a socket is 107 bytes, and ours adds some 40.
const TEMPORARY_MAX: usize = 60;

/// See the module.
#[derive(Debug)]
pub(crate) struct Place {
    folder: TempDir,
    scratch: Option<TempDir>,
    user: Option<u32>,
}

impl Place {
    /// A new one.
    ///
    /// # Errors
    /// There is no room.
    pub(crate) fn new(hosting: &Hosting) -> Result<Self, Error> {
        Self::with_scratch(hosting, None)
    }

    /// A new one for a worker.
    ///
    /// # Errors
    /// There is no room.
    pub(crate) fn for_worker(hosting: &Hosting) -> Result<Self, Error> {
        // A blob store removes folders with this prefix when it opens.
        let create = |parent| TempDir::with_prefix_in(".unfinished-", parent).ok();
        Self::with_scratch(hosting, hosting.scratch.as_deref().and_then(create))
    }

    fn with_scratch(hosting: &Hosting, scratch: Option<TempDir>) -> Result<Self, Error> {
        let usual = std::env::temp_dir();
        let is_short = usual.as_os_str().len() <= TEMPORARY_MAX;
        let parent = if is_short { &*usual } else { Path::new("/tmp") };
        let folder = TempDir::with_prefix_in("wallaby-", parent).map_err(interrupted)?;
        let place = Self { folder, scratch, user: hosting.user };
        for name in OWN.iter().chain(&["given"]) {
            fs::create_dir(place.join(name)).map_err(interrupted)?;
        }
        Ok(place)
    }

    /// The folder itself.
    pub(crate) fn path(&self) -> &Path {
        self.folder.path()
    }

    fn join(&self, name: &str) -> PathBuf {
        let scratch = self.scratch.as_ref().filter(|_| ["given", "made"].contains(&name));
        scratch.unwrap_or(&self.folder).path().join(name)
    }

    /// The folder itself, then any other that goes with it.
    pub(crate) fn folders(&self) -> impl Iterator<Item = &Path> {
        [&self.folder].into_iter().chain(&self.scratch).map(TempDir::path)
    }

    /// Where the program keeps files.
    pub(crate) fn files(&self) -> PathBuf {
        self.join("files")
    }

    /// Where it writes everything else.
    pub(crate) fn home(&self) -> PathBuf {
        self.join("home")
    }

    /// Puts back what a program has kept earlier. Before it starts.
    ///
    /// # Errors
    /// There is no room.
    pub(crate) fn restore(&self, files: &BTreeMap<String, Vec<u8>>) -> Result<(), Error> {
        let restore = |(path, bytes): (&String, &Vec<u8>)| write(&self.files().join(path), bytes);
        files.iter().try_for_each(restore).map_err(interrupted)
    }

    /// A socket for the process, with its path.
    ///
    /// # Errors
    /// The system refuses.
    pub(crate) fn socket(&self) -> Result<(UnixListener, PathBuf), Error> {
        let path = self.join("socket");
        let listener = UnixListener::bind(&path).map_err(interrupted)?;
        listener.set_nonblocking(true).map_err(interrupted)?;
        Ok((listener, path))
    }

    /// Lets the user of the process read everything, and write where it may. Nobody else can do either.
    ///
    /// # Errors
    /// The system refuses.
    pub(crate) fn hand_over(&self) -> Result<(), Error> {
        let Some(user) = self.user else { return Ok(()) };
        let hand_over = || -> io::Result<()> {
            self.folders().try_for_each(|folder| share(folder, None, user))?;
            lchown(self.join("socket"), Some(user), Some(user)).or_else(absent)?;
            OWN.iter().try_for_each(|name| share(&self.join(name), Some(user), user))
        };
        hand_over().map_err(interrupted)
    }

    /// The file in which the process finds something.
    ///
    /// # Errors
    /// There is no room.
    pub(crate) fn give(
        &self,
        name: &str,
        write: impl FnOnce(&Path) -> io::Result<()>,
    ) -> Result<PathBuf, Error> {
        let path = self.join("given").join(name);
        let given = write(&path).and_then(|()| match self.user {
            Some(user) => share(&path, None, user),
            None => Ok(()),
        });
        given.map_err(interrupted).map(|()| path)
    }

    /// Gives the process the shards of a unit under their own names, without copying them if possible.
    ///
    /// # Errors
    /// There is no room.
    pub(crate) fn give_shards(&self, shards: &[(String, PathBuf)]) -> Result<Vec<PathBuf>, Error> {
        let give = |(at, (name, file)): (usize, &(String, PathBuf))| {
            if !is_inside(name) {
                return Err(Error::Failed(format!("shard {name:?} has no relative path")));
            }
            // Validation shards of different folders may have one name.
            let folder = self.give(&format!("shard-{at}"), |folder| {
                fs::create_dir_all(folder.join(name).parent().unwrap_or(folder))
            })?;
            let path = folder.join(name);
            self.link(file, &path).map_err(interrupted).map(|()| path)
        };
        shards.iter().enumerate().map(give).collect()
    }

    fn link(&self, blob: &Path, path: &Path) -> io::Result<()> {
        if self.user.is_none() || blob.is_symlink() {
            return symlink(blob.canonicalize()?, path);
        }
        // Another user cannot enter the blob store. The folders around the file keep it private.
        fs::hard_link(blob, path).or_else(|_| fs::copy(blob, path).map(drop))?;
        fs::set_permissions(path, Permissions::from_mode(0o644))
    }

    /// The file that the process is to write next.
    pub(crate) fn wanted(&self) -> PathBuf {
        self.join("made").join("next")
    }

    /// Removes the files of the last unit.
    pub(crate) fn clear(&self) {
        let given = fs::read_dir(self.join("given")).into_iter().flatten().flatten();
        for path in given.map(|entry| entry.path()).chain([self.wanted()]) {
            let _ = fs::remove_file(&path).or_else(|_| fs::remove_dir_all(&path));
        }
    }

    /// What the process has written there, if it has, and its length.
    ///
    /// # Errors
    /// It is no file.
    pub(crate) fn made(&self) -> Result<Option<(File, u64)>, Error> {
        let opened = open(CWD, &self.wanted()).map(File::from);
        match opened.and_then(|file| Ok((file.metadata()?, file))) {
            Ok((metadata, file)) if metadata.is_file() => Ok(Some((file, metadata.len()))),
            Ok(_) => Err(refused("the checkpoint it saved is not a regular file")),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(refused(error)),
        }
    }

    /// What a program has kept, by its path in `files`.
    ///
    /// # Errors
    /// It cannot be read, or is too much.
    pub(crate) fn kept(&self) -> Result<BTreeMap<String, Vec<u8>>, Error> {
        let mut kept = BTreeMap::new();
        let folder = open(CWD, &self.files()).map_err(refused)?;
        collect(folder, "", &mut kept, &mut 0).map_err(refused)?;
        Ok(kept)
    }
}

/// Whether a path leads nowhere else than into its folder.
pub fn is_inside(path: &str) -> bool {
    Path::new(path).components().all(|part| matches!(part, Component::Normal(_)))
}

/// Of its own making: it would come again.
fn refused(error: impl ToString) -> Error {
    Error::Failed(format!("its files cannot be kept: {}", error.to_string()))
}

fn absent(error: io::Error) -> io::Result<()> {
    if error.kind() == ErrorKind::NotFound { Ok(()) } else { Err(error) }
}

pub(crate) fn write(path: &Path, bytes: &[u8]) -> io::Result<()> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    fs::write(path, bytes)
}

/// Gives something to a group, whose members may read it, and perhaps to a user, who may change it.
pub(crate) fn share(path: &Path, owner: Option<u32>, group: u32) -> io::Result<()> {
    let kind = fs::symlink_metadata(path)?;
    if kind.is_dir() {
        for entry in fs::read_dir(path)? {
            share(&entry?.path(), owner, group)?;
        }
    }
    lchown(path, owner, Some(group))?;
    match kind.is_dir() || kind.is_file() && kind.permissions().mode() & 0o100 != 0 {
        true => fs::set_permissions(path, Permissions::from_mode(0o750)),
        false if kind.is_file() => fs::set_permissions(path, Permissions::from_mode(0o640)),
        false => Ok(()),
    }
}

/// Opens what stands at a path itself, not what a link there leads to.
fn open(folder: impl AsFd, path: &Path) -> io::Result<OwnedFd> {
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    Ok(openat(folder, path, flags, Mode::empty())?)
}

/// The bytes of a file, `None` of anything else. `bytes` are those that were read before.
fn read(file: OwnedFd, bytes: &mut u64) -> io::Result<Option<Vec<u8>>> {
    let file = File::from(file);
    let metadata = file.metadata()?;
    if !metadata.is_file() {
        return Ok(None);
    }
    *bytes = bytes.saturating_add(metadata.len());
    if *bytes > KEPT_BYTES_MAX {
        return Err(io::Error::other("they exceed 2 GiB; keep only the newest checkpoint there"));
    }
    let mut content = Vec::new();
    file.take(metadata.len()).read_to_end(&mut content)?;
    Ok(Some(content))
}

fn collect(
    folder: OwnedFd,
    inside: &str,
    files: &mut BTreeMap<String, Vec<u8>>,
    bytes: &mut u64,
) -> io::Result<()> {
    for entry in Dir::read_from(&folder)? {
        let entry = entry?;
        let Ok(name) = entry.file_name().to_str() else { continue };
        if name == "." || name == ".." {
            continue;
        }
        let path = format!("{inside}{name}");
        // It may be gone by now, or a link.
        let Ok(found) = open(&folder, Path::new(name)) else { continue };
        if FileType::from_raw_mode(fstat(&found)?.st_mode).is_dir() {
            collect(found, &format!("{path}/"), files, bytes)?;
        } else if let Some(content) = read(found, bytes)? {
            files.insert(path, content);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::symlink;

    #[test]
    fn only_files_of_its_own_are_taken_from_a_program() {
        let place = Place::new(Hosting::NONE).unwrap();
        let secret = place.join("secret");
        fs::write(&secret, "secret").unwrap();
        write(&place.files().join("a/b"), b"kept").unwrap();
        symlink(&secret, place.files().join("link")).unwrap();
        symlink(place.path(), place.files().join("folder")).unwrap();
        let kept = place.kept().unwrap();
        assert_eq!(kept, [("a/b".to_owned(), b"kept".to_vec())].into());
        assert!(place.made().unwrap().is_none());
        symlink(&secret, place.wanted()).unwrap();
        assert!(place.made().is_err());
        place.clear();
        let fifo = std::process::Command::new("mkfifo").arg(place.wanted()).status();
        assert!(fifo.unwrap().success());
        assert!(place.made().is_err(), "nobody waits for a writer");
        place.clear();
        fs::write(place.wanted(), "state").unwrap();
        assert_eq!(io::read_to_string(place.made().unwrap().unwrap().0).unwrap(), "state");
    }
}
