//! The files in a cache's folder, and the space on its disk.

use super::Object;
use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use wallaby_util::scratch::{Naming, ScratchFolder, remove_stale};

/// By default, a twentieth of the space that the cache could take stays free, up to this.
const RESERVE_MAX: u64 = 20_000_000_000;

/// An object's identity.
pub(super) type Key = [u8; 32];

pub(super) struct Entry {
    /// Of the content.
    hash: [u8; 32],
    bytes: u64,
    /// Whether this process has downloaded or hashed it.
    is_verified: bool,
    pins: u32,
    /// The study that has read it last, and when, on the clock of [`Contents`].
    pub(super) study: u64,
    pub(super) used: u64,
}

pub(super) struct Contents {
    folder: PathBuf,
    is_loaded: bool,
    /// For this process's partial files and pins.
    private: Option<ScratchFolder>,
    pub(super) entries: BTreeMap<Key, Entry>,
    clock: u64,
    /// The least that stays free.
    pub(super) kept_free: u64,
}

impl Contents {
    pub(super) fn new(folder: PathBuf) -> Self {
        let entries = BTreeMap::new();
        Self { folder, is_loaded: false, private: None, entries, clock: 0, kept_free: 0 }
    }

    /// Finds the files of earlier processes, once.
    pub(super) fn load(&mut self) {
        if std::mem::replace(&mut self.is_loaded, true) {
            return;
        }
        remove_stale(&self.folder);
        let parse = |file: fs::DirEntry| {
            let name = file.file_name();
            let (key, hash) = name.to_str()?.split_once('.')?;
            let [key, hash] = [key, hash].map(|it| blake3::Hash::from_hex(it).ok().map(Key::from));
            let bytes = file.metadata().ok()?.len();
            Some((
                key?,
                Entry { hash: hash?, bytes, is_verified: false, pins: 0, study: 0, used: 0 },
            ))
        };
        self.entries
            .extend(fs::read_dir(&self.folder).into_iter().flatten().flatten().filter_map(parse));
    }

    fn path(&self, key: &Key, hash: [u8; 32]) -> PathBuf {
        self.folder.join(format!("{}.{}", blake3::Hash::from(*key), blake3::Hash::from(hash)))
    }

    /// An unused path on the same disk, which does not outlive this process.
    pub(super) fn private_path(&mut self) -> io::Result<PathBuf> {
        self.clock += 1;
        // The user may delete a cache at any time.
        let private = match self.private.take().filter(|it| it.path().exists()) {
            Some(private) => private,
            None => {
                fs::create_dir_all(&self.folder)?;
                ScratchFolder::new(&self.folder, Naming::Unfinished)?
            }
        };
        Ok(self.private.insert(private).path().join(self.clock.to_string()))
    }

    pub(super) fn add(&mut self, object: &Object, hash: [u8; 32], file: &Path) -> io::Result<()> {
        fs::rename(file, self.path(&object.identity, hash))?;
        let entry = Entry {
            hash,
            bytes: object.bytes,
            is_verified: true,
            pins: 0,
            study: 0,
            used: self.clock,
        };
        self.entries.insert(object.identity, entry);
        Ok(())
    }

    /// Keeps a file from eviction. Returns its path, the link that tells other processes so, and its hash
    /// if that is still to be verified.
    pub(super) fn pin(
        &mut self,
        key: &Key,
        study: u64,
    ) -> Option<(PathBuf, PathBuf, Option<[u8; 32]>)> {
        let entry = self.entries.get_mut(key)?;
        (entry.pins, entry.study) = (entry.pins + 1, study);
        let (hash, is_verified) = (entry.hash, entry.is_verified);
        let (path, pin) = (self.path(key, hash), self.private_path().unwrap_or_default());
        // Some file systems have no links.
        let _ = fs::hard_link(&path, &pin);
        Some((path, pin, (!is_verified).then_some(hash)))
    }

    pub(super) fn unpin(&mut self, key: &Key) {
        self.clock += 1;
        if let Some(entry) = self.entries.get_mut(key) {
            (entry.pins, entry.used) = (entry.pins.saturating_sub(1), self.clock);
        }
    }

    /// Removes a file that is not intact.
    pub(super) fn note_check(&mut self, key: &Key, is_intact: bool) {
        match self.entries.get_mut(key) {
            Some(entry) if is_intact => entry.is_verified = true,
            _ => self.remove(key),
        }
    }

    /// Removes a file unless it is in use; returns whether it did.
    pub(super) fn evict(&mut self, key: &Key) -> bool {
        let is_used = self.entries.get(key).is_some_and(|entry| {
            entry.pins > 0 || self.path(key, entry.hash).metadata().is_ok_and(|it| it.nlink() > 1)
        });
        if !is_used {
            self.remove(key);
        }
        !is_used
    }

    fn remove(&mut self, key: &Key) {
        if let Some(entry) = self.entries.remove(key) {
            let _ = fs::remove_file(self.path(key, entry.hash));
        }
    }

    pub(super) fn bytes(&self) -> u64 {
        self.entries.values().map(|entry| entry.bytes).sum()
    }

    /// The free bytes of the disk.
    pub(super) fn free(&self) -> u64 {
        let disk = self.folder.ancestors().find_map(|folder| rustix::fs::statvfs(folder).ok());
        let disk = disk.or_else(|| rustix::fs::statvfs(".").ok());
        disk.map_or(u64::MAX, |disk| disk.f_bavail.saturating_mul(disk.f_frsize))
    }

    /// What stays free for checkpoints, unless a reader waits.
    pub(super) fn reserve(&self) -> u64 {
        (self.free().saturating_add(self.bytes()) / 20).min(RESERVE_MAX).max(self.kept_free)
    }

    pub(super) fn capacity(&self) -> u64 {
        let usable = self.free().saturating_add(self.bytes());
        // Stored checkpoints need some of it too.
        usable - (usable / 10).min(RESERVE_MAX)
    }

    pub(super) fn explain_lack(&self, bytes: u64) -> String {
        let [needed, free, used] = [bytes, self.free(), self.bytes()].map(|it| it as f64 / 1e6);
        format!(
            "its {needed:.1} MB do not fit into {}: {free:.1} MB are free, and {used:.1} MB of shards are in \
             use; free some space, or submit the study again with more data.visits",
            self.folder.display()
        )
    }
}
