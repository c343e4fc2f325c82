//! Layer normalisation over the last dimension.
//!
//! Source: Ba et al., Layer Normalization (2016), section 3.

use super::operation::{BackwardPass, apply};
use super::vector::{add, sum_of, update, vectorized};
use burn::nn::LayerNorm;
use burn::tensor::Tensor;

/// The default epsilon of burn's `LayerNorm`, which does not expose it.
pub(super) const EPSILON: f32 = 1e-5;

/// `norm`, which must have the default epsilon.
pub(crate) fn layer_norm<const D: usize>(norm: &LayerNorm, input: Tensor<D>) -> Tensor<D> {
    let Some(beta) = norm.beta.as_ref() else {
        return norm.forward(input);
    };
    #[cfg(feature = "gpu-common")]
    if super::gpu::holds(&input) {
        return super::gpu::layer_norm::layer_norm(input, norm.gamma.val(), beta.val());
    }
    let shape = input.dims();
    let operands = [input.into(), norm.gamma.val().into(), beta.val().into()];
    apply(operands, shape, |[input, gamma, beta]| {
        let (output, moments) = forward(input, gamma, beta);
        (output, move |pass: BackwardPass<'_, 3>| backward(pass, &moments))
    })
}

/// The output, and each row's mean and inverse standard deviation.
fn forward(input: &[f32], gamma: &[f32], beta: &[f32]) -> (Vec<f32>, Vec<[f32; 2]>) {
    let width = gamma.len();
    let inverse_width = 1.0 / gamma.len() as f32;
    let mut output = input.to_vec();
    let mut moments = vec![[0.0; 2]; input.len() / width];
    vectorized(
        #[inline(always)]
        || {
            for (row, moments) in output.chunks_exact_mut(width).zip(&mut moments) {
                let mean = sum_of(row, row, |x, _| x) * inverse_width;
                let variance = sum_of(row, row, |x, _| (x - mean) * (x - mean)) * inverse_width;
                let scale = 1.0 / (variance + EPSILON).sqrt();
                *moments = [mean, scale];
                update(row, [gamma, beta], |x, [gamma, beta]| (x - mean) * scale * gamma + beta);
            }
        },
    );
    (output, moments)
}

fn backward(pass: BackwardPass<'_, 3>, moments: &[[f32; 2]]) -> [Vec<f32>; 3] {
    let BackwardPass { inputs: [input, gamma, _], mut gradient, .. } = pass;
    let width = gamma.len();
    let inverse_width = 1.0 / gamma.len() as f32;
    let mut grad_gamma = vec![0.0; width];
    let mut grad_beta = vec![0.0; width];
    vectorized(
        #[inline(always)]
        || {
            let rows = gradient.chunks_exact_mut(width).zip(input.chunks_exact(width));
            for ((gradient, row), &[mean, scale]) in rows.zip(moments) {
                add(&mut grad_beta, gradient);
                update(&mut grad_gamma, [gradient, row], |sum, [dy, x]| {
                    sum + dy * (x - mean) * scale
                });
                update(gradient, [gamma], |dy, [gamma]| dy * (gamma * scale));
                let offset = sum_of(gradient, row, |dy, _| dy) * inverse_width;
                let coefficient =
                    sum_of(gradient, row, |dy, x| dy * (x - mean)) * inverse_width * scale * scale;
                update(gradient, [row], |dy, [x]| dy - (offset + (x - mean) * coefficient));
            }
        },
    );
    [gradient, grad_gamma, grad_beta]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kernels::comparison::{assert_same, random_tensor};
    use burn::module::Param;
    use burn::nn::LayerNormConfig;

    #[test]
    fn outputs_and_gradients_are_those_of_burn() {
        for width in [1, 5, 16, 37] {
            let input = random_tensor(1, [3, 4, width]);
            let mut norm = LayerNormConfig::new(width).init(&input.device());
            norm.gamma = Param::from_tensor(random_tensor(2, [width]));
            norm.beta = Some(Param::from_tensor(random_tensor(3, [width])));
            let found = || layer_norm(&norm, input.clone());
            assert_same(found, || norm.forward(input.clone()), &input, &norm);
        }
    }
}
