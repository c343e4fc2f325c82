//! The memory budget for blob transfers. A transfer never waits for memory, because a silent source
//! is considered dead. Instead, the more transfers there are, the smaller their parts.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// Smaller parts would cost more time than the memory they save is worth.
const PART_BYTES_MIN: usize = 16 << 10;

/// Parts in memory per transfer: one is on the network while the next is read or written.
const PARTS: usize = 2;

/// The bytes that all transfers share, and the number of active transfers.
#[derive(Debug)]
pub(super) struct Buffers {
    bytes: usize,
    transfers: AtomicUsize,
}

impl Buffers {
    pub(super) fn new(bytes: usize) -> Self {
        Self { bytes, transfers: AtomicUsize::new(0) }
    }
}

/// One transfer's share of the budget, released on drop.
#[derive(Debug)]
pub(crate) struct Buffer(Arc<Buffers>);

impl Buffer {
    pub(super) fn new(buffers: &Arc<Buffers>) -> Self {
        buffers.transfers.fetch_add(1, Relaxed);
        Self(Arc::clone(buffers))
    }

    /// The size of this transfer's next part, at most `max_bytes` bytes.
    pub(crate) fn part_bytes(&self, max_bytes: usize) -> usize {
        let transfers = self.0.transfers.load(Relaxed).max(1);
        (self.0.bytes / transfers / PARTS).clamp(PART_BYTES_MIN.min(max_bytes), max_bytes)
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        self.0.transfers.fetch_sub(1, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_shrink_as_transfers_increase() {
        let buffers = Arc::new(Buffers::new(8 << 20));
        let first = Buffer::new(&buffers);
        assert_eq!(first.part_bytes(1 << 20), 1 << 20);
        let others: Vec<Buffer> = (1..64).map(|_| Buffer::new(&buffers)).collect();
        assert_eq!(first.part_bytes(1 << 20), 1 << 16);
        drop(others);
        assert_eq!(first.part_bytes(1 << 20), 1 << 20);
    }
}
