//! Writes a backup of a running cluster. Holds only one chunk of records and the studies' state in
//! memory; blobs are staged on disk.

use super::{BLOBS, BackupHeader, BackupTrailer, FORMAT, HEADER, RECORDS, TRAILER, replay_cluster};
use crate::cluster::Client;
use crate::error::Error;
use crate::system::scratch::ScratchDir;
use serde::Serialize;
use std::collections::BTreeSet;
use std::io::{self, BufWriter, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tar::{Builder, Header};
use wallaby_actors::clock::Clock;
use wallaby_actors::mirror::{CANDIDATES_MAX, Wanted};
use wallaby_actors::restore::Replay;
use wallaby_blobs::BlobStore;
use wallaby_core::ids::Digest;
use wallaby_util::atomic_file::{Access, AtomicFile, Durability, sync_parent, temporary_path};

/// The target size of a record chunk.
const CHUNK_BYTES: usize = 1 << 20;

/// A summary of a written backup.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Written {
    pub(crate) studies: usize,
    pub(crate) blobs: u64,
    /// The number of blobs that no node could supply.
    pub(crate) missing: u64,
    /// The size of the file.
    pub(crate) bytes: u64,
}

/// Writes a backup to a new file. Includes the checkpoints of unfinished trials only if
/// `checkpoints` is set.
///
/// # Errors
/// The cluster does not respond, or the disk is full. No file is left behind.
pub(crate) async fn back_up(
    client: &Client,
    path: &Path,
    checkpoints: bool,
) -> Result<Written, Error> {
    client.nodes().await?;
    let mut file = BackupFile::create(path)?;
    let at = Clock::start().now().0;
    let wallaby = env!("CARGO_PKG_VERSION").to_owned();
    file.add_json(HEADER, &BackupHeader { format: FORMAT, wallaby, at, checkpoints })?;

    let mut chunks = RecordChunks::default();
    let replay = replay_cluster(client, |bytes| chunks.add(bytes, &mut file)).await?;
    chunks.finish(&mut file)?;

    let scratch = ScratchDir::new(
        path.parent().filter(|parent| *parent != Path::new("")).unwrap_or(".".as_ref()),
    )?;
    let store = Arc::new(BlobStore::open(&scratch.join("blobs"))?);
    let (mut stored, mut lacking) = (BTreeSet::new(), BTreeSet::new());
    for (candidates, is_required) in blobs_to_back_up(&replay, checkpoints) {
        let mut is_found = false;
        for digest in candidates.iter().take(CANDIDATES_MAX) {
            if !stored.contains(digest) && client.download_to_store(*digest, &store).await? {
                let (blob, length) = store.open_read(digest)?;
                file.add(&format!("{BLOBS}{digest}"), length, blob)?;
                store.remove(digest)?;
                stored.insert(*digest);
            }
            is_found = stored.contains(digest);
            if is_found {
                break;
            }
        }
        lacking.extend(candidates.first().copied().filter(|_| is_required && !is_found));
    }
    let (blobs, missing) = (stored.len() as u64, lacking.len() as u64);
    let digest = chunks.digest.finalize().to_hex().to_string();
    file.add_json(TRAILER, &BackupTrailer { records: replay.records, digest, blobs, missing })?;
    let bytes = file.finish()?;
    Ok(Written { studies: replay.catalog.studies().count(), blobs, missing, bytes })
}

/// Lists of which the first available blob is taken, and whether it counts as missing if there is none.
fn blobs_to_back_up(replay: &Replay, checkpoints: bool) -> Vec<(Vec<Digest>, bool)> {
    let Wanted { data, best, excluded, lasting, newest, epoch_ends } = Wanted::of(&replay.catalog);
    let results = [best, excluded, data].into_iter().flatten().map(|blob| (vec![blob], true));
    let fallbacks = epoch_ends.into_iter().chain(lasting.into_iter().map(|blob| vec![blob]));
    // Training soon replaces the newest checkpoints, so they go first.
    let newest = newest.into_iter().map(|all| (all, true)).filter(|_| checkpoints);
    newest.chain(results).chain(fallbacks.map(|all| (all, false)).filter(|_| checkpoints)).collect()
}

/// Buffers records, and writes them to the archive in chunks.
#[derive(Default)]
struct RecordChunks {
    buffer: Vec<u8>,
    written: u64,
    digest: blake3::Hasher,
}

impl RecordChunks {
    fn add(&mut self, bytes: &[u8], file: &mut BackupFile) -> Result<(), Error> {
        self.buffer.extend_from_slice(bytes);
        if self.buffer.len() >= CHUNK_BYTES { self.finish(file) } else { Ok(()) }
    }

    fn finish(&mut self, file: &mut BackupFile) -> Result<(), Error> {
        let chunk = std::mem::take(&mut self.buffer);
        self.digest.update(&chunk);
        let name = format!("{RECORDS}{:08}", self.written);
        self.written += 1;
        file.add(&name, chunk.len() as u64, chunk.as_slice())
    }
}

/// The backup file. It has a temporary name until it is complete.
struct BackupFile {
    path: PathBuf,
    tar: Builder<BufWriter<AtomicFile>>,
}

impl BackupFile {
    fn create(path: &Path) -> Result<Self, Error> {
        if path.exists() {
            let path = path.display();
            return Err(Error::Usage(format!("{path} already exists, expected a new file")));
        }
        let file = AtomicFile::create(temporary_path(path), Access::Private)
            .map_err(|source| Error::file(path, source))?;
        Ok(Self { path: path.to_owned(), tar: Builder::new(BufWriter::new(file)) })
    }

    fn add(&mut self, name: &str, length: u64, content: impl Read) -> Result<(), Error> {
        let mut header = Header::new_gnu();
        header.set_size(length);
        header.set_mode(0o600);
        let added = self.tar.append_data(&mut header, name, content);
        added.map_err(|source| Error::file(&self.path, source))
    }

    fn add_json(&mut self, name: &str, content: &impl Serialize) -> Result<(), Error> {
        let text = serde_json::to_vec_pretty(content).expect("texts and numbers are JSON");
        self.add(name, text.len() as u64, text.as_slice())
    }

    /// Syncs and renames the file, and returns its length.
    fn finish(self) -> Result<u64, Error> {
        let finish = || -> io::Result<u64> {
            let file = self.tar.into_inner()?.into_inner()?;
            file.sync_all()?;
            Ok(file.commit(&self.path, Durability::Unsynced)?.metadata()?.len())
        };
        let length = finish().map_err(|source| Error::file(&self.path, source))?;
        // A write-only folder, and some network file systems, cannot be synced.
        if let Err(error) = sync_parent(&self.path) {
            crate::system::stderr::report(&format!(
                "warning: {} is complete, but may not survive a power loss: cannot sync its folder: {error}",
                self.path.display()
            ));
        }
        Ok(length)
    }
}
