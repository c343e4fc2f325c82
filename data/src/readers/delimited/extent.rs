//! The rectangle around the filled cells of a sheet, which bounds the cost of converting it.

use crate::diagnostic::with_thousands_separators;

/// A sheet may span this many cells, and [`SPAN_PER_CELL`] more for each filled one.
const SPAN_FREE: u64 = 10_000_000;
const SPAN_PER_CELL: u64 = 100;

/// Rows and columns count from 0.
#[derive(Debug, Clone, Copy)]
pub(super) struct Extent {
    pub(super) left: u32,
    pub(super) right: u32,
    pub(super) bottom: u32,
    filled: u64,
    /// The cell that has enlarged the rectangle most, and by how much.
    farthest: (u64, u32, u32),
}

impl Extent {
    pub(super) const EMPTY: Self =
        Self { left: u32::MAX, right: 0, bottom: 0, filled: 0, farthest: (0, 0, 0) };

    pub(super) fn add(&mut self, row: u32, column: u32) {
        let before = self.span();
        (self.left, self.right) = (self.left.min(column), self.right.max(column));
        self.bottom = self.bottom.max(row);
        self.filled += 1;
        self.farthest = self.farthest.max((self.span() - before, row, column));
    }

    fn span(&self) -> u64 {
        u64::from((self.right + 1).saturating_sub(self.left)) * u64::from(self.bottom + 1)
    }

    pub(super) fn is_sparse(&self) -> bool {
        self.span() > SPAN_FREE + SPAN_PER_CELL * self.filled
    }

    /// Says which cell makes the sheet sparse.
    pub(super) fn sparseness(&self, path: &str) -> String {
        let (_, row, column) = self.farthest;
        format!(
            "{path}: cell {}{} is far from the others, so that {} filled cells span {}; expected one table: \
             clear that cell",
            column_letters(column),
            row + 1,
            with_thousands_separators(self.filled),
            with_thousands_separators(self.span()),
        )
    }
}

fn column_letters(column: u32) -> String {
    let before = if column < 26 { String::new() } else { column_letters(column / 26 - 1) };
    format!("{before}{}", char::from(b'A' + (column % 26) as u8))
}
