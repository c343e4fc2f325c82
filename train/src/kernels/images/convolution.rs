//! Convolution as a matrix product, a cached band of patches at a time, with its bias, max pooling and
//! ReLU in the same operation. The product reads patches in place, without im2col.
//!
//! Behind a max pooling, at most a quarter of the gradient is nonzero, and the backward products are
//! sparse.

use super::patches::Patches;
use super::pooling;
use crate::Activation;
use crate::kernels::operation::{BackwardPass, apply};
use crate::kernels::product::{Matrix, multiply, multiply_indirect};
use crate::kernels::sparse::Sparse;
use crate::kernels::tiles::{Axis, Output, transpose};
use crate::kernels::vector::{add, at_least, column_sums, mask_inactive, rectify, vectorized};
use burn::nn::conv::Conv2d;
use burn::tensor::Tensor;

/// The number of values in a band's patches and outputs: 128 KiB.
const BAND: usize = 1 << 15;

/// The minimum number of patches in a band, since each band reads all weights. A multiple of 4.
const MIN_PATCHES: usize = 132;

/// The number of patches in a band of the sparse products. A multiple of 4.
const SPARSE_PATCHES: usize = 256;

/// With fewer values in a patch's row, dense products are faster.
const SPARSE_RUN: usize = 24;

/// `layer`, then 2 × 2 max pooling if `pools`, then `activation`. The layer must have a square kernel
/// and the padding that keeps an image's size at a stride of 1.
pub(crate) fn convolve(
    layer: &Conv2d,
    images: Tensor<4>,
    pools: bool,
    activation: Option<Activation>,
) -> Tensor<4> {
    #[cfg(feature = "gpu-common")]
    if crate::kernels::gpu::holds(&images) {
        let output = crate::kernels::gpu::convolution::convolve(layer, images);
        let output = if pools { pooling::pool(output, pooling::Pooling::Max) } else { output };
        return activation
            .into_iter()
            .fold(output, |output, activation| activation.forward(output));
    }
    let [outputs, _, side, _] = layer.weight.dims();
    let patches =
        Patches { shape: images.dims(), side, stride: layer.stride[0], before: (side - 1) / 2 };
    let rectifies = activation == Some(Activation::Relu);
    let kernel = Convolution { patches, outputs, pools, rectifies };
    let shape =
        if pools { pooling::pooled(patches.output(outputs)) } else { patches.output(outputs) };
    let zeros = || Tensor::zeros([outputs], &images.device());
    let bias = layer.bias.as_ref().map_or_else(zeros, |bias| bias.val());
    let channels = patches.shape[3];
    let operands = [images.into(), layer.weight.val().into(), bias.into()];
    let output = apply(operands, shape, |[images, weight, bias]| {
        let weight = transpose_each(weight, [channels, side * side]);
        let (output, argmax) = kernel.forward([images, &weight, bias]);
        let backward = move |pass: BackwardPass<'_, 3>| {
            let [images, _, bias] = pass.inputs;
            let pass = BackwardPass { inputs: [images, &weight, bias], ..pass };
            let [grad_images, grad_weight, grad_bias] = kernel.backward(pass, &argmax);
            [grad_images, transpose_each(&grad_weight, [side * side, channels]), grad_bias]
        };
        (output, backward)
    });
    match activation {
        Some(activation) if !rectifies => activation.forward(output),
        _ => output,
    }
}

/// Transposes each of these consecutive matrices.
fn transpose_each(matrices: &[f32], [rows, columns]: [usize; 2]) -> Vec<f32> {
    let mut all = vec![0.0; matrices.len()];
    for (from, to) in matrices.chunks(rows * columns).zip(all.chunks_mut(rows * columns)) {
        transpose(from, columns, [rows, columns], to, rows);
    }
    all
}

/// Weights are `[outputs, side, side, channels]`.
#[derive(Clone, Copy)]
struct Convolution {
    patches: Patches,
    outputs: usize,
    pools: bool,
    rectifies: bool,
}

/// Some consecutive patches of a group, in a backward pass.
struct Band<'a> {
    padded: &'a [f32],
    starts: &'a [usize],
    taps: &'a [usize],
    /// The gradient of their outputs.
    gradient: &'a [f32],
    /// For each pooled output, which patch of its window it came from.
    argmax: &'a [u8],
    weight: &'a [f32],
    /// `[side, side, channels, outputs]` for dense products, like the weights for sparse ones.
    grad_weight: &'a mut [f32],
    /// Empty unless it is needed.
    grad_padded: &'a mut [f32],
}

impl Convolution {
    /// The number of patches in a band.
    fn band(self) -> usize {
        (BAND / (self.patches.size() + self.outputs) / 4 * 4).max(MIN_PATCHES)
    }

    /// The number of output values of `patches` patches.
    fn values(self, patches: usize) -> usize {
        patches / if self.pools { 4 } else { 1 } * self.outputs
    }

    /// The output, and for each pooled value which patch of its window it came from.
    fn forward(self, [images, weight, bias]: [&[f32]; 3]) -> (Vec<f32>, Vec<u8>) {
        let Self { patches, outputs, pools, rectifies } = self;
        let mut padded = patches.zeros();
        let starts = patches.starts(pools);
        let size = patches.size();
        let weight = Matrix::new(weight, size).transposed().to_vec();
        let length = patches
            .groups(images, &starts)
            .map(|(_, group_starts)| self.values(group_starts.len()))
            .sum();
        let mut output = Vec::with_capacity(length);
        let mut argmax = vec![0; usize::from(pools) * length];
        let taps = patches.taps();
        let mut unpooled = Vec::new();
        let bias = bias.repeat(self.values(self.band().min(starts.len())) / outputs);
        for (group, starts) in patches.groups(images, &starts) {
            let padded = patches.pad(group, &mut padded);
            for band in starts.chunks(self.band()) {
                let first = output.len();
                unpooled.clear();
                let to = if pools { &mut unpooled } else { &mut output };
                let weight = Matrix::new(&weight, outputs);
                let to = Output::Appended { to, bias: &[] };
                multiply_indirect(padded, [band, &taps].map(Axis::Listed), weight, to);
                output.resize(first + self.values(band.len()), 0.0);
                let output = &mut output[first..];
                vectorized(
                    #[inline(always)]
                    || {
                        let windows = unpooled.chunks_exact(4 * outputs);
                        for (at, window) in windows.enumerate() {
                            let pixels = [0, 1, 2, 3].map(|pixel| &window[pixel * outputs..]);
                            let largest = &mut output[at * outputs..][..outputs];
                            pooling::maximum(pixels, largest, &mut argmax[first + at * outputs..]);
                        }
                        add(output, &bias);
                    },
                );
                if rectifies {
                    rectify(output);
                }
            }
        }
        (output, argmax)
    }

    fn backward(self, pass: BackwardPass<'_, 3>, argmax: &[u8]) -> [Vec<f32>; 3] {
        let BackwardPass { inputs: [images, weight, _], output, mut gradient, needed } = pass;
        let Self { patches, outputs, pools, rectifies } = self;
        if rectifies {
            mask_inactive(&mut gradient, output);
        }
        let grad_bias = if needed[2] { column_sums(&gradient, outputs) } else { Vec::new() };
        // With more outputs than channels, that convolution has the larger patches.
        let by_convolution =
            needed[0] && !pools && patches.stride == 1 && outputs <= patches.shape[3];
        let scatters = needed[0] && !by_convolution;
        let mut padded = patches.zeros();
        let starts = patches.starts(pools);
        let mut grad_padded = if scatters { patches.zeros() } else { Vec::new() };
        let mut grad_images = Vec::with_capacity(usize::from(scatters) * images.len());
        let mut grad_weight = vec![0.0; weight.len()];
        let mut sparse = (pools && patches.run() >= SPARSE_RUN).then(|| {
            [Sparse::new(outputs, SPARSE_PATCHES / 4), Sparse::new(SPARSE_PATCHES, outputs)]
        });
        let mut buffers = Default::default();
        let mut first = 0;
        let taps = patches.taps();
        let size = if sparse.is_some() { SPARSE_PATCHES } else { self.band() };
        for (group, starts) in patches.groups(images, &starts) {
            let padded = patches.pad(group, &mut padded);
            for starts in starts.chunks(size) {
                let here = first..first + self.values(starts.len());
                first = here.end;
                let band = Band {
                    padded,
                    starts,
                    taps: &taps,
                    gradient: &gradient[here.clone()],
                    argmax: argmax.get(here).unwrap_or_default(),
                    weight,
                    grad_weight: &mut grad_weight,
                    grad_padded: &mut grad_padded,
                };
                match &mut sparse {
                    Some(sparse) => self.add_sparse(band, sparse),
                    None => self.add_dense(band, &mut buffers),
                }
            }
            if scatters {
                patches.crop(group, &grad_padded, &mut grad_images);
                grad_padded.fill(0.0);
            }
        }
        if sparse.is_none() {
            grad_weight = Matrix::new(&grad_weight, outputs).transposed().to_vec();
        }
        if by_convolution {
            grad_images = self.transposed(&gradient, weight);
        }
        [grad_images, grad_weight, grad_bias]
    }

    /// Adds a band's part of the gradients.
    fn add_dense(self, band: Band<'_>, [buffer, unpooled]: &mut [Vec<f32>; 2]) {
        let Band { padded, starts, taps, mut gradient, argmax, weight, grad_weight, grad_padded } =
            band;
        let Self { patches, outputs, pools, .. } = self;
        if pools {
            let unpooled = at_least(unpooled, starts.len() * outputs);
            vectorized(
                #[inline(always)]
                || {
                    let windows = gradient.chunks_exact(outputs).zip(argmax.chunks_exact(outputs));
                    for (window, (gradient, argmax)) in
                        unpooled.chunks_exact_mut(4 * outputs).zip(windows)
                    {
                        for pixel in 0..4 {
                            pooling::route(
                                gradient,
                                argmax,
                                pixel,
                                &mut window[pixel * outputs..][..outputs],
                            );
                        }
                    }
                },
            );
            gradient = unpooled;
        }
        let gradient = Matrix::new(gradient, outputs);
        let size = patches.size();
        let to = Output::Rows { to: grad_weight, step: outputs, accumulates: true };
        multiply_indirect(padded, [taps, starts].map(Axis::Listed), gradient, to);
        if !grad_padded.is_empty() {
            let buffer = at_least(buffer, starts.len() * size);
            multiply(gradient, Matrix::new(weight, size), buffer, size, false);
            patches.scatter(buffer, starts, grad_padded);
        }
    }

    /// As [`Convolution::add_dense`], behind a max pooling.
    fn add_sparse(self, band: Band<'_>, [by_filter, by_patch]: &mut [Sparse; 2]) {
        let Band { padded, starts, gradient, argmax, weight, grad_weight, grad_padded, .. } = band;
        let Self { patches, outputs, .. } = self;
        let run = patches.run();
        let line = patches.line();
        let filters: Vec<usize> = (0..outputs).map(|output| output * patches.size()).collect();
        let narrow = |all: &[usize]| -> Vec<u32> {
            all.iter().map(|offset| u32::try_from(*offset).expect("an offset below 2³²")).collect()
        };
        let patch_offsets = narrow(starts);
        let filter_offsets = narrow(&filters);
        by_filter.clear();
        by_patch.clear();
        let windows = gradient.chunks_exact(outputs).zip(argmax.chunks_exact(outputs));
        let mut active = vec![0; outputs];
        for (window, (gradient, argmax)) in windows.enumerate() {
            let mut count = 0;
            for (output, value) in gradient.iter().enumerate() {
                // No branch: zeros are unpredictable.
                active[count] = output;
                count += usize::from(value.to_bits() << 1 != 0);
            }
            for &output in &active[..count] {
                let patch = 4 * window + usize::from(argmax[output] & 3);
                by_filter.push(output, patch_offsets[patch], gradient[output]);
                by_patch.push(patch, filter_offsets[output], gradient[output]);
            }
        }
        for row in 0..patches.side {
            by_filter.multiply(&padded[row * line..], run, &mut grad_weight[row * run..], &filters);
        }
        for row in 0..if grad_padded.is_empty() { 0 } else { patches.side } {
            by_patch.multiply(&weight[row * run..], run, &mut grad_padded[row * line..], starts);
        }
    }

    /// The images' gradient at a stride of 1: a convolution with the kernel rotated by 180°.
    fn transposed(self, gradient: &[f32], weight: &[f32]) -> Vec<f32> {
        let Patches { shape: [.., channels], side, before, .. } = self.patches;
        let area = side * side;
        let outputs = self.outputs;
        // From `[outputs, area, channels]` to `[channels, area, outputs]`.
        let mut rotated = vec![0.0; weight.len()];
        for pixel in 0..area {
            let (from, to) =
                (&weight[(area - 1 - pixel) * channels..], &mut rotated[pixel * outputs..]);
            transpose(from, area * channels, [outputs, channels], to, area * outputs);
        }
        let shape = self.patches.output(outputs);
        let patches = Patches { shape, side, stride: 1, before: side - 1 - before };
        let convolution = Self { patches, outputs: channels, pools: false, rectifies: false };
        convolution.forward([gradient, &rotated, &[]]).0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kernels::comparison::{assert_same, random_tensor, scaled};
    use crate::kernels::images::{Pooling, channels_first, channels_last};
    use burn::module::Param;
    use burn::nn::PaddingConfig2d;
    use burn::nn::conv::Conv2dConfig;

    fn by_burn(
        layer: &Conv2d,
        images: Tensor<4>,
        pools: bool,
        activation: Option<Activation>,
    ) -> Tensor<4> {
        let output = channels_last(layer.forward(channels_first(images)));
        let output = if pools { pooling::by_burn(output, Pooling::Max) } else { output };
        match activation {
            Some(activation) => activation.forward(output),
            None => output,
        }
    }

    #[test]
    fn outputs_and_gradients_are_those_of_burn() {
        // Kernel, stride, outputs, images. From 8 channels on, pooled gradients are sparse.
        let cases = [
            (3, 1, 3, [4, 5, 6, 2]),
            (3, 1, 3, [2, 5, 6, 16]),
            (5, 1, 4, [4, 3, 7, 5]),
            (2, 1, 3, [3, 4, 5, 13]),
            (4, 1, 2, [3, 6, 5, 3]),
            (3, 2, 3, [4, 6, 5, 2]),
            (1, 2, 3, [4, 4, 7, 2]),
            (3, 2, 3, [4, 1, 1, 9]),
            (3, 1, 5, [4, 1, 6, 9]),
            (3, 1, 5, [4, 6, 1, 1]),
            // Several groups, and several bands of one image.
            (3, 1, 4, [2, 37, 33, 9]),
            (3, 1, 33, [70, 5, 6, 1]),
            (3, 1, 9, [40, 5, 6, 11]),
        ];
        for (side, stride, outputs, shape) in cases {
            let images = random_tensor(1, shape);
            let channels = shape[3];
            let edge = side / 2;
            let padding = match stride {
                1 => PaddingConfig2d::Same,
                _ => PaddingConfig2d::Explicit(edge, edge, edge, edge),
            };
            let config = Conv2dConfig::new([channels, outputs], [side; 2]);
            let mut layer =
                config.with_stride([stride; 2]).with_padding(padding).init(&images.device());
            layer.weight = Param::from_tensor(scaled(2, [outputs, channels, side, side], 0.2));
            for (pools, activation, has_bias) in [
                (false, None, false),
                (false, Some(Activation::Relu), true),
                (true, Some(Activation::Relu), true),
                (true, Some(Activation::Tanh), true),
            ] {
                layer.bias = has_bias.then(|| Param::from_tensor(random_tensor(3, [outputs])));
                let found = || convolve(&layer, images.clone(), pools, activation);
                let expected = || by_burn(&layer, images.clone(), pools, activation);
                assert_same(found, expected, &images, &layer);
            }
        }
    }
}
