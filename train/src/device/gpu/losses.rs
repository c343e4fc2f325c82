//! Losses computed on a GPU. They stay on the device until their value is needed.

use crate::UnitError;
use crate::device::activity::{download, upload};
use crate::optimization::loss::Criterion;
use burn::tensor::{Device, Int, Tensor, TensorData, activation};
use wallaby_data::Target;

/// The loss is read back after this many batches, to detect divergence.
const READBACK_BATCHES: usize = 64;

/// The targets of a batch, on the device.
pub(crate) enum TargetTensor {
    /// Class indices, `[rows, 1]`.
    Classes(Tensor<2, Int>),
    /// Values, `[rows, 1]`.
    Values(Tensor<2>),
}

impl TargetTensor {
    /// The targets of these rows.
    pub(crate) fn gather(target: &Target, rows: &[usize], device: &Device) -> Self {
        let shape = [rows.len(), 1];
        match target {
            Target::Classes(all) => {
                let some: Vec<i32> = rows.iter().map(|row| all[*row]).collect();
                Self::Classes(upload(TensorData::new(some, shape), device))
            }
            Target::Values(all) => {
                let some: Vec<f32> = rows.iter().map(|row| all[*row]).collect();
                Self::Values(upload(TensorData::new(some, shape), device))
            }
        }
    }
}

impl Criterion {
    /// The summed loss of `outputs`, as [`Criterion::loss`] defines it.
    pub(crate) fn sum(&self, outputs: Tensor<2>, targets: TargetTensor) -> Tensor<1> {
        match targets {
            TargetTensor::Classes(classes) => {
                let log_probabilities = activation::log_softmax(outputs, 1);
                let width = log_probabilities.dims()[1];
                let mut log_likelihood = log_probabilities.clone().gather(1, classes.clone());
                if self.smoothing > 0.0 {
                    let uniform = log_probabilities.sum_dim(1) * (self.smoothing / width as f32);
                    log_likelihood = log_likelihood * (1.0 - self.smoothing) + uniform;
                }
                if !self.weights.is_empty() {
                    let weights = TensorData::new(self.weights.clone(), [width, 1]);
                    let weights =
                        upload::<2, burn::tensor::Float>(weights, &log_likelihood.device());
                    log_likelihood = log_likelihood * weights.select(0, classes.flatten::<1>(0, 1));
                }
                -log_likelihood.sum()
            }
            TargetTensor::Values(values) => {
                let error = outputs - values;
                if self.huber > 0.0 {
                    let bounded = error.clone().clamp(-self.huber, self.huber);
                    (bounded.clone() * (error * 2.0 - bounded)).sum()
                } else {
                    (error.clone() * error).sum()
                }
            }
        }
    }
}

/// The running loss of a pass.
#[derive(Default)]
pub(crate) struct LossAccumulator {
    /// The sum that has been read back.
    pub(crate) on_host: f64,
    /// The sum that is still on the device.
    on_device: Option<Tensor<1>>,
    batches: usize,
}

impl LossAccumulator {
    /// Adds the loss of a batch. It is read back only periodically.
    pub(crate) fn add_deferred(&mut self, sum: Tensor<1>) -> Result<(), UnitError> {
        self.on_device = Some(match self.on_device.take() {
            Some(others) => others + sum,
            None => sum,
        });
        self.batches += 1;
        if self.batches.is_multiple_of(READBACK_BATCHES) {
            self.total()?;
        }
        Ok(())
    }

    /// Reads back and returns the total loss.
    pub(crate) fn total(&mut self) -> Result<f64, UnitError> {
        if let Some(sum) = self.on_device.take() {
            let sum = download(sum)?;
            self.on_host += sum.iter::<f64>().sum::<f64>();
        }
        Ok(self.on_host)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::synthetic;

    #[test]
    fn losses_and_gradients_match_the_cpu_path() {
        let rows = 40;
        let device = Device::flex().autodiff();
        let plain = Criterion::default();
        let weights = vec![0.5, 1.0, 2.0];
        let classes = synthetic::classification(1, rows, 3, 3).1;
        let values = synthetic::regression(1, rows, 1).1;
        let which: Vec<usize> = (0..rows).rev().collect();
        for (criterion, width, partition) in [
            (plain.clone(), 3, &classes),
            (Criterion { smoothing: 0.2, weights, ..plain.clone() }, 3, &classes),
            (plain.clone(), 1, &values),
            (Criterion { huber: 0.5, ..plain }, 1, &values),
        ] {
            let outputs = partition.numbers[..rows * width].to_vec();
            let expected = criterion.loss(&outputs, width, &partition.target, &which);
            let outputs = TensorData::new(outputs, [rows, width]);
            let outputs = Tensor::<2>::from_data(outputs, &device).require_grad();
            let targets = TargetTensor::gather(&partition.target, &which, &device);
            let sum = criterion.sum(outputs.clone(), targets);
            let gradients = outputs.grad(&(sum.clone() / rows as f64).backward()).unwrap();
            let mut losses = LossAccumulator::default();
            losses.add_deferred(sum.inner()).unwrap();
            let total = losses.total().unwrap();
            assert!((total / expected.total - 1.0).abs() < 1e-5, "{total}, {}", expected.total);
            for (gradient, expected) in gradients.into_data().iter::<f32>().zip(expected.gradient) {
                assert!((gradient - expected).abs() < 1e-6, "{gradient} against {expected}");
            }
        }
    }
}
