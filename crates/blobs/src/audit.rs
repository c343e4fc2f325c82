//! Evicts copies that are corrupt or whose file has disappeared, and notifies a listener.
//!
//! Only a store with a listener evicts. Without one, as in a run folder, no other copy exists that
//! could replace the corrupt one, so it stays in place.

use super::{BlobError, BlobStore};
use std::fs;
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use wallaby_core::ids::Digest;

/// Receives the digest of each evicted copy.
pub(super) struct LossListener(Box<dyn Fn(Digest) + Send + Sync>);

impl std::fmt::Debug for LossListener {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("LossListener")
    }
}

/// The files of one copy, each with its inode if it exists. Every write replaces a file by a rename,
/// so a copy that has been repaired compares unequal.
type CopyFiles = Vec<(PathBuf, Option<u64>)>;

impl BlobStore {
    /// From now on, evicts each copy that is found corrupt or deleted, then calls `listener` with its
    /// digest. The listener must not block. A store keeps its first listener.
    pub fn on_loss(&self, listener: impl Fn(Digest) + Send + Sync + 'static) {
        let _ = self.listener.set(LossListener(Box::new(listener)));
    }

    /// Verifies a copy that is suspected to be corrupt, and evicts it if it is. Does nothing without
    /// a listener: see [`BlobStore::on_loss`]. Returns false if a copy may be left that is not known
    /// to be intact, such as an unreadable one.
    pub fn audit(&self, digest: &Digest) -> bool {
        self.audit_into(digest, &mut io::sink())
    }

    /// Like [`BlobStore::audit`]. The bytes go to `sink`, which can slow the read down.
    pub(super) fn audit_into(&self, digest: &Digest, sink: &mut dyn Write) -> bool {
        let Some(LossListener(notify)) = self.listener.get() else { return false };
        let files = self.files_of(digest);
        let verified = self
            .open_reader(digest, 0)
            .and_then(|(reader, _)| self.verify(digest, reader, sink, self.folder()));
        match verified {
            Ok(_) => {}
            Err(BlobError::Missing { .. }) => self.evict_if_deleted(digest),
            Err(error @ BlobError::Corrupt { .. }) => match self.evict(digest, &files) {
                Ok(false) => {}
                Ok(true) => {
                    tracing::warn!(%digest, %error, "evicted a corrupt copy");
                    notify(*digest);
                }
                Err(error) => {
                    tracing::error!(%digest, %error, "cannot evict a corrupt copy");
                    return false;
                }
            },
            // The sink has ended the read.
            Err(BlobError::Storage { source, .. }) if source.kind() == ErrorKind::BrokenPipe => {
                return false;
            }
            Err(error) => {
                tracing::warn!(%digest, %error, "cannot verify a copy");
                return false;
            }
        }
        true
    }

    /// Passes on the result of a read, after evicting the copy if the error shows that it is lost.
    /// The caller must not hold the stamps' lock.
    pub(super) fn noting_loss<T>(
        &self,
        digest: &Digest,
        result: Result<T, BlobError>,
    ) -> Result<T, BlobError> {
        match &result {
            Err(BlobError::Corrupt { .. }) => _ = self.audit(digest),
            Err(BlobError::Missing { .. }) => self.evict_if_deleted(digest),
            _ => {}
        }
        result
    }

    /// Reports a blob that the store has held and not removed, but that has no file. A dangling link
    /// counts as a file, since its target may be on a disk that is only unmounted.
    pub(super) fn evict_if_deleted(&self, digest: &Digest) {
        let Some(LossListener(notify)) = self.listener.get() else { return };
        let is_absent = |path: PathBuf| {
            fs::symlink_metadata(path).is_err_and(|error| error.kind() == ErrorKind::NotFound)
        };
        let mut stamps = self.stamps();
        if stamps.is_held(digest)
            && is_absent(self.path(digest))
            && is_absent(self.files.path_of_recipe(digest))
        {
            stamps.remove(digest);
            drop(stamps);
            tracing::warn!(%digest, "the file of a blob has been deleted");
            notify(*digest);
        }
    }

    /// Returns false if the copy has been repaired or removed since `corrupt` was taken.
    fn evict(&self, digest: &Digest, corrupt: &CopyFiles) -> Result<bool, BlobError> {
        let mut stamps = self.stamps();
        if self.files_of(digest) != *corrupt {
            return Ok(false);
        }
        // A linked file is the user's, and stays where it is.
        if self.target(digest).is_none() {
            self.quarantine.keep(digest, corrupt.iter().map(|(path, _)| path.as_path()));
        }
        // Other blobs may share the corrupt chunk. Receiving this one again repairs it.
        let recipe = self.recipe(digest).unwrap_or_default();
        let removed = self.files.remove(digest)? | self.files.remove_recipe(digest)?;
        self.chunks.release(&recipe.0);
        stamps.remove(digest);
        Ok(removed)
    }

    fn files_of(&self, digest: &Digest) -> CopyFiles {
        let paths = match self.recipe(digest) {
            _ if self.path(digest).exists() => vec![self.path(digest)],
            Ok(recipe) => recipe.0.iter().map(|chunk| self.chunks.path(&chunk.digest)).collect(),
            Err(_) => vec![self.files.path_of_recipe(digest)],
        };
        let with_inode = |path: PathBuf| {
            let inode = fs::symlink_metadata(&path).ok().map(|metadata| metadata.ino());
            (path, inode)
        };
        paths.into_iter().map(with_inode).collect()
    }
}

#[cfg(test)]
#[path = "audit_tests.rs"]
pub(crate) mod tests;
