//! The part of a node's blob store that executors use, and what its errors mean for a unit.

use std::fmt::Debug;
use std::fs::File;
use std::io::{Read, Seek, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};
use thiserror::Error;
use wallaby_core::ids::Digest;
use wallaby_core::unit::Failure;

/// Restores a missing or corrupt data blob, from another node or from the data's source.
pub type RestoreBlob = dyn Fn(Digest) -> Result<(), String> + Send + Sync;

/// The bytes of a new checkpoint.
pub trait Source: Read + Seek {}

impl<T: Read + Seek> Source for T {}

/// The length of a part of a checkpoint, and its version if it has one. Equal versions have equal bytes.
pub type Part = (u64, Option<Digest>);

/// Partitions, shards and checkpoints by the digest of their bytes. Every call blocks.
pub trait Store: Debug + Send + Sync {
    /// The length of a blob in bytes, without reading it.
    fn size(&self, digest: Digest) -> Result<u64, StoreError>;

    /// The verified bytes of a blob.
    fn get(&self, digest: Digest) -> Result<Vec<u8>, StoreError>;

    /// Verifies a blob, then opens it as a stream.
    fn reader(&self, digest: Digest) -> Result<Box<dyn Read>, StoreError>;

    /// Streams a blob to `target`, which errors call `path`. The bytes are verified only at the end:
    /// after an error, nothing that was written may be used.
    fn copy_to(
        &self,
        digest: Digest,
        target: &mut dyn Write,
        path: &Path,
    ) -> Result<(), StoreError>;

    /// Streams a blob to a new file, as [`Store::copy_to`] does.
    fn copy_to_file(&self, digest: Digest, path: &Path) -> Result<(), StoreError> {
        let mut file = File::create(path).map_err(|error| {
            StoreError::Broken(format!("cannot write {}: {error}", path.display()))
        })?;
        self.copy_to(digest, &mut file, path)
    }

    /// Stores a checkpoint. A `durable` one survives a loss of power.
    fn put(&self, state: &[u8], durable: bool) -> Result<Digest, StoreError>;

    /// Stores the first `bytes` bytes of `source` as a checkpoint, in bounded memory.
    fn put_stream(
        &self,
        source: &mut dyn Read,
        bytes: u64,
        durable: bool,
    ) -> Result<Digest, StoreError>;

    /// Like [`Store::put_stream`], but need not read the parts that it [has](Store::has_part).
    fn put_parts(
        &self,
        source: &mut dyn Source,
        parts: &[Part],
        durable: bool,
    ) -> Result<Digest, StoreError> {
        self.put_stream(source, parts.iter().map(|part| part.0).sum(), durable)
    }

    /// Whether a stored checkpoint has the part with this version.
    fn has_part(&self, _version: Digest) -> bool {
        false
    }

    /// Notes that the part with this version is a range of a stored checkpoint.
    fn name_part(&self, _checkpoint: Digest, _range: Range<u64>, _version: Digest) {}

    /// Stores a checkpoint again, which protects it from a removal that is already on its way.
    fn renew(&self, digest: Digest, durable: bool) -> Result<(), StoreError> {
        self.put_stream(&mut self.reader(digest)?, self.size(digest)?, durable).map(drop)
    }

    /// Opens a partition for random access, without verifying it.
    fn open(&self, digest: Digest) -> Result<File, StoreError>;

    /// The read-only file of a partition or shard. It may be missing, or a link to a user's file.
    fn path(&self, digest: Digest) -> PathBuf;

    /// Removes a blob. Of a link, only the link is removed.
    fn remove(&self, digest: Digest) -> Result<(), StoreError>;
}

/// Why a call to a [`Store`] failed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum StoreError {
    /// The blob is missing or corrupt here; another node may have a copy.
    #[error("{0}")]
    Unusable(String),
    /// The disk is full.
    #[error("{0}")]
    Full(String),
    /// Any other I/O error.
    #[error("{0}")]
    Broken(String),
}

impl StoreError {
    /// The failure of a unit that could not read its input checkpoint.
    pub fn for_checkpoint(self, state: Digest) -> Failure {
        match self {
            Self::Unusable(detail) => Failure::StateUnusable { state, detail },
            error => error.into(),
        }
    }
}

/// A study waits for a full disk, but not for a broken one.
impl From<StoreError> for Failure {
    fn from(error: StoreError) -> Self {
        match error {
            StoreError::Full(detail) => Failure::StorageFull(detail),
            StoreError::Unusable(detail) | StoreError::Broken(detail) => {
                Failure::StorageBroken(detail)
            }
        }
    }
}
