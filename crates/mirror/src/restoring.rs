//! Reads a mirror back. It has been claimed, so no earlier writer deletes anything meanwhile.

use crate::index::{Entry, Name};
use crate::{Mirror, MirrorError, THREADS};
use std::fs::{self, File};
use std::io::Write;
use std::path::{Component, Path};
use std::sync::{Arc, Mutex, PoisonError};
use wallaby_blobs::BlobStore;
use wallaby_core::ids::Digest;
use wallaby_util::parallel;

/// How many chunked blobs are fetched at once. They share the threads.
const CHUNKED_AT_ONCE: usize = 2;

impl Mirror {
    /// All records; none if nothing has been committed.
    ///
    /// # Errors
    /// They or the index are missing or corrupt, or the store fails.
    pub fn read_records(&mut self) -> Result<Vec<Vec<u8>>, MirrorError> {
        self.lost_page.take().map_or(Ok(()), Err)?;
        if self.lost.contains(&Name::Records) {
            return Err(MirrorError::Corrupt("a piece of the journal".to_owned()));
        }
        let mut records = Vec::new();
        for piece in self.index.get(&Name::Records).into_iter().flat_map(|it| &it.pieces) {
            let bytes = piece.read(&self.objects)?;
            let mut rest = &bytes[..];
            while let Some((length, tail)) = rest.split_first_chunk() {
                let record;
                (record, rest) = tail
                    .split_at_checked(u32::from_le_bytes(*length) as usize)
                    .ok_or_else(|| piece.corrupt())?;
                records.push(record.to_vec());
            }
        }
        Ok(records)
    }

    /// Copies the blobs into a store and the files into `folder`. Returns those that are missing or corrupt.
    ///
    /// # Errors
    /// The store or the disk fails.
    pub fn restore(
        &self,
        blobs: &Arc<BlobStore>,
        folder: &Path,
    ) -> Result<Vec<String>, MirrorError> {
        let lost = Mutex::new(self.lost.clone());
        let restore = |(name, entry): &(&Name, &Entry)| {
            let restored = match name {
                Name::Records => Ok(()),
                Name::Blob(digest) => self.restore_blob(digest, entry, blobs),
                Name::File(path) => self.restore_file(path, entry, folder),
            };
            let Err(MirrorError::Corrupt(_)) = restored else { return restored };
            lost.lock().unwrap_or_else(PoisonError::into_inner).push((*name).clone());
            // The next writer would take a corrupt object for a copy.
            let is_corrupt = |piece: &&crate::index::Piece| {
                piece.digest().is_ok()
                    && matches!(piece.read(&self.objects), Err(MirrorError::Corrupt(_)))
            };
            Ok(entry
                .pieces
                .iter()
                .filter(is_corrupt)
                .try_for_each(|piece| self.objects.delete(&piece.key()))?)
        };
        let (chunked, whole): (Vec<_>, Vec<_>) = self.index.iter().partition(|it| it.1.is_chunked);
        parallel::try_for_each(&whole, THREADS, restore)?;
        parallel::try_for_each(&chunked, CHUNKED_AT_ONCE, restore)?;
        let describe = |name| match name {
            Name::Records => "the journal".to_owned(),
            Name::Blob(digest) => format!("blob {digest}"),
            Name::File(path) => path,
        };
        Ok(lost
            .into_inner()
            .unwrap_or_else(PoisonError::into_inner)
            .into_iter()
            .map(describe)
            .collect())
    }

    fn restore_blob(
        &self,
        name: &str,
        entry: &Entry,
        blobs: &Arc<BlobStore>,
    ) -> Result<(), MirrorError> {
        let digest = Digest::from_hex(name).ok_or_else(|| MirrorError::Corrupt(name.to_owned()))?;
        if blobs.is_intact(&digest)? {
            return Ok(());
        }
        if entry.is_chunked {
            let chunks = entry
                .pieces
                .iter()
                .map(|it| Ok((it.digest()?, it)))
                .collect::<Result<Vec<_>, MirrorError>>()?;
            let pieces: std::collections::BTreeMap<_, _> = chunks.iter().copied().collect();
            return blobs.put_chunks(
                digest,
                chunks.iter().map(|(chunk, it)| (*chunk, it.1)),
                THREADS / CHUNKED_AT_ONCE,
                |chunk| pieces[&chunk].read(&self.objects),
            );
        }
        let mut blob = blobs.temporary_writer(digest)?;
        for piece in &entry.pieces {
            blob.write(&piece.read(&self.objects)?)?;
        }
        Ok(blob.finish(true).map(drop)?)
    }

    fn restore_file(&self, name: &str, entry: &Entry, folder: &Path) -> Result<(), MirrorError> {
        if !Path::new(name).components().all(|part| matches!(part, Component::Normal(_))) {
            return Err(MirrorError::Corrupt(name.to_owned()));
        }
        let path = folder.join(name);
        fs::create_dir_all(path.parent().unwrap_or(folder))?;
        let mut file = File::create(path)?;
        entry.pieces.iter().try_for_each(|piece| Ok(file.write_all(&piece.read(&self.objects)?)?))
    }
}
