//! The one interface to a study, wherever it lives. `python/tests/test_service.py` runs one
//! conformance suite against both implementations.

use super::cache::Snapshot;
use super::training::Runnable;
use crate::error::Error;
use crate::run::recorded::Recorded;
use wallaby_core::cluster::label::{Label, LabelChange};
use wallaby_core::engine::Event;
use wallaby_core::ids::Digest;

pub(super) enum Delivery {
    /// The change is in the journal.
    Applied,
    /// No process runs the study. The change takes effect when this is run.
    Idle(Runnable),
    /// This process has locked the run without running it. The next resume applies the change.
    Blocked(String),
}

pub(super) trait StudyHandle {
    /// All records so far. Does not keep the study from running.
    fn read(&self) -> Result<Recorded, Error>;

    /// As [`StudyHandle::read`], for computing with its blobs: no other process may change them.
    fn acquire(&self) -> Result<Recorded, Error>;

    /// Brings a snapshot up to date, reading only new records where it can.
    fn refresh(&self, snapshot: &mut Option<Snapshot>) -> Result<(), Error>;

    /// A stored blob; `None` if it is gone or corrupt.
    fn blob(&self, digest: Digest) -> Result<Option<Vec<u8>>, Error>;

    /// The hash of the best trial's exported weights, if they are available.
    fn best_weights(&self, recorded: &Recorded) -> Result<Option<Digest>, Error>;

    /// Passes a trial's output to `out`; with `follow`, until the study ends. False if it has none.
    fn log(&self, trial: u32, follow: bool, out: &mut dyn FnMut(&str)) -> Result<bool, Error>;

    /// Applies a user's change. One that would count twice if repeated carries an idempotency key.
    fn send(&self, event: Event) -> Result<Delivery, Error>;

    /// Identifies the study across processes, if [`StudyHandle::send`] can have an unknown outcome.
    fn retry_scope(&self) -> Option<String>;

    fn label(&self, change: LabelChange) -> Result<Label, Error>;

    /// Fails while the study is running.
    fn delete(&self) -> Result<(), Error>;
}
