//! The errors of the blob store.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use thiserror::Error;
use wallaby_core::ids::Digest;

/// A failed blob store operation.
#[derive(Debug, Error)]
pub enum BlobError {
    /// The blob is not on this node.
    #[error("blob {digest} is not in the store")]
    Missing { digest: Digest },
    /// The stored bytes do not match the digest and must not be used.
    #[error("blob {} is corrupt: its digest is {found}, expected {expected}", path.display())]
    Corrupt {
        /// The blob's file.
        path: PathBuf,
        /// The requested digest.
        expected: Digest,
        /// The digest of the file's contents.
        found: Digest,
    },
    /// Received bytes do not match their announced digest, and were discarded.
    #[error("received {bytes} bytes for blob {expected}, but their digest is {found}")]
    Mismatch {
        /// The announced digest.
        expected: Digest,
        /// The digest of the received bytes.
        found: Digest,
        /// The number of bytes received.
        bytes: u64,
    },
    /// Another writer in this process is writing the blob.
    #[error("blob {digest} is already being written")]
    Busy { digest: Digest },
    /// The disk is full; the partial blob was removed.
    #[error("no space left for blob {}", path.display())]
    Full {
        /// The file that could not be written.
        path: PathBuf,
    },
    /// A file or folder could not be read or written.
    #[error("blob store cannot read or write {}: {source}", path.display())]
    Storage {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
}

impl BlobError {
    /// Classifies an I/O error as `Full` or `Storage`.
    pub(super) fn from_io(path: &Path, source: io::Error) -> Self {
        let path = path.to_owned();
        match source.kind() {
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded => Self::Full { path },
            _ => Self::Storage { path, source },
        }
    }
}
