//! Layer normalisation over the last dimension.
//!
//! Source: Ba et al., Layer Normalization (2016), section 3.

use super::operation::{Pass, apply, is_on_cpu};
use super::vector::{add, sum_of, vectorized};
use burn::nn::LayerNorm;
use burn::tensor::Tensor;

/// The default of burn's layer, which does not expose it.
const EPSILON: f32 = 1e-5;

/// `norm`, which must have the default epsilon.
pub(crate) fn layer_norm<const D: usize>(norm: &LayerNorm, input: Tensor<D>) -> Tensor<D> {
    let Some(beta) = norm.beta.as_ref().filter(|_| is_on_cpu(&input)) else {
        return norm.forward(input);
    };
    let shape = input.dims();
    let operands = [input.into(), norm.gamma.val().into(), beta.val().into()];
    apply(operands, shape, |[input, gamma, beta]| {
        let (output, moments) = forward(input, gamma, beta);
        (output, move |pass: Pass<'_, 3>| backward(pass, &moments))
    })
}

/// The output, and each row's mean and inverse standard deviation.
fn forward(input: &[f32], gamma: &[f32], beta: &[f32]) -> (Vec<f32>, Vec<[f32; 2]>) {
    let width = gamma.len();
    let share = 1.0 / gamma.len() as f32;
    let mut output = input.to_vec();
    let mut moments = vec![[0.0; 2]; input.len() / width];
    vectorized(
        #[inline(always)]
        || {
            for (row, moments) in output.chunks_exact_mut(width).zip(&mut moments) {
                let mean = sum_of(row, row, |x, _| x) * share;
                let variance = sum_of(row, row, |x, _| (x - mean) * (x - mean)) * share;
                let scale = 1.0 / (variance + EPSILON).sqrt();
                *moments = [mean, scale];
                for ((x, gamma), beta) in row.iter_mut().zip(gamma).zip(beta) {
                    *x = (*x - mean) * scale * gamma + beta;
                }
            }
        },
    );
    (output, moments)
}

fn backward(pass: Pass<'_, 3>, moments: &[[f32; 2]]) -> [Vec<f32>; 3] {
    let Pass { inputs: [input, gamma, _], mut gradient, .. } = pass;
    let width = gamma.len();
    let share = 1.0 / gamma.len() as f32;
    let mut of_gamma = vec![0.0; width];
    let mut of_beta = vec![0.0; width];
    vectorized(
        #[inline(always)]
        || {
            let rows = gradient.chunks_exact_mut(width).zip(input.chunks_exact(width));
            for ((gradient, row), &[mean, scale]) in rows.zip(moments) {
                add(&mut of_beta, gradient);
                let parameters = gamma.iter().zip(&mut of_gamma);
                for ((dy, x), (gamma, of_gamma)) in gradient.iter_mut().zip(row).zip(parameters) {
                    *of_gamma += *dy * (x - mean) * scale;
                    *dy *= gamma * scale;
                }
                let offset = sum_of(gradient, row, |dy, _| dy) * share;
                let slope = sum_of(gradient, row, |dy, x| dy * (x - mean)) * share * scale * scale;
                for (dy, x) in gradient.iter_mut().zip(row) {
                    *dy -= offset + (x - mean) * slope;
                }
            }
        },
    );
    [gradient, of_gamma, of_beta]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kernels::comparison::{assert_same, drawn};
    use burn::module::Param;
    use burn::nn::LayerNormConfig;

    #[test]
    fn outputs_and_gradients_are_those_of_burn() {
        for width in [1, 5, 16, 37] {
            let input = drawn(1, [3, 4, width]);
            let mut norm = LayerNormConfig::new(width).init(&input.device());
            norm.gamma = Param::from_tensor(drawn(2, [width]));
            norm.beta = Some(Param::from_tensor(drawn(3, [width])));
            let found = || layer_norm(&norm, input.clone());
            assert_same(found, || norm.forward(input.clone()), &input, &norm);
        }
    }
}
