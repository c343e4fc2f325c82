//! One node's content-addressed blob store: partitions and checkpoints, keyed by their digest. It
//! owns a folder, and knows neither what a blob means nor which other nodes have it.
//!
//! Writes are atomic: a blob is written to a temporary file and renamed, so it is either complete
//! or absent. All calls do file I/O; from async code, call them where blocking is allowed.
//!
//! A blob is a file, a recipe of shared chunks (large checkpoints), or a link to a user's shard.
//! [`exchange`] transfers blobs between nodes. A cluster node evicts the copies that a read or the
//! [`Scrubber`] finds corrupt: see [`BlobStore::on_loss`].

mod audit;
mod buffers;
mod checked_reader;
mod chunks;
mod error;
pub mod exchange;
mod files;
mod parts;
mod quarantine;
mod reader;
mod recipe;
mod scrubber;
mod stamps;
mod streaming;
mod tree_hash;
mod writer;

pub(crate) use buffers::Buffer;
pub(crate) use checked_reader::CheckedReader;
pub use error::BlobError;
pub use reader::BlobReader;
pub(crate) use recipe::{Chunk, Recipe};
pub use scrubber::{ScrubSettings, Scrubber};
pub use writer::BlobWriter;

use audit::LossListener;
use buffers::Buffers;
use chunks::{Chunks, Pins};
use files::Files;
use quarantine::Quarantine;
use stamps::Stamps;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use wallaby_core::ids::{Digest, Stamp};

/// The default memory for blob transfers: enough for eight in each direction with full-size parts.
const BUFFER_BYTES: usize = 32 << 20;

/// A content-addressed store in one folder, for one process at a time; share it by `Arc`.
#[derive(Debug)]
pub struct BlobStore {
    files: Files,
    chunks: Arc<Chunks>,
    /// Pins the chunks received so far of each incoming chunked blob.
    incoming: Mutex<BTreeMap<Digest, Pins>>,
    /// The blobs that have an active resumable writer.
    in_flight: Mutex<BTreeSet<Digest>>,
    /// Locked during removal, so that a blob that has just been stored again is not removed.
    stamps: Mutex<Stamps>,
    buffers: Arc<Buffers>,
    listener: OnceLock<LossListener>,
    quarantine: Quarantine,
    parts: Mutex<parts::KnownParts>,
    neighbour: Option<Arc<dyn Evictable>>,
}

/// A cache on the same disk as a store, which gives way to blobs.
pub trait Evictable: std::fmt::Debug + Send + Sync {
    /// The bytes that it could free.
    fn bytes(&self) -> u64;

    /// Frees some of them; returns whether it did.
    fn evict(&self) -> bool;

    /// Frees the space for a write. With `spares_save`, a trial must still be able to save after it.
    fn evict_for(&self, bytes: u64, spares_save: bool);
}

impl BlobStore {
    /// Opens or creates the store in `folder`, and removes partial files left by a crash.
    ///
    /// # Errors
    /// `Full` or `Storage` if the folder cannot be created, read or cleaned.
    pub fn open(folder: &Path) -> Result<Self, BlobError> {
        let store = Self::new(Files::open(folder)?, Chunks::new(folder, true));
        for digest in store.list()? {
            match store.recipe(&digest) {
                Ok(recipe) => store.chunks.retain(&recipe.0),
                Err(BlobError::Missing { .. }) => {}
                Err(BlobError::Corrupt { .. }) => drop(store.files.remove_recipe(&digest)),
                Err(error) => return Err(error),
            }
            store.note_stored(digest);
        }
        store.chunks.sweep();
        Ok(store)
    }

    /// Opens the store in `folder` for reading only; another process may own it.
    pub fn open_read_only(folder: &Path) -> Self {
        Self::new(Files::at(folder), Chunks::new(folder, false))
    }

    fn new(files: Files, chunks: Arc<Chunks>) -> Self {
        let (incoming, in_flight, stamps, listener, parts, neighbour) = Default::default();
        let quarantine = Quarantine::at(files.folder());
        let buffers = Arc::new(Buffers::new(BUFFER_BYTES));
        Self {
            files,
            chunks,
            incoming,
            in_flight,
            stamps,
            buffers,
            listener,
            quarantine,
            parts,
            neighbour,
        }
    }

    /// Whether the store in `folder`, which another process may have open, has a blob.
    pub fn exists_in(folder: &Path, digest: &Digest) -> bool {
        Self::open_read_only(folder).contains(digest)
    }

    /// Sets the memory, in bytes, that all incoming and outgoing transfers share.
    pub fn with_buffers(self, bytes: u64) -> Self {
        let buffers = Arc::new(Buffers::new(usize::try_from(bytes).unwrap_or(usize::MAX)));
        Self { buffers, ..self }
    }

    /// Enables caching the shared chunks of removed checkpoints, for reuse by later ones.
    pub fn with_chunk_cache(self) -> Self {
        self.chunks.enable_cache();
        self
    }

    /// Lets the store evict from a cache when the disk is full.
    pub fn with_neighbour(self, cache: Arc<dyn Evictable>) -> Self {
        Self { neighbour: Some(cache), ..self }
    }

    /// Takes a share of the transfer memory for one more transfer.
    pub(crate) fn buffer(&self) -> Buffer {
        Buffer::new(&self.buffers)
    }

    /// Stores bytes and returns their digest. An existing blob is rewritten only if it is corrupt.
    /// With `durable` it is synced to disk before this returns, even if it was stored without
    /// before.
    ///
    /// # Errors
    /// `Full` or `Storage`; the store is then unchanged for this digest.
    pub fn put(&self, bytes: impl AsRef<[u8]>, durable: bool) -> Result<Digest, BlobError> {
        let bytes = bytes.as_ref();
        let digest = Digest::of(bytes);
        // Stamp before writing, so that an earlier removal command cannot delete the new blob.
        self.stamps().renew(digest);
        if !self.files.holds(&digest, bytes)? {
            self.evict_for(bytes.len() as u64, false);
            let written = self.files.write(&digest, bytes, durable);
            if matches!(written, Err(BlobError::Full { .. })) && self.reclaim_space()? {
                self.files.write(&digest, bytes, durable)?;
            } else {
                written?;
            }
        } else if durable {
            self.files.make_durable(&digest)?;
        }
        self.note_stored(digest);
        Ok(digest)
    }

    /// Records that a blob has been committed, unless it has been removed again since.
    fn note_stored(&self, digest: Digest) {
        let mut stamps = self.stamps();
        if self.contains(&digest) {
            stamps.hold(digest);
        }
    }

    /// Copies a file into the store durably, without loading it into memory.
    ///
    /// # Errors
    /// `Mismatch` if its bytes have another digest, `Full` or `Storage`.
    pub fn put_file(self: &Arc<Self>, path: &Path, digest: Digest) -> Result<(), BlobError> {
        let read_error = |source| BlobError::Storage { path: path.to_owned(), source };
        let mut file = File::open(path).map_err(read_error)?;
        let mut blob = self.temporary_writer(digest)?;
        let mut piece = vec![0; 1 << 18];
        loop {
            match file.read(&mut piece).map_err(read_error)? {
                0 => return blob.finish(true).map(drop),
                length => blob.write(&piece[..length])?,
            }
        }
    }

    /// Adds an external file as a blob by symbolic link. The store never modifies or removes that
    /// file, but readers must expect that another process may.
    ///
    /// # Errors
    /// `Full` or `Storage`.
    pub fn link(&self, path: &Path, digest: Digest) -> Result<(), BlobError> {
        let target = path.canonicalize().map_err(|error| BlobError::from_io(path, error))?;
        let mut stamps = self.stamps();
        stamps.renew(digest);
        let blob_path = self.path(&digest);
        let is_stored = blob_path.is_file() && !blob_path.is_symlink();
        if is_stored || self.target(&digest).is_some_and(|existing| existing == target) {
            return Ok(());
        }
        self.files.link(&digest, &target)
    }

    /// The file that a blob links to, if it is a link.
    pub fn target(&self, digest: &Digest) -> Option<PathBuf> {
        std::fs::read_link(self.path(digest)).ok()
    }

    /// Reads and verifies a blob.
    ///
    /// # Errors
    /// `Missing` if it is not here, `Corrupt` if its bytes have another digest, `Storage`.
    pub fn get(&self, digest: &Digest) -> Result<Vec<u8>, BlobError> {
        let mut bytes = Vec::with_capacity(self.len(digest)? as usize);
        self.copy_to(digest, &mut bytes, self.folder()).map(|_| bytes)
    }

    /// Whether a blob is present and matches its digest. Streams it in bounded memory.
    ///
    /// # Errors
    /// `Storage`.
    pub fn is_intact(&self, digest: &Digest) -> Result<bool, BlobError> {
        match self.copy_to(digest, &mut std::io::sink(), self.folder()) {
            Err(BlobError::Missing { .. } | BlobError::Corrupt { .. }) => Ok(false),
            copied => copied.map(|_| true),
        }
    }

    /// Opens a partition's file for random access, and returns its length in bytes. Nothing is
    /// verified. A checkpoint may have no file: see [`BlobStore::reader`].
    ///
    /// # Errors
    /// `Missing` if it is not here, `Storage`.
    pub fn open_read(&self, digest: &Digest) -> Result<(File, u64), BlobError> {
        self.noting_loss(digest, self.files.open_read(digest))
    }

    /// The length in bytes of a blob. Does not verify it.
    ///
    /// # Errors
    /// `Missing` if it is not here, `Storage`.
    pub fn len(&self, digest: &Digest) -> Result<u64, BlobError> {
        let length = match self.files.length(digest) {
            Err(BlobError::Missing { .. }) => self.recipe(digest).map(|recipe| recipe.bytes()),
            length => length,
        };
        self.noting_loss(digest, length)
    }

    /// Syncs a stored blob to disk. Does not verify it.
    ///
    /// # Errors
    /// `Missing` if it is not here, `Storage`.
    pub fn make_durable(&self, digest: &Digest) -> Result<(), BlobError> {
        if let Ok(recipe) = self.recipe(digest) {
            self.chunks.make_durable(&Pins::new(&self.chunks, recipe.0).chunks)?;
        }
        self.files.make_durable(digest)
    }

    /// Starts a resumable streaming write, or resumes one that was dropped since the store was
    /// opened; then [`BlobWriter::length`] is not 0. Only one can be active per digest.
    ///
    /// # Errors
    /// `Busy` if another writer is active, `Full` or `Storage`.
    pub(crate) fn resumable_writer(
        self: &Arc<Self>,
        digest: Digest,
    ) -> Result<BlobWriter, BlobError> {
        BlobWriter::resume(Arc::clone(self), digest)
    }

    /// Starts a streaming write from scratch. Unlike with [`BlobStore::resumable_writer`], several can be
    /// active per digest, and an incomplete one leaves nothing behind.
    ///
    /// # Errors
    /// `Full` or `Storage`.
    pub fn temporary_writer(self: &Arc<Self>, digest: Digest) -> Result<BlobWriter, BlobError> {
        BlobWriter::temporary(Arc::clone(self), digest)
    }

    /// Removes a blob, and its partial file unless a writer is active. Returns whether the blob was
    /// present.
    ///
    /// # Errors
    /// `Storage` if it is here and cannot be removed.
    pub fn remove(&self, digest: &Digest) -> Result<bool, BlobError> {
        self.remove_locked(&mut self.stamps(), digest)
    }

    /// Like [`BlobStore::remove`], but keeps the blob if its stamp is newer than `stamp`.
    ///
    /// # Errors
    /// As [`BlobStore::remove`].
    pub fn remove_up_to(&self, digest: &Digest, stamp: Stamp) -> Result<bool, BlobError> {
        let mut stamps = self.stamps();
        let due = stamps.get(digest).is_none_or(|current| current <= stamp);
        if due { self.remove_locked(&mut stamps, digest) } else { Ok(false) }
    }

    fn remove_locked(&self, stamps: &mut Stamps, digest: &Digest) -> Result<bool, BlobError> {
        self.remove_unfinished(digest)?;
        self.incoming().remove(digest);
        let recipe = self.recipe(digest).unwrap_or_default();
        let removed = self.files.remove(digest)? | self.files.remove_recipe(digest)?;
        self.chunks.release(&recipe.0);
        if self.chunks.has_cached() && self.files.list()?.is_empty() {
            self.chunks.clear_cache();
        }
        stamps.remove(digest);
        Ok(removed)
    }

    /// When a blob was last stored; `None` if not since the store was opened, or if it has been
    /// removed.
    pub fn stamp(&self, digest: &Digest) -> Option<Stamp> {
        self.stamps().get(digest)
    }

    /// Gives a stored blob a new stamp, as if it had just been stored; `None` if it is absent.
    pub fn renew(&self, digest: &Digest) -> Option<Stamp> {
        let mut stamps = self.stamps();
        self.contains(digest).then(|| stamps.renew(*digest))
    }

    /// Evicts before a write, because a full disk would also fail a trial's save or the journal.
    fn evict_for(&self, bytes: u64, spares_save: bool) {
        self.neighbour.as_ref().inspect(|cache| cache.evict_for(bytes, spares_save));
    }

    /// Frees space on a full disk by removing abandoned partial blobs, cached chunks and corrupt
    /// copies. Returns whether there were any.
    fn reclaim_space(&self) -> Result<bool, BlobError> {
        let mut removed = !std::mem::take(&mut *self.incoming()).is_empty();
        removed |= self.chunks.clear_cache();
        removed |= self.quarantine.clear();
        removed |= self.neighbour.as_ref().is_some_and(|cache| cache.evict());
        for digest in self.files.unfinished()? {
            removed |= self.remove_unfinished(&digest)?;
        }
        Ok(removed)
    }

    fn remove_unfinished(&self, digest: &Digest) -> Result<bool, BlobError> {
        let in_flight = self.in_flight();
        Ok(!in_flight.contains(digest) && self.files.remove_unfinished(digest)?)
    }

    /// The path of a blob's file. Callers must only read it, and it may be removed at any time.
    pub fn path(&self, digest: &Digest) -> PathBuf {
        self.files.path(digest)
    }

    /// A temporary folder on the store's disk. If the process dies, the next opening removes it.
    ///
    /// # Errors
    /// An I/O error.
    pub fn scratch(&self) -> std::io::Result<tempfile::TempDir> {
        tempfile::TempDir::with_prefix_in(files::UNFINISHED, self.folder())
    }

    /// The store's root folder.
    pub fn folder(&self) -> &Path {
        self.files.folder()
    }

    /// Whether a blob is on disk. Does not verify it.
    pub fn contains(&self, digest: &Digest) -> bool {
        self.files.path(digest).is_file() || self.files.path_of_recipe(digest).is_file()
    }

    /// The digests of all blobs, ascending.
    ///
    /// # Errors
    /// `Storage` if the folder cannot be read.
    pub fn list(&self) -> Result<Vec<Digest>, BlobError> {
        Ok(self.files.list()?.into_keys().collect())
    }

    /// The bytes that all blobs take on disk, excluding file system overhead.
    ///
    /// # Errors
    /// `Storage` if the folder cannot be read.
    pub fn bytes_used(&self) -> Result<u64, BlobError> {
        Ok(self.files.list()?.into_values().sum::<u64>() + self.chunks.bytes_used())
    }

    /// The free bytes on the store's file system, or `u64::MAX` if unknown.
    pub fn free_space(&self) -> u64 {
        self.files.free_space()
    }

    /// The bytes that new blobs could take, after evicting from the neighbour.
    pub fn free_bytes(&self) -> u64 {
        self.free_space().saturating_add(self.neighbour.as_ref().map_or(0, |cache| cache.bytes()))
    }

    fn stamps(&self) -> MutexGuard<'_, Stamps> {
        self.stamps.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn incoming(&self) -> MutexGuard<'_, BTreeMap<Digest, Pins>> {
        self.incoming.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn in_flight(&self) -> MutexGuard<'_, BTreeSet<Digest>> {
        self.in_flight.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
#[path = "blobs_tests.rs"]
mod tests;
#[cfg(test)]
mod writer_tests;
