//! Access to the rows of a partition, whether they are in memory or in a file too large for it. A
//! model sees no difference.

use crate::partition::{Partition, Target, Width};
use std::fmt::Debug;
use thiserror::Error;

/// Rows that could be read when the partition was opened no longer can.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("rows of the partition cannot be read: {0}")]
pub struct RowsLost(pub String);

/// A model's view of a partition. Examples are indexed from 0 to below [`PartitionRows::rows`]. Any
/// order works, but ascending order is faster for a file.
pub trait PartitionRows: Debug + Send + Sync {
    /// The number of inputs in each step.
    fn width(&self) -> Width;

    /// Steps of an example; 1 for a table.
    fn steps(&self) -> usize;

    /// The target of each example.
    fn target(&self) -> &Target;

    /// Whether the tensor shapes agree and every window is in bounds.
    fn is_whole(&self) -> bool;

    /// Its size in memory, in bytes.
    fn memory_bytes(&self) -> usize;

    /// Calls `visit` with the numeric features of each of these examples, in step order.
    ///
    /// # Errors
    /// The rows can no longer be read.
    fn numbers(&self, examples: &[usize], visit: &mut dyn FnMut(&[f32])) -> Result<(), RowsLost>;

    /// As [`PartitionRows::numbers`], for the category indices.
    ///
    /// # Errors
    /// The rows can no longer be read.
    fn categories(&self, examples: &[usize], visit: &mut dyn FnMut(&[i32]))
    -> Result<(), RowsLost>;

    /// As [`PartitionRows::numbers`], for the images.
    ///
    /// # Errors
    /// The rows can no longer be read.
    fn pixels(&self, examples: &[usize], visit: &mut dyn FnMut(&[u8])) -> Result<(), RowsLost>;

    /// Number of examples.
    fn rows(&self) -> usize {
        self.target().len()
    }
}

impl PartitionRows for Partition {
    fn width(&self) -> Width {
        self.width
    }

    fn steps(&self) -> usize {
        self.steps
    }

    fn target(&self) -> &Target {
        &self.target
    }

    fn is_whole(&self) -> bool {
        Partition::is_whole(self)
    }

    fn memory_bytes(&self) -> usize {
        Partition::memory_bytes(self)
    }

    fn numbers(&self, examples: &[usize], visit: &mut dyn FnMut(&[f32])) -> Result<(), RowsLost> {
        self.visit_examples(&self.numbers, self.width.numbers, examples, visit);
        Ok(())
    }

    fn categories(
        &self,
        examples: &[usize],
        visit: &mut dyn FnMut(&[i32]),
    ) -> Result<(), RowsLost> {
        self.visit_examples(&self.categories, self.width.categories, examples, visit);
        Ok(())
    }

    fn pixels(&self, examples: &[usize], visit: &mut dyn FnMut(&[u8])) -> Result<(), RowsLost> {
        self.visit_examples(&self.pixels, self.width.pixels, examples, visit);
        Ok(())
    }
}

impl Partition {
    /// The steps of an example are contiguous, so each example is one slice.
    fn visit_examples<T>(
        &self,
        all: &[T],
        width: usize,
        examples: &[usize],
        visit: &mut dyn FnMut(&[T]),
    ) {
        for example in examples {
            visit(&all[self.start(*example) * width..][..self.steps * width]);
        }
    }
}
