//! The folder of a process that runs code of the user's: what lies where, and whose it is.
//!
//! ```text
//! module/   the package `wallaby`
//! given/    the state and the rows that the process is to read
//! files/    what a program keeps from epoch to epoch
//! made/     the states and scores that a worker writes
//! home/     whatever else it writes
//! socket    where it is spoken to
//! ```
//!
//! Another user may write only in `files`, `made` and `home`. What lies there is read as somebody's who may
//! mean harm: no link is followed, and nothing but files is read.

use super::package;
use crate::{Error, Hosting, interrupted};
use rustix::fs::{CWD, Dir, FileType, Mode, OFlags, fstat, openat};
use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind, Read};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::{PermissionsExt, lchown};
use std::os::unix::net::UnixListener;
use std::path::{Component, Path, PathBuf};
use tempfile::TempDir;

/// The folders in which the process may write.
const OWN: [&str; 3] = ["files", "made", "home"];

/// More is no state: it travels after each epoch.
const KEPT_BYTES_MAX: u64 = 2 << 30;

/// The longest path of a socket is 107 bytes, and ours adds some 40.
const TEMPORARY_MAX: usize = 60;

/// See the module.
#[derive(Debug)]
pub(crate) struct Place {
    folder: TempDir,
    user: Option<u32>,
}

impl Place {
    /// A new one.
    ///
    /// # Errors
    /// There is no room.
    pub(crate) fn new(hosting: &Hosting) -> Result<Self, Error> {
        let usual = std::env::temp_dir();
        let is_short = usual.as_os_str().len() <= TEMPORARY_MAX;
        let parent = if is_short { &*usual } else { Path::new("/tmp") };
        let folder = TempDir::with_prefix_in("wallaby-", parent).map_err(interrupted)?;
        let place = Self { folder, user: hosting.user };
        package::write(place.path()).map_err(interrupted)?;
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
        self.path().join(name)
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
            share(self.path(), None, user)?;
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

    /// The file that the process is to write next; what was there is gone.
    pub(crate) fn wanted(&self) -> PathBuf {
        let path = self.join("made").join("next");
        // Most often there is none.
        let _ = fs::remove_file(&path);
        path
    }

    /// What the process has written there, if it has.
    ///
    /// # Errors
    /// It is no file, or too large.
    pub(crate) fn made(&self) -> Result<Option<Vec<u8>>, Error> {
        match open(CWD, &self.join("made").join("next")).and_then(|file| read(file, &mut 0)) {
            Ok(Some(bytes)) => Ok(Some(bytes)),
            Ok(None) => Err(refused("what it has made is no file")),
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
        assert_eq!(place.made().unwrap(), None);
        symlink(&secret, place.wanted()).unwrap();
        assert!(place.made().is_err());
        let fifo = std::process::Command::new("mkfifo").arg(place.wanted()).status();
        assert!(fifo.unwrap().success());
        assert!(place.made().is_err(), "nobody waits for a writer");
        fs::write(place.wanted(), "state").unwrap();
        assert_eq!(place.made().unwrap().as_deref(), Some(&b"state"[..]));
    }
}
