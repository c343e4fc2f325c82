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
    blobs: AtomicUsize,
}

impl Buffers {
    pub(super) fn new(bytes: usize) -> Self {
        Self { bytes, blobs: AtomicUsize::new(0) }
    }
}

/// One transfer's share of the budget, released on drop.
#[derive(Debug)]
pub(crate) struct Buffer(Arc<Buffers>);

impl Buffer {
    pub(super) fn new(buffers: &Arc<Buffers>) -> Self {
        buffers.blobs.fetch_add(1, Relaxed);
        Self(Arc::clone(buffers))
    }

    /// The size of this transfer's next part, at most `most` bytes.
    pub(crate) fn part_bytes(&self, most: usize) -> usize {
        let blobs = self.0.blobs.load(Relaxed).max(1);
        (self.0.bytes / blobs / PARTS).clamp(PART_BYTES_MIN.min(most), most)
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        self.0.blobs.fetch_sub(1, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_blobs_move_in_small_parts_and_few_in_large_ones() {
        let buffers = Arc::new(Buffers::new(8 << 20));
        let first = Buffer::new(&buffers);
        assert_eq!(first.part_bytes(1 << 20), 1 << 20);
        let others: Vec<Buffer> = (1..64).map(|_| Buffer::new(&buffers)).collect();
        assert_eq!(first.part_bytes(1 << 20), 1 << 16);
        drop(others);
        assert_eq!(first.part_bytes(1 << 20), 1 << 20);
    }
}
