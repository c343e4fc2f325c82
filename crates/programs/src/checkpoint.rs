//! The checkpoint of a command or function: its files and its last report, as safetensors. Equal
//! files give equal bytes. It is written and read as a stream, so its size is not bound by memory.

mod archive;
mod content;
mod layout;

pub use archive::{Archive, Moment, SavedFile};
pub(crate) use content::{Content, Spool, Stream};
pub(crate) use layout::{Layout, Link};

use crate::{Error, interrupted};
use safetensors::tensor::{Dtype, Metadata, TensorInfo};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap};
use std::io::Read;
use wallaby_core::unit::Metrics;

/// The one metadata key.
const KEY: &str = "wallaby program 1";

/// Marks the tensors of [`Checkpoint::overwritten`]; no relative path starts with it.
const OVERWRITTEN: &str = "/";

/// safetensors allows no longer header.
const HEADER_BYTES_MAX: u64 = 100_000_000;

/// File contents by relative path.
pub(crate) type Files = BTreeMap<String, Content>;

/// The files and last report of a command or function.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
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
    /// The step counters that every report so far has raised.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) counters: Vec<Counter>,
    #[serde(default, skip_serializing_if = "Layout::is_empty")]
    pub(crate) layout: Layout,
    /// See [`wallaby_core::program::ProgramOutput::file_order`].
    #[serde(skip)]
    pub(crate) file_order: Vec<u32>,
    /// The files at that report, or at the exit.
    #[serde(skip)]
    pub(crate) files: Files,
    /// The versions at the last report of files that changed between it and the exit.
    #[serde(skip)]
    pub(crate) overwritten: Files,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Counter {
    pub(crate) name: String,
    /// The step and the objective of the first report.
    pub(crate) first: (f64, f64),
    pub(crate) last: f64,
}

fn unreadable(error: impl ToString) -> Error {
    Error::BadCheckpoint(error.to_string())
}

impl Checkpoint {
    /// The bytes to store, and their number.
    pub(crate) fn stream(&self) -> Result<(Stream, u64), Error> {
        let mut files = self.files.clone();
        for (path, content) in &self.overwritten {
            files.insert(format!("{OVERWRITTEN}{path}"), content.clone());
        }
        let mut tensors = Vec::new();
        let mut end = 0;
        for (name, content) in &files {
            let bytes = content.len() as usize;
            let info = TensorInfo {
                dtype: Dtype::U8,
                shape: vec![bytes],
                data_offsets: (end, end + bytes),
            };
            tensors.push((name.clone(), info));
            end += bytes;
        }
        let own =
            HashMap::from([(KEY.to_owned(), serde_json::to_string(self).map_err(interrupted)?)]);
        let metadata = Metadata::new(Some(own), tensors).map_err(interrupted)?;
        let mut json = serde_json::to_vec(&metadata).map_err(interrupted)?;
        json.resize(json.len().next_multiple_of(8), b' ');
        if json.len() as u64 > HEADER_BYTES_MAX {
            let count = files.len();
            return Err(Error::Failed(format!(
                "$WALLABY_FOLDER has {count} files, too many to store"
            )));
        }
        let header = [&(json.len() as u64).to_le_bytes()[..], &json].concat();
        let bytes = (header.len() + end) as u64;
        Ok((Stream::new(header, files, !self.is_inexact), bytes))
    }

    /// The bytes to store, in memory.
    pub fn encode(&self) -> Result<Vec<u8>, Error> {
        let mut bytes = Vec::new();
        self.stream()?.0.read_to_end(&mut bytes).map_err(interrupted)?;
        Ok(bytes)
    }

    pub(crate) fn without_files(&self) -> Self {
        Self { files: Files::new(), overwritten: Files::new(), ..self.clone() }
    }

    /// Reads all but the files.
    pub fn header(state: impl Read) -> Result<Self, Error> {
        Ok(Archive::open(state, Moment::End)?.header)
    }
}

#[cfg(test)]
#[path = "checkpoint_tests.rs"]
mod tests;
