//! The checkpoint of a command or function: its files and its last report, as safetensors. Equal
//! files give equal bytes. It is written and read as a stream, so its size is not bound by memory.

mod archive;
mod content;
mod layout;
mod stream;

pub use archive::{Archive, Moment, SavedFile};
pub(crate) use content::{Content, IN_PLACE_BYTES_MIN, Spool, Stamp};
pub(crate) use layout::{Layout, Link};
pub(crate) use stream::Stream;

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
const HEADER_ALIGNMENT: usize = 64 << 10;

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
    /// The program resumes from its latest save, and has not said that these files are complete.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_unannounced: bool,
    /// The step counters that every report so far has raised.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) counters: Vec<Counter>,
    #[serde(default, skip_serializing_if = "Layout::is_empty")]
    pub(crate) layout: Layout,
    /// Set in a snapshot, which is taken between two epochs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) occasion: Option<Occasion>,
    /// In a snapshot, the last report that has not ended an epoch.
    #[serde(default, skip_serializing_if = "Metrics::is_empty")]
    pub(crate) pending: Metrics,
    /// The number of reports, if not each is an epoch and the program may resume by it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) evaluations: Option<u32>,
    /// Large files are laid out so that they tend to keep their position, and their hashes with it.
    #[serde(skip)]
    pub(crate) has_stable_layout: bool,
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

/// Why a snapshot was taken.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Occasion {
    Report,
    /// `wallaby.checkpoint()`.
    Request,
    /// The folder had changed. The program has not said that its save is complete.
    Change,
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

/// Large files first, by the magnitude of their top-level entry: a frozen base model precedes its
/// adapters, and `step-9/` precedes `step-10/`.
fn sort_stably(files: &mut [(String, Content)]) {
    let top = |path: &str| path.split('/').next().unwrap_or_default().to_owned();
    let mut sizes: BTreeMap<String, u64> = BTreeMap::new();
    for (path, content) in files.iter() {
        *sizes.entry(top(path)).or_default() += content.len();
    }
    files.sort_by_cached_key(|(path, content)| {
        let top = top(path);
        (content.len() < IN_PLACE_BYTES_MIN, sizes[&top].leading_zeros(), top.len())
    });
}

impl Checkpoint {
    /// The bytes to store.
    pub(crate) fn stream(&self) -> Result<Stream, Error> {
        let mut files = self.files.clone();
        for (path, content) in &self.overwritten {
            files.insert(format!("{OVERWRITTEN}{path}"), content.clone());
        }
        let mut files: Vec<_> = files.into_iter().collect();
        let has_large = files.iter().any(|(_, content)| content.len() >= IN_PLACE_BYTES_MIN);
        let mut alignment = 8;
        if self.has_stable_layout && has_large {
            sort_stably(&mut files);
            alignment = HEADER_ALIGNMENT;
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
        json.resize(json.len().next_multiple_of(alignment), b' ');
        if json.len() as u64 > HEADER_BYTES_MAX {
            let count = files.len();
            return Err(Error::Failed(format!(
                "$WALLABY_FOLDER has {count} files, too many to store"
            )));
        }
        let header = [&(json.len() as u64).to_le_bytes()[..], &json].concat();
        Ok(Stream::new(header, files))
    }

    /// The bytes to store, in memory.
    pub fn encode(&self) -> Result<Vec<u8>, Error> {
        let mut bytes = Vec::new();
        self.stream()?.read_to_end(&mut bytes).map_err(interrupted)?;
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
