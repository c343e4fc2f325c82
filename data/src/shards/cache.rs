//! A folder of S3 objects that are downloaded ahead of their use, and evicted when the disk is full.
//!
//! Processes may share the folder. A file that is in use has a second link, and none of them evicts it.

mod contents;
mod object;

pub use object::{Object, identity};

use super::{hash, is_allowed};
use crate::source::download::cache_folder;
use contents::{Contents, Entry, Key};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use std::{fmt, fs};

/// For each slot that reads.
const DOWNLOADS_PER_SLOT: usize = 4;
const DOWNLOADS_MAX: usize = 16;

/// What stays free beside any write, for the journal and the logs.
const SLACK_BYTES: u64 = 1 << 20;

/// How often a waiting reader is asked whether to go on.
const POLL: Duration = Duration::from_millis(200);

/// The cache of one node, or of one user.
pub struct ShardCache {
    /// Only objects under these prefixes are read; any, if `None`.
    roots: Option<Vec<String>>,
    state: Mutex<State>,
    changed: Condvar,
    studies: AtomicU64,
}

struct State {
    contents: Contents,
    /// By slot: its study, and what it reads next.
    expected: BTreeMap<u32, (u64, Vec<Arc<Object>>)>,
    /// What readers are waiting for.
    demanded: Vec<Arc<Object>>,
    /// With the size of each, and its partial file.
    downloading: BTreeMap<Key, (u64, PathBuf)>,
    /// Not downloaded again until a reader asks for it.
    failed: BTreeMap<Key, String>,
    /// The largest checkpoint of the studies that read.
    checkpoint_bytes: u64,
}

/// One study's use of a cache. Its downloads end with it.
pub struct CacheReader {
    cache: Arc<ShardCache>,
    study: u64,
}

/// A file that is not evicted until this is dropped.
pub struct Held {
    cache: Arc<ShardCache>,
    key: Key,
    bytes: u64,
    path: PathBuf,
    pin: PathBuf,
}

impl fmt::Debug for ShardCache {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("ShardCache").field("roots", &self.roots).finish_non_exhaustive()
    }
}

impl ShardCache {
    /// Touches no file until it is used.
    pub fn new(folder: PathBuf, roots: Option<Vec<String>>) -> Arc<Self> {
        let (expected, demanded, downloading, failed, checkpoint_bytes) = Default::default();
        let contents = Contents::new(folder);
        let state = Mutex::new(State {
            contents,
            expected,
            demanded,
            downloading,
            failed,
            checkpoint_bytes,
        });
        Arc::new(Self { roots, state, changed: Condvar::new(), studies: AtomicU64::new(1) })
    }

    /// The one in the user's cache folder.
    pub fn of_user() -> Arc<Self> {
        Self::new(cache_folder().join("shards"), None)
    }

    pub fn reader(self: &Arc<Self>) -> CacheReader {
        CacheReader { cache: Arc::clone(self), study: self.studies.fetch_add(1, Ordering::Relaxed) }
    }

    /// The bytes that it can hold at once.
    pub fn capacity(&self) -> u64 {
        self.lock().contents.capacity()
    }

    /// The bytes that it holds.
    pub fn bytes(&self) -> u64 {
        self.lock().contents.bytes()
    }

    /// Leaves twice as much of the disk free, because a write has failed. Returns whether it evicted a file.
    pub fn give_way(&self) -> bool {
        let mut state = self.lock();
        let (before, reserve) = (state.contents.bytes(), state.contents.reserve());
        if before > 0 {
            state.contents.kept_free = reserve.max(state.contents.free()).saturating_mul(2);
            state.free_up(0, 0);
        }
        state.contents.bytes() < before
    }

    /// Evicts until another writer's `bytes` fit, with `spares_save` also beside a checkpoint. That writer may
    /// use the reserve.
    pub fn free_up(&self, bytes: u64, spares_save: bool) {
        let mut state = self.lock();
        let save = if spares_save { state.checkpoint_bytes } else { 0 };
        if !state.contents.entries.is_empty() {
            state.evict_until(bytes.saturating_add(save).saturating_add(SLACK_BYTES), 0);
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        state.contents.load();
        state
    }

    /// Starts the most urgent downloads for which there is space.
    fn start_downloads(self: &Arc<Self>, state: &mut State) {
        let limit = (DOWNLOADS_PER_SLOT * state.expected.len().max(1)).min(DOWNLOADS_MAX);
        while let Some((urgency, object)) = state.next_missing() {
            let (key, is_demanded) = (object.identity, urgency == 0);
            if state.downloading.len() >= if is_demanded { 2 * limit } else { limit } {
                return;
            }
            let has_space = state.free_up(object.bytes, urgency);
            if !has_space && (!is_demanded || state.free_space() < object.bytes) {
                if !is_demanded || !state.downloading.is_empty() {
                    return;
                }
                state.failed.insert(key, state.contents.explain_lack(object.bytes));
                self.changed.notify_all();
            } else if let Err(error) = self.start(state, object) {
                state.failed.insert(key, error.to_string());
                self.changed.notify_all();
            }
        }
    }

    fn start(self: &Arc<Self>, state: &mut State, object: Arc<Object>) -> io::Result<()> {
        let partial = state.contents.private_path()?;
        let (cache, entry) = (Arc::clone(self), (object.bytes, partial.clone()));
        let key = object.identity;
        std::thread::Builder::new().name("shard download".to_owned()).spawn(move || {
            let result = object.download(&partial);
            let mut state = cache.lock();
            state.downloading.remove(&key);
            let result = result.and_then(|hash| state.contents.add(&object, hash, &partial));
            if let Err(error) = result {
                let _ = fs::remove_file(&partial);
                // Something else has taken the space meanwhile.
                let is_full = error.kind() == ErrorKind::StorageFull;
                if !(is_full && state.free_space() < object.bytes) {
                    state.failed.insert(key, error.to_string());
                }
            }
            cache.start_downloads(&mut state);
            cache.changed.notify_all();
        })?;
        state.downloading.insert(key, entry);
        Ok(())
    }

    fn allows(&self, object: &Object) -> bool {
        self.roots.as_ref().is_none_or(|roots| is_allowed(&object.address, roots))
    }
}

impl State {
    /// What will be read, each with how soon: 0 if a reader waits for it.
    fn wanted(&self) -> impl Iterator<Item = (usize, &Arc<Object>)> {
        let expected = self.expected.values().flat_map(|(_, objects)| (1..).zip(objects));
        self.demanded.iter().map(|object| (0, object)).chain(expected)
    }

    fn next_missing(&self) -> Option<(usize, Arc<Object>)> {
        let is_missing = |key: &Key| {
            !(self.contents.entries.contains_key(key)
                || self.downloading.contains_key(key)
                || self.failed.contains_key(key))
        };
        let missing = self.wanted().filter(|(_, object)| is_missing(&object.identity));
        missing.min_by_key(|(urgency, _)| *urgency).map(|(urgency, it)| (urgency, Arc::clone(it)))
    }

    /// The free bytes that no download has claimed.
    fn free_space(&self) -> u64 {
        let left = |(bytes, partial): &(u64, PathBuf)| {
            bytes.saturating_sub(partial.metadata().map_or(0, |it| it.len()))
        };
        self.contents.free().saturating_sub(self.downloading.values().map(left).sum())
    }

    /// Evicts files until `bytes` fit beside the reserve; returns whether they do.
    fn free_up(&mut self, bytes: u64, urgency: usize) -> bool {
        self.evict_until(bytes.saturating_add(self.contents.reserve()), urgency)
    }

    /// Evicts files until `needed` bytes are free; returns whether they are.
    ///
    /// Trials read a node's shards in cycles, so the one that was read last is needed latest. It goes
    /// first, after the files of other studies. A file that is expected goes only for one that is needed
    /// at once.
    fn evict_until(&mut self, needed: u64, urgency: usize) -> bool {
        if self.free_space() >= needed {
            return true;
        }
        let mut soonest: BTreeMap<Key, usize> = BTreeMap::new();
        for (soon, object) in self.wanted() {
            soonest.entry(object.identity).and_modify(|it| *it = soon.min(*it)).or_insert(soon);
        }
        let studies: BTreeSet<u64> = self.expected.values().map(|(study, _)| *study).collect();
        let rank = |(key, entry): (&Key, &Entry)| match soonest.get(key) {
            None if !studies.contains(&entry.study) => Some(((0, entry.used), *key)),
            None => Some(((1, u64::MAX - entry.used), *key)),
            Some(soon) if urgency <= DOWNLOADS_PER_SLOT && *soon > urgency => {
                Some(((2, u64::MAX - *soon as u64), *key))
            }
            Some(_) => None,
        };
        let mut victims: Vec<_> = self.contents.entries.iter().filter_map(rank).collect();
        victims.sort_unstable();
        victims.into_iter().any(|(_, key)| self.contents.evict(&key) && self.free_space() >= needed)
    }
}

impl CacheReader {
    /// Downloads what a slot reads next, in this order and as far as it fits. Replaces the slot's last list.
    pub fn expect(&self, slot: u32, objects: impl Iterator<Item = Arc<Object>>) {
        let objects = objects.filter(|object| self.cache.allows(object)).collect();
        let mut state = self.cache.lock();
        state.expected.insert(slot, (self.study, objects));
        self.cache.start_downloads(&mut state);
    }

    /// Frees the space for each slot's save and for the store's copy of one, and downloads nothing into it
    /// from now on.
    pub fn expect_save(&self, checkpoint_bytes: u64) {
        let mut state = self.cache.lock();
        state.checkpoint_bytes = state.checkpoint_bytes.max(checkpoint_bytes);
        let copies = state.expected.len().max(1) as u64 + 1;
        let bytes = checkpoint_bytes.saturating_mul(copies).saturating_add(SLACK_BYTES);
        state.contents.kept_free = state.contents.kept_free.max(bytes);
        state.free_up(0, 0);
    }

    /// See [`ShardCache::give_way`].
    pub fn give_way(&self) -> bool {
        self.cache.give_way()
    }

    /// Waits for the files of `objects` as long as `goes_on`; `None` if that ends the wait.
    ///
    /// # Errors
    /// An object has changed, cannot be read, or does not fit.
    pub fn hold(
        &self,
        objects: &[Arc<Object>],
        goes_on: &dyn Fn() -> bool,
    ) -> Result<Option<Vec<Held>>, String> {
        if let Some(object) = objects.iter().find(|object| !self.cache.allows(object)) {
            return Err(format!("{} is not under node.data_roots", object.address));
        }
        let mut state = self.cache.lock();
        state.failed.retain(|key, _| objects.iter().all(|object| object.identity != *key));
        state.demanded.extend_from_slice(objects);
        drop(state);
        let held = objects.iter().map(|object| {
            self.hold_one(object, goes_on).map_err(|why| format!("{}: {why}", object.address))
        });
        let held = held.collect();
        let mut state = self.cache.lock();
        for object in objects {
            let at = state.demanded.iter().position(|it| it.identity == object.identity);
            at.map(|at| state.demanded.remove(at));
        }
        held
    }

    fn hold_one(
        &self,
        object: &Object,
        goes_on: &dyn Fn() -> bool,
    ) -> Result<Option<Held>, String> {
        let (cache, key) = (&self.cache, object.identity);
        let mut state = cache.lock();
        loop {
            if let Some((path, pin, unverified)) = state.contents.pin(&key, self.study) {
                drop(state);
                let held = Held { cache: Arc::clone(cache), key, bytes: object.bytes, path, pin };
                let has_hash = |expected| hash(&held.path, true).is_ok_and(|it| it == expected);
                let is_intact = held.is_unchanged() && unverified.is_none_or(has_hash);
                cache.lock().contents.note_check(&key, is_intact);
                if is_intact {
                    return Ok(Some(held));
                }
                drop(held);
                state = cache.lock();
            }
            cache.start_downloads(&mut state);
            if let Some(why) = state.failed.get(&key) {
                return Err(why.clone());
            }
            if !goes_on() {
                return Ok(None);
            }
            if !state.contents.entries.contains_key(&key) {
                state = cache
                    .changed
                    .wait_timeout(state, POLL)
                    .unwrap_or_else(PoisonError::into_inner)
                    .0;
            }
        }
    }
}

impl Drop for CacheReader {
    fn drop(&mut self) {
        let mut state = self.cache.state.lock().unwrap_or_else(PoisonError::into_inner);
        state.expected.retain(|_, (study, _)| *study != self.study);
        if state.expected.is_empty() {
            (state.contents.kept_free, state.checkpoint_bytes) = (0, 0);
        }
    }
}

impl Held {
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Whether nothing has written to the file since its download.
    pub fn is_unchanged(&self) -> bool {
        object::is_as_downloaded(&self.path, self.bytes)
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.pin);
        self.cache.lock().contents.unpin(&self.key);
    }
}
