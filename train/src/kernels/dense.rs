//! A linear layer, with its bias and ReLU in the same operation.

use super::operation::{BackwardPass, apply};
use super::product::{Matrix, append_product, multiply};
use super::vector::{add_rows, mask_inactive, rectify};
use crate::Activation;
use burn::nn::Linear;
use burn::tensor::Tensor;

/// Outputs that are computed at once, so that they are still cached for the next pass: 256 KiB.
const BLOCK: usize = 1 << 16;

/// Rows of such a block at least, since each block reads all weights.
const MIN_ROWS: usize = 256;

/// `layer` over the last dimension, then `activation`.
pub(crate) fn dense<const D: usize>(
    layer: &Linear,
    input: Tensor<D>,
    activation: Option<Activation>,
) -> Tensor<D> {
    let rectifies = activation == Some(Activation::Relu);
    let output = match layer.bias.as_ref() {
        #[cfg(feature = "gpu-common")]
        _ if super::gpu::holds(&input) => super::gpu::dense::dense(layer, input),
        Some(bias) if rectifies => return affine(input, layer.weight.val(), bias.val(), true),
        Some(bias) => affine(input, layer.weight.val(), bias.val(), false),
        None => layer.forward(input),
    };
    match activation {
        Some(activation) => activation.forward(output),
        None => output,
    }
}

fn affine<const D: usize>(
    input: Tensor<D>,
    weight: Tensor<2>,
    bias: Tensor<1>,
    rectifies: bool,
) -> Tensor<D> {
    let [inputs, outputs] = weight.dims();
    let mut shape = input.dims();
    shape[D - 1] = outputs;
    let rows = (BLOCK / outputs).max(MIN_ROWS);
    let backward = move |pass: BackwardPass<'_, 3>| {
        let BackwardPass { inputs: [input, weight, _], output, mut gradient, needed } = pass;
        let mut grad_input = Vec::with_capacity(if needed[0] { input.len() } else { 0 });
        let mut grad_weight = vec![0.0; weight.len()];
        let mut grad_bias = vec![0.0; outputs];
        let blocks = gradient.chunks_mut(rows * outputs).zip(input.chunks(rows * inputs));
        for (at, (gradient, input)) in blocks.enumerate() {
            if rectifies {
                mask_inactive(gradient, &output[at * rows * outputs..]);
            }
            add_rows(&mut grad_bias, gradient);
            let gradient = Matrix::new(gradient, outputs);
            multiply(
                Matrix::new(input, inputs).transposed(),
                gradient,
                &mut grad_weight,
                outputs,
                at > 0,
            );
            if needed[0] {
                append_product(
                    gradient,
                    Matrix::new(weight, outputs).transposed(),
                    &[],
                    &mut grad_input,
                );
            }
        }
        [grad_input, grad_weight, grad_bias]
    };
    apply([input.into(), weight.into(), bias.into()], shape, |[input, weight, bias]| {
        let mut output = Vec::with_capacity(input.len() / inputs * outputs);
        for input in input.chunks(rows * inputs) {
            let start = output.len();
            append_product(
                Matrix::new(input, inputs),
                Matrix::new(weight, outputs),
                bias,
                &mut output,
            );
            if rectifies {
                rectify(&mut output[start..]);
            }
        }
        (output, backward)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kernels::comparison::{assert_same, linear, random_tensor};

    #[test]
    fn outputs_and_gradients_are_those_of_burn() {
        // The last shape takes two blocks.
        for [rows, inputs, outputs] in [[1, 1, 1], [5, 7, 3], [130, 3, 300]] {
            for activation in [None, Some(Activation::Relu), Some(Activation::Tanh)] {
                let input = random_tensor(1, [2, rows, inputs]);
                let layer = linear(2, inputs, outputs);
                let expected = || {
                    let output = layer.forward(input.clone());
                    activation.map_or(output.clone(), |activation| activation.forward(output))
                };
                assert_same(|| dense(&layer, input.clone(), activation), expected, &input, &layer);
            }
        }
    }
}
