//! The memory of this process, which all of its trainers share: they wait here until there is room
//! for their models, and find here the rows that they work on, each partition once for all. What has
//! room is decided in `core::memory`.

use crate::{Cache, Cached, Progress, UnitError};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use wallaby_core::ids::Digest;
use wallaby_core::memory::{Shares, Ticket, TooLarge, Units};
use wallaby_core::record::Blob;
use wallaby_data::PartitionRows;

/// How often a unit that waits for memory says that it does not hang, and looks whether it is to
/// stop.
const LOOK: Duration = Duration::from_millis(500);

/// Memory of a known size.
#[derive(Debug)]
pub struct Memory {
    shares: Shares,
    held: Mutex<Held>,
    /// Rings when a unit gives something back, and when a reading ends.
    changed: Condvar,
}

#[derive(Debug)]
struct Held {
    units: Units,
    rows: BTreeMap<Digest, Arc<dyn PartitionRows>>,
    being_read: BTreeSet<Digest>,
    /// Counted and evicted like idle rows.
    cached: BTreeMap<Digest, Cached>,
}

/// Why a unit gets no room for its model.
#[derive(Debug, Clone, PartialEq)]
pub enum NoRoom {
    /// There will never be enough.
    Never(TooLarge),
    /// It was told to stop while it waited.
    Stopped(UnitError),
}

impl Memory {
    /// So many bytes for a process that runs at most `slots` units at once.
    pub fn new(bytes: u64, slots: u32) -> Arc<Self> {
        let shares = Shares::of(bytes);
        let units = Units::new(shares, slots as usize);
        let (rows, being_read, cached) = Default::default();
        let held = Held { units, rows, being_read, cached };
        Arc::new(Self { shares, held: Mutex::new(held), changed: Condvar::new() })
    }

    /// How it is shared out.
    pub fn shares(&self) -> Shares {
        self.shares
    }

    /// Waits until there is room for a model of so many bytes; whoever came earlier comes first.
    ///
    /// # Errors
    /// See [`NoRoom`].
    pub fn room(self: &Arc<Self>, bytes: u64, progress: &Progress) -> Result<Room, NoRoom> {
        let mut held = self.held();
        let ticket = held.units.get_in_line(bytes).map_err(NoRoom::Never)?;
        // From here on it leaves the line in whichever way this ends.
        let room = Room { memory: Arc::clone(self), ticket };
        loop {
            if let Some(gone) = held.units.admit(ticket) {
                held.drop_rows(&gone);
                drop(held);
                // The next in line may fit as well.
                self.changed.notify_all();
                return Ok(room);
            }
            let waited = self.changed.wait_timeout(held, LOOK);
            held = waited.unwrap_or_else(PoisonError::into_inner).0;
            if let Err(stopped) = progress.waits() {
                drop(held);
                return Err(NoRoom::Stopped(stopped));
            }
        }
    }

    /// The rows of a partition: those in memory, or what `read` gives, which is told whether to bring
    /// them to memory. Who wants rows that are being read waits for them; if that fails, each tries
    /// for itself.
    ///
    /// # Errors
    /// Those of `read`.
    pub fn rows<E>(
        self: &Arc<Self>,
        blob: Blob,
        read: impl FnOnce(bool) -> Result<Box<dyn PartitionRows>, E>,
    ) -> Result<Rows, E> {
        let digest = blob.digest;
        let mut held = self.held();
        let hold = loop {
            let known = held.rows.get(&digest).cloned();
            if let Some(rows) = known.filter(|_| held.units.reuse(&digest)) {
                return Ok(Rows { rows, _use: Some(Use { memory: Arc::clone(self), digest }) });
            }
            if held.being_read.insert(digest) {
                let gone = held.units.bring(digest, blob.bytes);
                held.drop_rows(gone.as_deref().unwrap_or_default());
                break gone.is_some();
            }
            held = self.changed.wait(held).unwrap_or_else(PoisonError::into_inner);
        };
        drop(held);
        let reading = Reading { memory: self, digest };
        let rows: Arc<dyn PartitionRows> = read(hold)?.into();
        let used = hold.then(|| {
            self.held().rows.insert(digest, Arc::clone(&rows));
            Use { memory: Arc::clone(self), digest }
        });
        drop(reading);
        Ok(Rows { rows, _use: used })
    }

    fn held(&self) -> MutexGuard<'_, Held> {
        // No change of what is held can stop half way and leave it wrong.
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Cache for Memory {
    fn get(&self, key: Digest) -> Option<Cached> {
        let mut held = self.held();
        held.units.reuse(&key);
        held.units.release(&key);
        held.cached.get(&key).cloned()
    }

    fn put(&self, key: Digest, value: Cached, bytes: u64) {
        let mut held = self.held();
        held.units.forget(&key);
        held.cached.remove(&key);
        if let Some(gone) = held.units.bring(key, bytes) {
            held.drop_rows(&gone);
            held.units.release(&key);
            held.cached.insert(key, value);
        }
    }
}

impl Held {
    fn drop_rows(&mut self, gone: &[Digest]) {
        for digest in gone {
            self.rows.remove(digest);
            self.cached.remove(digest);
        }
    }
}

/// The reading of a partition, until it ends, in whichever way.
struct Reading<'a> {
    memory: &'a Memory,
    digest: Digest,
}

impl Drop for Reading<'_> {
    fn drop(&mut self) {
        let mut held = self.memory.held();
        held.being_read.remove(&self.digest);
        if !held.rows.contains_key(&self.digest) {
            held.units.forget(&self.digest);
        }
        drop(held);
        self.memory.changed.notify_all();
    }
}

/// Room for a model, until it is dropped.
#[derive(Debug)]
pub struct Room {
    memory: Arc<Memory>,
    ticket: Ticket,
}

impl Drop for Room {
    fn drop(&mut self) {
        self.memory.held().units.leave(self.ticket);
        self.memory.changed.notify_all();
    }
}

/// The rows of a partition; those in memory stay there at least until this is dropped.
#[derive(Debug)]
pub struct Rows {
    rows: Arc<dyn PartitionRows>,
    _use: Option<Use>,
}

impl Deref for Rows {
    type Target = dyn PartitionRows;

    fn deref(&self) -> &Self::Target {
        &*self.rows
    }
}

#[derive(Debug)]
struct Use {
    memory: Arc<Memory>,
    digest: Digest,
}

impl Drop for Use {
    fn drop(&mut self) {
        self.memory.held().units.release(&self.digest);
        self.memory.changed.notify_all();
    }
}

#[cfg(test)]
#[path = "memory_tests.rs"]
mod tests;
