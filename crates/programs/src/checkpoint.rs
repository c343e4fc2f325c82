//! The checkpoint of a command or function: its files and its last report, as safetensors. Equal
//! files give equal bytes.

use crate::{Error, interrupted, is_inside};
use safetensors::tensor::{Dtype, SafeTensors, TensorView};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap};
use std::io::{self, Write};
use wallaby_core::unit::Metrics;

/// The one metadata key.
const KEY: &str = "wallaby program 1";

/// Marks the tensors of [`Checkpoint::overwritten`]; no relative path starts with it.
const OVERWRITTEN: &str = "/";

/// safetensors allows no longer header.
const HEADER_BYTES_MAX: u64 = 100_000_000;

/// File contents by relative path.
pub type Files = BTreeMap<String, Vec<u8>>;

/// The files and last report of a command or function.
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
    /// The bytes to store.
    pub fn encode(&self) -> Result<Vec<u8>, Error> {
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
        Self::of_metadata(metadata.metadata().as_ref())
    }

    fn of_metadata(metadata: Option<&HashMap<String, String>>) -> Result<Self, Error> {
        let header = metadata.and_then(|all| all.get(KEY));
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

/// Keeps the header of a checkpoint that is streamed into it, and discards the files. A safetensors
/// file starts with the header's length as eight little-endian bytes, followed by the header as JSON.
#[derive(Debug, Default)]
pub(crate) struct HeaderReader {
    prefix: Vec<u8>,
}

impl HeaderReader {
    /// The length of the prefix to keep, as far as the bytes so far tell.
    fn prefix_len(&self) -> usize {
        let length = self.prefix.first_chunk().map_or(0, |length| u64::from_le_bytes(*length));
        8 + length.min(HEADER_BYTES_MAX) as usize
    }

    /// What [`Checkpoint::header`] gives for the same bytes.
    pub(crate) fn finish(self) -> Result<Checkpoint, Error> {
        #[derive(Deserialize)]
        struct Header {
            #[serde(rename = "__metadata__")]
            metadata: Option<HashMap<String, String>>,
        }
        let json = self.prefix.get(8..).unwrap_or_default();
        let header: Header = serde_json::from_slice(json).map_err(unreadable)?;
        Checkpoint::of_metadata(header.metadata.as_ref())
    }
}

impl Write for HeaderReader {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let missing = self.prefix_len() - self.prefix.len();
        if missing == 0 {
            return Ok(bytes.len());
        }
        let kept = missing.min(bytes.len());
        self.prefix.extend_from_slice(&bytes[..kept]);
        Ok(kept)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_streamed_checkpoint_leaves_only_its_header_in_memory() {
        let checkpoint = Checkpoint {
            reports: 3,
            metrics: [("loss".to_owned(), 0.1 + 0.2)].into(),
            files: [("weights".to_owned(), vec![7; 100_000])].into(),
            ..Checkpoint::default()
        };
        let state = checkpoint.encode().unwrap();
        for piece_bytes in [1, 7, 8, 9, 4096, state.len()] {
            let mut reader = HeaderReader::default();
            for piece in state.chunks(piece_bytes) {
                reader.write_all(piece).unwrap();
            }
            assert_eq!(reader.prefix.len(), state.len() - 100_000);
            assert_eq!(reader.finish(), Checkpoint::header(&state));
        }
        assert!(matches!(HeaderReader::default().finish(), Err(Error::BadCheckpoint(_))));
    }
}
