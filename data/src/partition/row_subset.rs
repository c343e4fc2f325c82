//! A view of selected rows.

use super::partition_rows::{PartitionRows, RowsLost};
use super::{Target, Width};

/// Some rows of a partition, without a copy of their inputs.
#[derive(Debug)]
pub struct RowSubset<'a> {
    all: &'a dyn PartitionRows,
    rows: Vec<usize>,
    target: Target,
}

impl<'a> RowSubset<'a> {
    /// The examples of `all` with these indices, in this order.
    pub fn new(all: &'a dyn PartitionRows, rows: Vec<usize>) -> Self {
        Self { all, target: all.target().select(&rows), rows }
    }

    fn parent_indices(&self, examples: &[usize]) -> Vec<usize> {
        examples.iter().map(|example| self.rows[*example]).collect()
    }
}

impl PartitionRows for RowSubset<'_> {
    fn width(&self) -> Width {
        self.all.width()
    }

    fn steps(&self) -> usize {
        self.all.steps()
    }

    fn target(&self) -> &Target {
        &self.target
    }

    fn is_whole(&self) -> bool {
        self.all.is_whole()
    }

    fn memory_bytes(&self) -> usize {
        self.all.memory_bytes()
    }

    fn numbers(&self, examples: &[usize], visit: &mut dyn FnMut(&[f32])) -> Result<(), RowsLost> {
        self.all.numbers(&self.parent_indices(examples), visit)
    }

    fn categories(
        &self,
        examples: &[usize],
        visit: &mut dyn FnMut(&[i32]),
    ) -> Result<(), RowsLost> {
        self.all.categories(&self.parent_indices(examples), visit)
    }

    fn pixels(&self, examples: &[usize], visit: &mut dyn FnMut(&[u8])) -> Result<(), RowsLost> {
        self.all.pixels(&self.parent_indices(examples), visit)
    }
}
