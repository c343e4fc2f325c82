//! Inference in batches of a fixed size, so that predictions depend only on the checkpoint and the
//! rows.

use crate::checkpoint::restore;
use crate::device::activity::download;
use crate::networks::weights;
use crate::units::batch_source::BatchSource;
use crate::units::memory;
use crate::{Architecture, DeviceKind, Mode, Network, Unit, UnitError};
use burn::tensor::Tensor;
use wallaby_data::{Inputs, PartitionRows};

/// The most rows in a batch.
const BATCH_ROWS: usize = 1024;

/// The most inputs or activations in a batch, unless one row has more: 64 MiB. It is not derived
/// from the machine's memory, since the predictions would then depend on that.
const BATCH_VALUES: usize = 1 << 24;

/// In a built-in network, a batch's activations stay in the CPU's caches.
const CACHED_VALUES: usize = 1 << 20;
const CACHED_ROWS_MIN: usize = 16;

/// The row-major outputs of the unit's network for a partition, and its optimizer step count.
pub(crate) fn outputs<A: Architecture>(
    architecture: &A,
    unit: &Unit<'_>,
    partition: &dyn PartitionRows,
) -> Result<(Vec<f32>, u64), UnitError> {
    let device = unit.device.inference();
    let checkpoint = restore::checkpoint(architecture, unit)?;
    let network = restore::network(architecture, unit, checkpoint.as_ref(), &device)?;
    let network = restore::averaged(network, checkpoint.as_ref())?;
    let rows = partition.rows();
    let width = unit.problem.outputs();
    let mut outputs = Vec::with_capacity(rows * width);
    let inner = architecture.inner_values(unit.config, unit.problem);
    let activations =
        memory::activations_per_example(&weights::param_infos(&network), inner, unit.problem);
    let values_per_row =
        example_values(&unit.problem.inputs).max(activations.try_into().unwrap_or(usize::MAX));
    let mut batch_rows = batch_rows(values_per_row);
    if architecture.is_built_in() && unit.device.kind() == DeviceKind::Cpu {
        batch_rows = batch_rows.min((CACHED_VALUES / values_per_row.max(1)).max(CACHED_ROWS_MIN));
    }
    let examples = BatchSource::new(partition, unit, &device)?;
    for start in (0..rows).step_by(batch_rows) {
        let rows_here: Vec<usize> = (start..rows.min(start + batch_rows)).collect();
        let shape = [rows_here.len(), width];
        let output = network.forward(examples.batch(&rows_here)?, &mut Mode::evaluation());
        outputs.extend(output_to_vec(output, shape, architecture.name())?);
        unit.progress.batch_done(rows.div_ceil(batch_rows))?;
    }
    Ok((outputs, checkpoint.map_or(0, |checkpoint| checkpoint.header.steps)))
}

/// The inference batch size for examples with this many values.
pub(crate) fn batch_rows(example_values: usize) -> usize {
    (BATCH_VALUES / example_values.max(1)).clamp(1, BATCH_ROWS)
}

/// How many values an example has: numbers, categories and pixels of all steps.
pub(crate) fn example_values(inputs: &Inputs) -> usize {
    let width = inputs.width();
    inputs.steps.max(1) as usize * (width.numbers + width.categories + width.pixels)
}

/// Rejects a network's output unless it has the shape `[rows, outputs]`.
pub(crate) fn check_shape(
    output: &Tensor<2>,
    shape: [usize; 2],
    family: &'static str,
) -> Result<(), UnitError> {
    if output.dims() == shape {
        return Ok(());
    }
    let reason = format!("returns shape {:?}, expected {shape:?} (rows, outputs)", output.dims());
    Err(UnitError::BadNetwork { family, reason })
}

/// Checks a network's output, and reads it into host memory.
fn output_to_vec(
    output: Tensor<2>,
    shape: [usize; 2],
    family: &'static str,
) -> Result<Vec<f32>, UnitError> {
    check_shape(&output, shape, family)?;
    download(output)?.try_into_vec().map_err(UnitError::device)
}
