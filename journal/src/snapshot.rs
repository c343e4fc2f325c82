//! Snapshot transfer: sends a lagging member the records that it lacks, piece by piece.
//!
//! An applied record never changes; it can only be removed. So a snapshot is a record count minus
//! the removed records, and a member needs only the records after its own. If it missed a
//! compaction, it needs all of them. Pieces are staged in their own table until all have arrived,
//! so only one is in memory at a time. This module never decides who needs a snapshot.

use super::error::{JournalError, Place};
use super::machine::{APPLIED, Extent, Progress};
use super::raft::{SnapshotMeta, Vote};
use super::store::{Detached, Store, blocking};
use super::tables::{Change, INCOMING, RECORDS};
use redb::Durability;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::sync::Arc;

/// The maximum size of a piece, unless a single record is larger.
const PIECE_BYTES_MAX: usize = 1 << 20;

/// The location of a snapshot's content.
pub(super) enum Body {
    /// In a read transaction of this store, from when the snapshot was taken.
    Records(Arc<Detached>, Extent),
    /// In the staging table, which holds the records that this member lacks.
    Incoming(Extent),
}

/// One request of a snapshot transfer.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Piece {
    /// The vote of the sending leader.
    pub(super) vote: Vote,
    pub(super) meta: SnapshotMeta,
    /// The extent of the whole snapshot.
    pub(super) extent: Extent,
    /// The records in this piece.
    pub(super) part: Part,
}

/// The records of a snapshot with numbers in `first..end`.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Part {
    pub(super) first: u64,
    /// Equal to `first` in a piece that only asks where to start.
    pub(super) end: u64,
    pub(super) content: Vec<(u64, Vec<u8>)>,
}

/// The response to a piece.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Taken {
    /// Send the records from this one on.
    UpTo(u64),
    /// The snapshot is complete and installed; carries the receiver's vote.
    All(Vote),
    /// Rejected, because the sender is no longer the leader; carries the receiver's vote.
    Nothing(Vote),
}

impl Body {
    pub(super) fn extent(&self) -> Extent {
        let (Self::Records(_, extent) | Self::Incoming(extent)) = self;
        *extent
    }

    /// One piece's worth of records from `first` on. Empty for an incoming snapshot, which is never
    /// forwarded.
    pub(super) async fn part(&self, first: u64) -> Result<Part, JournalError> {
        let Self::Records(records, extent) = self else {
            return Ok(Part { first, end: first, content: Vec::new() });
        };
        let records = Arc::clone(records);
        let end = extent.records;
        let closed = records.closed();
        let read = tokio::task::spawn_blocking(move || part(&records, first, end)).await;
        // The task fails to return only when the process is shutting down.
        read.unwrap_or(Err(closed))
    }

    /// Copies the records that the store lacks into it, within this transaction.
    pub(super) fn copy_into(&self, change: &Change<'_>) -> Result<(), JournalError> {
        let own = change.field::<Progress>(APPLIED)?.unwrap_or_default().extent;
        let extent = self.extent();
        let mut next = first_lacking(&own, &extent);
        if next > extent.records {
            let found = extent.records;
            let here = own.records;
            return Err(refused(
                change,
                format!("it has {found} records, fewer than the {here} here"),
            ));
        }
        let mut kept = own.kept;
        if next == 0 {
            change.remove(&RECORDS, ..)?;
            kept = 0;
        }
        while next < extent.records {
            let content = match self {
                Self::Records(records, _) => part(records, next, extent.records)?.content,
                Self::Incoming(_) => {
                    change.some(&INCOMING, next..extent.records, PIECE_BYTES_MAX)?
                }
            };
            let Some((last, _)) = content.last() else { break };
            next = last + 1;
            kept += content.len() as u64;
            change.put(&RECORDS, content)?;
        }
        if kept != extent.kept {
            return Err(refused(change, format!("received {kept} of {} records", extent.kept)));
        }
        change.remove(&INCOMING, ..).map(drop)
    }
}

fn refused(change: &Change<'_>, found: String) -> JournalError {
    let place = Place::Field(super::machine::SNAPSHOT);
    JournalError::Damaged { path: change.path.to_owned(), place, found }
}

/// The number of the first snapshot record that a member with the extent `own` needs.
fn first_lacking(own: &Extent, snapshot: &Extent) -> u64 {
    if own.cleared == snapshot.cleared { own.records } else { 0 }
}

fn part(records: &Detached, first: u64, end: u64) -> Result<Part, JournalError> {
    if first >= end {
        return Ok(Part { first, end: first, content: Vec::new() });
    }
    let content = records.view().some(&RECORDS, first..end, PIECE_BYTES_MAX)?;
    // The numbers after the last remaining record may belong to removed records.
    let end = content.last().map_or(end, |(last, _)| last + 1);
    Ok(Part { first, end, content })
}

/// The receiver's state for staging the pieces of a snapshot.
#[derive(Default)]
pub(super) struct Arrivals {
    /// The number after the last staged record.
    end: u64,
    /// [`Extent::cleared`] of the snapshots that the pieces are from. Pieces of different snapshots
    /// can be combined if it is equal.
    cleared: u64,
}

impl Arrivals {
    /// Discards the pieces that an earlier process staged.
    pub(super) fn clear(store: &Store) -> Result<(), JournalError> {
        store.write(Durability::None, |change| change.remove(&INCOMING, ..).map(drop))
    }

    /// Stages a piece if it continues the records that are here.
    ///
    /// Returns the number of the first record that is still missing.
    pub(super) async fn take(
        &mut self,
        store: &Arc<Store>,
        extent: Extent,
        part: Part,
    ) -> Result<u64, JournalError> {
        if self.cleared != extent.cleared {
            *self = Self { end: 0, cleared: extent.cleared };
        }
        let end = self.end;
        self.end = blocking(store, move |store| put(store, end, &extent, part)).await?;
        Ok(self.end)
    }
}

fn put(store: &Store, end: u64, extent: &Extent, part: Part) -> Result<u64, JournalError> {
    let progress = store.read(|view| view.field::<Progress>(APPLIED))?;
    let own = first_lacking(&progress.unwrap_or_default().extent, extent);
    let next = own.max(end);
    if part.first != next || part.end <= next {
        return Ok(next);
    }
    store.write(Durability::None, |change| {
        if end <= own {
            change.remove(&INCOMING, ..)?;
        }
        change.put(&INCOMING, part.content)
    })?;
    Ok(part.end)
}

impl fmt::Debug for Body {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Body({:?})", self.extent())
    }
}
