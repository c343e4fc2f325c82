//! The state machine: the table of records itself. Applying an entry appends its records, and
//! removes those that it calls useless.
//! Never fsyncs on its own account: what a crash takes from it is applied again from the log.

use super::error::JournalError;
use super::log;
use super::raft::{
    Applied, Entry, Group, LogId, SnapshotMeta, StorageError, StoredMembership, Types,
};
use super::snapshot::Body;
use super::store::{Detached, Store, blocking, read_failed, write_failed};
use super::tables::{Change, RECORDS, View};
use openraft::storage::RaftStateMachine;
use openraft::{EntryPayload, OptionalSend, RaftSnapshotBuilder, Snapshot};
use redb::Durability;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use tokio::sync::watch;

/// Name of the field that holds [`Progress`].
pub(super) const APPLIED: &str = "applied";
/// Name of the field that holds the newest snapshot's [`SnapshotMeta`]. Its content is the table of
/// records itself.
pub(super) const SNAPSHOT: &str = "snapshot";

/// How far the state machine has come.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Progress {
    /// The last log entry applied.
    pub(super) last: Option<LogId>,
    /// The cluster as of that entry.
    pub(super) membership: StoredMembership,
    /// The records.
    pub(super) extent: Extent,
}

/// Which records there are.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Extent {
    /// How many there ever were, and so the sequence number of the next.
    pub(super) records: u64,
    /// How many there are.
    pub(super) kept: u64,
    /// The last log entry that removed some; 0 if none did. Two members for which this is the same
    /// have the same records, as far as both have come.
    pub(super) cleared: u64,
    /// A reader who has read fewer records than this, and not none, must begin anew: some that it
    /// would need may be gone.
    pub(super) known_at: u64,
}

/// The state machine of one member; a cheap handle.
#[derive(Clone)]
pub(super) struct Machine {
    store: Arc<Store>,
    records: watch::Sender<u64>,
}

impl Machine {
    /// The state machine inside this store.
    pub(super) fn new(store: Arc<Store>) -> Self {
        Self { store, records: watch::Sender::new(0) }
    }

    /// Tells how many records it has, from now on.
    pub(super) async fn watched(&self) -> Result<watch::Receiver<u64>, JournalError> {
        let read = |store: &Store| store.read(|view| view.field::<Progress>(APPLIED));
        let progress = blocking(&self.store, read).await?;
        self.tell(progress.unwrap_or_default().extent.records);
        Ok(self.records.subscribe())
    }

    fn tell(&self, records: u64) {
        self.records.send_if_modified(|told| std::mem::replace(told, records) != records);
    }
}

/// A snapshot of all that is applied, and the records as they are at this moment.
fn snapshot(store: &Store) -> Result<(SnapshotMeta, Extent, Detached), JournalError> {
    let (meta, extent) = store.write(Durability::Immediate, take_snapshot)?;
    Ok((meta, extent, store.detached()?))
}

fn apply(change: &Change<'_>, entries: Vec<Entry>) -> Result<Vec<Applied>, JournalError> {
    let mut progress: Progress = change.field(APPLIED)?.unwrap_or_default();
    let mut replies = Vec::with_capacity(entries.len());
    for entry in entries {
        progress.last = Some(entry.log_id);
        let mut deposed = false;
        match entry.payload {
            EntryPayload::Blank => {}
            EntryPayload::Membership(membership) => {
                progress.membership = StoredMembership::new(Some(entry.log_id), membership);
            }
            EntryPayload::Normal(group) if group.counts_at(&entry.log_id) => {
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
    change: &Change<'_>,
    extent: &mut Extent,
    group: Group,
    index: u64,
) -> Result<(), JournalError> {
    let (first, length) = (extent.records, group.entries.len() as u64);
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

/// The last log entry of which the state machine knows.
pub(super) fn last_applied(view: &View<'_>) -> Result<Option<LogId>, JournalError> {
    Ok(view.field::<Progress>(APPLIED)?.and_then(|progress| progress.last))
}

fn take_snapshot(change: &Change<'_>) -> Result<(SnapshotMeta, Extent), JournalError> {
    let progress: Progress = change.field(APPLIED)?.unwrap_or_default();
    let known = change.field::<SnapshotMeta>(SNAPSHOT)?;
    if let Some(known) = known.filter(|known| known.last_log_id == progress.last) {
        return Ok((known, progress.extent));
    }
    let last = progress.last.map(|last| last.to_string()).unwrap_or_default();
    let meta = SnapshotMeta {
        last_log_id: progress.last,
        last_membership: progress.membership,
        snapshot_id: format!("{last}-{}", progress.extent.records),
    };
    change.set_field(SNAPSHOT, &meta)?;
    Ok((meta, progress.extent))
}

/// Takes over a snapshot and cuts off the log that it covers, both or neither.
fn install(change: &Change<'_>, meta: SnapshotMeta, body: &Body) -> Result<(), JournalError> {
    body.copy_into(change)?;
    let progress = Progress {
        last: meta.last_log_id,
        membership: meta.last_membership.clone(),
        extent: body.extent(),
    };
    if let Some(last) = meta.last_log_id {
        log::cut(change, last)?;
    }
    change.set_field(SNAPSHOT, &meta)?;
    change.set_field(APPLIED, &progress)
}

impl RaftStateMachine<Types> for Machine {
    type SnapshotBuilder = Machine;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), StorageError> {
        let read = |store: &Store| store.read(|view| view.field::<Progress>(APPLIED));
        let progress = blocking(&self.store, read).await.map_err(read_failed)?.unwrap_or_default();
        Ok((progress.last, progress.membership))
    }

    async fn apply<I>(&mut self, entries: I) -> Result<Vec<Applied>, StorageError>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        let write =
            move |store: &Store| store.write(Durability::None, |change| apply(change, entries));
        let replies = blocking(&self.store, write).await.map_err(write_failed)?;
        if let Some(last) = replies.last() {
            self.tell(last.records);
        }
        Ok(replies)
    }

    async fn get_snapshot_builder(&mut self) -> Machine {
        self.clone()
    }

    async fn begin_receiving_snapshot(&mut self) -> Result<Box<Body>, StorageError> {
        Ok(Box::new(Body::Incoming(Extent::default())))
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        body: Box<Body>,
    ) -> Result<(), StorageError> {
        let meta = meta.clone();
        let records = body.extent().records;
        let write = move |store: &Store| {
            store.write(Durability::Immediate, |change| install(change, meta, &body))
        };
        let installed = blocking(&self.store, write).await.map_err(write_failed);
        self.store.set_installing(false);
        installed?;
        self.tell(records);
        Ok(())
    }

    /// Always a new one, as nothing is applied at the same time: records that an earlier one had may
    /// have been removed since.
    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot<Types>>, StorageError> {
        let read = |store: &Store| store.read(|view| view.field::<SnapshotMeta>(SNAPSHOT));
        if blocking(&self.store, read).await.map_err(read_failed)?.is_none() {
            return Ok(None);
        }
        let (meta, extent, records) =
            blocking(&self.store, snapshot).await.map_err(write_failed)?;
        let body = Body::Records(Arc::new(records), extent);
        Ok(Some(Snapshot { meta, snapshot: Box::new(body) }))
    }
}

impl RaftSnapshotBuilder<Types> for Machine {
    /// Fsyncs what has been applied, for the log may be cut on the strength of it.
    async fn build_snapshot(&mut self) -> Result<Snapshot<Types>, StorageError> {
        let (meta, extent, records) =
            blocking(&self.store, snapshot).await.map_err(write_failed)?;
        // Raft takes note of the metadata; what it sends, it asks for by `get_current_snapshot`.
        let body = Body::Records(Arc::new(records), extent);
        Ok(Snapshot { meta, snapshot: Box::new(body) })
    }
}
