//! A streaming blob writer. Bytes go to a partial file and are hashed as they arrive; the file is
//! renamed only if the digest matches. It does not know where the bytes come from.

use super::BlobStore;
use super::error::BlobError;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use wallaby_core::ids::Digest;
use wallaby_util::atomic_file::{self, Durability};
use wallaby_util::private;

/// The buffer size for hashing an existing partial file.
const READ_BYTES: usize = 1 << 20;

/// A blob that is being written. If a writer from [`BlobStore::resumable_writer`] is dropped early, its bytes
/// are kept for resuming until the store is next opened. Those of one from
/// [`BlobStore::temporary_writer`] are removed. All calls do file I/O.
#[derive(Debug)]
pub struct BlobWriter {
    store: Arc<BlobStore>,
    digest: Digest,
    path: PathBuf,
    /// `None` after the write has finished or failed.
    file: Option<File>,
    hasher: Box<blake3::Hasher>,
    length: u64,
    /// Whether this is the digest's only resumable writer.
    exclusive: bool,
    /// Whether the partial file survives a drop.
    keep_on_drop: bool,
}

impl BlobWriter {
    /// Resumes this digest's partial file, or starts a new one.
    pub(super) fn resume(store: Arc<BlobStore>, digest: Digest) -> Result<Self, BlobError> {
        if !store.in_flight().insert(digest) {
            return Err(BlobError::Busy { digest });
        }
        let path = store.files.partial_path(&digest);
        // From here on, dropping the writer releases the digest.
        let mut unfinished = Self::new(store, digest, path, true);
        unfinished.open()?;
        Ok(unfinished)
    }

    /// Starts a new temporary file, independent of other writers of this digest.
    pub(super) fn temporary(store: Arc<BlobStore>, digest: Digest) -> Result<Self, BlobError> {
        let path = store.files.temporary_path(&digest);
        let mut unfinished = Self::new(store, digest, path, false);
        unfinished.open()?;
        Ok(unfinished)
    }

    fn new(store: Arc<BlobStore>, digest: Digest, path: PathBuf, exclusive: bool) -> Self {
        let hasher = Box::new(blake3::Hasher::new());
        let kept = exclusive;
        Self { store, digest, path, file: None, hasher, length: 0, exclusive, keep_on_drop: kept }
    }

    fn open(&mut self) -> Result<(), BlobError> {
        self.store.files.make_folder(&self.digest)?;
        let mut options = private::options();
        let opened =
            options.read(true).truncate(!self.exclusive).open(&self.path).and_then(|file| {
                let hashed = self.hash_existing(&file);
                self.file = Some(file);
                hashed
            });
        opened.map_err(|error| self.abort(error))
    }

    /// Hashes the file's existing contents, leaving the cursor at its end.
    fn hash_existing(&mut self, file: &File) -> io::Result<()> {
        let mut buffer = Vec::new();
        loop {
            buffer.clear();
            file.take(READ_BYTES as u64).read_to_end(&mut buffer)?;
            if buffer.is_empty() {
                return Ok(());
            }
            self.absorb(&buffer);
        }
    }

    fn absorb(&mut self, bytes: &[u8]) {
        self.hasher.update(bytes);
        self.length += bytes.len() as u64;
    }

    /// The expected digest.
    pub fn digest(&self) -> Digest {
        self.digest
    }

    /// The number of bytes written so far.
    pub fn length(&self) -> u64 {
        self.length
    }

    /// Appends bytes.
    ///
    /// # Errors
    /// `Full` or `Storage`; the partial file is then removed, and every further call fails.
    pub fn write(&mut self, bytes: &[u8]) -> Result<(), BlobError> {
        self.store.evict_for(bytes.len() as u64, true);
        let written = self.open_file().and_then(|mut file| file.write_all(bytes));
        written.map_err(|error| self.abort(error))?;
        self.absorb(bytes);
        Ok(())
    }

    /// Discards the bytes written so far and starts again.
    ///
    /// # Errors
    /// As [`BlobWriter::write`].
    pub fn restart(&mut self) -> Result<(), BlobError> {
        let emptied = self.open_file().and_then(|mut file| {
            file.set_len(0)?;
            file.seek(SeekFrom::Start(0)).map(drop)
        });
        emptied.map_err(|error| self.abort(error))?;
        self.hasher.reset();
        self.length = 0;
        Ok(())
    }

    /// Verifies the digest, commits the blob, and returns its length. With `durable` it is synced
    /// to disk before this returns.
    ///
    /// # Errors
    /// `Mismatch` if the bytes have another digest, `Full` or `Storage`; the partial file is
    /// removed.
    pub fn finish(mut self, durable: bool) -> Result<u64, BlobError> {
        let expected = self.digest;
        let bytes = self.length;
        let found = Digest(*self.hasher.finalize().as_bytes());
        if found != expected {
            self.discard();
            return Err(BlobError::Mismatch { expected, found, bytes });
        }
        let synced = match self.open_file() {
            Ok(file) if durable => file.sync_all(),
            opened => opened.map(drop),
        };
        // Stamp before renaming, so that an earlier removal command cannot delete the new blob.
        self.store.stamps().renew(expected);
        let path = self.store.files.path(&expected);
        let renamed =
            synced.and_then(|()| atomic_file::replace(&self.path, &path, Durability::Unsynced));
        renamed.map_err(|error| self.abort(error))?;
        self.file = None;
        self.store.note_stored(expected);
        if durable {
            self.store.files.sync_folders_of(&expected)?;
        }
        Ok(bytes)
    }

    /// Removes the partial file.
    pub fn discard(mut self) {
        self.keep_on_drop = false;
    }

    fn open_file(&self) -> io::Result<&File> {
        self.file.as_ref().ok_or_else(|| io::Error::other("the write was aborted after an error"))
    }

    /// Removes the partial file and classifies the error.
    fn abort(&mut self, error: io::Error) -> BlobError {
        if self.file.take().is_some() {
            remove(&self.path);
        }
        let error = BlobError::from_io(&self.store.files.path(&self.digest), error);
        if matches!(error, BlobError::Full { .. }) {
            // Free other partial blobs for the next attempt. Ignore failures: the original error
            // matters more.
            let _ = self.store.reclaim_space();
        }
        error
    }
}

impl Drop for BlobWriter {
    fn drop(&mut self) {
        let kept = self.keep_on_drop && self.length > 0;
        if self.file.take().is_some() && !kept {
            remove(&self.path);
        }
        if self.exclusive {
            self.store.in_flight().remove(&self.digest);
        }
    }
}

/// Removes a partial file. If that fails, it is removed when the store is next opened.
fn remove(path: &Path) {
    match fs::remove_file(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            tracing::warn!(
                path = %path.display(),
                %error,
                "cannot remove a partial blob from disk"
            );
        }
        _ => {}
    }
}
