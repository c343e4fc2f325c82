//! The memory for blobs on their way. Nobody has to wait for it, since a source that says nothing
//! counts as dead: the more blobs are on their way, the smaller are the parts in which they move.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// Smaller parts would take more time than they save memory.
const PART_BYTES_MIN: usize = 16 << 10;

/// Parts of a blob that are in memory at once: one moves, while the next one is read or written.
const PARTS: usize = 2;

/// A number of bytes that all blobs on their way share.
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

/// A blob on its way, until it is dropped.
#[derive(Debug)]
pub(crate) struct Buffer(Arc<Buffers>);

impl Buffer {
    pub(super) fn new(buffers: &Arc<Buffers>) -> Self {
        buffers.blobs.fetch_add(1, Relaxed);
        Self(Arc::clone(buffers))
    }

    /// How large its next part may be, if more than `most` bytes are of no use.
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
