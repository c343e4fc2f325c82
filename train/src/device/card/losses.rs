//! Losses computed on a GPU. They stay on the device until their value is needed.

use crate::UnitError;
use crate::optimization::loss::Criterion;
use burn::tensor::{Device, Int, Tensor, TensorData, activation};
use wallaby_data::Target;

/// The loss is read back after this many batches, to detect divergence.
const LOOK: usize = 64;

/// The targets of a batch, on the device.
pub(crate) enum Answers {
    /// Class indices, `[rows, 1]`.
    Classes(Tensor<2, Int>),
    /// Values, `[rows, 1]`.
    Values(Tensor<2>),
}

impl Answers {
    /// The targets of these rows.
    pub(crate) fn of(target: &Target, rows: &[usize], device: &Device) -> Self {
        let shape = [rows.len(), 1];
        match target {
            Target::Classes(all) => {
                let some: Vec<i32> = rows.iter().map(|row| all[*row]).collect();
                Self::Classes(Tensor::from_data(TensorData::new(some, shape), device))
            }
            Target::Values(all) => {
                let some: Vec<f32> = rows.iter().map(|row| all[*row]).collect();
                Self::Values(Tensor::from_data(TensorData::new(some, shape), device))
            }
        }
    }
}

impl Criterion {
    /// The summed loss of `outputs`, as [`Criterion::loss`] defines it.
    pub(crate) fn sum(&self, outputs: Tensor<2>, answers: Answers) -> Tensor<1> {
        match answers {
            Answers::Classes(classes) => {
                let chances = activation::log_softmax(outputs, 1);
                let width = chances.dims()[1];
                let mut likeness = chances.clone().gather(1, classes.clone());
                if self.smoothing > 0.0 {
                    let alike = chances.sum_dim(1) * (self.smoothing / width as f32);
                    likeness = likeness * (1.0 - self.smoothing) + alike;
                }
                if !self.weights.is_empty() {
                    let weights = TensorData::new(self.weights.clone(), [width, 1]);
                    let weights = Tensor::<2>::from_data(weights, &likeness.device());
                    likeness = likeness * weights.select(0, classes.flatten::<1>(0, 1));
                }
                -likeness.sum()
            }
            Answers::Values(values) => {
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
pub(crate) struct Losses {
    /// The sum that has been read back.
    pub(crate) known: f64,
    /// The sum that is still on the device.
    on_card: Option<Tensor<1>>,
    batches: usize,
}

impl Losses {
    /// Adds the loss of a batch. It is read back only periodically.
    pub(crate) fn add_later(&mut self, sum: Tensor<1>) -> Result<(), UnitError> {
        self.on_card = Some(match self.on_card.take() {
            Some(others) => others + sum,
            None => sum,
        });
        self.batches += 1;
        if self.batches.is_multiple_of(LOOK) {
            self.total()?;
        }
        Ok(())
    }

    /// Reads back and returns the total loss.
    pub(crate) fn total(&mut self) -> Result<f64, UnitError> {
        if let Some(sum) = self.on_card.take() {
            let sum = sum.try_into_data().map_err(UnitError::device)?;
            self.known += sum.iter::<f64>().sum::<f64>();
        }
        Ok(self.known)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::synthetic;

    #[test]
    fn losses_and_slopes_are_those_of_the_processor() {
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
            let answers = Answers::of(&partition.target, &which, &device);
            let sum = criterion.sum(outputs.clone(), answers);
            let slopes = outputs.grad(&(sum.clone() / rows as f64).backward()).unwrap();
            let mut losses = Losses::default();
            losses.add_later(sum.inner()).unwrap();
            let total = losses.total().unwrap();
            assert!((total / expected.total - 1.0).abs() < 1e-5, "{total}, {}", expected.total);
            for (slope, expected) in slopes.into_data().iter::<f32>().zip(expected.slope) {
                assert!((slope - expected).abs() < 1e-6, "{slope} against {expected}");
            }
        }
    }
}
