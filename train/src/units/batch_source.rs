//! The data loader: supplies the mini-batches of a partition on a device. On the CPU they are
//! gathered batch by batch; a GPU selects them from its cached rows.

use crate::networks::batch::HostBatch;
use crate::{Batch, Unit, UnitError};
use burn::tensor::Device;
use std::sync::Arc;
use wallaby_data::{Inputs, PartitionRows};

/// The source of a unit's mini-batches.
pub(crate) struct BatchSource<'a> {
    pub(crate) partition: &'a dyn PartitionRows,
    inputs: &'a Inputs,
    device: &'a Device,
    cached: Option<Arc<Batch>>,
}

impl<'a> BatchSource<'a> {
    /// The batches of `partition`, for a unit that computes on `device`.
    ///
    /// # Errors
    /// As [`Batch::gather`].
    pub(crate) fn new(
        partition: &'a dyn PartitionRows,
        unit: &Unit<'a>,
        device: &'a Device,
    ) -> Result<Self, UnitError> {
        let inputs = &unit.problem.inputs;
        let cached = match (unit.device.rows(), unit.partition) {
            (Some(rows), Some(digest)) => {
                rows.get_or_upload(partition, digest, inputs, &unit.device.inference())?
            }
            _ => None,
        };
        Ok(Self { partition, inputs, device, cached })
    }

    /// A mini-batch in host memory.
    ///
    /// # Errors
    /// As [`HostBatch::gather`].
    pub(crate) fn host_batch(&self, rows: &[usize]) -> Result<HostBatch, UnitError> {
        HostBatch::gather(self.partition, self.inputs, rows)
    }

    /// A mini-batch as tensors on the device.
    ///
    /// # Errors
    /// As [`Batch::gather`].
    pub(crate) fn batch(&self, rows: &[usize]) -> Result<Batch, UnitError> {
        match &self.cached {
            Some(cached) => Ok(cached.select(rows)),
            None => Batch::gather(self.partition, self.inputs, rows, self.device),
        }
    }
}
