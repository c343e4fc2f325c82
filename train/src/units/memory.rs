//! Estimates the host memory of a unit, besides the rows of its partition. It uses only the shapes
//! of the network, and allocates nothing.

use crate::DeviceKind;
use crate::networks::weights::ParamInfo;
use crate::units::inference;
use std::collections::BTreeMap;
use wallaby_data::Problem;

const BYTES_PER_VALUE: u64 = 4;

/// Simultaneous copies of a batch: as gathered, and as the input layer's output.
const INPUT_COPIES: u64 = 2;

/// Simultaneous copies of a layer's output: before and after its activation, after dropout, and its
/// gradient.
const OUTPUT_COPIES: u64 = 4;

/// The quantities that determine a unit's memory.
pub(crate) struct MemoryEstimate<'a> {
    /// The parameters of the network by path.
    pub(crate) slots: &'a BTreeMap<String, ParamInfo>,
    /// Additional activations per example; see [`crate::Architecture::inner_values`].
    pub(crate) inner: Option<usize>,
    /// Moments that the optimizer keeps of each weight.
    pub(crate) moments: u64,
    /// Rows of a mini-batch.
    pub(crate) batch_rows: usize,
    /// Rows of the partition.
    pub(crate) rows: u64,
    pub(crate) problem: &'a Problem,
    pub(crate) device: DeviceKind,
}

impl MemoryEstimate<'_> {
    /// The peak bytes, whether the unit trains or validates.
    pub(crate) fn bytes(&self) -> u64 {
        let weights = self.slots.values().map(element_count).fold(0, u64::saturating_add);
        let outputs = activations_per_example(self.slots, self.inner, self.problem);
        let on_cpu = u64::from(self.device == DeviceKind::Cpu);
        // The previous checkpoint, the network, its moments, and the next checkpoint, for which the
        // weights are copied first.
        let checkpoint_copies = 1 + self.moments;
        let weight_values = weights
            .saturating_mul(checkpoint_copies + on_cpu + self.moments + 1 + checkpoint_copies);
        let inputs = inference::example_values(&self.problem.inputs) as u64;
        let values_per_example = INPUT_COPIES
            .saturating_mul(inputs)
            .saturating_add((on_cpu * OUTPUT_COPIES).saturating_mul(outputs));
        let batch = (self.batch_rows as u64).min(self.rows);
        let values_per_row = usize::try_from(inputs.max(outputs)).unwrap_or(usize::MAX);
        let batch = batch.max(inference::batch_rows(values_per_row) as u64);
        let predictions = self.rows.saturating_mul(self.problem.outputs() as u64);
        let numbers = [weight_values, batch.saturating_mul(values_per_example), predictions];
        numbers.into_iter().fold(0, u64::saturating_add).saturating_mul(BYTES_PER_VALUE)
    }
}

fn element_count(slot: &ParamInfo) -> u64 {
    slot.shape.iter().fold(1, |size, length| size.saturating_mul(*length as u64))
}

/// The number of activations that a network computes for one example.
pub(crate) fn activations_per_example(
    slots: &BTreeMap<String, ParamInfo>,
    inner: Option<usize>,
    problem: &Problem,
) -> u64 {
    let pixels = match (inner, problem.inputs.image) {
        (None, Some(image)) => u64::from(image.size.height) * u64::from(image.size.width),
        _ => 0,
    };
    let outputs = slots.values().map(|slot| match slot.shape.as_slice() {
        [channels, _, _, _] => *channels as u64 * pixels,
        [_, width] => *width as u64,
        _ => 0,
    });
    outputs.fold(inner.unwrap_or(0) as u64, u64::saturating_add)
}

#[cfg(test)]
mod tests {
    use super::*;
    use wallaby_data::{Task, Width};

    fn bytes(shape: &[usize], device: DeviceKind) -> u64 {
        let labels = vec!["no".to_owned(), "yes".to_owned()];
        let problem = Problem::new(vec!["a".to_owned(); 3072], Task::Classification { labels });
        assert_eq!(problem.inputs.width(), Width { numbers: 3072, ..Width::default() });
        let slots = [("w".to_owned(), ParamInfo { shape: shape.to_vec(), built: false })].into();
        let moments = 2;
        let batch_rows = 32;
        let rows = 10_000;
        MemoryEstimate {
            slots: &slots,
            inner: None,
            moments,
            batch_rows,
            rows,
            problem: &problem,
            device,
        }
        .bytes()
    }

    #[test]
    fn adam_takes_ten_values_per_weight_on_cpu_and_nine_on_gpu() {
        let grown = |device| {
            let small = bytes(&[1, 1000], device);
            let large = bytes(&[5, 1000], device);
            (large - small) / 4000
        };
        assert_eq!(grown(DeviceKind::Cpu), 40);
        assert_eq!(grown(DeviceKind::Cuda), 36);
    }

    #[test]
    fn estimate_saturates_for_a_huge_network() {
        assert_eq!(bytes(&[usize::MAX, usize::MAX], DeviceKind::Cpu), u64::MAX);
    }
}
