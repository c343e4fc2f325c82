//! The memory budget that all trainers of this process share. Trainers wait here for memory for
//! their models, and share one in-memory copy of each partition. Admission and eviction are decided
//! in `core::memory`.

use crate::{Cache, Cached, Progress, UnitError};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use wallaby_core::ids::Digest;
use wallaby_core::memory::{Shares, Ticket, TooLarge, Units};
use wallaby_core::record::Blob;
use wallaby_data::PartitionRows;

/// How often a unit that waits for memory signals that it is not hung, and checks whether it should
/// stop.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// A fixed memory budget.
#[derive(Debug)]
pub struct Memory {
    shares: Shares,
    held: Mutex<MemoryState>,
    /// Notified when a unit releases memory, and when a partition has been loaded.
    changed: Condvar,
}

#[derive(Debug)]
struct MemoryState {
    units: Units,
    rows: BTreeMap<Digest, Arc<dyn PartitionRows>>,
    being_read: BTreeSet<Digest>,
    /// Counted and evicted like idle rows.
    cached: BTreeMap<Digest, Cached>,
}

/// Why a unit cannot reserve memory for its model.
#[derive(Debug, Clone, PartialEq)]
pub enum ReserveError {
    /// The model exceeds the whole budget.
    Never(TooLarge),
    /// The unit was stopped while it waited.
    Stopped(UnitError),
}

impl Memory {
    /// A budget of `bytes` for a process that runs at most `slots` units at once.
    pub fn new(bytes: u64, slots: u32) -> Arc<Self> {
        let shares = Shares::of(bytes);
        let units = Units::new(shares, slots as usize);
        let (rows, being_read, cached) = Default::default();
        let held = MemoryState { units, rows, being_read, cached };
        Arc::new(Self { shares, held: Mutex::new(held), changed: Condvar::new() })
    }

    /// How the budget is divided.
    pub fn shares(&self) -> Shares {
        self.shares
    }

    /// Reserves `bytes` for a model, waiting in FIFO order until they are available.
    ///
    /// # Errors
    /// See [`ReserveError`].
    pub fn reserve(
        self: &Arc<Self>,
        bytes: u64,
        progress: &Progress,
    ) -> Result<Reservation, ReserveError> {
        let mut held = self.held();
        let ticket = held.units.enqueue(bytes).map_err(ReserveError::Never)?;
        // From here on, dropping the reservation leaves the queue, however this function returns.
        let reservation = Reservation { memory: Arc::clone(self), ticket };
        loop {
            if let Some(evicted) = held.units.admit(ticket) {
                held.drop_rows(&evicted);
                drop(held);
                // The next in the queue may fit as well.
                self.changed.notify_all();
                return Ok(reservation);
            }
            let waited = self.changed.wait_timeout(held, POLL_INTERVAL);
            held = waited.unwrap_or_else(PoisonError::into_inner).0;
            if let Err(stopped) = progress.heartbeat() {
                drop(held);
                return Err(ReserveError::Stopped(stopped));
            }
        }
    }

    /// The rows of a partition, from memory or else from `read`, whose argument says whether to
    /// load them into memory. Concurrent callers wait for one read; if it fails, each tries again
    /// itself.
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
        let in_memory = loop {
            if let Some(rows) = held.rows.get(&digest).cloned()
                && held.units.reuse(&digest)
            {
                return Ok(Rows { rows, _use: Some(RowsPin { memory: Arc::clone(self), digest }) });
            }
            if held.being_read.insert(digest) {
                let evicted = held.units.load_rows(digest, blob.bytes);
                held.drop_rows(evicted.as_deref().unwrap_or_default());
                break evicted.is_some();
            }
            held = self.changed.wait(held).unwrap_or_else(PoisonError::into_inner);
        };
        drop(held);
        let reading = Reading { memory: self, digest };
        let rows: Arc<dyn PartitionRows> = read(in_memory)?.into();
        let used = in_memory.then(|| {
            self.held().rows.insert(digest, Arc::clone(&rows));
            RowsPin { memory: Arc::clone(self), digest }
        });
        drop(reading);
        Ok(Rows { rows, _use: used })
    }

    fn held(&self) -> MutexGuard<'_, MemoryState> {
        // No update can panic halfway and leave the state inconsistent.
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
        if let Some(evicted) = held.units.load_rows(key, bytes) {
            held.drop_rows(&evicted);
            held.units.release(&key);
            held.cached.insert(key, value);
        }
    }
}

impl MemoryState {
    fn drop_rows(&mut self, evicted: &[Digest]) {
        for digest in evicted {
            self.rows.remove(digest);
            self.cached.remove(digest);
        }
    }
}

/// Marks a partition as being read until it is dropped, also on error or panic.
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

/// Memory reserved for a model, released on drop.
#[derive(Debug)]
pub struct Reservation {
    memory: Arc<Memory>,
    ticket: Ticket,
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.memory.held().units.leave(self.ticket);
        self.memory.changed.notify_all();
    }
}

/// The rows of a partition. If they are in memory, they are not evicted until this is dropped.
#[derive(Debug)]
pub struct Rows {
    rows: Arc<dyn PartitionRows>,
    _use: Option<RowsPin>,
}

impl Deref for Rows {
    type Target = dyn PartitionRows;

    fn deref(&self) -> &Self::Target {
        &*self.rows
    }
}

#[derive(Debug)]
struct RowsPin {
    memory: Arc<Memory>,
    digest: Digest,
}

impl Drop for RowsPin {
    fn drop(&mut self) {
        self.memory.held().units.release(&self.digest);
        self.memory.changed.notify_all();
    }
}

#[cfg(test)]
#[path = "memory_tests.rs"]
mod tests;
