//! The Raft state machine, which is the table of records. Applying an entry appends its records and
//! removes those that it marks as obsolete. Applying does not fsync: whatever a crash loses is
//! applied again from the log.

use super::error::JournalError;
use super::log;
use super::raft::{Applied, Entry, Group, LogId, Snapshot, SnapshotMeta, StoredMembership, Types};
use super::snapshot::SnapshotBody;
use super::store::{ReadSnapshot, Store, blocking};
use super::tables::{RECORDS, ReadView, WriteView};
use futures_util::{Stream, TryStreamExt};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend, RaftSnapshotBuilder};
use redb::Durability;
use serde::{Deserialize, Serialize};
use std::io;
use std::sync::Arc;
use tokio::sync::watch;

/// Name of the field that holds [`AppliedState`].
pub(super) const APPLIED: &str = "applied";
/// Name of the field that holds the latest snapshot's [`SnapshotMeta`]. The snapshot's content is
/// the table of records itself.
pub(super) const SNAPSHOT: &str = "snapshot";

/// The state machine's position in the log.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct AppliedState {
    /// The last log entry applied.
    pub(super) last: Option<LogId>,
    /// The membership as of that entry.
    pub(super) membership: StoredMembership,
    pub(super) extent: RecordsExtent,
}

/// The counts and compaction state of the table of records.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RecordsExtent {
    /// The number of records ever appended, which is the next sequence number.
    pub(super) records: u64,
    /// The number of records that have not been removed.
    pub(super) kept: u64,
    /// The index of the last log entry that removed records, or 0. Two members with the same value
    /// have the same records, up to the shorter of their tables.
    pub(super) cleared: u64,
    /// A reader that has read some records, but fewer than this, must restart: records that it
    /// needs may have been removed.
    pub(super) known_at: u64,
}

/// The state machine of one member; a cheap handle.
#[derive(Clone)]
pub(super) struct StateMachine {
    store: Arc<Store>,
    records: watch::Sender<u64>,
}

impl StateMachine {
    /// The state machine inside this store.
    pub(super) fn new(store: Arc<Store>) -> Self {
        Self { store, records: watch::Sender::new(0) }
    }

    /// Watches the number of records applied.
    pub(super) async fn watched(&self) -> Result<watch::Receiver<u64>, JournalError> {
        let read = |store: &Store| store.read(|view| view.field::<AppliedState>(APPLIED));
        let progress = blocking(&self.store, read).await?;
        self.publish(progress.unwrap_or_default().extent.records);
        Ok(self.records.subscribe())
    }

    fn publish(&self, records: u64) {
        self.records.send_if_modified(|current| std::mem::replace(current, records) != records);
    }
}

/// Takes a snapshot of everything applied, with a consistent view of the records.
fn snapshot(store: &Store) -> Result<(SnapshotMeta, RecordsExtent, ReadSnapshot), JournalError> {
    let (meta, extent) = store.write(Durability::Immediate, take_snapshot)?;
    Ok((meta, extent, store.read_snapshot()?))
}

fn apply(change: &WriteView<'_>, entries: Vec<Entry>) -> Result<Vec<Applied>, JournalError> {
    let mut progress: AppliedState = change.field(APPLIED)?.unwrap_or_default();
    let mut replies = Vec::with_capacity(entries.len());
    for entry in entries {
        progress.last = Some(entry.log_id);
        let mut deposed = false;
        match entry.payload {
            EntryPayload::Blank => {}
            EntryPayload::Membership(membership) => {
                progress.membership = StoredMembership::new(Some(entry.log_id), membership);
            }
            EntryPayload::Normal(group) if group.is_valid_at(&entry.log_id) => {
                append(change, &mut progress.extent, group, entry.log_id.index)?;
            }
            EntryPayload::Normal(_) => deposed = true,
        }
        replies.push(Applied { records: progress.extent.records, deposed });
    }
    change.set_field(APPLIED, &progress)?;
    Ok(replies)
}

fn append(
    change: &WriteView<'_>,
    extent: &mut RecordsExtent,
    group: Group,
    index: u64,
) -> Result<(), JournalError> {
    let first = extent.records;
    let length = group.entries.len() as u64;
    change.put(&RECORDS, (first..).zip(group.entries))?;
    extent.records += length;
    extent.kept += length;
    for range in &group.useless.ranges {
        extent.kept -= change.remove(&RECORDS, range.clone())?;
        extent.cleared = index;
        extent.known_at = extent.known_at.max(group.useless.known_at);
    }
    Ok(())
}

/// The last log entry that the state machine has applied.
pub(super) fn last_applied(view: &ReadView<'_>) -> Result<Option<LogId>, JournalError> {
    Ok(view.field::<AppliedState>(APPLIED)?.and_then(|progress| progress.last))
}

fn take_snapshot(change: &WriteView<'_>) -> Result<(SnapshotMeta, RecordsExtent), JournalError> {
    let progress: AppliedState = change.field(APPLIED)?.unwrap_or_default();
    let previous = change.field::<SnapshotMeta>(SNAPSHOT)?;
    if let Some(previous) = previous.filter(|previous| previous.last_log_id == progress.last) {
        return Ok((previous, progress.extent));
    }
    let meta = SnapshotMeta { last_log_id: progress.last, last_membership: progress.membership };
    change.set_field(SNAPSHOT, &meta)?;
    Ok((meta, progress.extent))
}

/// Installs a snapshot and purges the log that it covers, in one transaction.
fn install(
    change: &WriteView<'_>,
    meta: SnapshotMeta,
    body: &SnapshotBody,
) -> Result<(), JournalError> {
    body.copy_into(change)?;
    let progress = AppliedState {
        last: meta.last_log_id,
        membership: meta.last_membership.clone(),
        extent: body.extent(),
    };
    if let Some(last) = meta.last_log_id {
        log::purge_up_to(change, last)?;
    }
    change.set_field(SNAPSHOT, &meta)?;
    change.set_field(APPLIED, &progress)
}

impl RaftStateMachine<Types> for StateMachine {
    type SnapshotData = SnapshotBody;
    type SnapshotBuilder = StateMachine;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        let read = |store: &Store| store.read(|view| view.field::<AppliedState>(APPLIED));
        let progress =
            blocking(&self.store, read).await.map_err(io::Error::other)?.unwrap_or_default();
        Ok((progress.last, progress.membership))
    }

    /// Responds only after the transaction, so that the caller can read the records.
    async fn apply<S>(&mut self, entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + OptionalSend,
    {
        let (entries, responders): (Vec<Entry>, Vec<_>) = entries.try_collect().await?;
        let write =
            move |store: &Store| store.write(Durability::None, |change| apply(change, entries));
        let replies = blocking(&self.store, write).await.map_err(io::Error::other)?;
        if let Some(last) = replies.last() {
            self.publish(last.records);
        }
        for (responder, reply) in responders.into_iter().zip(replies) {
            if let Some(responder) = responder {
                responder.send(reply);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> StateMachine {
        self.clone()
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        body: SnapshotBody,
    ) -> io::Result<()> {
        let meta = meta.clone();
        let records = body.extent().records;
        let write = move |store: &Store| {
            store.write(Durability::Immediate, |change| install(change, meta, &body))
        };
        let installed = blocking(&self.store, write).await.map_err(io::Error::other);
        self.store.set_installing(false);
        installed?;
        self.publish(records);
        Ok(())
    }

    /// Always takes a new snapshot, because records of an earlier one may have been removed since.
    /// Nothing is applied concurrently.
    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        let read = |store: &Store| store.read(|view| view.field::<SnapshotMeta>(SNAPSHOT));
        if blocking(&self.store, read).await.map_err(io::Error::other)?.is_none() {
            return Ok(None);
        }
        let (meta, extent, records) =
            blocking(&self.store, snapshot).await.map_err(io::Error::other)?;
        let body = SnapshotBody::Records(Arc::new(records), extent);
        Ok(Some(Snapshot { meta, snapshot: body }))
    }
}

impl RaftSnapshotBuilder<Types> for StateMachine {
    type SnapshotData = SnapshotBody;

    /// Fsyncs what has been applied, because the log may be purged once the snapshot exists.
    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let (meta, extent, records) =
            blocking(&self.store, snapshot).await.map_err(io::Error::other)?;
        // Raft uses only the metadata of this one; it calls `get_current_snapshot` for what it
        // sends.
        let body = SnapshotBody::Records(Arc::new(records), extent);
        Ok(Snapshot { meta, snapshot: body })
    }
}
