//! The checkpoint of a command or function: its files and its last report, as safetensors. Equal
//! files give equal bytes. It is written and read as a stream, so its size is not bound by memory.

mod archive;
mod content;
mod stream;

pub use archive::{Archive, Moment, SavedFile};
pub(crate) use content::{Content, Spool, Stamp};
pub(crate) use stream::Stream;
pub use wallaby_contract::Link;

use crate::{Error, interrupted};
use safetensors::tensor::{Dtype, Metadata, TensorInfo};
use std::collections::{BTreeMap, HashMap};
use std::io::Read;
use wallaby_contract::Header;
use wallaby_contract::folder::LARGE_BYTES_MIN;

/// The metadata keys of the header, and of [`Checkpoint::hop`].
const KEY: &str = "wallaby program 1";
const HOP_KEY: &str = "wallaby hop 1";

/// What the JSON of a safetensors file with metadata starts with.
const METADATA_START: &str = r#"{"__metadata__":{"#;

/// Marks the tensors of [`Checkpoint::overwritten`]; no relative path starts with it.
const OVERWRITTEN: &str = "/";

/// safetensors allows no longer header.
const HEADER_BYTES_MAX: u64 = 100_000_000;
const HEADER_ALIGNMENT: usize = 64 << 10;

/// File contents by relative path.
pub(crate) type Files = BTreeMap<String, Content>;

/// The files and last report of a command or function.
#[derive(Debug, Clone, Default)]
pub struct Checkpoint {
    pub(crate) header: Header,
    /// See [`wallaby_core::program::ProgramOutput::file_order`].
    pub(crate) file_order: Vec<u32>,
    /// The files at that report, or at the exit.
    pub(crate) files: Files,
    /// The versions at the last report of files that changed between it and the exit.
    pub(crate) overwritten: Files,
    /// What a program that hops keeps besides, as JSON.
    pub(crate) hop: Option<String>,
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
        (content.len() < LARGE_BYTES_MIN, sizes[&top].leading_zeros(), top.len())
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
        let has_large = files.iter().any(|(_, content)| content.len() >= LARGE_BYTES_MIN);
        let mut alignment = 8;
        if has_large {
            // Large files then tend to keep their position, and their hashes with it.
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
        let own = HashMap::from([(
            KEY.to_owned(),
            serde_json::to_string(&self.header).map_err(interrupted)?,
        )]);
        let metadata = Metadata::new(Some(own), tensors).map_err(interrupted)?;
        let mut json = serde_json::to_vec(&metadata).map_err(interrupted)?;
        if let Some(hop) = &self.hop {
            // safetensors would write two keys in a random order.
            let entry = format!("\"{HOP_KEY}\":{},", serde_json::json!(hop));
            json.splice(METADATA_START.len()..METADATA_START.len(), entry.into_bytes());
        }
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

    /// These files with another header, apart from its layout.
    pub(crate) fn with_header(self, mut header: Header) -> Self {
        header.layout = self.header.layout;
        Self { header, ..self }
    }

    /// Reads all but the files.
    pub fn header(state: impl Read) -> Result<Header, Error> {
        Ok(Archive::open(state, Moment::End)?.header)
    }
}

#[cfg(test)]
#[path = "checkpoint_tests.rs"]
mod tests;
