//! The one interface to a study, wherever it lives. `python/tests/test_service.py` runs one
//! conformance suite against both implementations.

use super::cache::{Snapshot, Version};
use super::fetch::{FetchOptions, Fetched};
use super::training::Runnable;
use super::{Service, StudyWatcher};
use crate::error::Error;
use crate::run::code::python_host::PythonHost;
use crate::run::launch::{InspectedStudy, PreparedStudy};
use crate::run::recorded::RecordedStudy;
use crate::run::shards::StudyShards;
use crate::study_file::StudyFile;
use std::io::Write;
use std::path::Path;
use std::pin::Pin;
use wallaby_blobs::{BlobError, BlobStore};
use wallaby_core::cluster::label::{Label, LabelChange};
use wallaby_core::engine::Event;
use wallaby_core::ids::Digest;
use wallaby_core::spec::Budget;
use wallaby_train::Registry;

pub(super) enum ChangeOutcome {
    /// The change is in the journal.
    Applied,
    /// No process runs the study. The change takes effect when this is run.
    Idle(Runnable),
    /// The process with this pid has locked the run without running it. The next resume applies the
    /// change.
    Blocked(String),
}

pub(super) type VersionFuture<'a> =
    Pin<Box<dyn Future<Output = Result<Version, Error>> + Send + 'a>>;

pub(super) trait StudyHandle: Send + Sync {
    /// All records so far. Does not keep the study from running.
    fn read(&self) -> Result<RecordedStudy, Error>;

    /// As [`StudyHandle::read`], for computing with its blobs: no other process may change them.
    fn acquire(&self) -> Result<RecordedStudy, Error>;

    /// Brings a snapshot up to date, reading only new records where it can.
    fn refresh(&self, snapshot: &mut Option<Snapshot>) -> Result<(), Error>;

    /// A cheap token that changes whenever the study does. Asynchronous, since every open page polls it.
    fn version(&self) -> VersionFuture<'_>;

    /// The numbers of the trials that train now, if the study is running.
    fn running_trials(&self) -> Vec<u32>;

    /// Reads the study in order to feed a tracker with its records as they arrive.
    fn follow(&self) -> Result<StudyWatcher, Error>;

    /// Fails if output has no default location. `value` is the placeholder of `--out` in the error.
    fn require_default_output(&self, value: &str) -> Result<(), Error>;

    /// Copies the study into a new run folder.
    fn fetch(
        &self,
        folder: &Path,
        options: FetchOptions,
        registry: &Registry,
        warn: &dyn Fn(&str),
    ) -> Result<Fetched, Error>;

    /// Streams a stored blob to a temporary file or the like. Returns false if it is gone or corrupt.
    fn copy_blob(&self, digest: Digest, target: &mut dyn Write) -> Result<bool, Error>;

    fn has_blob(&self, digest: Digest) -> Result<bool, Error> {
        self.copy_blob(digest, &mut std::io::sink())
    }

    /// A small blob; `None` if it is gone or corrupt.
    fn blob(&self, digest: Digest) -> Result<Option<Vec<u8>>, Error> {
        let mut bytes = Vec::new();
        Ok(self.copy_blob(digest, &mut bytes)?.then_some(bytes))
    }

    /// The hash of the best trial's exported weights, if they are available.
    fn best_weights(&self, recorded: &RecordedStudy) -> Result<Option<Digest>, Error>;

    /// Makes sure that `recorded.folder` has `best/`, if the best model is still stored.
    fn provide_best(&self, recorded: &RecordedStudy) -> Result<(), Error>;

    /// Finds the shards of `file` where this study's trials would read them.
    fn find_shards(&self, service: &Service, file: &StudyFile) -> Result<StudyShards, Error>;

    /// The Python process that must run the study, if the `wallaby` command cannot.
    fn python_host(&self) -> Option<PythonHost>;

    /// Passes a trial's output to `out`; with `follow`, until the study ends. False if it has none.
    fn log(&self, trial: u32, follow: bool, out: &mut dyn FnMut(&str)) -> Result<bool, Error>;

    /// Applies a user's change. One that would count twice if repeated carries an idempotency key.
    fn send(&self, event: Event) -> Result<ChangeOutcome, Error>;

    /// Adds the snapshot of its code that a study needs here, if any.
    fn with_code(&self, inspection: InspectedStudy) -> Result<InspectedStudy, Error>;

    /// Records the revision in `prepared`, and stores its code. A `lowered` budget is recorded first,
    /// since the revision may reopen the study.
    fn revise(&self, prepared: &PreparedStudy, lowered: Option<Budget>) -> Result<(), Error>;

    /// Locks the study so that the caller can run it. `None` if something else runs it.
    fn claim(&self) -> Result<Option<Runnable>, Error>;

    /// Whether data that the study has lost is restored by submitting it again, not by resuming it.
    fn restores_data_on_submit(&self) -> bool;

    /// Identifies the study across processes, if [`StudyHandle::send`] can have an unknown outcome.
    fn retry_scope(&self) -> Option<String>;

    /// Whether it is another user's.
    ///
    /// # Errors
    /// It is, and the caller has not said that it means to change it.
    fn is_foreign(&self) -> Result<bool, Error> {
        Ok(false)
    }

    fn label(&self, change: LabelChange) -> Result<Label, Error>;

    fn set_priority(&self, priority: u32) -> Result<(), Error>;

    /// Fails while the study is running.
    fn delete(&self) -> Result<(), Error>;
}

/// [`StudyHandle::copy_blob`] from a store on this machine.
pub(super) fn copy_from(
    store: &BlobStore,
    digest: Digest,
    target: &mut dyn Write,
) -> Result<bool, Error> {
    match store.copy_to(&digest, target, &std::env::temp_dir()) {
        Err(BlobError::Missing { .. } | BlobError::Corrupt { .. }) => Ok(false),
        copied => Ok(copied.map(|_| true)?),
    }
}
