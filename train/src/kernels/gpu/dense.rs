//! A linear layer.

use super::buffer::Buffer;
use super::operation::apply;
use super::product::{Layout, Product};
use super::sum::{Term, column_sums};
use burn::nn::Linear;
use burn::tensor::Tensor;

/// `layer` over the last dimension.
pub(crate) fn dense<const D: usize>(layer: &Linear, input: Tensor<D>) -> Tensor<D> {
    let [inputs, outputs] = layer.weight.dims();
    let rows = input.shape().num_elements() / inputs;
    let mut shape = input.dims();
    shape[D - 1] = outputs;
    let input_layout = Layout::row_major(rows, inputs);
    let weight_layout = Layout::row_major(inputs, outputs);
    let has_bias = layer.bias.is_some();
    let weight = || layer.weight.val().into();
    let bias = layer.bias.as_ref().map_or_else(weight, |bias| bias.val().into());
    apply([input.into(), weight(), bias], shape, |[input, weight, bias]| {
        let product = Product::new((&input, input_layout), (&weight, weight_layout));
        let output = product.with_bias(has_bias.then_some(&bias)).compute();
        let backward = move |gradient: Buffer, needed: [bool; 3]| {
            let by_row = (&gradient, Layout::row_major(rows, outputs));
            [
                needed[0]
                    .then(|| Product::new(by_row, (&weight, weight_layout.transposed())).compute()),
                Some(Product::new((&input, input_layout.transposed()), by_row).compute()),
                has_bias.then(|| column_sums(&gradient, outputs, Term::Value)),
            ]
        };
        (output, backward)
    })
}
