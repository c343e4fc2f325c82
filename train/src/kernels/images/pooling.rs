//! Pooling of 2 × 2 windows. An odd last row or column is dropped, unless it is the only one.

use crate::kernels::operation::{BackwardPass, apply};
use crate::kernels::vector::{in_blocks, vectorized};
use burn::tensor::Tensor;

/// What a window is reduced to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Pooling {
    Max,
    Mean,
}

/// The shape after pooling.
pub(crate) fn pooled([examples, height, width, channels]: [usize; 4]) -> [usize; 4] {
    [examples, (height / 2).max(1), (width / 2).max(1), channels]
}

/// The rows and columns of each window's pixels. A single row or column counts twice.
pub(super) fn windows(height: usize, width: usize) -> impl Iterator<Item = [(usize, usize); 4]> {
    let [_, rows, columns, _] = pooled([1, height, width, 1]);
    (0..rows * columns).map(move |at| {
        let top = at / columns * 2;
        let left = at % columns * 2;
        let bottom = (top + 1).min(height - 1);
        let right = (left + 1).min(width - 1);
        [(top, left), (top, right), (bottom, left), (bottom, right)]
    })
}

/// Writes each channel's maximum over four pixels, and which of them had it. A NaN counts as larger,
/// so that divergence is noticed.
#[inline(always)]
pub(super) fn maximum(pixels: [&[f32]; 4], largest: &mut [f32], argmax: &mut [u8]) {
    let [a, b, c, d] = pixels;
    in_blocks(
        largest.len(),
        #[inline(always)]
        |at, length| {
            maximum_of(
                &a[at..],
                &b[at..],
                &c[at..],
                &d[at..],
                &mut largest[at..][..length],
                &mut argmax[at..],
            );
        },
    );
}

#[inline(always)]
fn maximum_of(a: &[f32], b: &[f32], c: &[f32], d: &[f32], largest: &mut [f32], argmax: &mut [u8]) {
    let channels = largest.len();
    let [first, second, third, fourth] =
        [&a[..channels], &b[..channels], &c[..channels], &d[..channels]];
    let argmax = &mut argmax[..channels];
    let larger = |one: (f32, u8), other: (f32, u8)| {
        if (other.0 > one.0) | other.0.is_nan() { other } else { one }
    };
    for at in 0..channels {
        let upper = larger((first[at], 0), (second[at], 1));
        (largest[at], argmax[at]) = larger(upper, larger((third[at], 2), (fourth[at], 3)));
    }
}

/// Writes the gradient of pixel number `pixel` of a window, from that of its [`maximum`].
#[inline(always)]
pub(super) fn route(gradient: &[f32], argmax: &[u8], pixel: usize, to: &mut [f32]) {
    in_blocks(
        to.len(),
        #[inline(always)]
        |at, length| {
            route_block(
                &gradient[at..][..length],
                &argmax[at..][..length],
                pixel as u8,
                &mut to[at..][..length],
            )
        },
    );
}

#[inline(always)]
fn route_block(gradient: &[f32], argmax: &[u8], pixel: u8, to: &mut [f32]) {
    for at in 0..to.len() {
        to[at] =
            f32::from_bits(gradient[at].to_bits() & u32::from(argmax[at] == pixel).wrapping_neg());
    }
}

/// Halves the height and width.
pub(crate) fn pool(images: Tensor<4>, pooling: Pooling) -> Tensor<4> {
    #[cfg(feature = "gpu-common")]
    if crate::kernels::gpu::holds(&images) {
        return crate::kernels::gpu::pooling::pool(images, pooling);
    }
    let shape @ [examples, height, width, channels] = images.dims();
    let image_windows = move |example: usize| {
        let start = move |(row, column)| ((example * height + row) * width + column) * channels;
        windows(height, width).map(move |window| window.map(start))
    };
    let starts: Vec<[usize; 4]> = (0..examples).flat_map(image_windows).collect();
    apply([images.into()], pooled(shape), |[images]| {
        let mut output = vec![0.0; starts.len() * channels];
        let mut argmax = vec![0; output.len()];
        vectorized(
            #[inline(always)]
            || {
                let outputs =
                    output.chunks_exact_mut(channels).zip(argmax.chunks_exact_mut(channels));
                for (window, (output, argmax)) in starts.iter().zip(outputs) {
                    let pixels @ [a, b, c, d] = window.map(|start| &images[start..][..channels]);
                    match pooling {
                        Pooling::Max => maximum(pixels, output, argmax),
                        Pooling::Mean => {
                            for at in 0..channels {
                                output[at] = 0.25 * ((a[at] + b[at]) + (c[at] + d[at]));
                            }
                        }
                    }
                }
            },
        );
        (output, move |pass: BackwardPass<'_, 1>| [backward(&pass, pooling, &starts, &argmax)])
    })
}

fn backward(
    pass: &BackwardPass<'_, 1>,
    pooling: Pooling,
    starts: &[[usize; 4]],
    argmax: &[u8],
) -> Vec<f32> {
    let channels = argmax.len() / starts.len();
    let mut grad_images = vec![0.0; pass.inputs[0].len()];
    vectorized(
        #[inline(always)]
        || {
            let outputs = pass.gradient.chunks_exact(channels).zip(argmax.chunks_exact(channels));
            for (window, (gradient, argmax)) in starts.iter().zip(outputs) {
                // In reverse: if a pixel appears twice, its first occurrence is the argmax.
                for (pixel, start) in window.iter().enumerate().rev() {
                    let to = &mut grad_images[*start..][..channels];
                    match pooling {
                        Pooling::Max => route(gradient, argmax, pixel, to),
                        Pooling::Mean => {
                            for (to, dy) in to.iter_mut().zip(gradient) {
                                *to += 0.25 * dy;
                            }
                        }
                    }
                }
            }
        },
    );
    grad_images
}

#[cfg(test)]
pub(super) fn by_burn(images: Tensor<4>, pooling: Pooling) -> Tensor<4> {
    use super::{channels_first, channels_last};
    use burn::nn::pool::AvgPool2dConfig;
    use burn::tensor::module::max_pool2d;
    use burn::tensor::ops::MaxPoolOptions;

    let [_, height, width, _] = images.dims();
    let images = channels_first(images);
    let window = [height.min(2), width.min(2)];
    channels_last(match pooling {
        Pooling::Max => max_pool2d(images, MaxPoolOptions::new(window)),
        Pooling::Mean => AvgPool2dConfig::new(window).init().forward(images),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kernels::comparison::{assert_same, random_tensor};
    use burn::nn::Linear;

    #[test]
    fn outputs_and_gradients_are_those_of_burn() {
        for [height, width] in [[4, 6], [5, 3], [1, 4], [5, 1], [1, 1]] {
            for pooling in [Pooling::Max, Pooling::Mean] {
                let images = random_tensor(4, [3, height, width, 35]);
                let expected = || by_burn(images.clone(), pooling);
                assert_same(|| pool(images.clone(), pooling), expected, &images, &None::<Linear>);
            }
        }
    }
}
