//! The interface between a node's trainers and whatever runs a unit.
//!
//! `wallaby_train` implements [`Executor`] for model families, and `wallaby_programs` for user code.
//! The runtime sees only this crate, so it builds without burn and without the data readers.

mod progress;
mod store;

pub use progress::Progress;
pub use store::{Part, RestoreBlob, Source, Store, StoreError};

use std::path::PathBuf;
use std::sync::Arc;
use wallaby_core::engine::Start;
use wallaby_core::ids::{Digest, TrialId};
use wallaby_core::seed::Seed;
use wallaby_core::unit::{Failure, UnitOutput, UnitStep};
use wallaby_core::value::Config;

/// Runs the units of one study. One value serves all slots of a node at the same time.
pub trait Executor: Send + Sync {
    /// Runs a unit on the calling thread. A training unit stores its checkpoint before it returns.
    /// Metrics are in the units of the data file, and the caller fills in [`UnitOutput::millis`].
    ///
    /// # Errors
    /// Why the unit gave no result. The caller catches a panic.
    fn run(&self, context: &UnitContext<'_>) -> Result<UnitOutput, Failure>;

    /// Whether a unit may leave a process behind, which needs this executor to stay alive.
    fn keeps_processes(&self) -> bool {
        false
    }

    /// Terminates the process that the last unit has left in a slot, if any.
    fn vacate(&self, _slot: u32) {}

    /// Suspends that process instead, until its trial's next unit. It must not block.
    fn suspend(&self, _slot: u32) {}

    /// Terminates a trial's suspended process, if any. It must not block.
    fn end_suspended(&self, _trial: TrialId) {}
}

/// A unit to run, and what the node provides for it.
#[derive(Debug)]
pub struct UnitContext<'a> {
    /// The scheduler's order.
    pub start: &'a Start,
    /// Holds the input checkpoint, and receives the next one.
    pub checkpoints: &'a Arc<dyn Store>,
    /// Reports progress, and carries the request to stop.
    pub progress: &'a Arc<Progress>,
    /// The file to which user code's output is appended.
    pub log: Option<PathBuf>,
}

impl UnitContext<'_> {
    /// The seed for shuffling and dropout.
    pub fn unit_seed(&self, study_seed: u64) -> Seed {
        let unit = self.start.attempt.unit;
        match unit.step {
            UnitStep::Train(partition) => {
                Seed::of_unit(study_seed, unit.trial, unit.epoch, partition)
            }
            UnitStep::Validate => Seed::of_trial(study_seed, unit.trial).child("validation"),
        }
    }

    /// The digest and length of the checkpoint that a validation unit measures. Does not read it.
    ///
    /// # Errors
    /// The trial is untrained, or its checkpoint is missing.
    pub fn validated_checkpoint(&self) -> Result<(Digest, u64), Failure> {
        let Some(state) = self.start.attempt.input else {
            return Err(rejected("cannot validate an untrained state"));
        };
        let bytes = self.checkpoints.size(state).map_err(|error| error.for_checkpoint(state))?;
        Ok((state, bytes))
    }

    /// Stores the checkpoint that a training unit has produced, and returns its digest and length.
    ///
    /// # Errors
    /// The disk is full or broken.
    pub fn store_checkpoint(&self, state: &[u8]) -> Result<(Digest, u64), Failure> {
        let digest = self.checkpoints.put(state, self.start.closes_epoch)?;
        Ok((digest, state.len() as u64))
    }
}

/// A trial's checkpoint that is used outside any unit, to predict or to be tested.
#[derive(Debug, Clone, Copy)]
pub struct TrainedModel<'a> {
    /// The trial that has trained it.
    pub trial: TrialId,
    /// That trial's configuration.
    pub config: &'a Config,
    /// The checkpoint.
    pub state: Digest,
}

impl TrainedModel<'_> {
    /// The counterpart of [`UnitContext::unit_seed`].
    pub fn unit_seed(&self, study_seed: u64) -> Seed {
        Seed::of_trial(study_seed, self.trial).child("prediction")
    }
}

/// The failure of a model that does not accept its configuration or its data.
pub fn rejected(reason: impl std::fmt::Display) -> Failure {
    Failure::Refused(format!("rejected by the model: {reason}"))
}
