//! How many rows are read at a time, so that memory stays bounded whatever the columns hold.

use crate::rows::{CHUNK_CELLS, ColumnHeader, StorageType};

/// The target size of a chunk's images: enough to keep every core busy.
const IMAGE_BYTES: usize = 4 << 20;
const IMAGES_MIN: usize = 16;

/// The limit on a chunk's text, for long cells.
pub(crate) const CHUNK_BYTES: usize = 32 << 20;

/// Wide tables get this many rows, within this many cells, so that work per column is amortised.
const WIDE_ROWS: usize = 16;
const WIDE_CELLS: usize = 1 << 21;

/// The number of rows per chunk; at least one.
pub(crate) fn chunk_rows(heads: &[ColumnHeader]) -> usize {
    let images = heads.iter().map(|head| match head.storage_type {
        StorageType::Image(size) => (IMAGE_BYTES / size.bytes().max(1)).max(IMAGES_MIN),
        _ => usize::MAX,
    });
    let width = heads.len().max(1);
    let cells = (CHUNK_CELLS / width).max(WIDE_ROWS.min(WIDE_CELLS / width));
    images.min().unwrap_or(cells).min(cells).max(1)
}
