//! Ties a study to its code. In place, its [`sources`] are checked before a process starts; elsewhere it
//! runs from an [`archive`].

pub mod archive;
mod comments;
mod import_root;
mod named_files;
mod rules;
pub mod sources;
mod unpacked;

pub use rules::Rules;

use crate::{Error, is_inside, locked, workspace};
use sources::Sources;
use std::collections::BTreeSet;
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::SystemTime;
use std::{fmt, fs};
use unpacked::Unpacked;
use wallaby_core::ids::Digest;

/// The name prefix of the folder that a project is unpacked into.
pub(crate) const PREFIX: &str = "wallaby-project-";

/// Writes a project's files into an empty folder.
pub type Unpack = dyn Fn(&Path) -> Result<(), String> + Send + Sync;

/// Size and change time: while these are the same, a file need not be hashed again.
type FileStamp = Option<(u64, i64, i64)>;

/// What the sources were like when they were last found unchanged.
#[derive(Default)]
struct Verified {
    stamps: Vec<FileStamp>,
    /// Each one's modification time, and the digest of all its bytes.
    versions: Vec<Option<(SystemTime, Digest)>>,
    /// Those that were written again with the same bytes, which may have been others in between.
    rewritten: BTreeSet<String>,
}

enum Location {
    InPlace { sources: Sources, originals: PathBuf, verified: Mutex<Verified> },
    Packed { unpack: Box<Unpack>, unpacked: Mutex<Option<Unpacked>> },
}

/// The code of one study on one node.
pub struct Project {
    pub(crate) id: u64,
    /// The project, or where to unpack it.
    folder: PathBuf,
    location: Location,
    /// Changed files outside the snapshot, which Python must not import.
    pub(crate) stale: Vec<PathBuf>,
}

impl fmt::Debug for Project {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Project").field(&self.folder).finish()
    }
}

impl Project {
    fn new(folder: PathBuf, location: Location, stale: Vec<PathBuf>) -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(1);
        Self { id: NEXT.fetch_add(1, Relaxed), folder, location, stale }
    }

    /// Runs in the user's `folder`; `originals` has the copies from [`Sources::save`].
    pub fn in_place(folder: PathBuf, sources: Sources, originals: PathBuf) -> Self {
        Self::new(
            folder,
            Location::InPlace { sources, originals, verified: Mutex::default() },
            Vec::new(),
        )
    }

    /// Runs in a temporary folder under `parent`, filled on first use and shared by its trials.
    pub fn packed(parent: PathBuf, unpack: Box<Unpack>) -> Self {
        Self::new(parent, Location::Packed { unpack, unpacked: Mutex::default() }, Vec::new())
    }

    /// For inference with a Python class whose sources have changed: the saved originals, if intact.
    pub fn originals(&self) -> Option<Self> {
        let Location::InPlace { sources, originals, .. } = &self.location else { return None };
        let stale: Vec<_> =
            sources.changed(&self.folder).iter().map(|path| self.folder.join(path)).collect();
        let originals = std::path::absolute(originals).ok()?;
        let is_usable = !stale.is_empty() && sources.changed(&originals).is_empty();
        is_usable.then(|| Self {
            stale,
            ..Self::in_place(originals.clone(), sources.clone(), originals)
        })
    }

    /// For an earlier revision of a study that runs in place: a temporary view of the project in which
    /// the changed sources are the saved ones. `None` if none has changed, or they cannot be restored.
    pub fn restored(&self) -> Option<Self> {
        let Location::InPlace { sources, originals, .. } = &self.location else { return None };
        let changed = sources.changed(&self.folder);
        let lost = sources.changed(originals);
        if changed.is_empty() || changed.iter().any(|path| !is_inside(path) || lost.contains(path))
        {
            return None;
        }
        let stale = changed.iter().map(|path| self.folder.join(path)).collect();
        // Python resolves a linked script to its real folder, so unchanged sources are copied too.
        let inside = sources.paths().filter(|path| is_inside(path));
        let source_of =
            |path| if changed.contains(&path) { originals } else { &self.folder }.join(path);
        let files: Vec<_> = inside.map(|path| (path.to_owned(), source_of(path))).collect();
        let project = self.folder.clone();
        let unpack = move |target: &Path| {
            overlay(&project, &files, target).map_err(|error| error.to_string())
        };
        Some(Self { stale, ..Self::packed(std::env::temp_dir(), Box::new(unpack)) })
    }

    /// The source files that have changed.
    fn changed(&self) -> Vec<&str> {
        let Location::InPlace { sources, verified, .. } = &self.location else {
            return Vec::new();
        };
        let stamp = |path| {
            fs::metadata(self.folder.join(path))
                .ok()
                .map(|metadata| (metadata.len(), metadata.ctime(), metadata.ctime_nsec()))
        };
        let stamps: Vec<FileStamp> = sources.paths().map(stamp).collect();
        let mut verified = locked(verified);
        if verified.stamps == stamps {
            return Vec::new();
        }
        let changed = sources.changed(&self.folder);
        if !changed.is_empty() {
            // A restored file will count as rewritten.
            return changed;
        }
        let version = |path| {
            let path = self.folder.join(path);
            Some((fs::metadata(&path).ok()?.modified().ok()?, Digest::of(&fs::read(path).ok()?)))
        };
        let versions: Vec<_> = sources.paths().map(version).collect();
        let before = std::mem::replace(&mut verified.versions, versions.clone());
        for (path, pair) in sources.paths().zip(before.into_iter().zip(versions)) {
            if let (Some((then, old)), Some((now, new))) = pair
                && then != now
                && old == new
            {
                verified.rewritten.insert(path.to_owned());
            }
        }
        verified.stamps = stamps;
        Vec::new()
    }

    /// Fails if a source file has changed, so that a new process would run other code.
    pub fn check(&self) -> Result<(), Error> {
        let Location::InPlace { originals, .. } = &self.location else { return Ok(()) };
        let changed = self.changed();
        if changed.is_empty() {
            return Ok(());
        }
        if !self.folder.exists() {
            return Err(Error::CodeChanged(format!(
                "the project is no longer at {}; put it there, or repeat `wallaby run` with `--accept-changes`",
                self.folder.display()
            )));
        }
        Err(Error::CodeChanged(format!(
            "the code in {} has changed since the study started: {}\nto continue with the new code, resume with \
             `--accept-changes`; for the old code, restore it from {}; if the program writes that file itself, list it \
             in code.exclude",
            self.folder.display(),
            changed.join(", "),
            originals.display(),
        )))
    }

    /// A process keeps the code that it has loaded, but which files those are is not known.
    pub(crate) fn edit_warning(&self) -> Option<String> {
        let Location::InPlace { verified, .. } = &self.location else { return None };
        let changed = self.changed().join(", ");
        if !changed.is_empty() {
            return Some(format!(
                "{changed} changed while trials were running: they went on with the code that they had loaded, but \
                 any file that they read after the edit was the new version"
            ));
        }
        let rewritten = Vec::from_iter(std::mem::take(&mut locked(verified).rewritten)).join(", ");
        (!rewritten.is_empty()).then(|| {
            format!(
                "{rewritten} was written while trials were running, and is as before; if it was different in \
                 between, a trial may have read that version"
            )
        })
    }

    /// The working directory.
    pub(crate) fn folder(&self, user: Option<u32>) -> Result<PathBuf, Error> {
        let Location::Packed { unpack, unpacked } = &self.location else {
            return Ok(self.folder.clone());
        };
        let mut unpacked = locked(unpacked);
        let fresh = || Unpacked::new(&self.folder, unpack, user);
        match &mut *unpacked {
            Some(copy) => copy.repair(fresh).map(|()| copy.path()),
            None => Ok(unpacked.insert(fresh()?).path()),
        }
    }
}

/// Fills `target` with copies of `files`, by relative path, and links to everything else in `project`.
fn overlay(project: &Path, files: &[(String, PathBuf)], target: &Path) -> std::io::Result<()> {
    for (name, source) in files {
        let copy = target.join(name);
        workspace::write(&copy, &fs::read(source)?)?;
        let permissions = fs::metadata(project.join(name)).map(|metadata| metadata.permissions());
        permissions.map_or(Ok(()), |permissions| fs::set_permissions(&copy, permissions))?;
    }
    let folders = files.iter().flat_map(|(name, _)| Path::new(name).ancestors().skip(1));
    for folder in folders.collect::<BTreeSet<_>>() {
        for entry in fs::read_dir(project.join(folder)).into_iter().flatten() {
            let name = entry?.file_name();
            let link = target.join(folder).join(&name);
            // Cached bytecode may be that of the new code.
            if name != "__pycache__" && !link.exists() {
                symlink(project.join(folder).join(&name), link)?;
            }
        }
    }
    Ok(())
}

#[cfg(test)]
#[path = "project_tests.rs"]
mod tests;
