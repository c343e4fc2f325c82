//! The stream of records that a voter exports and a backup stores: each after its length.

use crate::cluster::Client;
use crate::error::Error;
use wallaby_actors::restore::Replay;

/// A longer length prefix means that the stream is corrupt.
const RECORD_BYTES_MAX: usize = 64 << 20;

/// Splits the stream into records.
#[derive(Default)]
pub(super) struct RecordSplitter {
    /// The start of an incomplete record.
    partial: Vec<u8>,
}

impl RecordSplitter {
    /// Consumes a chunk, and returns the records that it completes.
    pub(super) fn feed(&mut self, bytes: &[u8]) -> Result<Vec<Vec<u8>>, Error> {
        self.partial.extend_from_slice(bytes);
        let mut records = Vec::new();
        let mut offset = 0;
        while let Some((length, rest)) = self.partial[offset..].split_first_chunk() {
            let length = u32::from_le_bytes(*length) as usize;
            if length > RECORD_BYTES_MAX {
                return Err(Error::CheckFailed(format!("a record of {length} bytes is none")));
            }
            let Some(record) = rest.get(..length) else { break };
            records.push(record.to_vec());
            offset += 4 + length;
        }
        self.partial.drain(..offset);
        Ok(records)
    }

    /// Whether the stream ended on a record boundary.
    pub(super) fn is_complete(&self) -> bool {
        self.partial.is_empty()
    }
}

/// Replays all records of a cluster, and passes their stream to `on_chunk`.
///
/// # Errors
/// No voter responds, or the stream breaks off or does not replay.
pub(crate) async fn replay_cluster(
    client: &Client,
    mut on_chunk: impl FnMut(&[u8]) -> Result<(), Error>,
) -> Result<Replay, Error> {
    let (mut splitter, mut replay) = (RecordSplitter::default(), Replay::default());
    let download = client.all_records(|bytes| {
        replay.extend(&splitter.feed(bytes)?)?;
        on_chunk(bytes)
    });
    download.await?;
    if !splitter.is_complete() {
        return Err(Error::CheckFailed("the last record came only in part".to_owned()));
    }
    Ok(replay)
}
