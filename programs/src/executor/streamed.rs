//! Streams one unit's checkpoints between the blob store and a worker's files.

use crate::{Checkpoints, Error, locked};
use std::fs::File;
use std::path::Path;
use std::sync::{Arc, Mutex};
use wallaby_core::ids::Digest;
use wallaby_executor::Store;

#[derive(Debug)]
pub(super) struct CheckpointStream {
    store: Arc<dyn Store>,
    input: Option<Digest>,
    durable: bool,
    /// The new checkpoint and its length.
    kept: Mutex<Option<(Digest, u64)>>,
    warnings: Mutex<Vec<String>>,
}

impl CheckpointStream {
    pub(super) fn new(store: &Arc<dyn Store>, input: Option<Digest>, durable: bool) -> Arc<Self> {
        Arc::new(Self {
            store: Arc::clone(store),
            input,
            durable,
            kept: Mutex::default(),
            warnings: Mutex::default(),
        })
    }

    pub(super) fn kept(&self) -> Option<(Digest, u64)> {
        *locked(&self.kept)
    }

    pub(super) fn take_warnings(&self) -> Vec<String> {
        std::mem::take(&mut locked(&self.warnings))
    }
}

impl Checkpoints for CheckpointStream {
    fn input(&self) -> Option<Digest> {
        self.input
    }

    fn restore(&self, path: &Path) -> Result<(), Error> {
        let Some(state) = self.input else { return Ok(()) };
        let copied = self.store.copy_to_file(state, path);
        copied.map_err(|error| Error::Storage(error.for_checkpoint(state)))
    }

    fn keep(&self, file: File, bytes: u64) -> Result<Digest, Error> {
        let stored = self.store.put_file(file, bytes, self.durable);
        let digest = stored.map_err(|error| Error::Storage(error.into()))?;
        *locked(&self.kept) = Some((digest, bytes));
        Ok(digest)
    }

    fn warn(&self, warning: String) {
        locked(&self.warnings).push(warning);
    }
}
