//! Checkpoints of any size, in bounded memory. Large ones are cut at content-defined boundaries (Xia et
//! al., "FastCDC", USENIX ATC 2016), so a part that has not changed gives the same chunks even if it
//! has moved, and is stored and sent once. A blob's digest is that of its bytes, however it is stored.

use super::chunks::Pins;
use super::recipe::{CHUNK_BYTES_MAX, Chunk, Recipe};
use super::tree_hash::TreeHasher;
use super::{BlobError, BlobReader, BlobStore};
use fastcdc::v2020::StreamCDC;
use std::collections::{BTreeSet, VecDeque};
use std::io::{self, ErrorKind, Read, Write};
use std::path::Path;
use std::thread::ScopedJoinHandle;
use wallaby_core::ids::Digest;

/// Smaller checkpoints are one file.
pub(super) const CHUNKED_BYTES_MIN: u64 = 16 << 20;
const CHUNK_BYTES_MIN: usize = 1 << 20;
const CHUNK_BYTES_MEAN: usize = 2 << 20;

/// Chunks that are hashed, written and synced while the next one is cut.
const WRITES_MAX: usize = 4;

const READ_BYTES: usize = 256 << 10;

pub(super) fn unreadable(source: io::Error) -> BlobError {
    BlobError::Storage { path: "a new checkpoint".into(), source }
}

impl BlobStore {
    /// Stores the `bytes` bytes of a checkpoint. See [`BlobStore::put`] for `durable`.
    ///
    /// # Errors
    /// `Full`, or `Storage`, also if `source` fails.
    pub fn put_checkpoint(
        &self,
        source: impl Read,
        bytes: u64,
        durable: bool,
    ) -> Result<Digest, BlobError> {
        let mut source = source.take(bytes);
        if bytes < CHUNKED_BYTES_MIN {
            let mut buffer = Vec::with_capacity(bytes as usize);
            source.read_to_end(&mut buffer).map_err(unreadable)?;
            return self.put(buffer, durable);
        }
        let mut hasher = TreeHasher::default();
        let pins = self.store_chunks(source, &mut hasher, durable)?;
        let digest = hasher.finish();
        self.store_recipe(digest, &Recipe(pins.chunks.clone()), durable).map(|()| digest)
    }

    pub(super) fn store_chunks(
        &self,
        source: impl Read,
        hasher: &mut TreeHasher,
        durable: bool,
    ) -> Result<Pins, BlobError> {
        let cuts = StreamCDC::new(source, CHUNK_BYTES_MIN, CHUNK_BYTES_MEAN, CHUNK_BYTES_MAX);
        let stored = std::thread::scope(|scope| {
            let finish = |write: ScopedJoinHandle<'_, _>| {
                write.join().expect("storing a chunk does not panic")
            };
            let mut writes = VecDeque::new();
            let mut stored: Vec<Pins> = Vec::new();
            for cut in cuts {
                let data = cut.map_err(|error| unreadable(error.into()))?.data;
                hasher.update(&data);
                if writes.len() == WRITES_MAX {
                    stored.extend(writes.pop_front().map(finish).transpose()?);
                }
                writes.push_back(scope.spawn(move || self.store_chunk(&data, durable)));
            }
            stored
                .into_iter()
                .map(Ok)
                .chain(writes.into_iter().map(finish))
                .collect::<Result<Vec<_>, BlobError>>()
        })?;
        Ok(Pins::merged(&self.chunks, stored))
    }

    pub(super) fn store_chunk(&self, data: &[u8], durable: bool) -> Result<Pins, BlobError> {
        let digest = Digest::of(data);
        let pin = Pins::new(&self.chunks, vec![Chunk { digest, bytes: data.len() as u64 }]);
        self.evict_for((WRITES_MAX * data.len()) as u64, true);
        match self.chunks.write(&digest, data) {
            Err(BlobError::Full { .. }) => {
                // Another write may have reclaimed the space already.
                self.reclaim_space()?;
                self.chunks.write(&digest, data)?;
            }
            written => written?,
        }
        if durable {
            self.chunks.sync(&digest)?;
        }
        Ok(pin)
    }

    /// Like [`BlobStore::put_checkpoint`], for a checkpoint in memory.
    pub fn put_checkpoint_bytes(&self, state: &[u8], durable: bool) -> Result<Digest, BlobError> {
        match state.len() as u64 {
            ..CHUNKED_BYTES_MIN => self.put(state, durable),
            bytes => self.put_checkpoint(state, bytes, durable),
        }
    }

    /// Opens a blob at the offset `from`. Also returns its total length.
    ///
    /// # Errors
    /// `Missing`, `Corrupt` if its recipe is corrupt, or `Storage`.
    pub fn reader(&self, digest: &Digest, from: u64) -> Result<(BlobReader, u64), BlobError> {
        self.noting_loss(digest, self.open_reader(digest, from))
    }

    pub(super) fn open_reader(
        &self,
        digest: &Digest,
        from: u64,
    ) -> Result<(BlobReader, u64), BlobError> {
        match self.files.open_read(digest) {
            Err(BlobError::Missing { .. }) => {}
            opened => {
                let (file, length) = opened?;
                let reader = BlobReader::of_file(file, from.min(length));
                return Ok((
                    reader.map_err(|error| BlobError::from_io(&self.path(digest), error))?,
                    length,
                ));
            }
        }
        // Hold the lock, so that the blob is not removed before its chunks are pinned.
        let _stamps = self.stamps();
        let recipe = self.recipe(digest)?;
        let length = recipe.bytes();
        Ok((BlobReader::of_chunks(Pins::new(&self.chunks, recipe.0), from), length))
    }

    /// Writes a blob to `target`, which is the file at `path`, and verifies it. Returns its length.
    ///
    /// # Errors
    /// `Missing` or `Corrupt`; `Full` or `Storage`, for the store or the target.
    pub fn copy_to(
        &self,
        digest: &Digest,
        target: &mut dyn Write,
        path: &Path,
    ) -> Result<u64, BlobError> {
        let (reader, bytes) = self.reader(digest, 0)?;
        // The target may be on this disk. Callers that write no file name the store itself.
        if path != self.folder() {
            self.evict_for(bytes, false);
        }
        self.noting_loss(digest, self.verify(digest, reader, target, path))
    }

    pub(super) fn verify(
        &self,
        digest: &Digest,
        mut reader: BlobReader,
        target: &mut dyn Write,
        path: &Path,
    ) -> Result<u64, BlobError> {
        let mut hasher = blake3::Hasher::new();
        let mut buffer = vec![0; READ_BYTES];
        loop {
            let length = match reader.read(&mut buffer) {
                Ok(0) => break,
                Err(error)
                    if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::UnexpectedEof) =>
                {
                    break;
                }
                read => read.map_err(|error| BlobError::from_io(&self.path(digest), error))?,
            };
            hasher.update(&buffer[..length]);
            target.write_all(&buffer[..length]).map_err(|error| BlobError::from_io(path, error))?;
        }
        match Digest(*hasher.finalize().as_bytes()) {
            found if found == *digest => Ok(hasher.count()),
            found => Err(BlobError::Corrupt { path: self.path(digest), expected: *digest, found }),
        }
    }

    /// `Missing` unless the blob is stored as chunks.
    pub(crate) fn recipe(&self, digest: &Digest) -> Result<Recipe, BlobError> {
        self.files.read_recipe(digest)
    }

    pub(super) fn store_recipe(
        &self,
        digest: Digest,
        recipe: &Recipe,
        durable: bool,
    ) -> Result<(), BlobError> {
        {
            let mut stamps = self.stamps();
            stamps.renew(digest);
            let before = self.recipe(&digest).unwrap_or_default();
            if before != *recipe {
                self.files.write_recipe(&digest, recipe)?;
                self.chunks.add_recipe(&recipe.0);
                self.chunks.release(&before.0);
            }
            // Remove any single-file copy: it would be read first, and may be corrupt.
            self.files.remove(&digest)?;
            stamps.hold(digest);
        }
        if durable { self.make_durable(&digest) } else { Ok(()) }
    }

    /// The digest and length of each chunk of a blob; empty if it is a single file.
    pub fn chunks_of(&self, digest: &Digest) -> Vec<(Digest, u64)> {
        self.recipe(digest)
            .unwrap_or_default()
            .0
            .iter()
            .map(|chunk| (chunk.digest, chunk.bytes))
            .collect()
    }

    /// Stores a blob durably from the chunks that [`BlobStore::chunks_of`] has listed elsewhere. `fetch`
    /// is called for those that are not here, on this many threads.
    ///
    /// # Errors
    /// That of `fetch`, `Mismatch`, `Full` or `Storage`.
    pub fn put_chunks<E: From<BlobError> + Send>(
        &self,
        digest: Digest,
        chunks: impl Iterator<Item = (Digest, u64)>,
        threads: usize,
        fetch: impl Fn(Digest) -> Result<Vec<u8>, E> + Sync,
    ) -> Result<(), E> {
        let recipe = Recipe(chunks.map(|(digest, bytes)| Chunk { digest, bytes }).collect());
        let missing = self.begin_chunks(digest, &recipe);
        wallaby_util::parallel::try_for_each(&missing, threads, |(_, chunk)| -> Result<(), E> {
            // Another blob may have brought it meanwhile.
            if !self.chunks.contains(chunk) {
                self.put_chunk(chunk.digest, &fetch(chunk.digest)?)?;
            }
            Ok(())
        })?;
        Ok(self.finish_chunks(digest, &recipe, true).map(drop)?)
    }

    /// Starts or resumes receiving a chunked blob. Returns the missing chunks with their offsets.
    pub(crate) fn begin_chunks(&self, digest: Digest, recipe: &Recipe) -> Vec<(u64, Chunk)> {
        let pins = Pins::new(&self.chunks, recipe.0.clone());
        self.incoming().insert(digest, pins);
        let mut seen = BTreeSet::new();
        let is_new =
            |(_, chunk): &(u64, Chunk)| seen.insert(chunk.digest) && !self.chunks.contains(chunk);
        recipe.with_offsets().filter(is_new).collect()
    }

    /// Verifies and stores one received chunk.
    pub(crate) fn put_chunk(&self, expected: Digest, data: &[u8]) -> Result<(), BlobError> {
        match Digest::of(data) {
            found if found == expected => self.chunks.write(&expected, data),
            found => Err(BlobError::Mismatch { expected, found, bytes: data.len() as u64 }),
        }
    }

    /// Verifies a received chunked blob and commits it. Returns `Corrupt` if existing chunks were
    /// corrupt, and removes them; returns `Mismatch` if the recipe is wrong.
    pub(crate) fn finish_chunks(
        &self,
        digest: Digest,
        recipe: &Recipe,
        durable: bool,
    ) -> Result<u64, BlobError> {
        let reader = BlobReader::of_chunks(Pins::new(&self.chunks, recipe.0.clone()), 0);
        let verified = self.verify(&digest, reader, &mut io::sink(), self.folder());
        if let Err(BlobError::Corrupt { found, path, expected }) = verified {
            let is_corrupt = |chunk: &&Chunk| {
                let data = std::fs::read(self.chunks.path(&chunk.digest));
                !data.is_ok_and(|data| Digest::of(&data) == chunk.digest)
            };
            let corrupt = recipe.0.iter().filter(is_corrupt);
            if corrupt.inspect(|chunk| self.chunks.discard(&chunk.digest)).count() > 0 {
                return Err(BlobError::Corrupt { found, path, expected });
            }
            self.incoming().remove(&digest);
            return Err(BlobError::Mismatch { expected, found, bytes: recipe.bytes() });
        }
        let kept =
            verified.and_then(|bytes| self.store_recipe(digest, recipe, durable).map(|()| bytes));
        self.incoming().remove(&digest);
        kept
    }
}

#[cfg(test)]
#[path = "streaming_tests.rs"]
mod tests;
