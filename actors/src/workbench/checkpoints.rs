//! Streams one unit's checkpoints between the blob store and a worker's files.

use super::{state_failure, storage_failure};
use crate::blobs::{BlobError, BlobStore};
use std::fs::File;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use wallaby_core::ids::Digest;
use wallaby_core::unit::Failure;
use wallaby_programs::{Checkpoints, Error};

/// What has happened to them.
#[derive(Debug, Default)]
pub(super) struct Outcome {
    /// The new checkpoint and its length.
    pub(super) kept: Option<(Digest, u64)>,
    /// Says more than the error that reaches the model's family.
    pub(super) failure: Option<Failure>,
    pub(super) warnings: Vec<String>,
}

#[derive(Debug)]
pub(super) struct Streamed {
    blobs: Arc<BlobStore>,
    input: Option<Digest>,
    durable: bool,
    outcome: Mutex<Outcome>,
}

impl Streamed {
    pub(super) fn new(blobs: &Arc<BlobStore>, input: Option<Digest>, durable: bool) -> Arc<Self> {
        Arc::new(Self { blobs: Arc::clone(blobs), input, durable, outcome: Mutex::default() })
    }

    pub(super) fn outcome(&self) -> MutexGuard<'_, Outcome> {
        self.outcome.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn fail(&self, failure: Failure) -> Error {
        Error::Interrupted(self.outcome().failure.insert(failure).to_string())
    }
}

impl Checkpoints for Streamed {
    fn input(&self) -> Option<Digest> {
        self.input
    }

    fn restore(&self, path: &Path) -> Result<(), Error> {
        let Some(state) = self.input else { return Ok(()) };
        let file = File::create(path)
            .map_err(|source| BlobError::Storage { path: path.to_owned(), source });
        let copied = file.and_then(|mut file| self.blobs.copy_to(&state, &mut file, path));
        copied.map(drop).map_err(|error| self.fail(state_failure(state, &error)))
    }

    fn keep(&self, file: File, bytes: u64) -> Result<Digest, Error> {
        let stored = self.blobs.put_state(file, bytes, self.durable);
        let digest = stored.map_err(|error| self.fail(storage_failure(&error)))?;
        self.outcome().kept = Some((digest, bytes));
        Ok(digest)
    }

    fn warn(&self, warning: String) {
        self.outcome().warnings.push(warning);
    }
}
