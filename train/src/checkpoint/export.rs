//! Exports models in formats that other programs read.

use crate::CheckpointError;
use crate::checkpoint::weights_only;
use crate::families::linear::least_squares;
use crate::families::trees::for_xgboost;
use crate::folded::FoldModels;
pub use crate::program::hosted::kept_files;

/// An exported model file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Exported {
    /// The file extension, which identifies the format.
    pub ending: &'static str,
    pub bytes: Vec<u8>,
}

/// Exports the model in a checkpoint: networks as safetensors, trees as XGBoost JSON, and anything
/// else unchanged. The models of several folds are put in a tar archive.
///
/// # Errors
/// The checkpoint is corrupt.
pub fn exported(checkpoint: &[u8]) -> Result<Exported, CheckpointError> {
    if let Some(folds) = FoldModels::parse(checkpoint) {
        return match folds?.exported() {
            [only] => exported(only),
            all => archived(all),
        };
    }
    if let Some(trees) = for_xgboost(checkpoint) {
        return Ok(Exported { ending: "json", bytes: trees? });
    }
    if least_squares::is_model(checkpoint) {
        return Ok(Exported { ending: "json", bytes: checkpoint.to_vec() });
    }
    match weights_only(checkpoint) {
        Ok(bytes) => Ok(Exported { ending: "safetensors", bytes }),
        Err(CheckpointError::Unreadable(_) | CheckpointError::Header(_)) => {
            Ok(Exported { ending: "state", bytes: checkpoint.to_vec() })
        }
        Err(error) => Err(error),
    }
}

fn archived(folds: &[&[u8]]) -> Result<Exported, CheckpointError> {
    let unwritable = |error: std::io::Error| CheckpointError::Unwritable(error.to_string());
    let mut archive = tar::Builder::new(Vec::new());
    for (fold, checkpoint) in folds.iter().enumerate() {
        let Exported { ending, bytes } = exported(checkpoint)?;
        let mut header = tar::Header::new_ustar();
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
