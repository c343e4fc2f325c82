//! The checkpoint folder of a program that resumes. It has the same path in each process on a node,
//! and outlives a crash. Notes beside it say which checkpoints it descends from. It is only a
//! shortcut: if it or its notes are lost, the trial continues from the store.

use crate::checkpoint::Checkpoint;
use crate::listing::{Listing, UnfinishedSave};
use crate::process::POLL;
use crate::{Hosting, Job};
use serde::{Deserialize, Serialize};
use std::fs::{self, File, Permissions, TryLockError};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use wallaby_core::ids::Digest;

const NOTES: &str = "notes.json";
const LOCK: &str = "lock";

#[derive(Debug, Default, Serialize, Deserialize)]
struct Notes {
    /// Tells apart the nodes that share a cache.
    node: String,
    /// Files that were never synced are reliable only until the system restarts.
    boot: Option<String>,
    /// The last two checkpoints, `None` for the start, each with the digest of its listing.
    stored: Vec<(Option<Digest>, Digest)>,
    /// The checkpoint that was last being stored: its input, its listing and its header.
    storing: Option<(Option<Digest>, Digest, Checkpoint)>,
    unfinished: UnfinishedSave,
}

impl Notes {
    fn new(hosting: &Hosting) -> Self {
        let node = hosting.scratch.as_ref().filter(|_| hosting.is_foreign);
        let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok();
        Self {
            node: node.map(|it| it.display().to_string()).unwrap_or_default(),
            boot,
            ..Self::default()
        }
    }

    fn read(folder: &Path) -> Option<Self> {
        serde_json::from_slice(&fs::read(folder.join(NOTES)).ok()?).ok()
    }
}

/// What an earlier process has left beyond the checkpoint that a unit starts from.
#[derive(Debug)]
pub(crate) enum Leftover {
    Nothing,
    /// The files of this checkpoint, which was never recorded.
    Checkpoint(Box<Checkpoint>),
    /// A newer save, as far as is known complete.
    Save,
    Torn,
}

#[derive(Debug)]
pub(crate) struct DurableFolder {
    pub(super) path: PathBuf,
    lock: File,
    notes: Notes,
    /// It is left on drop, for the trial's next process.
    pub(super) is_kept: bool,
}

impl DurableFolder {
    /// `None` if the study has no place for it, or another node uses it.
    pub(crate) fn open(job: &Job<'_>) -> Option<Self> {
        let hosting = job.hosting;
        let mut path = std::path::absolute(hosting.folders.as_ref()?).ok()?;
        path.as_mut_os_string().push(format!("-{}", hosting.trial));
        let notes = Notes::new(hosting);
        // The trial's last process may still be in its grace period.
        let deadline = Instant::now() + hosting.grace() + Duration::from_secs(2);
        loop {
            fs::create_dir_all(&path).ok()?;
            if let Some(lock) = try_lock(&path).ok()? {
                fs::set_permissions(&path, Permissions::from_mode(0o700)).ok()?;
                let path = path.canonicalize().ok()?;
                return Some(Self { path, lock, notes, is_kept: true });
            }
            if Instant::now() > deadline
                || Notes::read(&path).is_some_and(|it| it.node != notes.node)
            {
                return None;
            }
            job.send_heartbeat(true).ok()?;
            std::thread::sleep(POLL);
        }
    }

    /// Removes the files of a torn save where that leaves the save before it.
    pub(crate) fn leftover(&mut self, input: Option<Digest>) -> Leftover {
        let Some(old) = Notes::read(&self.path).filter(|old| old.node == self.notes.node) else {
            return Leftover::Nothing;
        };
        let Some(&(_, stored)) = old.stored.iter().rfind(|(state, _)| *state == input) else {
            return Leftover::Nothing;
        };
        let files = self.path.join("files");
        if !files.is_dir() || old.unfinished.is_torn(&files) && !old.unfinished.undo(&files) {
            return Leftover::Torn;
        }
        let listing = Listing::of(&files).digest();
        let is_same_boot = old.boot.is_some() && old.boot == self.notes.boot;
        match old.storing.filter(|(after, ..)| *after == input) {
            Some((_, then, header)) if then == listing && is_same_boot => {
                Leftover::Checkpoint(header.into())
            }
            // Continuing from later files would leave out that epoch.
            Some((.., header)) if header.occasion.is_none() => Leftover::Nothing,
            _ if listing == stored => Leftover::Nothing,
            _ => {
                self.notes.stored = vec![(input, stored)];
                Leftover::Save
            }
        }
    }

    pub(super) fn clear(&mut self) -> io::Result<()> {
        self.notes.stored.clear();
        fs::remove_file(self.path.join(NOTES)).or_else(super::ignore_not_found)?;
        fs::remove_dir_all(self.path.join("files")).or_else(super::ignore_not_found)?;
        fs::create_dir(self.path.join("files"))
    }

    pub(crate) fn note_storing(
        &mut self,
        input: Option<Digest>,
        listing: &Listing,
        header: Checkpoint,
    ) {
        self.notes.storing = Some((input, listing.digest(), header));
        self.write();
    }

    pub(crate) fn note_stored(&mut self, state: Option<Digest>, listing: &Listing) {
        self.notes.storing.take_if(|(input, ..)| *input == state);
        let stored = &mut self.notes.stored;
        *stored = stored.pop().into_iter().chain([(state, listing.digest())]).collect();
        self.write();
    }

    pub(crate) fn note_unfinished(&mut self, save: &UnfinishedSave) {
        if self.notes.unfinished.open != save.open {
            self.notes.unfinished = save.clone();
            self.write();
        }
    }

    /// No notes are safer than outdated ones.
    pub(crate) fn write(&self) {
        let (next, path) = (self.path.join("next"), self.path.join(NOTES));
        let text = serde_json::to_vec(&self.notes).unwrap_or_default();
        if fs::write(&next, text).and_then(|()| fs::rename(next, &path)).is_err() {
            let _ = fs::remove_file(path);
        }
    }
}

impl Drop for DurableFolder {
    fn drop(&mut self) {
        if !self.is_kept {
            remove(&self.path);
        }
        // A process that is being spawned may still have the descriptor.
        let _ = self.lock.unlock();
    }
}

fn try_lock(folder: &Path) -> io::Result<Option<File>> {
    let lock = File::create(folder.join(LOCK))?;
    match lock.try_lock() {
        Err(TryLockError::WouldBlock) => Ok(None),
        Err(TryLockError::Error(error)) => Err(error),
        // Its last owner may have removed it meanwhile.
        Ok(()) => Ok((lock.metadata()?.nlink() > 0).then_some(lock)),
    }
}

/// The notes go first, so that half a folder is never resumed from, and the lock goes last.
fn remove(folder: &Path) {
    for name in [NOTES, "next", "files", LOCK] {
        let path = folder.join(name);
        let _ = fs::remove_file(&path).or_else(|_| fs::remove_dir_all(&path));
    }
    let _ = fs::remove_dir(folder);
}

/// Removes the trials' folders in `parent` that are unused now, and were so at the call that returned
/// `unused`. Returns those that are newly unused.
pub fn sweep_folders(parent: &Path, unused: &[PathBuf]) -> Vec<PathBuf> {
    let mut newly_unused = Vec::new();
    for path in fs::read_dir(parent).into_iter().flatten().flatten().map(|entry| entry.path()) {
        match try_lock(&path) {
            Ok(Some(_lock)) if unused.contains(&path) => remove(&path),
            Ok(Some(_)) => newly_unused.push(path),
            _ => {}
        }
    }
    newly_unused
}
