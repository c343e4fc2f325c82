//! Process-wide monotonic counters for `GET /metrics`. No decision depends on them. They are global
//! because a process runs only one node.

use std::sync::atomic::{AtomicU64, Ordering};

/// A monotonic counter.
#[derive(Debug)]
pub(crate) struct Counter(AtomicU64);

impl Counter {
    const fn new() -> Self {
        Self(AtomicU64::new(0))
    }

    pub(crate) fn add(&self, amount: u64) {
        self.0.fetch_add(amount, Ordering::Relaxed);
    }

    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// Units that ended with a result.
pub(crate) static UNITS_FINISHED: Counter = Counter::new();
/// Units that ended without one.
pub(crate) static UNITS_FAILED: Counter = Counter::new();
/// The total duration of units, in milliseconds.
pub(crate) static UNIT_MILLIS: Counter = Counter::new();
/// Checkpoints fetched from another node for their trial's next unit.
pub(crate) static HOPS: Counter = Counter::new();
/// The bytes of those checkpoints.
pub(crate) static HOP_BYTES: Counter = Counter::new();
/// Blobs replicated to this node.
pub(crate) static COPIES: Counter = Counter::new();
/// The bytes of those replicas.
pub(crate) static COPY_BYTES: Counter = Counter::new();
/// How often this node became leader.
pub(crate) static ELECTIONS_WON: Counter = Counter::new();
/// HTTP responses, indexed by the first digit of their status.
pub(crate) static HTTP_RESPONSES: [Counter; 6] = [const { Counter::new() }; 6];
