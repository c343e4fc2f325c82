//! The rows of a partition, wherever they lie: in memory, or in a file that is larger than the
//! memory that there is for it. A model sees no difference.

use crate::partition::{Partition, Target, Width};
use std::fmt::Debug;
use thiserror::Error;

/// Rows that were there when the partition was opened, and cannot be read any more.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("rows of the partition cannot be read: {0}")]
pub struct RowsLost(pub String);

/// What a model is given of a partition. Examples are named by their numbers, from 0 to below
/// [`PartitionRows::rows`]; any order is fine, the given one is faster if they lie in a file.
pub trait PartitionRows: Debug + Send + Sync {
    /// What each step has.
    fn width(&self) -> Width;

    /// Steps of an example; 1 for a table.
    fn steps(&self) -> usize;

    /// The target of each example.
    fn target(&self) -> &Target;

    /// Whether every example has all of its steps.
    fn is_whole(&self) -> bool;

    /// Bytes that it takes in memory.
    fn memory_bytes(&self) -> usize;

    /// Shows `take` the numbers of each of these examples, the first step first.
    ///
    /// # Errors
    /// The rows are gone.
    fn numbers(&self, examples: &[usize], take: &mut dyn FnMut(&[f32])) -> Result<(), RowsLost>;

    /// As [`PartitionRows::numbers`], of the categories, each counted from 0.
    ///
    /// # Errors
    /// The rows are gone.
    fn categories(&self, examples: &[usize], take: &mut dyn FnMut(&[i32])) -> Result<(), RowsLost>;

    /// As [`PartitionRows::numbers`], of the images.
    ///
    /// # Errors
    /// The rows are gone.
    fn pixels(&self, examples: &[usize], take: &mut dyn FnMut(&[u8])) -> Result<(), RowsLost>;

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

    fn numbers(&self, examples: &[usize], take: &mut dyn FnMut(&[f32])) -> Result<(), RowsLost> {
        self.show(&self.numbers, self.width.numbers, examples, take);
        Ok(())
    }

    fn categories(&self, examples: &[usize], take: &mut dyn FnMut(&[i32])) -> Result<(), RowsLost> {
        self.show(&self.categories, self.width.categories, examples, take);
        Ok(())
    }

    fn pixels(&self, examples: &[usize], take: &mut dyn FnMut(&[u8])) -> Result<(), RowsLost> {
        self.show(&self.pixels, self.width.pixels, examples, take);
        Ok(())
    }
}

impl Partition {
    /// The steps of an example are neighbours.
    fn show<T>(&self, all: &[T], width: usize, examples: &[usize], take: &mut dyn FnMut(&[T])) {
        for example in examples {
            take(&all[self.start(*example) * width..][..self.steps * width]);
        }
    }
}
