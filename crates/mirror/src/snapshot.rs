//! Reads one commit of a mirror: its records, and any of its blobs and files.

use crate::index::{self, Entry, Index, Name, OBJECTS, Piece};
use crate::lease::{Lease, Owner, State};
use crate::{Location, MirrorError, THREADS};
use std::collections::BTreeMap;
use std::io::Write;
use std::path::{Component, Path};
use std::sync::Arc;
use wallaby_blobs::BlobStore;
use wallaby_core::ids::Digest;
use wallaby_util::atomic_file::{Access, AtomicFile, Durability};
use wallaby_util::parallel;

/// How many large blobs are fetched at once. They share the threads.
const LARGE_AT_ONCE: usize = 2;

/// One commit. Unless the mirror is claimed, its writer may delete what a later commit no longer needs.
pub struct Snapshot {
    objects: Location,
    pub state: State,
    pub(crate) index: Index,
    /// The names in each page, by its digest.
    pages: BTreeMap<String, Vec<Name>>,
}

impl Snapshot {
    /// Reads the index of a commit.
    ///
    /// # Errors
    /// A page of it is missing or corrupt, or the store fails.
    pub fn read(location: &Location, state: State) -> Result<Self, MirrorError> {
        Self::read_after(location, state, None)
    }

    /// Reads only the pages that `earlier` lacks.
    pub(crate) fn read_after(
        location: &Location,
        state: State,
        earlier: Option<&Self>,
    ) -> Result<Self, MirrorError> {
        let objects = location.join(OBJECTS);
        let read = |page: &Piece| match earlier.and_then(|it| Some((it, it.pages.get(&page.0)?))) {
            Some((it, names)) => {
                Ok(names.iter().map(|name| (name.clone(), it.index[name].clone())).collect())
            }
            None => index::read_page(page, &objects),
        };
        let entries = parallel::try_map(&state.pages, THREADS, read)?;
        let names = entries.iter().map(|page| page.iter().map(|(name, _)| name.clone()).collect());
        let pages = state.pages.iter().map(|page| page.0.clone()).zip(names).collect();
        Ok(Self { objects, state, pages, index: entries.into_iter().flatten().collect() })
    }

    /// All records; none if nothing has been committed.
    ///
    /// # Errors
    /// They are missing or corrupt, or the store fails.
    pub fn records(&self) -> Result<Vec<Vec<u8>>, MirrorError> {
        let pieces = self.index.get(&Name::Records).map_or(&[][..], |it| &it.pieces);
        let records_of = |piece: &Piece| {
            let (bytes, mut records) = (piece.read(&self.objects)?, Vec::new());
            let mut rest = &bytes[..];
            while let Some((length, tail)) = rest.split_first_chunk() {
                let record;
                (record, rest) = tail
                    .split_at_checked(u32::from_le_bytes(*length) as usize)
                    .ok_or_else(|| piece.corrupt())?;
                records.push(record.to_vec());
            }
            Ok::<_, MirrorError>(records)
        };
        Ok(parallel::try_map(pieces, THREADS, records_of)?.into_iter().flatten().collect())
    }

    /// The blobs with their sizes.
    pub fn blobs(&self) -> BTreeMap<Digest, u64> {
        index::blobs(&self.index)
    }

    /// Copies all blobs into a store. Returns those that are missing or corrupt.
    ///
    /// # Errors
    /// The store or the disk fails.
    pub fn restore_blobs(&self, blobs: &Arc<BlobStore>) -> Result<Vec<String>, MirrorError> {
        let all = self.index.iter().filter_map(|(name, entry)| match name {
            Name::Blob(name) => Some((name, entry)),
            _ => None,
        });
        let (large, small): (Vec<_>, Vec<_>) = all.partition(|(_, entry)| entry.pieces.len() > 1);
        let restore = |(name, entry): &(&String, &Entry)| {
            let digest =
                Digest::from_hex(name).ok_or_else(|| MirrorError::Corrupt(name.to_string()));
            let restored =
                digest.and_then(|it| self.copy_blob(it, entry, blobs, THREADS / LARGE_AT_ONCE));
            self.lost_if_corrupt(entry, restored)
                .map(|is_lost| is_lost.then(|| format!("blob {name}")))
        };
        let mut lost = parallel::try_map(&small, THREADS, restore)?;
        lost.extend(parallel::try_map(&large, LARGE_AT_ONCE, restore)?);
        Ok(lost.into_iter().flatten().collect())
    }

    /// Copies into `folder` the files that are wanted, given name and length. Returns those that are missing or corrupt.
    ///
    /// # Errors
    /// The store or the disk fails.
    pub fn restore_files(
        &self,
        folder: &Path,
        is_wanted: impl Fn(&str, u64) -> bool,
    ) -> Result<Vec<String>, MirrorError> {
        let files = self.index.iter().filter_map(|(name, entry)| match name {
            Name::File(path) if is_wanted(path, entry.length()) => Some((path, entry)),
            _ => None,
        });
        let lost = parallel::try_map(&files.collect::<Vec<_>>(), THREADS, |(path, entry)| {
            let is_lost = self.lost_if_corrupt(entry, self.copy_file(path, entry, folder))?;
            Ok::<_, MirrorError>(is_lost.then(|| (*path).clone()))
        })?;
        Ok(lost.into_iter().flatten().collect())
    }

    /// Returns whether an entry was missing or corrupt. Deletes its corrupt objects, which the writer would
    /// take for a copy.
    pub(crate) fn lost_if_corrupt(
        &self,
        entry: &Entry,
        restored: Result<(), MirrorError>,
    ) -> Result<bool, MirrorError> {
        let Err(MirrorError::Corrupt(_)) = restored else { return restored.map(|()| false) };
        parallel::try_for_each(&entry.pieces, THREADS, |piece| {
            let found =
                piece.digest().is_ok().then(|| self.objects.get(&piece.key())).transpose()?;
            let is_corrupt =
                found.flatten().is_some_and(|it| Digest::of(&it).to_string() != piece.0);
            if is_corrupt { self.objects.delete(&piece.key()) } else { Ok(()) }
        })?;
        Ok(true)
    }

    pub(crate) fn copy_blob(
        &self,
        digest: Digest,
        entry: &Entry,
        blobs: &Arc<BlobStore>,
        threads: usize,
    ) -> Result<(), MirrorError> {
        if blobs.is_intact(&digest)? {
            return Ok(());
        }
        if entry.is_chunked {
            let chunks = entry.pieces.iter().map(|it| Ok((it.digest()?, it)));
            let chunks = chunks.collect::<Result<Vec<_>, MirrorError>>()?;
            let pieces: BTreeMap<_, _> = chunks.iter().copied().collect();
            let lengths = chunks.iter().map(|(chunk, it)| (*chunk, it.1));
            return blobs
                .put_chunks(digest, lengths, threads, |it| pieces[&it].read(&self.objects));
        }
        let mut blob = blobs.temporary_writer(digest)?;
        for batch in entry.pieces.chunks(THREADS / LARGE_AT_ONCE) {
            for bytes in parallel::try_map(batch, batch.len(), |it| it.read(&self.objects))? {
                blob.write(&bytes)?;
            }
        }
        Ok(blob.finish(true).map(drop)?)
    }

    fn copy_file(&self, name: &str, entry: &Entry, folder: &Path) -> Result<(), MirrorError> {
        if !Path::new(name).components().all(|part| matches!(part, Component::Normal(_))) {
            return Err(MirrorError::Corrupt(name.to_owned()));
        }
        let path = folder.join(name);
        std::fs::create_dir_all(path.parent().unwrap_or(folder))?;
        let temporary = folder.join(format!(".{}", crate::lease::random_id()));
        let mut file = AtomicFile::create(temporary, Access::Umask)?;
        for piece in &entry.pieces {
            file.write_all(&piece.read(&self.objects)?)?;
        }
        Ok(file.commit(&path, Durability::Unsynced).map(drop)?)
    }
}

/// A mirror that is claimed for a restore, so that no earlier writer changes it meanwhile.
pub struct Restore {
    lease: Lease,
    pub snapshot: Snapshot,
}

impl Restore {
    /// `accepts` says whether the history with a mark can be restored here.
    ///
    /// # Errors
    /// The mirror cannot be read, has a live writer, or is not accepted.
    pub fn claim(
        location: &Location,
        owner: Owner,
        accepts: &dyn Fn(&str) -> bool,
    ) -> Result<Self, MirrorError> {
        let (lease, state) = Lease::take(location, owner, accepts)?;
        let snapshot = Snapshot::read(location, state).inspect_err(|_| lease.release())?;
        Ok(Self { lease, snapshot })
    }

    /// Continues a cluster's history under the owner's id. Neither the restored cluster nor its `ancestors`
    /// write the mirror again.
    ///
    /// # Errors
    /// The store fails, or another writer has come in between.
    pub fn succeed(&self, ancestors: &[String]) -> Result<(), MirrorError> {
        self.lease.succeed(ancestors)
    }

    /// Lets another writer start at once.
    pub fn release(self) {
        self.lease.release();
    }
}
