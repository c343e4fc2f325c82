//! The blob store as executors see it.

use std::fs::File;
use std::io::{self, Read, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use wallaby_blobs::{BlobError, BlobStore};
use wallaby_core::ids::Digest;
use wallaby_executor::{Part, Source, Store, StoreError};

/// Gives an executor access to `blobs`.
pub fn executor_store(blobs: &Arc<BlobStore>) -> Arc<dyn Store> {
    Arc::new(Adapter(Arc::clone(blobs)))
}

#[derive(Debug)]
struct Adapter(Arc<BlobStore>);

impl Store for Adapter {
    fn size(&self, digest: Digest) -> Result<u64, StoreError> {
        self.0.len(&digest).map_err(store_error)
    }

    fn get(&self, digest: Digest) -> Result<Vec<u8>, StoreError> {
        self.0.get(&digest).map_err(store_error)
    }

    fn reader(&self, digest: Digest) -> Result<Box<dyn Read>, StoreError> {
        self.copy_to(digest, &mut io::sink(), self.0.folder())?;
        Ok(Box::new(self.0.reader(&digest, 0).map_err(store_error)?.0))
    }

    fn copy_to(
        &self,
        digest: Digest,
        target: &mut dyn Write,
        path: &Path,
    ) -> Result<(), StoreError> {
        self.0.copy_to(&digest, target, path).map(drop).map_err(store_error)
    }

    fn put(&self, state: &[u8], durable: bool) -> Result<Digest, StoreError> {
        self.0.put_checkpoint_bytes(state, durable).map_err(store_error)
    }

    fn put_stream(
        &self,
        source: &mut dyn Read,
        bytes: u64,
        durable: bool,
    ) -> Result<Digest, StoreError> {
        self.0.put_checkpoint(source, bytes, durable).map_err(store_error)
    }

    fn put_parts(
        &self,
        source: &mut dyn Source,
        parts: &[Part],
        durable: bool,
    ) -> Result<Digest, StoreError> {
        self.0.put_parts(source, parts, durable).map_err(store_error)
    }

    fn has_part(&self, version: Digest) -> bool {
        self.0.has_part(version)
    }

    fn name_part(&self, checkpoint: Digest, range: Range<u64>, version: Digest) {
        self.0.name_part(&checkpoint, range, version);
    }

    fn renew(&self, digest: Digest, durable: bool) -> Result<(), StoreError> {
        self.0.renew(&digest);
        self.size(digest)?;
        if durable { self.0.make_durable(&digest).map_err(store_error) } else { Ok(()) }
    }

    fn open(&self, digest: Digest) -> Result<File, StoreError> {
        self.0.open_read(&digest).map(|(file, _)| file).map_err(store_error)
    }

    fn path(&self, digest: Digest) -> PathBuf {
        self.0.path(&digest)
    }

    fn remove(&self, digest: Digest) -> Result<(), StoreError> {
        self.0.remove(&digest).map(drop).map_err(store_error)
    }
}

fn store_error(error: BlobError) -> StoreError {
    let detail = error.to_string();
    match error {
        BlobError::Missing { .. } | BlobError::Corrupt { .. } => StoreError::Unusable(detail),
        BlobError::Full { .. } => StoreError::Full(detail),
        _ => StoreError::Broken(detail),
    }
}
