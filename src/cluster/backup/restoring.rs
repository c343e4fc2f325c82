//! Restores a backup into the data folder of a new cluster's first node. Reads the file once,
//! sequentially, and commits only if all of it is valid.

use super::records::RecordSplitter;
use super::{BLOBS, BackupHeader, BackupTrailer, FORMAT, HEADER, RECORDS, TRAILER};
use crate::error::Error;
use std::fs::File;
use std::io::{BufReader, Read};
use std::path::Path;
use std::sync::Arc;
use tar::{Archive, Entry};
use wallaby_actors::cluster::node::forced_recovery::{ForcedRecovery, RecoveryTarget};
use wallaby_actors::restore::Replay;
use wallaby_blobs::BlobStore;
use wallaby_core::ids::{Digest, Timestamp};

/// The buffer size for streaming a blob.
const READ_BYTES: usize = 1 << 18;

/// The size limit for entries that are read into memory: header, trailer and record chunks.
const SMALL_BYTES_MAX: u64 = 128 << 20;

/// A summary of a restored backup.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Restored {
    pub(crate) studies: usize,
    pub(crate) blobs: u64,
    /// The number of blobs that the backup lacked.
    pub(crate) missing: u64,
    /// When the backup was started.
    pub(crate) at: Timestamp,
    /// Whether it includes the checkpoints of unfinished trials.
    pub(crate) checkpoints: bool,
}

/// Restores a backup into a node's empty data folder.
///
/// # Errors
/// The file is not a backup or is truncated, or the folder is in use.
pub(crate) async fn restore(
    path: &Path,
    bootstrap_node: RecoveryTarget<'_>,
) -> Result<Restored, Error> {
    let file = File::open(path).map_err(|source| Error::file(path, source))?;
    let mut recovery = ForcedRecovery::in_empty_folder(bootstrap_node).await?;
    let restoring = BackupReader {
        path,
        blobs: recovery.blobs()?,
        header: None,
        splitter: RecordSplitter::default(),
        digest: blake3::Hasher::new(),
        blobs_read: 0,
    };
    match restoring.read(file, &mut recovery).await {
        Ok(restored) => {
            recovery.finish().await?;
            Ok(restored)
        }
        Err(error) => {
            recovery.abort().await?;
            Err(error)
        }
    }
}

struct BackupReader<'a> {
    path: &'a Path,
    blobs: Arc<BlobStore>,
    header: Option<BackupHeader>,
    splitter: RecordSplitter,
    digest: blake3::Hasher,
    blobs_read: u64,
}

impl BackupReader<'_> {
    async fn read(mut self, file: File, journal: &mut ForcedRecovery) -> Result<Restored, Error> {
        let mut archive = Archive::new(BufReader::new(file));
        let file_error = |source| Error::file(self.path, source);
        for entry in archive.entries().map_err(file_error)? {
            let path = self.path;
            let entry = entry.map_err(|source| Error::file(path, source))?;
            let name = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
            if self.header.is_none() {
                self.header = Some(self.read_header(&name, entry)?);
            } else if name.starts_with(RECORDS) {
                let chunk = self.read_small_entry(entry)?;
                self.digest.update(&chunk);
                journal.append(&self.splitter.feed(&chunk)?).await?;
            } else if let Some(digest) = name.strip_prefix(BLOBS) {
                self.store_blob(digest, entry)?;
            } else if name == TRAILER {
                let text = self.read_small_entry(entry)?;
                return self.verify_trailer(&text, journal.replay());
            } else {
                return Err(self.corrupt(&format!("{name:?} does not belong there")));
            }
        }
        Err(self.corrupt("its end is missing"))
    }

    fn read_header(&self, name: &str, entry: Entry<'_, impl Read>) -> Result<BackupHeader, Error> {
        if name != HEADER {
            return Err(self.corrupt("it is not a cluster backup"));
        }
        let corrupt = |error| self.corrupt(&format!("{HEADER}: {error}"));
        let header: serde_json::Value =
            serde_json::from_slice(&self.read_small_entry(entry)?).map_err(corrupt)?;
        // Check the format first, since a newer one may have changed the other fields.
        if let Some(found) = header["format"].as_u64().filter(|found| *found > u64::from(FORMAT)) {
            return Err(Error::Usage(format!(
                "{} has backup format {found}, expected at most {FORMAT}: it was written by a newer \
                 wallaby, use that version",
                self.path.display()
            )));
        }
        serde_json::from_value(header).map_err(corrupt)
    }

    fn read_small_entry(&self, mut entry: Entry<'_, impl Read>) -> Result<Vec<u8>, Error> {
        if entry.size() > SMALL_BYTES_MAX {
            return Err(self.corrupt("a piece of it is too large"));
        }
        let mut bytes = Vec::new();
        entry.read_to_end(&mut bytes).map_err(|source| Error::file(self.path, source))?;
        Ok(bytes)
    }

    /// Stores a blob, verifying its digest.
    fn store_blob(&mut self, digest: &str, mut entry: Entry<'_, impl Read>) -> Result<(), Error> {
        let digest = Digest::from_hex(digest).ok_or_else(|| self.corrupt("a blob has no name"))?;
        let mut blob = self.blobs.temporary_writer(digest)?;
        let mut buffer = vec![0; READ_BYTES];
        loop {
            match entry.read(&mut buffer).map_err(|source| Error::file(self.path, source))? {
                0 => break,
                length => blob.write(&buffer[..length])?,
            }
        }
        blob.finish(true)?;
        self.blobs_read += 1;
        Ok(())
    }

    fn verify_trailer(&self, text: &[u8], replay: &Replay) -> Result<Restored, Error> {
        let trailer: BackupTrailer = serde_json::from_slice(text)
            .map_err(|error| self.corrupt(&format!("{TRAILER}: {error}")))?;
        let digest = self.digest.finalize().to_hex().to_string();
        if (trailer.records, &trailer.digest, trailer.blobs)
            != (replay.records, &digest, self.blobs_read)
            || !self.splitter.is_complete()
        {
            return Err(self.corrupt("its contents do not match its manifest"));
        }
        let header = self.header.as_ref().ok_or_else(|| self.corrupt("it has no header"))?;
        Ok(Restored {
            studies: replay.catalog.studies().count(),
            blobs: trailer.blobs,
            missing: trailer.missing,
            at: Timestamp(header.at),
            checkpoints: header.checkpoints,
        })
    }

    fn corrupt(&self, why: &str) -> Error {
        Error::CorruptBackup { path: self.path.to_owned(), why: why.to_owned() }
    }
}
