//! Stores a checkpoint that consists of files, at the cost of those that have changed. The store
//! remembers the chunks and block hashes of the file versions that it has seen last.

use super::chunks::Pins;
use super::recipe::{Chunk, Recipe};
use super::streaming::{CHUNKED_BYTES_MIN, unreadable};
use super::tree_hash::{BLOCK_BYTES, Blocks, TreeHasher};
use super::{BlobError, BlobStore};
use std::collections::VecDeque;
use std::io::{Read, Seek, SeekFrom};
use std::ops::Range;
use std::sync::{Arc, MutexGuard, PoisonError};
use wallaby_core::ids::Digest;

/// 256 GiB of files, which take about 40 MB to remember.
const REMEMBERED_BLOCKS_MAX: usize = 1 << 19;

#[derive(Debug)]
pub(super) struct KnownPart {
    version: Digest,
    /// Its position in the blob, on which `blocks` depend.
    offset: u64,
    chunks: Vec<Chunk>,
    blocks: Blocks,
}

/// Oldest first.
pub(super) type KnownParts = VecDeque<Arc<KnownPart>>;

impl BlobStore {
    /// Like [`BlobStore::put_checkpoint`]. `parts` divides `source` into lengths, each with a version
    /// if the caller can name one: equal versions must have equal bytes.
    ///
    /// # Errors
    /// `Full`, or `Storage`, also if `source` fails.
    pub fn put_parts(
        &self,
        mut source: impl Read + Seek,
        parts: &[(u64, Option<Digest>)],
        durable: bool,
    ) -> Result<Digest, BlobError> {
        let known: Vec<_> = parts.iter().map(|(_, version)| self.known_part((*version)?)).collect();
        let total = parts.iter().map(|(bytes, _)| bytes).sum();
        if total < CHUNKED_BYTES_MIN && known.iter().all(Option::is_none) {
            return self.put_checkpoint(source, total, durable);
        }
        let mut hasher = TreeHasher::default();
        let (mut stored, mut seen) = (Vec::new(), Vec::new());
        for (&(bytes, version), known) in parts.iter().zip(known) {
            let offset = hasher.position;
            source.seek(SeekFrom::Start(offset)).map_err(unreadable)?;
            let pins = match known {
                Some(known) => self.reuse(&known, &mut source, &mut hasher, durable)?,
                None => self.store_chunks(source.by_ref().take(bytes), &mut hasher, durable)?,
            };
            if let Some(version) = version.filter(|_| bytes > BLOCK_BYTES) {
                let (chunks, blocks) = (pins.chunks.clone(), hasher.blocks_since(offset));
                seen.push(Arc::new(KnownPart { version, offset, chunks, blocks }));
            }
            stored.push(pins);
        }
        let digest = hasher.finish();
        let pins = Pins::merged(&self.chunks, stored);
        self.store_recipe(digest, &Recipe(pins.chunks.clone()), durable)?;
        self.remember(seen);
        Ok(digest)
    }

    /// Whether [`BlobStore::put_parts`] can do without the bytes of this version.
    pub fn has_part(&self, version: Digest) -> bool {
        self.known_part(version)
            .is_some_and(|part| part.chunks.iter().all(|chunk| self.chunks.contains(chunk)))
    }

    /// Notes that the part with this version is `range` of a stored blob. It has no effect unless
    /// that range was stored as a part.
    pub fn name_part(&self, blob: &Digest, range: Range<u64>, version: Digest) {
        let recipe = self.recipe(blob).unwrap_or_default();
        let is_within =
            |(at, chunk): &(u64, Chunk)| *at >= range.start && at + chunk.bytes <= range.end;
        let part = Recipe(recipe.with_offsets().filter(is_within).map(|it| it.1).collect());
        if part.bytes() == range.end - range.start {
            let (offset, chunks, blocks) = (range.start, part.0, Blocks::new());
            self.remember(vec![Arc::new(KnownPart { version, offset, chunks, blocks })]);
        }
    }

    /// Reads a chunk only if the hash needs it, and `source` only if that chunk is lost.
    fn reuse(
        &self,
        part: &KnownPart,
        source: &mut (impl Read + Seek),
        hasher: &mut TreeHasher,
        durable: bool,
    ) -> Result<Pins, BlobError> {
        let pins = Pins::new(&self.chunks, part.chunks.clone());
        if part.offset == hasher.position {
            hasher.blocks.extend(&part.blocks);
        }
        for chunk in &part.chunks {
            if self.chunks.contains(chunk) && hasher.skip(chunk.bytes) {
                continue;
            }
            let mut data = std::fs::read(self.chunks.path(&chunk.digest)).unwrap_or_default();
            if Digest::of(&data) != chunk.digest {
                data.resize(chunk.bytes as usize, 0);
                source.seek(SeekFrom::Start(hasher.position)).map_err(unreadable)?;
                source.read_exact(&mut data).map_err(unreadable)?;
                let found = self.store_chunk(&data, durable)?.chunks[0].digest;
                if found != chunk.digest {
                    return Err(BlobError::Mismatch {
                        expected: chunk.digest,
                        found,
                        bytes: chunk.bytes,
                    });
                }
            }
            hasher.update(&data);
        }
        Ok(pins)
    }

    fn known_parts(&self) -> MutexGuard<'_, KnownParts> {
        self.parts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn known_part(&self, version: Digest) -> Option<Arc<KnownPart>> {
        self.known_parts().iter().rfind(|part| part.version == version).cloned()
    }

    fn remember(&self, seen: Vec<Arc<KnownPart>>) {
        let mut all = self.known_parts();
        all.retain(|old| {
            self.chunks.is_retained(&old.chunks)
                && seen.iter().all(|new| new.version != old.version)
        });
        all.extend(seen);
        let mut blocks: usize = all.iter().map(|part| part.blocks.len()).sum();
        while blocks > REMEMBERED_BLOCKS_MAX
            && let Some(oldest) = all.pop_front()
        {
            blocks -= oldest.blocks.len();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Cursor;

    #[test]
    fn a_known_part_is_read_only_where_its_chunk_is_lost_and_the_digest_is_that_of_the_bytes() {
        let folder = tempfile::tempdir().unwrap();
        let store = BlobStore::open(folder.path()).unwrap();
        let mut large = vec![0; 17 << 20];
        blake3::Hasher::new().finalize_xof().fill(&mut large);
        let version = Digest::of(b"version");
        let put = |head: usize, offered: &[u8], tail: usize| {
            let whole = |middle: &[u8]| [&vec![1; head], middle, &vec![2; tail]].concat();
            let parts = [(head as u64, None), (17 << 20, Some(version)), (tail as u64, None)];
            let digest = store.put_parts(Cursor::new(whole(offered)), &parts, false).unwrap();
            assert_eq!(digest, Digest::of(&whole(&large)), "{head} {tail}");
            assert!(store.get(&digest).unwrap() == whole(&large));
            digest
        };
        let first = put(9, &large, 3);
        store.known_parts().clear();
        for start in [8, 10, 9] {
            store.name_part(&first, start..start + (17 << 20), version);
            assert_eq!(store.has_part(version), start == 9);
        }
        for (head, tail) in [(9, 700_000), (0, 0), (0, 0), (0, 1), (600_000, 0), (600_000, 5)] {
            put(head, &vec![0; large.len()], tail);
        }
        assert!(store.has_part(version));
        store.chunks.discard(&store.known_part(version).unwrap().chunks[2].digest);
        assert!(!store.has_part(version));
        put(600_000, &large, 6);
    }
}
