//! The errors of a unit, other than a panic. The study decides what to do about them.

use crate::checkpoint::CheckpointError;
use thiserror::Error;
use wallaby_data::RowsLost;

/// Why a unit gave no result.
#[derive(Debug, Clone, PartialEq, Error)]
pub enum UnitError {
    /// The configuration has a missing or unacceptable value.
    #[error("parameter {parameter} is {found}, expected {expected}")]
    BadConfig {
        parameter: String,
        /// The value as given, or "missing".
        found: String,
        /// What would have been accepted.
        expected: String,
    },
    /// The partition does not fit the problem.
    #[error("the partition {reason}")]
    BadPartition {
        /// What is wrong, as the rest of a sentence.
        reason: String,
    },
    /// The rows of the partition can no longer be read.
    #[error(transparent)]
    RowsLost(#[from] RowsLost),
    /// The family does not support these inputs.
    #[error("family {family} {reason}")]
    UnfitInputs {
        family: &'static str,
        /// What is unsupported or missing, as the rest of a sentence.
        reason: String,
    },
    /// The network breaks its contract.
    #[error("the network of family {family} {reason}")]
    BadNetwork {
        family: &'static str,
        /// What is wrong, as the rest of a sentence.
        reason: String,
    },
    /// The checkpoint is corrupt, or belongs to another model.
    #[error("the state cannot be restored: {0}")]
    BadState(#[from] CheckpointError),
    /// The loss or a weight is not finite, so the trial cannot continue.
    #[error("the {quantity} is not finite after {steps} steps")]
    Diverged {
        /// What is not finite.
        quantity: &'static str,
        /// Optimizer steps taken since the trial started.
        steps: u64,
    },
    /// The unit was stopped early; see [`crate::Progress::stop`].
    #[error("the unit was stopped")]
    Stopped,
    /// The device failed to compute or to return a result.
    #[error("the device failed: {reason}")]
    Device {
        /// The device's error message.
        reason: String,
    },
    /// A worker has failed in the conformance check.
    #[error(transparent)]
    Hosted(crate::program::Error),
    /// The family does not implement prediction.
    #[error("family {family} cannot predict, expected one that implements it")]
    NoPrediction { family: &'static str },
}

impl UnitError {
    /// A failure reported by the device.
    pub(crate) fn device(error: impl ToString) -> Self {
        let reason = error.to_string();
        // CubeCL's allocation errors arrive as text, several levels deep.
        let bytes = ["can't allocate buffer of size: ", "out of device memory allocating "]
            .into_iter()
            .filter_map(|prefix| reason.split_once(prefix))
            .find_map(|(_, rest)| rest.split_whitespace().next()?.parse::<u64>().ok());
        let out_of_memory = |bytes: u64| {
            format!(
                "out of GPU memory for a buffer of {} MiB; use a smaller batch_size or model, or \
                 fewer slots",
                bytes.div_ceil(1 << 20)
            )
        };
        Self::Device { reason: bytes.map_or(reason, out_of_memory) }
    }
}
