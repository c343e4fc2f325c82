//! The checkpoint of a command or function: its files and its last report, as safetensors. Equal
//! files give equal bytes.

use crate::{Error, interrupted, is_inside};
use safetensors::tensor::{Dtype, SafeTensors, TensorView};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap};
use wallaby_core::unit::Metrics;

/// The one metadata key.
const KEY: &str = "wallaby program 1";

/// Marks the tensors of [`Checkpoint::overwritten`]; no relative path starts with it.
const OVERWRITTEN: &str = "/";

/// File contents by relative path.
pub type Files = BTreeMap<String, Vec<u8>>;

/// See the module.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Checkpoint {
    /// Epochs reported so far.
    pub reports: u32,
    /// Whether the program has exited.
    pub has_ended: bool,
    /// The last report.
    pub metrics: Metrics,
    /// What the program calls its first epoch, 0 or 1, as long as it numbers them consecutively.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) first_number: Option<u32>,
    /// The files may not be those of the last report, so nothing resumes from them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_inexact: bool,
    /// The files at that report, or at the exit.
    #[serde(skip)]
    pub files: Files,
    /// The versions at the last report of files that changed between it and the exit.
    #[serde(skip)]
    pub(crate) overwritten: Files,
}

fn unreadable(error: impl ToString) -> Error {
    Error::BadCheckpoint(error.to_string())
}

impl Checkpoint {
    pub(crate) fn encode(&self) -> Result<Vec<u8>, Error> {
        let mut views = BTreeMap::new();
        for (prefix, files) in [("", &self.files), (OVERWRITTEN, &self.overwritten)] {
            for (path, bytes) in files {
                let view = TensorView::new(Dtype::U8, vec![bytes.len()], bytes);
                views.insert(format!("{prefix}{path}"), view.map_err(interrupted)?);
            }
        }
        let header = serde_json::to_string(self).map_err(interrupted)?;
        safetensors::serialize(views, Some(HashMap::from([(KEY.to_owned(), header)])))
            .map_err(interrupted)
    }

    /// Reads all but the files.
    pub fn header(state: &[u8]) -> Result<Self, Error> {
        let (_, metadata) = SafeTensors::read_metadata(state).map_err(unreadable)?;
        let header = metadata.metadata().as_ref().and_then(|all| all.get(KEY));
        serde_json::from_str(
            header.ok_or_else(|| unreadable("it is not a checkpoint of user code"))?,
        )
        .map_err(unreadable)
    }

    /// Reads everything, and rejects paths that leave the folder.
    pub fn decode(state: &[u8]) -> Result<Self, Error> {
        let mut checkpoint = Self::header(state)?;
        for (name, view) in SafeTensors::deserialize(state).map_err(unreadable)?.iter() {
            let (files, path) = match name.strip_prefix(OVERWRITTEN) {
                Some(path) => (&mut checkpoint.overwritten, path),
                None => (&mut checkpoint.files, name),
            };
            if !is_inside(path) {
                return Err(unreadable(format!("{path:?} is outside its folder")));
            }
            files.insert(path.to_owned(), view.data().to_vec());
        }
        Ok(checkpoint)
    }

    /// The files as they were at the last report, plus those created after it.
    pub fn into_epoch_files(mut self) -> Files {
        self.files.extend(self.overwritten);
        self.files
    }
}
