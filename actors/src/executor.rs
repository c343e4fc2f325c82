//! What a trainer works with: the study's executor and the node's blob store.
//! Turns the order to start a unit into a result or a failure, on the calling thread.

mod store;

pub use store::executor_store;
pub use wallaby_executor::RestoreBlob;

use crate::fault::Faults;
use crate::logs;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;
use wallaby_blobs::BlobStore;
use wallaby_core::engine::Start;
use wallaby_core::record::Manifest;
use wallaby_core::unit::{Failure, UnitOutput};
use wallaby_executor::{Executor, Progress, UnitContext};

/// Everything that a study's units need; one instance serves all trainers of a node.
pub struct StudyExecutor {
    /// Runs the study's units.
    pub executor: Box<dyn Executor>,
    /// Partitions and checkpoints.
    pub blobs: Arc<BlobStore>,
    /// The blob of each partition.
    pub manifest: Manifest,
    /// Faults to inject; none outside tests.
    pub faults: Faults,
    /// Where the output of user code goes, one file per trial.
    pub log_folder: Option<PathBuf>,
}

impl StudyExecutor {
    /// Runs a unit: restores its checkpoint from the store, and stores the next one. Reports every
    /// batch to `progress`, and stops after a batch if that requests it.
    ///
    /// # Errors
    /// Why the unit has no result. The caller must catch panics of the model.
    pub fn execute(&self, start: &Start, progress: &Arc<Progress>) -> Result<UnitOutput, Failure> {
        let started = Instant::now();
        self.faults.inject(&start.attempt.unit);
        let output = self.execute_in(&self.blobs, start, progress)?;
        Ok(UnitOutput { millis: started.elapsed().as_millis() as u64, ..output })
    }

    /// Runs a unit whose checkpoints are in the store `states`. Metrics are in the data's original
    /// units.
    ///
    /// # Errors
    /// As [`StudyExecutor::execute`].
    pub fn execute_in(
        &self,
        states: &Arc<BlobStore>,
        start: &Start,
        progress: &Arc<Progress>,
    ) -> Result<UnitOutput, Failure> {
        let trial = start.attempt.unit.trial;
        let log = self.log_folder.as_ref().map(|folder| logs::file_of(folder, trial));
        let checkpoints = &executor_store(states);
        self.executor.run(&UnitContext { start, checkpoints, progress, log })
    }
}
