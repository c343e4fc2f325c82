//! Verifies a blob while it is served. Only the receiver of a corrupt copy would notice otherwise,
//! and its holder would keep offering it.

use super::{BlobError, BlobReader, BlobStore};
use std::collections::VecDeque;
use std::io::{self, Read};
use std::ops::Range;
use std::sync::Arc;
use wallaby_core::ids::Digest;

/// Reads a range of a blob, and has the store [audit](BlobStore::audit) the copy if something is
/// wrong. It passes corrupt bytes on, since every receiver verifies them.
pub(crate) struct CheckedReader {
    reader: BlobReader,
    store: Arc<BlobStore>,
    digest: Digest,
    position: u64,
    /// The parts still to be read whose digest is known: the whole blob, or chunks.
    parts: VecDeque<(Range<u64>, Digest)>,
    hasher: blake3::Hasher,
}

impl CheckedReader {
    /// Opens a blob for reading at most `bytes_max` bytes at offset `from`. Also returns its total
    /// length.
    ///
    /// # Errors
    /// As [`BlobStore::reader`].
    pub(crate) fn open(
        store: Arc<BlobStore>,
        digest: Digest,
        from: u64,
        bytes_max: u64,
    ) -> Result<(Self, u64), BlobError> {
        let (reader, length) = store.reader(&digest, from)?;
        if length == 0 {
            // Nothing will be read, and a power loss often leaves an empty file.
            store.audit(&digest);
        }
        let mut parts = VecDeque::new();
        if from == 0 && bytes_max >= length {
            parts.push_back((0..length, digest));
        } else if let Ok(recipe) = store.recipe(&digest) {
            for (offset, chunk) in recipe.with_offsets().filter(|(offset, _)| *offset >= from) {
                parts.push_back((offset..offset + chunk.bytes, chunk.digest));
            }
        }
        let hasher = blake3::Hasher::new();
        Ok((Self { reader, store, digest, position: from, parts, hasher }, length))
    }

    /// Takes the next bytes. Returns false if they complete a part that has another digest.
    fn absorb(&mut self, bytes: &[u8]) -> bool {
        let start = self.position;
        self.position += bytes.len() as u64;
        while let Some((range, expected)) = self.parts.front() {
            let index = |offset: u64| (offset.clamp(start, self.position) - start) as usize;
            self.hasher.update(&bytes[index(range.start)..index(range.end)]);
            if range.end > self.position {
                break;
            }
            if *self.hasher.finalize().as_bytes() != expected.0 {
                return false;
            }
            self.hasher.reset();
            self.parts.pop_front();
        }
        true
    }
}

impl Read for CheckedReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let result = self.reader.read(buffer);
        if !result.as_ref().is_ok_and(|length| self.absorb(&buffer[..*length])) {
            self.parts.clear();
            self.store.audit(&self.digest);
        }
        result
    }
}
