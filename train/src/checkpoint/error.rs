//! The reasons for which a checkpoint is rejected.

use super::FORMAT;
use thiserror::Error;

/// Why bytes are not a valid checkpoint of a model.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum CheckpointError {
    /// The bytes are not a safetensors file.
    #[error("not a safetensors file: {0}")]
    Unreadable(String),
    /// The checkpoint header is missing or unreadable.
    #[error("metadata is {0}, expected one key \"wallaby\" with the header of a checkpoint")]
    Header(String),
    /// The file has another format version.
    #[error("format is {0:?}, expected {FORMAT:?}")]
    Format(String),
    /// The checkpoint belongs to another kind of model.
    #[error("{kind} is {found}, expected {expected}")]
    Mismatch {
        /// What differs: "family" or "optimizer".
        kind: &'static str,
        /// The value in the checkpoint.
        found: String,
        /// The value in the configuration.
        expected: String,
    },
    /// One of the model's tensors is missing.
    #[error("tensor {0} is missing")]
    Missing(String),
    /// The checkpoint has tensors that the model lacks.
    #[error("there are {found} tensors named {section}*, expected {expected}")]
    Surplus {
        /// The prefix of their names.
        section: &'static str,
        found: usize,
        expected: usize,
    },
    /// A tensor has another shape than in the model.
    #[error("tensor {name} has shape {found:?}, expected {expected:?}")]
    Shape { name: String, found: Vec<usize>, expected: Vec<usize> },
    /// A tensor does not hold single-precision numbers.
    #[error("tensor {name} holds {found}, expected F32")]
    Kind {
        name: String,
        /// Its element type.
        found: String,
    },
    /// The checkpoint is corrupt.
    #[error("the content does not match its digest")]
    Corrupt,
    /// The checkpoint could not be serialised.
    #[error("cannot be written: {0}")]
    Unwritable(String),
}
