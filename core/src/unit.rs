//! The unit of work: one pass of one trial over one partition, or its validation.
//! Names a unit, what comes out of it, and how it can fail.

use crate::ids::{Digest, Epoch, PartitionId, TrialId};
use crate::program::ProgramOutput;
use minicbor::{Decode, Encode};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// Named measurements of one unit or one epoch, for example `loss` or `accuracy`.
pub type Metrics = BTreeMap<String, f64>;

/// What a unit does with the trial's checkpoint.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Encode, Decode,
)]
pub enum UnitStep {
    /// One sequential training pass over a partition.
    #[n(0)]
    Train(#[n(0)] PartitionId),
    /// Evaluates the checkpoint on the validation rows, without changing it.
    #[n(1)]
    Validate,
}

impl fmt::Display for UnitStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            UnitStep::Train(partition) => write!(f, "{partition}"),
            UnitStep::Validate => f.write_str("validation"),
        }
    }
}

/// The identity of a unit. Each is committed exactly once in the history of a study.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Encode, Decode,
)]
pub struct Unit {
    /// The trial whose checkpoint it starts from.
    #[n(0)]
    pub trial: TrialId,
    /// The epoch it belongs to, from 1.
    #[n(1)]
    pub epoch: Epoch,
    /// Training on a partition, or validation.
    #[n(2)]
    pub step: UnitStep,
}

impl fmt::Display for Unit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.trial, self.epoch, self.step)
    }
}

/// What a finished unit produced.
#[derive(Debug, Clone, PartialEq, Encode, Decode)]
pub struct UnitOutput {
    /// The output checkpoint; for a validation, the one that was evaluated.
    #[n(0)]
    pub state: Digest,
    /// The checkpoint's size.
    #[n(1)]
    pub bytes: u64,
    /// Training: `loss` (mean over the rows) and `rows`. Validation: the problem's metrics.
    #[cbor(n(2), encode_with = "crate::encoding::compact_metrics")]
    pub metrics: Metrics,
    /// How long the unit ran.
    #[n(3)]
    pub millis: u64,
    /// Set by commands and functions.
    #[n(4)]
    pub program: Option<Box<ProgramOutput>>,
}

impl UnitOutput {
    /// See [`ProgramOutput::failure`].
    pub fn failure(&self) -> Option<&Failure> {
        self.program.as_ref()?.failure.as_ref()
    }

    /// See [`ProgramOutput::is_snapshot`].
    pub fn is_snapshot(&self) -> bool {
        self.program.as_ref().is_some_and(|program| program.is_snapshot.is_some())
    }

    /// See [`ProgramOutput::holds_slot`].
    pub fn holds_slot(&self) -> bool {
        self.program.as_ref().is_some_and(|program| program.holds_slot)
    }
}

/// Why a unit did not finish.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum Failure {
    /// The loss or the weights are no longer finite. A retry would fail the same way.
    #[n(0)]
    Diverged(#[n(0)] String),
    /// The model rejects its configuration or data, or the user's program has failed by itself. A
    /// retry on that node would fail the same way.
    #[n(1)]
    Refused(#[n(0)] String),
    /// The model's code panicked.
    #[n(2)]
    Panicked(#[n(0)] String),
    /// The user's program was killed from outside.
    #[n(3)]
    Program(#[n(0)] String),
    /// The trainer died with the unit.
    #[n(4)]
    TrainerLost,
    /// The node has no space for the checkpoint.
    #[n(5)]
    StorageFull(#[n(0)] String),
    /// The trial's checkpoint is corrupt or missing on the node.
    #[n(6)]
    StateUnusable {
        /// Which checkpoint.
        #[n(0)]
        state: Digest,
        /// What was found.
        #[n(1)]
        detail: String,
    },
    /// The node cannot read or write its storage, for a reason other than lack of space.
    #[n(7)]
    StorageBroken(#[n(0)] String),
    /// The node's copy of the partition (or of the validation rows) is corrupt or missing.
    #[n(8)]
    DataUnusable(#[n(0)] String),
    /// It was stopped on request, through no fault of its own.
    #[n(9)]
    Stopped,
    /// It made no progress for too long.
    #[n(10)]
    Hung(#[n(0)] String),
    /// A program's output cannot be read unambiguously, so its earlier values are not trusted either.
    #[n(11)]
    Misread(#[n(0)] String),
    /// A source file has changed since the study started.
    #[n(12)]
    CodeChanged(#[n(0)] String),
    /// A program's newest save is not used, and its unit runs again.
    #[n(13)]
    SaveDiscarded(#[n(0)] Discard, #[n(1)] String),
}

/// Which of a program's saves are given up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub enum Discard {
    /// One that was never stored.
    #[n(0)]
    Unstored,
    /// The checkpoint that the unit started from.
    #[n(1)]
    Newest,
    /// All snapshots of the current epoch.
    #[n(2)]
    Epoch,
    /// Every save and value of the trial. Never stored: the leader records that the trial starts over.
    #[n(3)]
    All,
}

/// Part of the stored and wire formats, and never to be reworded: a timeout has no variant of its own,
/// so this prefix is all that tells it from any other [`Failure::Refused`].
const TIMEOUT_PREFIX: &str = "exceeded budget.trial_timeout of ";

/// What a [`Failure::Refused`] stands for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RejectionKind {
    /// The scheduler ended the trial at `budget.trial_timeout`.
    TrialTimeout,
    /// The model or the user's program failed by itself.
    Model,
}

impl RejectionKind {
    /// Decodes the text of a stored or received failure. No other code interprets that text.
    pub fn decode(detail: &str) -> Self {
        if detail.starts_with(TIMEOUT_PREFIX) { Self::TrialTimeout } else { Self::Model }
    }
}

impl Failure {
    pub(crate) fn timeout(seconds: u64) -> Self {
        Failure::Refused(format!("{TIMEOUT_PREFIX}{seconds}s"))
    }

    /// Whether the model's code has failed in a way that the node's environment can cause.
    pub(crate) fn may_be_node_fault(&self) -> bool {
        match self {
            Failure::Refused(detail) => RejectionKind::decode(detail) == RejectionKind::Model,
            Failure::Panicked(_) | Failure::Program(_) | Failure::Hung(_) => true,
            _ => false,
        }
    }

    /// Whether it is a NaN or a timeout. Both are usually the configuration's fault, but a faulty
    /// device causes them too.
    pub(crate) fn is_nan_or_timeout(&self) -> bool {
        match self {
            Failure::Refused(detail) => {
                RejectionKind::decode(detail) == RejectionKind::TrialTimeout
            }
            Failure::Diverged(_) => true,
            _ => false,
        }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Failure::Diverged(detail) => write!(f, "diverged: {detail}"),
            Failure::Refused(detail)
            | Failure::Misread(detail)
            | Failure::CodeChanged(detail)
            | Failure::SaveDiscarded(_, detail) => f.write_str(detail),
            Failure::Panicked(message) => write!(f, "the model panicked: {message}"),
            Failure::Program(detail) => write!(f, "its program failed: {detail}"),
            Failure::TrainerLost => f.write_str("its process or node was lost"),
            Failure::StorageFull(detail) => write!(f, "its checkpoint cannot be stored: {detail}"),
            Failure::StorageBroken(detail) => write!(f, "its storage failed: {detail}"),
            Failure::StateUnusable { state, detail } => {
                write!(f, "checkpoint {state} is unusable: {detail}")
            }
            Failure::DataUnusable(detail) => write!(f, "its data is unusable: {detail}"),
            Failure::Stopped => f.write_str("it was stopped"),
            Failure::Hung(detail) => write!(f, "it hung: {detail}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timeout_is_stored_and_decoded_as_in_every_release() {
        let stored = "exceeded budget.trial_timeout of 90s";
        assert_eq!(Failure::timeout(90), Failure::Refused(stored.to_owned()));
        assert_eq!(RejectionKind::decode(stored), RejectionKind::TrialTimeout);
        assert!(!Failure::timeout(90).may_be_node_fault());

        let printed = format!("exit code 1: {stored}");
        assert_eq!(RejectionKind::decode(&printed), RejectionKind::Model);
        assert!(Failure::Refused(printed).may_be_node_fault());
    }
}
