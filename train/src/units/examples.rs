//! The examples of a partition on the device that wants them: on the processor they are gathered batch
//! by batch, a graphics card takes them from the rows that lie on it.

use crate::networks::batch::Gathered;
use crate::{Batch, Unit, UnitError};
use burn::tensor::Device;
use std::sync::Arc;
use wallaby_data::{Inputs, PartitionRows};

/// See the module.
pub(crate) struct Examples<'a> {
    pub(crate) partition: &'a dyn PartitionRows,
    inputs: &'a Inputs,
    device: &'a Device,
    held: Option<Arc<Batch>>,
}

impl<'a> Examples<'a> {
    /// Those of a partition, for a unit that computes on `device`.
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

    /// Some of them as plain numbers.
    ///
    /// # Errors
    /// As [`Gathered::of`].
    pub(crate) fn numbers(&self, rows: &[usize]) -> Result<Gathered, UnitError> {
        Gathered::of(self.partition, self.inputs, rows)
    }

    /// Some of them.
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
