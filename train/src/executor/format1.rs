//! Partitions of format 1, little-endian: `WLBP`, version `u16`, target kind `u16` (0 for classes),
//! width `u32`, rows `u64`, the targets (`u32` or `f32`), then the features (`f32`) row by row.

use std::io::Read;
use wallaby_core::ids::Digest;
use wallaby_data::{Partition, Target};
use wallaby_executor::Store;

const MAGIC: &[u8; 6] = b"WLBP\x01\x00";

/// The rows of a blob, in memory; `None` unless it is an intact partition of format 1.
pub(super) fn partition(blobs: &dyn Store, digest: Digest) -> Option<Partition> {
    let mut magic = [0; MAGIC.len()];
    blobs.open(digest).ok()?.read_exact(&mut magic).ok()?;
    if magic != *MAGIC {
        return None;
    }
    let bytes = blobs.get(digest).ok()?;
    let (kind, rest) = bytes.strip_prefix(MAGIC)?.split_first_chunk()?;
    let (width, rest) = rest.split_first_chunk()?;
    let (rows, rest) = rest.split_first_chunk()?;
    let width = u32::from_le_bytes(*width) as usize;
    let rows = u64::from_le_bytes(*rows) as usize;
    let (targets, features) = rest.as_chunks().0.split_at_checked(rows)?;
    let floats = |all: &[[u8; 4]]| all.iter().copied().map(f32::from_le_bytes).collect();
    let target = match u16::from_le_bytes(*kind) {
        0 => Target::Classes(targets.iter().copied().map(i32::from_le_bytes).collect()),
        _ => Target::Values(floats(targets)),
    };
    (features.len() == rows.checked_mul(width)?)
        .then(|| Partition::from_numbers(width, floats(features), target))
}
