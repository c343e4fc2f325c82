//! What can go wrong in a unit, other than a panic. Never says what to do about it: that is the
//! study's decision.

use crate::checkpoint::CheckpointError;
use thiserror::Error;
use wallaby_data::RowsLost;

/// Why a unit gave no result.
#[derive(Debug, Clone, PartialEq, Error)]
pub enum UnitError {
    /// The configuration has a missing or unacceptable value.
    #[error("parameter {parameter} is {found}, expected {expected}")]
    BadConfig {
        /// The parameter's name.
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
    /// The rows of the partition are gone.
    #[error(transparent)]
    RowsLost(#[from] RowsLost),
    /// The family has no networks for such inputs.
    #[error("family {family} {reason}")]
    UnfitInputs {
        /// The family's name.
        family: &'static str,
        /// What it does not take or would need, as the rest of a sentence.
        reason: String,
    },
    /// The network does not keep its contract.
    #[error("the network of family {family} {reason}")]
    BadNetwork {
        /// The family's name.
        family: &'static str,
        /// What is wrong, as the rest of a sentence.
        reason: String,
    },
    /// The state is damaged, or is not a state of this model.
    #[error("the state cannot be restored: {0}")]
    BadState(#[from] CheckpointError),
    /// The loss or a weight is not finite: the trial cannot go on.
    #[error("the {quantity} is not finite after {steps} steps")]
    Diverged {
        /// What is not finite.
        quantity: &'static str,
        /// Optimizer steps taken since the trial began.
        steps: u64,
    },
    /// It was told to stop before its end, see [`crate::Progress::stop`].
    #[error("the unit was stopped")]
    Stopped,
    /// The device failed to compute or to hand over a result.
    #[error("the device failed: {reason}")]
    Device {
        /// The device's own words.
        reason: String,
    },
    /// The user's program was ended, or cannot be reached.
    #[error("{reason}")]
    Program {
        /// How it ended, and its last words.
        reason: String,
    },
    /// The user's program ended in an error of its own, which would come again.
    #[error("{reason}")]
    ProgramError {
        /// How it ended, and its last words.
        reason: String,
    },
    /// Any other failure of a user's program.
    #[error(transparent)]
    Hosted(wallaby_programs::Error),
    /// The user's program says nothing of what the study asks for.
    #[error("the program exited without reporting {metric}; it reported: {printed}")]
    NoReport {
        /// The metric that is missing.
        metric: String,
        /// Those that it has reported.
        printed: String,
    },
    /// The family has no answer to give for single rows.
    #[error("family {family} cannot predict, expected one that implements it")]
    NoPrediction {
        /// The family's name.
        family: &'static str,
    },
}

impl UnitError {
    /// A failure reported by the device.
    pub(crate) fn device(error: impl ToString) -> Self {
        Self::Device { reason: error.to_string() }
    }
}

impl From<wallaby_programs::Error> for UnitError {
    fn from(error: wallaby_programs::Error) -> Self {
        use wallaby_programs::Error;
        match error {
            Error::Interrupted(reason) => Self::Program { reason },
            Error::Failed(reason) => Self::ProgramError { reason },
            Error::BadCheckpoint(why) => CheckpointError::Unreadable(why).into(),
            Error::Stopped => Self::Stopped,
            Error::BadResult { family, reason } => Self::BadNetwork { family, reason },
            Error::MissingMetric { metric, reported } => {
                Self::NoReport { metric, printed: reported }
            }
            Error::NonFiniteValidation => Self::Diverged { quantity: "validation loss", steps: 0 },
            error => Self::Hosted(error),
        }
    }
}
