//! Restores a backup into the data folder of a new cluster's first node. Reads the file once,
//! sequentially, and commits only if all of it is valid.

use super::{ABOUT, About, BLOBS, END, End, FORMAT, RECORDS, Told};
use crate::error::Error;
use std::fs::File;
use std::io::{BufReader, Read};
use std::path::Path;
use std::sync::Arc;
use tar::{Archive, Entry};
use wallaby_actors::cluster::node::refounding::{Founder, Refounding};
use wallaby_blobs::BlobStore;
use wallaby_core::cluster::Members;
use wallaby_core::ids::{Digest, Moment};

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
    pub(crate) at: Moment,
    /// Whether it includes the checkpoints of unfinished trials.
    pub(crate) checkpoints: bool,
}

/// Restores a backup into a node's empty data folder.
///
/// # Errors
/// The file is not a backup or is truncated, or the folder is in use.
pub(crate) async fn restore(path: &Path, founder: Founder<'_>) -> Result<Restored, Error> {
    let file = File::open(path).map_err(|source| Error::file(path, source))?;
    let begun = Refounding::in_empty_folder(founder).await?;
    let restoring = Restoring {
        path,
        blobs: begun.blobs()?,
        about: None,
        told: Told::default(),
        digest: blake3::Hasher::new(),
        came: 0,
    };
    match restoring.read(file, &begun).await {
        Ok((restored, members)) => {
            begun.finish(&members).await?;
            Ok(restored)
        }
        Err(error) => {
            begun.give_up().await?;
            Err(error)
        }
    }
}

struct Restoring<'a> {
    path: &'a Path,
    blobs: Arc<BlobStore>,
    about: Option<About>,
    told: Told,
    digest: blake3::Hasher,
    came: u64,
}

impl Restoring<'_> {
    async fn read(
        mut self,
        file: File,
        journal: &Refounding,
    ) -> Result<(Restored, Members), Error> {
        let mut archive = Archive::new(BufReader::new(file));
        let refuse = |source| Error::file(self.path, source);
        for entry in archive.entries().map_err(refuse)? {
            let path = self.path;
            let entry = entry.map_err(|source| Error::file(path, source))?;
            let name = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
            if self.about.is_none() {
                self.about = Some(self.begin(&name, entry)?);
            } else if name.starts_with(RECORDS) {
                let piece = self.small(entry)?;
                self.digest.update(&piece);
                let records = self.told.take(&piece)?;
                journal.append(records).await?;
            } else if let Some(digest) = name.strip_prefix(BLOBS) {
                self.keep(digest, entry)?;
            } else if name == END {
                let text = self.small(entry)?;
                return Ok((self.end(&text)?, self.told.catalog.members().clone()));
            } else {
                return Err(self.damaged(&format!("{name:?} does not belong there")));
            }
        }
        Err(self.damaged("its end is missing"))
    }

    fn begin(&self, name: &str, entry: Entry<'_, impl Read>) -> Result<About, Error> {
        if name != ABOUT {
            return Err(self.damaged("it is not a cluster backup"));
        }
        let damaged = |error| self.damaged(&format!("{ABOUT}: {error}"));
        let about: serde_json::Value =
            serde_json::from_slice(&self.small(entry)?).map_err(damaged)?;
        // Check the format first, since a newer one may have changed the other fields.
        if let Some(found) = about["format"].as_u64().filter(|found| *found > u64::from(FORMAT)) {
            return Err(Error::Usage(format!(
                "{} has backup format {found}, expected at most {FORMAT}: it was written by a newer \
                 wallaby, use that version",
                self.path.display()
            )));
        }
        serde_json::from_value(about).map_err(damaged)
    }

    fn small(&self, mut entry: Entry<'_, impl Read>) -> Result<Vec<u8>, Error> {
        if entry.size() > SMALL_BYTES_MAX {
            return Err(self.damaged("a piece of it is too large"));
        }
        let mut bytes = Vec::new();
        entry.read_to_end(&mut bytes).map_err(|source| Error::file(self.path, source))?;
        Ok(bytes)
    }

    /// Stores a blob, verifying its digest.
    fn keep(&mut self, digest: &str, mut entry: Entry<'_, impl Read>) -> Result<(), Error> {
        let digest = Digest::from_hex(digest).ok_or_else(|| self.damaged("a blob has no name"))?;
        let mut blob = self.blobs.begin_aside(digest)?;
        let mut buffer = vec![0; READ_BYTES];
        loop {
            match entry.read(&mut buffer).map_err(|source| Error::file(self.path, source))? {
                0 => break,
                length => blob.write(&buffer[..length])?,
            }
        }
        blob.finish(true)?;
        self.came += 1;
        Ok(())
    }

    fn end(&self, text: &[u8]) -> Result<Restored, Error> {
        let end: End = serde_json::from_slice(text)
            .map_err(|error| self.damaged(&format!("{END}: {error}")))?;
        let digest = self.digest.finalize().to_hex().to_string();
        if (end.records, &end.digest, end.blobs) != (self.told.records, &digest, self.came)
            || !self.told.is_whole()
        {
            return Err(self.damaged("its contents do not match its manifest"));
        }
        let about = self.about.as_ref().ok_or_else(|| self.damaged("it has no header"))?;
        Ok(Restored {
            studies: self.told.catalog.studies().count(),
            blobs: end.blobs,
            missing: end.missing,
            at: Moment(about.at),
            checkpoints: about.checkpoints,
        })
    }

    fn damaged(&self, why: &str) -> Error {
        Error::DamagedBackup { path: self.path.to_owned(), why: why.to_owned() }
    }
}
