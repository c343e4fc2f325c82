//! Splits a node's memory between the process itself, blob transfers, and units. [`Units`] accounts
//! for the last part: models have priority, cached rows get the rest, and rows that do not fit stay
//! on disk. Pure bookkeeping; it never allocates the memory that it counts.

use crate::ids::Digest;
use std::collections::{BTreeMap, VecDeque};
use thiserror::Error;

/// The process's own needs: code, the journal, node messages and threads.
const PROGRAM_BYTES: u64 = 96 << 20;

/// More buffer space does not make transfers faster.
const TRANSFER_BYTES_MAX: u64 = 64 << 20;

/// The smallest memory that a node can work with.
pub const MEMORY_MIN: u64 = 64 << 20;

/// How a node's memory is split.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Shares {
    /// The total, in bytes.
    pub memory: u64,
    /// Bytes for blobs in transit to and from other nodes.
    pub transfers: u64,
    /// Bytes for models and rows.
    pub units: u64,
}

impl Shares {
    /// Splits `memory` bytes. The process gets what it needs up to a half, transfers up to an
    /// eighth, and units the rest.
    pub fn of(memory: u64) -> Self {
        let transfers = TRANSFER_BYTES_MAX.min(memory / 8);
        let units = memory - PROGRAM_BYTES.min(memory / 2) - transfers;
        Self { memory, transfers, units }
    }
}

/// A unit that will never fit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error(
    "it needs about {needed} MB of memory besides its data, expected at most {granted} MB, the \
     limit for units on a node with {memory} MB",
    needed = in_megabytes(*needed), granted = in_megabytes(shares.units),
    memory = in_megabytes(shares.memory)
)]
pub struct TooLarge {
    /// The bytes that it needs.
    pub needed: u64,
    /// The node's memory.
    pub shares: Shares,
}

fn in_megabytes(bytes: u64) -> u64 {
    bytes.div_ceil(1_000_000)
}

/// Identifies a unit's memory reservation, granted or pending.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ticket(u64);

/// Admission control for models, and an LRU cache account for rows.
#[derive(Debug)]
pub struct Units {
    shares: Shares,
    /// The maximum number of concurrent units.
    slots: usize,
    /// The model bytes of each running unit.
    models: BTreeMap<Ticket, u64>,
    /// Pending reservations, in arrival order.
    waiting: VecDeque<(Ticket, u64)>,
    tickets: u64,
    rows: BTreeMap<Digest, Rows>,
    uses: u64,
}

/// Rows in memory.
#[derive(Debug, Clone, Copy)]
struct Rows {
    bytes: u64,
    /// The number of units that are using them.
    users: u32,
    /// The logical time of their last use.
    last_used: u64,
}

impl Units {
    /// An empty account.
    pub fn new(shares: Shares, slots: usize) -> Self {
        Self {
            shares,
            slots,
            models: BTreeMap::new(),
            waiting: VecDeque::new(),
            tickets: 0,
            rows: BTreeMap::new(),
            uses: 0,
        }
    }

    /// Queues a reservation for a model of `bytes` bytes.
    ///
    /// # Errors
    /// The model would not fit even alone.
    pub fn enqueue(&mut self, bytes: u64) -> Result<Ticket, TooLarge> {
        if bytes > self.shares.units {
            return Err(TooLarge { needed: bytes, shares: self.shares });
        }
        self.tickets += 1;
        let ticket = Ticket(self.tickets);
        self.waiting.push_back((ticket, bytes));
        Ok(ticket)
    }

    /// Admits a unit if it is first in the queue and its model fits. Returns the rows to evict for
    /// it. Rows in use are never evicted, so it may have to wait for them.
    pub fn admit(&mut self, ticket: Ticket) -> Option<Vec<Digest>> {
        let (first, bytes) = *self.waiting.front()?;
        let evicted = if first == ticket { self.evict_for(bytes, 0)? } else { return None };
        self.waiting.pop_front();
        self.models.insert(ticket, bytes);
        Some(evicted)
    }

    /// Releases or cancels a unit's reservation.
    pub fn leave(&mut self, ticket: Ticket) {
        self.models.remove(&ticket);
        self.waiting.retain(|(waiting, _)| *waiting != ticket);
    }

    /// Adds a user to these rows. Returns whether they are in memory.
    pub fn reuse(&mut self, rows: &Digest) -> bool {
        self.uses += 1;
        let Some(cached) = self.rows.get_mut(rows) else { return false };
        cached.users += 1;
        cached.last_used = self.uses;
        true
    }

    /// Adds rows to the cache if they fit, and returns the rows to evict for them. Each free slot
    /// keeps space for a model as large as the largest running one.
    pub fn load_rows(&mut self, rows: Digest, bytes: u64) -> Option<Vec<Digest>> {
        let largest = self.models.values().copied().max().unwrap_or(0);
        let free = self.slots.saturating_sub(self.models.len()) as u64;
        let evicted = self.evict_for(bytes, free.saturating_mul(largest))?;
        self.uses += 1;
        self.rows.insert(rows, Rows { bytes, users: 1, last_used: self.uses });
        Some(evicted)
    }

    /// Removes a user from these rows. They stay cached until the space is needed.
    pub fn release(&mut self, rows: &Digest) {
        if let Some(cached) = self.rows.get_mut(rows) {
            cached.users = cached.users.saturating_sub(1);
        }
    }

    /// Drops rows that could not be read.
    pub fn forget(&mut self, rows: &Digest) {
        self.rows.remove(rows);
    }

    /// Bytes of all models and rows.
    pub fn bytes(&self) -> u64 {
        self.models.values().chain(self.rows.values().map(|rows| &rows.bytes)).sum()
    }

    /// Evicts the least recently used rows until `bytes` fit. Evicts nothing and returns `None` if
    /// they cannot fit alongside `reserved` reserved bytes.
    fn evict_for(&mut self, bytes: u64, reserved: u64) -> Option<Vec<Digest>> {
        let models: u64 = self.models.values().sum();
        let in_use = self.rows.values().filter(|rows| rows.users > 0).map(|rows| rows.bytes);
        let taken = models + in_use.sum::<u64>();
        if taken.saturating_add(bytes).saturating_add(reserved) > self.shares.units {
            return None;
        }
        let mut evicted = Vec::new();
        let mut used = self.bytes();
        while used + bytes > self.shares.units {
            let idle = self.rows.iter().filter(|(_, rows)| rows.users == 0);
            let oldest = idle.min_by_key(|(_, rows)| rows.last_used).map(|(rows, _)| *rows)?;
            used -= self.rows.remove(&oldest).map_or(0, |rows| rows.bytes);
            evicted.push(oldest);
        }
        Some(evicted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn rows(number: u8) -> Digest {
        Digest([number; 32])
    }

    /// An account of 100 bytes for units.
    fn units(slots: usize) -> Units {
        Units::new(Shares { memory: 200, transfers: 1, units: 100 }, slots)
    }

    #[test]
    fn every_node_has_memory_for_all_that_it_does() {
        for memory in [MEMORY_MIN, 256 << 20, 1 << 30, 16 << 30, 1 << 40] {
            let shares = Shares::of(memory);
            assert!(shares.transfers >= 8 << 20, "{shares:?}");
            assert!(shares.units >= memory * 3 / 8 && shares.units < memory, "{shares:?}");
        }
        let stock = Shares::of(939_524_096);
        assert_eq!((stock.transfers >> 20, stock.units >> 20), (64, 736));
        assert_eq!(Shares::of(0).units, 0);
    }

    #[test]
    fn unused_rows_are_evicted_in_lru_order() {
        let mut units = units(1);
        for number in [1, 2, 3] {
            assert_eq!(units.load_rows(rows(number), 30), Some(vec![]));
        }
        units.release(&rows(1));
        units.release(&rows(2));
        assert!(units.reuse(&rows(1)));
        units.release(&rows(1));
        assert_eq!(units.load_rows(rows(4), 50), Some(vec![rows(2), rows(1)]));
        assert!(!units.reuse(&rows(2)) && units.reuse(&rows(3)));
        assert_eq!(units.load_rows(rows(5), 21), None, "the others are at work");
        assert_eq!(units.bytes(), 80);
    }

    #[test]
    fn a_model_that_never_fits_is_rejected_with_both_sizes() {
        let shares = Shares::of(1 << 30);
        let mut units = Units::new(shares, 1);
        let error = units.enqueue(5_000_000_000).unwrap_err().to_string();
        assert_eq!(
            error,
            "it needs about 5000 MB of memory besides its data, expected at most 906 MB, the \
             limit for units on a node with 1074 MB"
        );
        assert!(units.enqueue(shares.units).is_ok());
    }

    #[test]
    fn models_are_admitted_in_arrival_order() {
        let mut units = units(3);
        let [first, large, small] = [60, 70, 10].map(|bytes| units.enqueue(bytes).unwrap());
        assert_eq!(units.admit(small), None);
        assert_eq!(units.admit(first), Some(vec![]));
        assert_eq!((units.admit(large), units.admit(small)), (None, None));
        units.leave(first);
        assert_eq!((units.admit(large), units.admit(small)), (Some(vec![]), Some(vec![])));
        assert_eq!(units.bytes(), 80);
    }

    #[test]
    fn models_evict_idle_rows_and_rows_leave_space_for_models() {
        let mut units = units(2);
        units.load_rows(rows(1), 90).unwrap();
        units.release(&rows(1));
        let model = units.enqueue(20).unwrap();
        assert_eq!(units.admit(model), Some(vec![rows(1)]));
        assert_eq!(units.load_rows(rows(1), 61), None, "the other slot has a model like it");
        assert_eq!(units.load_rows(rows(1), 60), Some(vec![]));
        let other = units.enqueue(20).unwrap();
        assert_eq!(units.admit(other), Some(vec![]));
    }

    #[derive(Debug, Clone)]
    enum Operation {
        Enqueue(u64),
        Admit(usize),
        Leave(usize),
        Load(u8, u64),
        Release(u8),
    }

    fn any_operation() -> impl Strategy<Value = Operation> {
        prop_oneof![
            (0u64..120).prop_map(Operation::Enqueue),
            (0usize..9).prop_map(Operation::Admit),
            (0usize..9).prop_map(Operation::Leave),
            (0u8..6, 0u64..120).prop_map(|(rows, bytes)| Operation::Load(rows, bytes)),
            (0u8..6).prop_map(Operation::Release),
        ]
    }

    proptest! {
        #[test]
        fn memory_use_never_exceeds_the_limit(all in prop::collection::vec(any_operation(), 0..60)) {
            let (mut units, mut tickets) = (units(2), Vec::new());
            for event in all {
                match event {
                    Operation::Enqueue(bytes) => tickets.extend(units.enqueue(bytes)),
                    Operation::Admit(at) => drop(tickets.get(at).map(|it| units.admit(*it))),
                    Operation::Leave(at) => drop(tickets.get(at).map(|it| units.leave(*it))),
                    Operation::Load(number, bytes) => {
                        if !units.reuse(&rows(number)) {
                            units.load_rows(rows(number), bytes);
                        }
                    }
                    Operation::Release(number) => units.release(&rows(number)),
                }
                prop_assert!(units.bytes() <= 100);
            }
            // Once everything is released, all memory is available.
            for ticket in tickets { units.leave(ticket); }
            for number in 0..6 { for _ in 0..60 { units.release(&rows(number)); } }
            let all = units.enqueue(100).unwrap();
            prop_assert!(units.admit(all).is_some());
        }
    }
}
