//! BLAKE3 of a stream in which some blocks have been hashed before. BLAKE3 is a Merkle tree, so a
//! block that has kept its content and its position need not be read again.

use blake3::Hasher;
use blake3::hazmat::{
    ChainingValue, HasherExt, Mode, merge_subtrees_non_root, merge_subtrees_root,
};
use std::collections::BTreeMap;
use wallaby_core::ids::Digest;

pub(super) const BLOCK_BYTES: u64 = 512 << 10;

/// The hashes of blocks, by their index in the stream.
pub(super) type Blocks = BTreeMap<u64, ChainingValue>;

#[derive(Default)]
pub(super) struct TreeHasher {
    pub(super) position: u64,
    /// May be filled ahead of `position`.
    pub(super) blocks: Blocks,
    current: Hasher,
}

impl TreeHasher {
    /// Advances by `bytes` if all their blocks are known, and returns whether they are.
    pub(super) fn skip(&mut self, bytes: u64) -> bool {
        let mut touched =
            self.position / BLOCK_BYTES..(self.position + bytes).div_ceil(BLOCK_BYTES);
        let is_known = touched.all(|index| self.blocks.contains_key(&index));
        self.position += if is_known { bytes } else { 0 };
        is_known
    }

    pub(super) fn update(&mut self, mut data: &[u8]) {
        while !data.is_empty() {
            let within = self.position % BLOCK_BYTES;
            let (piece, rest) = data.split_at(data.len().min((BLOCK_BYTES - within) as usize));
            data = rest;
            if self.skip(piece.len() as u64) {
                continue;
            }
            if within == 0 {
                self.current = Hasher::new();
                self.current.set_input_offset(self.position);
            }
            self.current.update(piece);
            self.position += piece.len() as u64;
            if self.position.is_multiple_of(BLOCK_BYTES) {
                self.close_block();
            }
        }
    }

    fn close_block(&mut self) {
        self.blocks.insert((self.position - 1) / BLOCK_BYTES, self.current.finalize_non_root());
    }

    /// The blocks that lie wholly between `start` and the current position.
    pub(super) fn blocks_since(&self, start: u64) -> Blocks {
        let whole = start.div_ceil(BLOCK_BYTES)..self.position / BLOCK_BYTES;
        whole.map(|index| (index, self.blocks[&index])).collect()
    }

    /// The first block must not have been skipped if it is the only one.
    pub(super) fn finish(mut self) -> Digest {
        if self.position <= BLOCK_BYTES {
            return Digest(*self.current.finalize().as_bytes());
        }
        if !self.position.is_multiple_of(BLOCK_BYTES) {
            self.close_block();
        }
        let [left, right] = children(&self.blocks.into_values().collect::<Vec<_>>());
        Digest(*merge_subtrees_root(&left, &right, Mode::Hash).as_bytes())
    }
}

fn children(blocks: &[ChainingValue]) -> [ChainingValue; 2] {
    let (left, right) = blocks.split_at(blocks.len().next_power_of_two() / 2);
    [left, right].map(|side| match side {
        [only] => *only,
        _ => {
            let [left, right] = children(side);
            merge_subtrees_non_root(&left, &right, Mode::Hash)
        }
    })
}
