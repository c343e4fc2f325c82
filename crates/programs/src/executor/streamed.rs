//! Streams one unit's checkpoints between the blob store and a worker's files.

use crate::{Checkpoints, Error, locked};
use std::fs::File;
use std::path::Path;
use std::sync::{Arc, Mutex};
use wallaby_core::ids::Digest;
use wallaby_executor::Store;

/// The checkpoints of one call to a worker.
#[derive(Debug)]
pub struct CheckpointStream {
    store: Arc<dyn Store>,
    input: Option<Digest>,
    durable: bool,
    kept: Mutex<Option<(Digest, u64)>>,
    warnings: Mutex<Vec<String>>,
}

impl CheckpointStream {
    pub fn new(store: &Arc<dyn Store>, input: Option<Digest>, durable: bool) -> Arc<Self> {
        Arc::new(Self {
            store: Arc::clone(store),
            input,
            durable,
            kept: Mutex::default(),
            warnings: Mutex::default(),
        })
    }

    /// The new checkpoint and its length.
    pub fn kept(&self) -> Option<(Digest, u64)> {
        *locked(&self.kept)
    }

    pub fn take_warnings(&self) -> Vec<String> {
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

    fn keep(&self, mut file: File, bytes: u64) -> Result<Digest, Error> {
        let stored = self.store.put_stream(&mut file, bytes, self.durable);
        let digest = stored.map_err(|error| Error::Storage(error.into()))?;
        *locked(&self.kept) = Some((digest, bytes));
        Ok(digest)
    }

    fn warn(&self, warning: String) {
        locked(&self.warnings).push(warning);
    }
}
