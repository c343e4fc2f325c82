//! The reference-counted files in `chunks/`, which large checkpoints share. A chunk is kept while a
//! stored recipe, a reader or a writer refers to it. A node also caches chunks that several
//! checkpoints shared, such as a frozen backbone, in case the trial hops back.

use super::error::BlobError;
use super::files::{UNFINISHED, sync_folder};
use super::recipe::Chunk;
use std::collections::{BTreeMap, VecDeque};
use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use wallaby_core::ids::Digest;
use wallaby_util::atomic_file::{Access, AtomicFile, Durability};
use wallaby_util::private;

#[derive(Debug, Default)]
struct Usage {
    references: u32,
    is_durable: bool,
    /// How many stored checkpoints have contained it.
    recipes: u32,
}

/// Unreferenced chunks that are kept for reuse.
#[derive(Debug, Default)]
struct Cache {
    is_enabled: bool,
    /// Oldest first. Some may be referenced again.
    chunks: VecDeque<Chunk>,
    /// Twice the largest checkpoint so far.
    bytes_max: u64,
}

#[derive(Debug)]
pub(super) struct Chunks {
    folder: PathBuf,
    /// False if the store is read-only; then no file is removed.
    is_owner: bool,
    usage: Mutex<BTreeMap<Digest, Usage>>,
    /// Locked before `usage`.
    cache: Mutex<Cache>,
    writes: AtomicU64,
}

impl Chunks {
    pub(super) fn new(root: &Path, is_owner: bool) -> Arc<Self> {
        let (usage, cache, writes) = Default::default();
        Arc::new(Self { folder: root.join("chunks"), is_owner, usage, cache, writes })
    }

    fn usage(&self) -> MutexGuard<'_, BTreeMap<Digest, Usage>> {
        self.usage.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn path(&self, digest: &Digest) -> PathBuf {
        self.folder.join(digest.to_string())
    }

    pub(super) fn retain(&self, chunks: &[Chunk]) {
        let mut usage = self.usage();
        for chunk in chunks.iter() {
            usage.entry(chunk.digest).or_default().references += 1;
        }
    }

    pub(super) fn is_retained(&self, chunks: &[Chunk]) -> bool {
        let usage = self.usage();
        chunks.iter().all(|chunk| usage.contains_key(&chunk.digest))
    }

    fn cache(&self) -> MutexGuard<'_, Cache> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn enable_cache(&self) {
        self.cache().is_enabled = true;
    }

    /// Retains the chunks of a stored checkpoint.
    pub(super) fn add_recipe(&self, chunks: &[Chunk]) {
        self.retain(chunks);
        let mut cache = self.cache();
        let mut usage = self.usage();
        cache.bytes_max =
            cache.bytes_max.max(2 * chunks.iter().map(|chunk| chunk.bytes).sum::<u64>());
        for chunk in chunks.iter() {
            usage.entry(chunk.digest).or_default().recipes += 1;
        }
    }

    /// Removes or caches the chunks that nothing else refers to.
    pub(super) fn release(&self, chunks: &[Chunk]) {
        let mut cache = self.cache();
        cache.chunks.retain(|chunk| {
            self.usage().get(&chunk.digest).is_some_and(|usage| usage.references == 0)
        });
        for chunk in chunks {
            let mut usage = self.usage();
            let Some(entry) = usage.get_mut(&chunk.digest) else { continue };
            entry.references -= 1;
            if entry.references == 0 && entry.recipes > 1 && cache.is_enabled {
                cache.chunks.push_back(*chunk);
            } else if entry.references == 0 {
                usage.remove(&chunk.digest);
                self.discard(&chunk.digest);
            }
        }
        let bytes_max = cache.bytes_max;
        self.shrink(&mut cache, bytes_max);
    }

    /// Empties the cache. Returns whether it held any chunks.
    pub(super) fn clear_cache(&self) -> bool {
        let mut cache = self.cache();
        let had_chunks = !cache.chunks.is_empty();
        self.shrink(&mut cache, 0);
        had_chunks
    }

    pub(super) fn has_cached(&self) -> bool {
        !self.cache().chunks.is_empty()
    }

    fn shrink(&self, cache: &mut Cache, bytes_max: u64) {
        let mut bytes: u64 = cache.chunks.iter().map(|chunk| chunk.bytes).sum();
        while bytes > bytes_max
            && let Some(chunk) = cache.chunks.pop_front()
        {
            bytes -= chunk.bytes;
            let mut usage = self.usage();
            if usage.get(&chunk.digest).is_some_and(|entry| entry.references == 0) {
                usage.remove(&chunk.digest);
                self.discard(&chunk.digest);
            }
        }
    }

    pub(super) fn discard(&self, digest: &Digest) {
        if self.is_owner {
            // If this fails, the file is swept when the store is next opened.
            let _ = fs::remove_file(self.path(digest));
        }
    }

    fn files(&self) -> impl Iterator<Item = fs::DirEntry> {
        fs::read_dir(&self.folder).into_iter().flatten().flatten()
    }

    /// Removes the chunks that no recipe refers to, which a crash may leave.
    pub(super) fn sweep(&self) {
        if !self.is_owner {
            return;
        }
        for file in self.files() {
            let digest = file.file_name().to_str().and_then(Digest::from_hex);
            if digest.is_none_or(|digest| !self.usage().contains_key(&digest)) {
                let _ = fs::remove_file(file.path());
            }
        }
    }

    pub(super) fn bytes_used(&self) -> u64 {
        self.files().filter_map(|file| file.metadata().ok()).map(|metadata| metadata.len()).sum()
    }

    /// Whether the chunk's file exists with the right length. Does not verify its contents.
    pub(super) fn contains(&self, chunk: &Chunk) -> bool {
        fs::metadata(self.path(&chunk.digest)).is_ok_and(|metadata| metadata.len() == chunk.bytes)
    }

    /// Stores a chunk, unless an intact copy exists. The caller must have retained it.
    pub(super) fn write(&self, digest: &Digest, bytes: &[u8]) -> Result<(), BlobError> {
        let path = self.path(digest);
        if fs::read(&path).is_ok_and(|stored| stored == bytes) {
            return Ok(());
        }
        let temporary =
            self.folder.join(format!("{UNFINISHED}{}", self.writes.fetch_add(1, Relaxed)));
        let written = private::create_folder(&self.folder).and_then(|()| {
            let mut file = AtomicFile::create(temporary, Access::Private)?;
            file.write_all(bytes)?;
            file.commit(&path, Durability::Unsynced)
        });
        self.usage().entry(*digest).and_modify(|usage| usage.is_durable = false);
        written.map(drop).map_err(|error| BlobError::from_io(&path, error))
    }

    /// Syncs a chunk's file, but not its folder.
    pub(super) fn sync(&self, digest: &Digest) -> Result<(), BlobError> {
        if self.usage().get(digest).is_some_and(|usage| usage.is_durable) {
            return Ok(());
        }
        let path = self.path(digest);
        let synced = File::open(&path).and_then(|file| file.sync_all());
        synced.map_err(|error| BlobError::from_io(&path, error))?;
        self.usage().entry(*digest).and_modify(|usage| usage.is_durable = true);
        Ok(())
    }

    pub(super) fn make_durable(&self, chunks: &[Chunk]) -> Result<(), BlobError> {
        chunks.iter().try_for_each(|chunk| self.sync(&chunk.digest))?;
        self.folder.ancestors().take(2).try_for_each(sync_folder)
    }
}

/// Keeps chunks on disk until it is dropped.
#[derive(Debug)]
pub(super) struct Pins {
    pub(super) store: Arc<Chunks>,
    pub(super) chunks: Vec<Chunk>,
}

impl Pins {
    pub(super) fn new(store: &Arc<Chunks>, chunks: Vec<Chunk>) -> Self {
        store.retain(&chunks);
        Self { store: Arc::clone(store), chunks }
    }

    pub(super) fn merged(store: &Arc<Chunks>, all: Vec<Self>) -> Self {
        let chunks = all.into_iter().flat_map(|mut pins| std::mem::take(&mut pins.chunks));
        Self { store: Arc::clone(store), chunks: chunks.collect() }
    }
}

impl Drop for Pins {
    fn drop(&mut self) {
        if !self.chunks.is_empty() {
            self.store.release(&self.chunks);
        }
    }
}
