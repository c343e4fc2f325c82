//! Counts the failures of a unit.

use crate::unit::Failure;
use minicbor::{Decode, Encode};

/// How the other nodes fared when a unit was lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Encode, Decode)]
pub struct Others {
    /// Nodes that stayed up.
    #[n(0)]
    pub stayed: u32,
    /// Nodes that were lost for reasons unrelated to this trial.
    #[n(1)]
    pub lost: u32,
}

/// The failures of a unit that is still to be done.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct FailureCounts {
    /// All failures.
    pub failures: u32,
    /// Those in the model's own code: panics, killed programs and hung attempts.
    pub panics: u32,
    /// How often its input checkpoint was unusable.
    pub unusable: u32,
    /// How often it was lost with its node or trainer.
    pub losses: u32,
}

impl FailureCounts {
    /// Counts another failure.
    pub(crate) fn add(&mut self, failure: &Failure) {
        self.failures += 1;
        match failure {
            Failure::Panicked(_) | Failure::Program(_) | Failure::Hung(_) => self.panics += 1,
            Failure::TrainerLost => self.losses += 1,
            _ => self.unusable += 1,
        }
    }

    pub(crate) fn forgive_losses(&mut self) {
        self.failures -= std::mem::take(&mut self.losses);
    }
}
