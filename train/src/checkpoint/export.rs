//! Models in forms that other programs read.

use crate::CheckpointError;
use crate::checkpoint::weights_only;
use crate::families::trees::for_xgboost;
use crate::folded::Models;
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
/// as it is. The models of several folds come in a tar archive.
///
/// # Errors
/// The state is damaged.
pub fn exported(state: &[u8]) -> Result<Exported, CheckpointError> {
    if let Some(folds) = Models::of(state) {
        return match folds?.exported() {
            [only] => exported(only),
            all => archived(all),
        };
    }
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

fn archived(folds: &[&[u8]]) -> Result<Exported, CheckpointError> {
    let unwritable = |error: std::io::Error| CheckpointError::Unwritable(error.to_string());
    let mut archive = tar::Builder::new(Vec::new());
    for (fold, state) in folds.iter().enumerate() {
        let (Exported { ending, bytes }, mut header) = (exported(state)?, tar::Header::new_ustar());
        header.set_size(bytes.len() as u64);
        header.set_mode(0o644);
        header.set_mtime(0);
        header.set_uid(0);
        header.set_gid(0);
        archive
            .append_data(&mut header, format!("fold-{fold}.{ending}"), &*bytes)
            .map_err(unwritable)?;
    }
    Ok(Exported { ending: "tar", bytes: archive.into_inner().map_err(unwritable)? })
}
