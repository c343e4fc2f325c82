//! Models in forms that other programs read.

use crate::CheckpointError;
use crate::checkpoint::weights_only;
use crate::families::trees::for_xgboost;
use std::collections::BTreeMap;
use wallaby_programs::checkpoint::Checkpoint;

/// A model for other programs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Exported {
    /// The end of the file's name, which tells its form.
    pub ending: &'static str,
    /// The file.
    pub bytes: Vec<u8>,
}

/// The files that a program of the user's has kept, by their path; none for other models.
pub fn kept_files(state: &[u8]) -> BTreeMap<String, Vec<u8>> {
    Checkpoint::decode(state).map(Checkpoint::into_epoch_files).unwrap_or_default()
}

/// The model of a state: networks as safetensors, trees as a model of XGBoost in JSON, and anything else
/// as it is.
///
/// # Errors
/// The state is damaged.
pub fn exported(state: &[u8]) -> Result<Exported, CheckpointError> {
    if let Some(trees) = for_xgboost(state) {
        return Ok(Exported { ending: "json", bytes: trees? });
    }
    match weights_only(state) {
        Ok(bytes) => Ok(Exported { ending: "safetensors", bytes }),
        Err(CheckpointError::Unreadable(_) | CheckpointError::Header(_)) => {
            Ok(Exported { ending: "state", bytes: state.to_vec() })
        }
        Err(error) => Err(error),
    }
}
