//! Batch normalisation of each channel, with a residual input and ReLU in the same operation.
//!
//! Source: Ioffe and Szegedy, Batch Normalization (ICML 2015), section 3.

use crate::kernels::operation::{BackwardPass, Operand, apply};
use crate::kernels::vector::{append, column_sums, mask_inactive, relu, update, vectorized};
use burn::nn::BatchNorm;
use burn::tensor::Tensor;

/// The minimum number of values in a stripe. Loops run over stripes of whole pixels, since one
/// pixel may not fill a vector.
const STRIPE: usize = 256;

/// The number of stripes summed in single precision before the total is widened.
const SUMMED: usize = 64;

/// `norm`, plus `residual`, then ReLU if `rectifies`. On an autodiff device it uses the statistics of
/// the batch, and updates the running ones.
pub(crate) fn batch_norm(
    norm: &BatchNorm,
    images: Tensor<4>,
    residual: Option<Tensor<4>>,
    rectifies: bool,
) -> Tensor<4> {
    #[cfg(feature = "gpu-common")]
    if crate::kernels::gpu::holds(&images) {
        return crate::kernels::gpu::batch_norm::batch_norm(norm, images, residual, rectifies);
    }
    let shape = images.dims();
    let device = images.device();
    let running = [&norm.running_mean, &norm.running_var];
    let residual = residual.map_or_else(|| Tensor::<1>::zeros([1], &device).into(), Operand::from);
    let operands = [images.into(), norm.gamma.val().into(), norm.beta.val().into(), residual];
    apply(operands, shape, |inputs @ [images, ..]| {
        let moments: [Vec<f32>; 2] = if device.is_autodiff() {
            let moments = moments(images, shape[3]);
            for (running, new) in running.into_iter().zip(&moments) {
                let new = Tensor::<1>::from_data(new.as_slice(), &device) * norm.momentum;
                running.update((running.value_sync() * (1.0 - norm.momentum) + new).detach());
            }
            moments
        } else {
            running.map(|statistic| {
                statistic.value().into_data().try_into_vec().expect("statistics of f32")
            })
        };
        let [means, variances] = moments;
        let scales = variances
            .iter()
            .map(|variance| 1.0 / (variance + norm.epsilon as f32).sqrt())
            .collect();
        let kernel = Normalization { means, scales, rectifies };
        (kernel.forward(inputs), move |pass: BackwardPass<'_, 4>| kernel.backward(pass))
    })
}

struct Normalization {
    means: Vec<f32>,
    /// Inverse standard deviations.
    scales: Vec<f32>,
    rectifies: bool,
}

impl Normalization {
    fn gains(&self, gamma: &[f32]) -> Vec<f32> {
        striped(&self.scales.iter().zip(gamma).map(|(a, b)| a * b).collect::<Vec<_>>())
    }

    /// A residual whose size differs from the images' is a placeholder, and is ignored.
    fn forward(&self, [images, gamma, beta, residual]: [&[f32]; 4]) -> Vec<f32> {
        let means = striped(&self.means);
        let gains = self.gains(gamma);
        let beta = striped(beta);
        let mut output = Vec::with_capacity(images.len());
        let adds = residual.len() == images.len();
        let normalized = |x: f32, mean: f32, gain: f32, beta: f32| (x - mean) * gain + beta;
        vectorized(
            #[inline(always)]
            || {
                for x in images.chunks(means.len()) {
                    let plain = [x, &means, &gains, &beta];
                    let residual = residual.get(output.len()..).filter(|_| adds);
                    match (residual, self.rectifies) {
                        (None, false) => {
                            append(&mut output, plain, |[x, m, g, b]| normalized(x, m, g, b))
                        }
                        (None, true) => {
                            append(&mut output, plain, |[x, m, g, b]| relu(normalized(x, m, g, b)))
                        }
                        (Some(residual), rectifies) => {
                            let inputs = [x, &means, &gains, &beta, residual];
                            append(&mut output, inputs, |[x, m, g, b, r]| {
                                let sum = normalized(x, m, g, b) + r;
                                if rectifies { relu(sum) } else { sum }
                            });
                        }
                    }
                }
            },
        );
        output
    }

    fn backward(&self, pass: BackwardPass<'_, 4>) -> [Vec<f32>; 4] {
        let BackwardPass { inputs: [images, gamma, ..], output, mut gradient, needed } = pass;
        let inverse_count = gamma.len() as f32 / images.len() as f32;
        let mut sums = Sums::new(&self.means);
        let size = sums.block();
        let blocks = gradient.chunks_mut(size).zip(output.chunks(size)).zip(images.chunks(size));
        for ((gradient, output), images) in blocks {
            if self.rectifies {
                mask_inactive(gradient, output);
            }
            sums.add(gradient, images, |dy, x| [dy, dy * x]);
        }
        let [grad_beta, products] = sums.totals();
        let grad_gamma: Vec<f32> = products.iter().zip(&self.scales).map(|(a, b)| a * b).collect();
        let offsets: Vec<f32> = grad_beta.iter().map(|sum| sum * inverse_count).collect();
        let coefficients: Vec<f32> =
            grad_gamma.iter().zip(&self.scales).map(|(a, b)| a * b * inverse_count).collect();
        let [means, offsets, coefficients] =
            [&self.means, &offsets, &coefficients].map(|values| striped(values));
        let gains = self.gains(gamma);
        let through = |dy: f32, [x, mean, offset, coefficient, gain]: [f32; 5]| {
            (dy - offset - (x - mean) * coefficient) * gain
        };
        // The residual's gradient is the output's.
        let mut grad_images = Vec::with_capacity(usize::from(needed[3]) * images.len());
        vectorized(
            #[inline(always)]
            || {
                for (dy, x) in gradient.chunks_mut(means.len()).zip(images.chunks(means.len())) {
                    if needed[3] {
                        let inputs = [dy, x, &means, &offsets, &coefficients, &gains];
                        append(&mut grad_images, inputs, |[dy, rest @ ..]| through(dy, rest));
                    } else {
                        update(dy, [x, &means, &offsets, &coefficients, &gains], through);
                    }
                }
            },
        );
        match needed[3] {
            true => [grad_images, grad_gamma, grad_beta, gradient],
            false => [gradient, grad_gamma, grad_beta, Vec::new()],
        }
    }
}

/// Values of channels, repeated to fill a stripe.
fn striped(values: &[f32]) -> Vec<f32> {
    values.repeat(STRIPE.div_ceil(values.len()))
}

/// The mean and the variance of each channel.
fn moments(images: &[f32], channels: usize) -> [Vec<f32>; 2] {
    let inverse_count = channels as f32 / images.len() as f32;
    // One pass, around the first pixels' mean so that little cancels.
    let first = &images[..images.len().min(SUMMED * STRIPE.next_multiple_of(channels))];
    let share = channels as f32 / first.len() as f32;
    let mut means: Vec<f32> = column_sums(first, channels).iter().map(|sum| sum * share).collect();
    let [offsets, mut variances] = sums(images, images, &means, |_, x| [x, x * x]);
    for ((mean, variance), offset) in means.iter_mut().zip(&mut variances).zip(offsets) {
        let offset = offset * inverse_count;
        (*mean, *variance) = (*mean + offset, relu(*variance * inverse_count - offset * offset));
    }
    [means, variances]
}

/// For each channel, two sums of `terms` over `values` and the centred `images`.
fn sums(
    values: &[f32],
    images: &[f32],
    means: &[f32],
    terms: impl Fn(f32, f32) -> [f32; 2],
) -> [Vec<f32>; 2] {
    let mut sums = Sums::new(means);
    for (values, images) in values.chunks(sums.block()).zip(images.chunks(sums.block())) {
        sums.add(values, images, &terms);
    }
    sums.totals()
}

/// The state of [`sums`] between blocks.
struct Sums {
    channels: usize,
    /// These are striped.
    means: Vec<f32>,
    totals: [Vec<f64>; 2],
}

impl Sums {
    fn new(means: &[f32]) -> Self {
        let (channels, means) = (means.len(), striped(means));
        Self { channels, totals: [vec![0.0; means.len()], vec![0.0; means.len()]], means }
    }

    /// The number of values in a block.
    fn block(&self) -> usize {
        SUMMED * self.means.len()
    }

    /// Adds one block.
    fn add(&mut self, values: &[f32], images: &[f32], terms: impl Fn(f32, f32) -> [f32; 2]) {
        let width = self.means.len();
        let [mut first, mut second] = [vec![0.0; width], vec![0.0; width]];
        vectorized(
            #[inline(always)]
            || {
                for (values, images) in values.chunks(width).zip(images.chunks(width)) {
                    let inputs = values.iter().zip(images).zip(&self.means);
                    for (((value, x), mean), sums) in inputs.zip(first.iter_mut().zip(&mut second))
                    {
                        let [one, other] = terms(*value, x - mean);
                        *sums.0 += one;
                        *sums.1 += other;
                    }
                }
                for (totals, sums) in self.totals.iter_mut().zip([first, second]) {
                    for (total, sum) in totals.iter_mut().zip(sums) {
                        *total += f64::from(sum);
                    }
                }
            },
        );
    }

    fn totals(self) -> [Vec<f32>; 2] {
        let channel_sum =
            |totals: &[f64], at| totals[at..].iter().step_by(self.channels).sum::<f64>() as f32;
        self.totals.map(|totals| (0..self.channels).map(|at| channel_sum(&totals, at)).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kernels::comparison::{assert_near, assert_same, random_tensor, values};
    use burn::module::{Module, Param};
    use burn::nn::BatchNormConfig;
    use burn::tensor::activation;

    fn by_burn(
        norm: &BatchNorm,
        images: Tensor<4>,
        residual: Option<Tensor<4>>,
        rectifies: bool,
    ) -> Tensor<4> {
        let shape = images.dims();
        let mut output = norm.forward(images.flatten::<2>(0, 2)).reshape(shape);
        if let Some(residual) = residual {
            output = output + residual;
        }
        if rectifies { activation::relu(output) } else { output }
    }

    fn layer(channels: usize) -> BatchNorm {
        let gamma = random_tensor(7, [channels]);
        let mut norm = BatchNormConfig::new(channels).init(&gamma.device());
        norm.gamma = Param::from_tensor(gamma);
        norm.beta = Param::from_tensor(random_tensor(8, [channels]));
        norm
    }

    #[test]
    fn outputs_and_gradients_are_those_of_burn() {
        for shape in [[50, 7, 41, 3], [2, 1, 2, 300], [3, 2, 2, 1]] {
            let images = random_tensor(6, shape);
            let norm = layer(shape[3]);
            for (adds, rectifies) in [(false, false), (false, true), (true, true)] {
                let residual = || adds.then(|| images.clone() * images.clone());
                let found = || batch_norm(&norm, images.clone(), residual(), rectifies);
                let expected = || by_burn(&norm, images.clone(), residual(), rectifies);
                assert_same(found, expected, &images, &norm);
            }
        }
    }

    #[test]
    fn evaluation_uses_the_running_statistics_of_burn() {
        let [found, expected] = [batch_norm, by_burn].map(|normalize| {
            let norm = layer(3);
            for seed in 1..3 {
                let _ =
                    normalize(&norm, random_tensor(seed, [5, 7, 4, 3]) * 3.0 + 2.0, None, false);
            }
            values(normalize(&norm.valid(), random_tensor(4, [2, 2, 2, 3]).inner(), None, true))
        });
        assert_near(&found, &expected);
    }
}
