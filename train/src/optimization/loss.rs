//! Training losses and their gradients, in host memory. Sums are in double precision, and the
//! results are the same on every machine.

use crate::UnitError;
use crate::kernels::exponential::exp;
use burn::tensor::{Gradients, Tensor, TensorData};
use wallaby_data::{Target, Task};

/// The loss function and its options.
#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct Criterion {
    /// The weight of each class; empty for equal weights.
    pub(crate) weights: Vec<f32>,
    /// Label smoothing: the probability mass that is spread evenly over all classes.
    ///
    /// Source: Szegedy et al., Rethinking the Inception Architecture (CVPR 2016), section 7.
    pub(crate) smoothing: f32,
    /// The Huber threshold, above which the loss grows linearly; 0 for plain squared error.
    ///
    /// Source: Huber, Robust Estimation of a Location Parameter (1964), times two.
    pub(crate) huber: f64,
}

/// The loss of a mini-batch.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Loss {
    /// Sum over the rows.
    pub(crate) total: f64,
    /// The gradient of the *mean* loss with respect to the outputs, rows × width.
    pub(crate) gradient: Vec<f32>,
}

/// Computes the losses of the mini-batches of a pass. Their values may arrive later.
pub(crate) trait Losses {
    /// Backpropagates the mean loss of `outputs` against the targets of these rows. Also returns the
    /// sum of the losses that have become known.
    fn backward(
        &mut self,
        criterion: &Criterion,
        outputs: Tensor<2>,
        targets: (&Target, &[usize]),
    ) -> Result<(Gradients, f64), UnitError>;

    /// The sum of the losses that have not been returned yet.
    fn finish(&mut self) -> Result<f64, UnitError> {
        Ok(0.0)
    }
}

/// [`Losses`] in host memory, where each is known at once.
pub(crate) struct HostLosses;

impl Losses for HostLosses {
    fn backward(
        &mut self,
        criterion: &Criterion,
        outputs: Tensor<2>,
        (target, rows): (&Target, &[usize]),
    ) -> Result<(Gradients, f64), UnitError> {
        let shape = outputs.dims();
        let values = outputs.clone().inner().try_into_data().map_err(UnitError::device)?;
        let values = values.as_slice().map_err(UnitError::device)?;
        let loss = criterion.loss(values, shape[1], target, rows);
        let gradient = Tensor::from_data(TensorData::new(loss.gradient, shape), &outputs.device());
        // The sum of the outputs times the loss's gradient has the same weight gradients as the loss.
        Ok(((outputs * gradient).sum().backward(), loss.total))
    }
}

impl Criterion {
    /// Sets class weights inverse to class frequency, so that each class of the partition has the
    /// same total weight.
    pub(crate) fn balance(&mut self, target: &Target, width: usize) {
        let Target::Classes(classes) = target else { return };
        let mut counts = vec![0u32; width];
        for class in classes.iter() {
            counts[*class as usize] += 1;
        }
        let present_classes = counts.iter().filter(|count| **count > 0).count();
        let weight =
            |count: &u32| classes.len() as f32 / (present_classes as f32 * (*count).max(1) as f32);
        self.weights = counts.iter().map(weight).collect();
    }

    /// The loss of `outputs` (rows × `width`) against the targets of these rows: cross-entropy of
    /// the softmax for classes, squared error for values.
    pub(crate) fn loss(
        &self,
        outputs: &[f32],
        width: usize,
        target: &Target,
        rows: &[usize],
    ) -> Loss {
        match target {
            Target::Classes(all) => {
                self.cross_entropy(outputs, width, rows.iter().map(|row| all[*row] as usize))
            }
            Target::Values(all) => self.regression_loss(outputs, rows.iter().map(|row| all[*row])),
        }
    }

    fn cross_entropy(
        &self,
        outputs: &[f32],
        width: usize,
        classes: impl Iterator<Item = usize>,
    ) -> Loss {
        let mut gradient = outputs.to_vec();
        let inverse_rows = width as f32 / outputs.len() as f32;
        let uniform_mass = self.smoothing / width as f32;
        let mut total = 0.0;
        for (row, class) in gradient.chunks_exact_mut(width).zip(classes) {
            let score = f64::from(row[class]);
            // The mean logit, for the uniform part of the smoothed target.
            let mean_score = match self.smoothing > 0.0 {
                true => row.iter().map(|score| f64::from(*score)).sum::<f64>() / width as f64,
                false => 0.0,
            };
            let smoothing = f64::from(self.smoothing);
            let weight = self.weights.get(class).copied().unwrap_or(1.0);
            let loss = softmax(row) - (1.0 - smoothing) * score - smoothing * mean_score;
            total += f64::from(weight) * loss;
            row[class] -= 1.0 - self.smoothing;
            for value in row.iter_mut() {
                *value = (*value - uniform_mass) * (inverse_rows * weight);
            }
        }
        Loss { total, gradient }
    }

    fn regression_loss(&self, outputs: &[f32], values: impl Iterator<Item = f32>) -> Loss {
        let mut total = 0.0;
        let scale = 2.0 / outputs.len() as f64;
        let bound = if self.huber > 0.0 { self.huber } else { f64::INFINITY };
        let mut derivative = |(output, value): (&f32, f32)| {
            let error = f64::from(*output) - f64::from(value);
            let bounded = error.clamp(-bound, bound);
            total += bounded * (2.0 * error - bounded);
            (scale * bounded) as f32
        };
        let gradient = outputs.iter().zip(values).map(&mut derivative).collect();
        Loss { total, gradient }
    }
}

/// Turns model outputs into predictions: for classification, logits into probabilities.
pub(crate) fn to_predictions(outputs: &mut [f32], task: &Task) {
    if let Task::Classification { labels } = task {
        for scores in outputs.chunks_exact_mut(labels.len()) {
            softmax(scores);
        }
    }
}

/// Turns logits into probabilities in place, and returns their log-sum-exp.
pub(crate) fn softmax(scores: &mut [f32]) -> f64 {
    let largest = scores.iter().copied().fold(f32::NEG_INFINITY, f32::max);
    for score in scores.iter_mut() {
        *score = exp(*score - largest);
    }
    let sum: f64 = scores.iter().map(|score| f64::from(*score)).sum();
    let scale = (1.0 / sum) as f32;
    for score in scores.iter_mut() {
        *score *= scale;
    }
    f64::from(largest) + libm::log(sum)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn default_loss(outputs: &[f32], width: usize, target: &Target, rows: &[usize]) -> Loss {
        Criterion::default().loss(outputs, width, target, rows)
    }

    /// The largest difference between the gradient and a central finite difference of the mean
    /// loss.
    fn gradient_error(
        criterion: &Criterion,
        outputs: &[f32],
        width: usize,
        target: &Target,
    ) -> f64 {
        let rows: Vec<usize> = (0..target.len()).collect();
        let loss = |outputs: &[f32]| criterion.loss(outputs, width, target, &rows);
        let mean = |outputs: &[f32]| loss(outputs).total / rows.len() as f64;
        let gradient = loss(outputs).gradient;
        let step = 1e-2f32;
        let error = |at: usize| {
            let mut up = outputs.to_vec();
            let mut down = outputs.to_vec();
            up[at] += step;
            down[at] -= step;
            let quotient = (mean(&up) - mean(&down)) / f64::from(2.0 * step);
            (quotient - f64::from(gradient[at])).abs()
        };
        (0..outputs.len()).map(error).fold(0.0, f64::max)
    }

    proptest! {
        #[test]
        fn cross_entropy_gradient_matches_finite_differences(
            outputs in prop::collection::vec(-4.0f32..4.0, 12),
            classes in prop::collection::vec(0i32..3, 4),
            smoothing in 0f32..0.5,
        ) {
            let target = Target::Classes(classes);
            let mut criterion = Criterion { smoothing, ..Criterion::default() };
            prop_assert!(gradient_error(&criterion, &outputs, 3, &target) < 1e-4);
            criterion.balance(&target, 3);
            prop_assert!(gradient_error(&criterion, &outputs, 3, &target) < 5e-4);
        }

        #[test]
        fn squared_error_gradient_matches_finite_differences(
            outputs in prop::collection::vec(-4.0f32..4.0, 4),
            values in prop::collection::vec(-4.0f32..4.0, 4),
            huber in 0f64..3.0,
        ) {
            let criterion = Criterion { huber, ..Criterion::default() };
            prop_assert!(gradient_error(&criterion, &outputs, 1, &Target::Values(values)) < 1e-2);
        }
    }

    #[test]
    fn equal_scores_cost_the_logarithm_of_the_number_of_classes() {
        let loss = default_loss(&[7.0; 8], 4, &Target::Classes(vec![0, 3]), &[0, 1]);
        assert!((loss.total - 2.0 * 4f64.ln()).abs() < 1e-6, "{}", loss.total);
    }

    #[test]
    fn balanced_classes_have_equal_total_weight() {
        let target = Target::Classes(vec![0, 0, 0, 1]);
        let mut criterion = Criterion::default();
        criterion.balance(&target, 3);
        assert_eq!(criterion.weights[..2], [4.0 / 6.0, 2.0]);
        let loss = criterion.loss(&[0.0; 12], 3, &target, &[0, 1, 2, 3]);
        assert!((loss.total - 4.0 * 3f64.ln()).abs() < 1e-6, "{}", loss.total);
    }

    #[test]
    fn huber_loss_is_linear_for_large_errors() {
        let criterion = Criterion { huber: 1.0, ..Criterion::default() };
        let loss = criterion.loss(&[0.5, 10.0], 1, &Target::Values(vec![0.0, 0.0]), &[0, 1]);
        assert_eq!((loss.total, loss.gradient), (0.25 + 19.0, vec![0.5, 1.0]));
    }

    #[test]
    fn large_scores_do_not_overflow() {
        let loss = default_loss(&[1e30, -1e30], 2, &Target::Classes(vec![0]), &[0]);
        assert_eq!(loss.total, 0.0);
        assert_eq!(loss.gradient, [0.0, 0.0]);
    }

    #[test]
    fn nan_logit_gives_a_nan_loss() {
        let loss = default_loss(&[f32::NAN, 0.0], 2, &Target::Classes(vec![1]), &[0]);
        assert!(loss.total.is_nan());
    }
}
