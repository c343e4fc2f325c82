//! BLAKE3 hashes of files. A file is read again only if its size, inode or timestamps have changed.

use crate::source::download::cache_folder;
use std::collections::BTreeMap;
use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, SystemTime};

/// Hashes of files from this size on outlive the process, in the user's cache folder.
const PERSISTED_BYTES_MIN: u64 = 16 << 20;

static CACHE: Mutex<BTreeMap<String, [u8; 32]>> = Mutex::new(BTreeMap::new());

fn cache_file(key: &str) -> PathBuf {
    cache_folder().join("shard-hashes").join(blake3::hash(key.as_bytes()).to_hex().as_str())
}

pub(super) fn cache_get(key: &str) -> Option<[u8; 32]> {
    let cached = CACHE.lock().unwrap_or_else(PoisonError::into_inner).get(key).copied();
    cached.or_else(|| fs::read(cache_file(key)).ok()?.try_into().ok())
}

pub(super) fn cache_put(key: &str, digest: [u8; 32], persists: bool) {
    CACHE.lock().unwrap_or_else(PoisonError::into_inner).insert(key.to_owned(), digest);
    let path = cache_file(key);
    if let Some(folder) = path.parent()
        && persists
    {
        // Without a writable cache, the next process reads the file again.
        let _ = fs::create_dir_all(folder).and_then(|()| fs::write(&path, digest));
    }
}

fn cache_key(path: &Path, file: &Metadata, is_managed: bool) -> String {
    let changed = (!is_managed).then(|| (file.ctime(), file.ctime_nsec()));
    format!("{:?}", (path, file.ino(), file.len(), file.mtime(), file.mtime_nsec(), changed))
}

pub(super) fn cached_hash(path: &Path) -> Option<[u8; 32]> {
    cache_get(&cache_key(path, &path.metadata().ok()?, false))
}

/// A write within the same tick of the file system's clock would leave the timestamps as they are.
fn await_next_tick(file: &Metadata) {
    let tick = Duration::from_millis(if file.ctime_nsec() == 0 { 2000 } else { 20 });
    let changed = Duration::new(file.ctime().max(0) as u64, file.ctime_nsec() as u32);
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    std::thread::sleep(tick.saturating_sub(now.abs_diff(changed)));
}

/// The hash of a file. With `is_managed`, Wallaby may have linked to it or changed its permissions, which
/// does not count as a change.
///
/// # Errors
/// It cannot be read, or is being written.
pub fn hash(path: &Path, is_managed: bool) -> io::Result<[u8; 32]> {
    let metadata = path.metadata()?;
    if !metadata.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    let before = cache_key(path, &metadata, is_managed);
    if let Some(digest) = cache_get(&before) {
        return Ok(digest);
    }
    await_next_tick(&metadata);
    let digest = *blake3::Hasher::new().update_reader(File::open(path)?)?.finalize().as_bytes();
    if cache_key(path, &path.metadata()?, is_managed) != before {
        return Err(io::Error::other("it changed while it was read"));
    }
    cache_put(&before, digest, !is_managed && metadata.len() >= PERSISTED_BYTES_MIN);
    Ok(digest)
}
