//! Supplies the mini-batches of a partition on a device. On the CPU they are gathered batch by
//! batch; a GPU selects them from its cached rows.

use crate::networks::batch::Gathered;
use crate::{Batch, Unit, UnitError};
use burn::tensor::Device;
use std::sync::Arc;
use wallaby_data::{Inputs, PartitionRows};

/// The source of a unit's mini-batches.
pub(crate) struct Examples<'a> {
    pub(crate) partition: &'a dyn PartitionRows,
    inputs: &'a Inputs,
    device: &'a Device,
    held: Option<Arc<Batch>>,
}

impl<'a> Examples<'a> {
    /// The batches of `partition`, for a unit that computes on `device`.
    ///
    /// # Errors
    /// As [`Batch::gather`].
    pub(crate) fn of(
        partition: &'a dyn PartitionRows,
        unit: &Unit<'a>,
        device: &'a Device,
    ) -> Result<Self, UnitError> {
        let inputs = &unit.problem.inputs;
        let held = match (unit.device.rows(), unit.partition) {
            (Some(rows), Some(digest)) => {
                rows.of(partition, digest, inputs, &unit.device.inference())?
            }
            _ => None,
        };
        Ok(Self { partition, inputs, device, held })
    }

    /// A mini-batch in host memory.
    ///
    /// # Errors
    /// As [`Gathered::of`].
    pub(crate) fn numbers(&self, rows: &[usize]) -> Result<Gathered, UnitError> {
        Gathered::of(self.partition, self.inputs, rows)
    }

    /// A mini-batch as tensors on the device.
    ///
    /// # Errors
    /// As [`Batch::gather`].
    pub(crate) fn batch(&self, rows: &[usize]) -> Result<Batch, UnitError> {
        match &self.held {
            Some(held) => Ok(held.select(rows)),
            None => Batch::gather(self.partition, self.inputs, rows, self.device),
        }
    }
}
