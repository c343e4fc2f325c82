//! Streams one unit's checkpoints between the blob store and a worker's files.

use crate::{Error, locked};
use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use wallaby_core::ids::Digest;
use wallaby_core::unit::Failure;
use wallaby_executor::{Part, Source, Store, StoreError};

/// The checkpoints of one call to a worker.
#[derive(Debug)]
pub struct CheckpointStream {
    store: Arc<dyn Store>,
    input: Option<Digest>,
    is_durable: AtomicBool,
    kept: Mutex<Option<(Digest, u64)>>,
    warnings: Mutex<Vec<String>>,
}

impl CheckpointStream {
    pub(super) fn new(store: &Arc<dyn Store>, input: Option<Digest>, durable: bool) -> Arc<Self> {
        Arc::new(Self {
            store: Arc::clone(store),
            input,
            is_durable: durable.into(),
            kept: Mutex::default(),
            warnings: Mutex::default(),
        })
    }

    /// Makes the input the unit's result.
    pub(crate) fn keep_input(&self, (state, bytes): (Digest, u64)) -> Result<(), Failure> {
        self.store.renew(state, true).map_err(|error| error.for_checkpoint(state))?;
        *locked(&self.kept) = Some((state, bytes));
        Ok(())
    }

    fn note(&self, stored: Result<Digest, StoreError>, bytes: u64) -> Result<Digest, Error> {
        let digest = stored.map_err(|error| Error::Storage(error.into()))?;
        *locked(&self.kept) = Some((digest, bytes));
        Ok(digest)
    }

    pub(super) fn take_warnings(&self) -> Vec<String> {
        std::mem::take(&mut locked(&self.warnings))
    }

    /// The checkpoint that the unit starts from.
    pub(crate) fn input(&self) -> Option<Digest> {
        self.input
    }

    /// Writes that checkpoint to a file.
    pub(crate) fn restore(&self, path: &Path) -> Result<(), Error> {
        let Some(state) = self.input else { return Ok(()) };
        let copied = self.store.copy_to_file(state, path);
        copied.map_err(|error| Error::Storage(error.for_checkpoint(state)))
    }

    /// Stores the unit's result.
    pub(crate) fn keep(&self, mut file: File, bytes: u64) -> Result<Digest, Error> {
        self.note(self.store.put_stream(&mut file, bytes, self.is_durable.load(Relaxed)), bytes)
    }

    /// The verified bytes of the checkpoint that the unit starts from.
    pub(crate) fn open(&self) -> Result<Option<Box<dyn Read>>, Error> {
        let open = |state| self.store.reader(state).map_err(|error| error.for_checkpoint(state));
        self.input.map(open).transpose().map_err(Error::Storage)
    }

    /// Like [`Self::keep`], for a checkpoint whose `parts` may be in the store already.
    pub(crate) fn keep_parts(
        &self,
        source: &mut dyn Source,
        parts: &[Part],
    ) -> Result<Digest, Error> {
        let stored = self.store.put_parts(source, parts, self.is_durable.load(Relaxed));
        self.note(stored, parts.iter().map(|part| part.0).sum())
    }

    /// The unit's result, once it is stored, and its length.
    pub(crate) fn kept(&self) -> Option<(Digest, u64)> {
        *locked(&self.kept)
    }

    /// The result is to outlast a power cut.
    pub(crate) fn make_durable(&self) {
        self.is_durable.store(true, Relaxed);
    }

    pub(crate) fn warn(&self, warning: String) {
        locked(&self.warnings).push(warning);
    }
}
