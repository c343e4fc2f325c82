//! Snapshot transfer: sends a lagging member the records that it lacks, piece by piece.
//!
//! An applied record never changes; it can only be removed. So a snapshot is a record count minus
//! the removed records, and a member needs only the records after its own. If it missed a
//! compaction, it needs all of them. Pieces are staged in their own table until all have arrived,
//! so only one is in memory at a time. This module never decides who needs a snapshot.

use super::error::{JournalError, JournalPart};
use super::raft::{SnapshotMeta, Vote};
use super::state_machine::{APPLIED, AppliedState, RecordsExtent};
use super::store::{ReadSnapshot, Store, blocking};
use super::tables::{INCOMING, RECORDS, WriteView};
use redb::Durability;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::sync::Arc;

/// The maximum size of a piece, unless a single record is larger.
const PIECE_BYTES_MAX: usize = 1 << 20;

/// The location of a snapshot's content.
pub(super) enum SnapshotBody {
    /// In a read transaction of this store, from when the snapshot was taken.
    Records(Arc<ReadSnapshot>, RecordsExtent),
    /// In the staging table, which holds the records that this member lacks.
    Incoming(RecordsExtent),
}

/// One request of a snapshot transfer.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct SnapshotPiece {
    /// The vote of the sending leader.
    pub(super) vote: Vote,
    pub(super) meta: SnapshotMeta,
    /// The extent of the whole snapshot.
    pub(super) extent: RecordsExtent,
    /// The records in this piece.
    pub(super) part: RecordRange,
}

/// The records of a snapshot with numbers in `first..end`.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct RecordRange {
    pub(super) first: u64,
    /// Equal to `first` in a piece that only asks where to start.
    pub(super) end: u64,
    pub(super) content: Vec<(u64, Vec<u8>)>,
}

/// The response to a piece.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum PieceResponse {
    /// Send the records from this one on.
    UpTo(u64),
    /// The snapshot is complete and installed; carries the receiver's vote.
    All(Vote),
    /// Rejected, because the sender is no longer the leader; carries the receiver's vote.
    Nothing(Vote),
}

impl SnapshotBody {
    pub(super) fn extent(&self) -> RecordsExtent {
        let (Self::Records(_, extent) | Self::Incoming(extent)) = self;
        *extent
    }

    /// One piece's worth of records from `first` on. Empty for an incoming snapshot, which is never
    /// forwarded.
    pub(super) async fn part(&self, first: u64) -> Result<RecordRange, JournalError> {
        let Self::Records(records, extent) = self else {
            return Ok(RecordRange { first, end: first, content: Vec::new() });
        };
        let records = Arc::clone(records);
        let end = extent.records;
        let closed = records.closed();
        let read = super::runtime::unblock(move || part(&records, first, end)).await;
        // The task fails to return only when the process is shutting down.
        read.unwrap_or(Err(closed))
    }

    /// Copies the records that the store lacks into it, within this transaction.
    pub(super) fn copy_into(&self, change: &WriteView<'_>) -> Result<(), JournalError> {
        let local = change.field::<AppliedState>(APPLIED)?.unwrap_or_default().extent;
        let extent = self.extent();
        let mut next = first_missing(&local, &extent);
        if next > extent.records {
            let found = extent.records;
            let here = local.records;
            return Err(corrupt_snapshot(
                change,
                format!("it has {found} records, fewer than the {here} here"),
            ));
        }
        let mut kept = local.kept;
        if next == 0 {
            change.remove(&RECORDS, ..)?;
            kept = 0;
        }
        while next < extent.records {
            let content = match self {
                Self::Records(records, _) => part(records, next, extent.records)?.content,
                Self::Incoming(_) => {
                    change.batch(&INCOMING, next..extent.records, PIECE_BYTES_MAX)?
                }
            };
            let Some((last, _)) = content.last() else { break };
            next = last + 1;
            kept += content.len() as u64;
            change.put(&RECORDS, content)?;
        }
        if kept != extent.kept {
            return Err(corrupt_snapshot(
                change,
                format!("received {kept} of {} records", extent.kept),
            ));
        }
        change.remove(&INCOMING, ..).map(drop)
    }
}

fn corrupt_snapshot(change: &WriteView<'_>, found: String) -> JournalError {
    let place = JournalPart::Field(super::state_machine::SNAPSHOT);
    JournalError::Corrupt { path: change.path.to_owned(), place, found }
}

/// The number of the first snapshot record that a member with the extent `local` needs.
fn first_missing(local: &RecordsExtent, snapshot: &RecordsExtent) -> u64 {
    if local.cleared == snapshot.cleared { local.records } else { 0 }
}

fn part(records: &ReadSnapshot, first: u64, end: u64) -> Result<RecordRange, JournalError> {
    if first >= end {
        return Ok(RecordRange { first, end: first, content: Vec::new() });
    }
    let content = records.view().batch(&RECORDS, first..end, PIECE_BYTES_MAX)?;
    // The numbers after the last remaining record may belong to removed records.
    let end = content.last().map_or(end, |(last, _)| last + 1);
    Ok(RecordRange { first, end, content })
}

/// The receiver's state for staging the pieces of a snapshot.
#[derive(Default)]
pub(super) struct SnapshotReceiver {
    /// The number after the last staged record.
    end: u64,
    /// [`RecordsExtent::cleared`] of the snapshots that the pieces are from. Pieces of different snapshots
    /// can be combined if it is equal.
    cleared: u64,
}

impl SnapshotReceiver {
    /// Discards the pieces that an earlier process staged.
    pub(super) fn clear(store: &Store) -> Result<(), JournalError> {
        store.write(Durability::None, |change| change.remove(&INCOMING, ..).map(drop))
    }

    /// Stages a piece if it continues the records that are here.
    ///
    /// Returns the number of the first record that is still missing.
    pub(super) async fn receive(
        &mut self,
        store: &Arc<Store>,
        extent: RecordsExtent,
        part: RecordRange,
    ) -> Result<u64, JournalError> {
        if self.cleared != extent.cleared {
            *self = Self { end: 0, cleared: extent.cleared };
        }
        let end = self.end;
        self.end = blocking(store, move |store| put(store, end, &extent, part)).await?;
        Ok(self.end)
    }
}

fn put(
    store: &Store,
    end: u64,
    extent: &RecordsExtent,
    part: RecordRange,
) -> Result<u64, JournalError> {
    let progress = store.read(|view| view.field::<AppliedState>(APPLIED))?;
    let first_needed = first_missing(&progress.unwrap_or_default().extent, extent);
    let next = first_needed.max(end);
    if part.first != next || part.end <= next {
        return Ok(next);
    }
    store.write(Durability::None, |change| {
        if end <= first_needed {
            change.remove(&INCOMING, ..)?;
        }
        change.put(&INCOMING, part.content)
    })?;
    Ok(part.end)
}

impl fmt::Debug for SnapshotBody {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Body({:?})", self.extent())
    }
}
