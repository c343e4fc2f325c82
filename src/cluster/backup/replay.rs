//! Replays a stream of cluster records into a catalog.

use crate::error::Error;
use wallaby_actors::history::HistoryError;
use wallaby_core::cluster::{Catalog, ClusterRecord};
use wallaby_core::ids::{Seq, Timestamp};

/// A longer length prefix means that the stream is corrupt.
const RECORD_BYTES_MAX: usize = 64 << 20;

/// The state built from the records read so far.
#[derive(Default)]
pub(crate) struct CatalogReplay {
    pub(crate) catalog: Catalog,
    /// The number of records applied.
    pub(crate) records: u64,
    /// The latest timestamp among the records that have one.
    pub(crate) newest: Timestamp,
    /// The start of an incomplete record.
    partial: Vec<u8>,
}

impl CatalogReplay {
    /// Consumes a chunk of length-prefixed records. Applies and returns the complete ones.
    ///
    /// # Errors
    /// The bytes are not valid records.
    pub(crate) fn feed(&mut self, bytes: &[u8]) -> Result<Vec<Vec<u8>>, Error> {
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
        for record in &records {
            self.add(record)?;
        }
        Ok(records)
    }

    /// Applies one complete record.
    ///
    /// # Errors
    /// It cannot be decoded, or contradicts the earlier ones.
    pub(crate) fn add(&mut self, bytes: &[u8]) -> Result<(), Error> {
        let seq = Seq(self.records);
        let record = ClusterRecord::decode(bytes);
        let record = record.map_err(|error| HistoryError::Record { seq, error })?;
        self.catalog.apply(&record).map_err(HistoryError::from)?;
        let at = match &record {
            ClusterRecord::Study { entry, .. } => entry.at,
            ClusterRecord::Noted(entry) => entry.at,
            _ => Timestamp(0),
        };
        self.newest = self.newest.max(at);
        self.records += 1;
        Ok(())
    }

    /// Whether the stream ended on a record boundary.
    pub(crate) fn is_complete(&self) -> bool {
        self.partial.is_empty()
    }
}
