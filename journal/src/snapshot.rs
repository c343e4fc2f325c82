//! Snapshots: how the records that a member lacks come to it, a piece at a time.
//!
//! A record never changes once it is applied anywhere; it only may be removed. So a snapshot is a
//! number of records without those that were removed, and a member needs only those behind its
//! own, unless some were removed of which it does not know: then it takes all of them. Pieces lie
//! in a table of their own until all are there; nobody holds more than one piece in memory. Never
//! decides who needs a snapshot.

use super::error::{JournalError, Place};
use super::machine::{APPLIED, Extent, Progress};
use super::raft::{SnapshotMeta, Vote};
use super::store::{Detached, Store, blocking};
use super::tables::{Change, INCOMING, RECORDS};
use redb::Durability;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::sync::Arc;

/// Content of one piece; more only if a single record is larger.
const PIECE_BYTES_MAX: usize = 1 << 20;

/// Where the content of a snapshot lies.
pub(super) enum Body {
    /// In this store, as it was when the snapshot was taken.
    Records(Arc<Detached>, Extent),
    /// What the member that installs it lacks has come in.
    Incoming(Extent),
}

/// Some of a snapshot's records on their way.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Piece {
    /// Who leads, and therefore sends.
    pub(super) vote: Vote,
    /// Which snapshot.
    pub(super) meta: SnapshotMeta,
    /// The records in the whole of it.
    pub(super) extent: Extent,
    /// What the piece has of it.
    pub(super) part: Part,
}

/// All records of a snapshot whose numbers are at least `first` and less than `end`.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Part {
    pub(super) first: u64,
    /// As `first` in a piece that only asks where to begin.
    pub(super) end: u64,
    pub(super) content: Vec<(u64, Vec<u8>)>,
}

/// What became of a piece.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Taken {
    /// Send the records from this one on.
    UpTo(u64),
    /// The snapshot is complete and installed; the vote of the member.
    All(Vote),
    /// The sender does not lead any more; the vote of the member.
    Nothing(Vote),
}

impl Body {
    /// Which records it has.
    pub(super) fn extent(&self) -> Extent {
        let (Self::Records(_, extent) | Self::Incoming(extent)) = self;
        *extent
    }

    /// The records from `first` on that make a piece. None if they have only come in: a snapshot is
    /// sent from where it was taken.
    pub(super) async fn part(&self, first: u64) -> Result<Part, JournalError> {
        let Self::Records(records, extent) = self else {
            return Ok(Part { first, end: first, content: Vec::new() });
        };
        let (records, end) = (Arc::clone(records), extent.records);
        let closed = records.closed();
        let read = tokio::task::spawn_blocking(move || part(&records, first, end)).await;
        // It ends without an answer only with the process.
        read.unwrap_or(Err(closed))
    }

    /// Adds the records that the store under change lacks to its own.
    pub(super) fn copy_into(&self, change: &Change<'_>) -> Result<(), JournalError> {
        let own = change.field::<Progress>(APPLIED)?.unwrap_or_default().extent;
        let extent = self.extent();
        let mut next = first_lacking(&own, &extent);
        if next > extent.records {
            let (found, here) = (extent.records, own.records);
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

/// The number of the first record of a snapshot that a member needs which has these.
fn first_lacking(own: &Extent, snapshot: &Extent) -> u64 {
    if own.cleared == snapshot.cleared { own.records } else { 0 }
}

fn part(records: &Detached, first: u64, end: u64) -> Result<Part, JournalError> {
    if first >= end {
        return Ok(Part { first, end: first, content: Vec::new() });
    }
    let content = records.view().some(&RECORDS, first..end, PIECE_BYTES_MAX)?;
    // Behind the last record of all there may be numbers whose records were removed.
    let end = content.last().map_or(end, |(last, _)| last + 1);
    Ok(Part { first, end, content })
}

/// The place where the pieces of a snapshot gather at the member that needs it.
#[derive(Default)]
pub(super) struct Arrivals {
    /// The number after the last record that has come in.
    end: u64,
    /// [`Extent::cleared`] of the snapshots from which they are: what they have in common fits
    /// together.
    cleared: u64,
}

impl Arrivals {
    /// Throws away what an earlier process left.
    pub(super) fn clear(store: &Store) -> Result<(), JournalError> {
        store.write(Durability::None, |change| change.remove(&INCOMING, ..).map(drop))
    }

    /// Stores the content of a piece if it continues what is here.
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
