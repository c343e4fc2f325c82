//! Convolution of channels-last images. Its output and both gradients are matrix products.

use super::buffer::Buffer;
use super::operation::apply;
use super::product::{Axis, Layout, Patches, Product, Source};
use super::sum::{Term, column_sums};
use burn::nn::conv::Conv2d;
use burn::tensor::Tensor;

/// `layer`, which must have a square kernel and the padding that keeps an image's size at a stride
/// of 1.
pub(crate) fn convolve(layer: &Conv2d, images: Tensor<4>) -> Tensor<4> {
    let [examples, height, width, channels] = images.dims();
    let [outputs, _, side, _] = layer.weight.dims();
    let stride = layer.stride[0];
    let [grid_height, grid_width] = [height, width].map(|length| length.div_ceil(stride));
    let padding = (side - 1) / 2;
    let patches =
        Patches { height, width, channels, grid_height, grid_width, side, stride, padding };
    let gradient_patches = Patches {
        height: grid_height,
        width: grid_width,
        channels: outputs,
        grid_height: height,
        grid_width: width,
        ..patches
    };
    let area = side * side;
    let pixels = examples * grid_height * grid_width;
    let patch_layout = Layout::row_major(pixels, area * channels);
    // Weights are stored as `[outputs, channels, side, side]`.
    let filter = channels * area;
    let weight_layout =
        Layout::new(Axis::nested([area, 1], [channels, area]), Axis::new(outputs, filter));
    let by_channel =
        Layout::new(Axis::nested([area, 1], [outputs, filter]), Axis::new(channels, area));

    let has_bias = layer.bias.is_some();
    let weight = || layer.weight.val().into();
    let bias = layer.bias.as_ref().map_or_else(weight, |bias| bias.val().into());
    let shape = [examples, grid_height, grid_width, outputs];
    apply([images.into(), weight(), bias], shape, |[images, weight, bias]| {
        let output = Product::new((&images, patch_layout), (&weight, weight_layout))
            .of_patches(Source::PatchRows, patches)
            .with_bias(has_bias.then_some(&bias))
            .compute();
        let backward = move |gradient: Buffer, needed: [bool; 3]| {
            let grad_images = needed[0].then(|| {
                let layout = Layout::row_major(examples * height * width, area * outputs);
                Product::new((&gradient, layout), (&weight, by_channel))
                    .of_patches(Source::GradientPatchRows, gradient_patches)
                    .compute()
            });
            let by_pixel = (&gradient, Layout::row_major(pixels, outputs));
            let grad_weight = Product::new((&images, patch_layout.transposed()), by_pixel)
                .of_patches(Source::PatchColumns, patches)
                .compute_as(weight_layout);
            let grad_bias = has_bias.then(|| column_sums(&gradient, outputs, Term::Value));
            [grad_images, Some(grad_weight), grad_bias]
        };
        (output, backward)
    })
}
