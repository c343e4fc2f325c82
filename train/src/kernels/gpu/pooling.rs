//! Pooling of 2 × 2 windows, with the windows and ties of the CPU kernel.

use super::buffer::Buffer;
use super::operation::apply;
use crate::kernels::images::{Pooling, pooled};
use burn::tensor::Tensor;
use cubecl::prelude::*;

/// The sizes of an image before and after pooling.
#[derive(CubeType, CubeLaunch)]
struct Sizes {
    height: usize,
    width: usize,
    channels: usize,
    pooled_height: usize,
    pooled_width: usize,
}

pub(crate) fn pool(images: Tensor<4>, pooling: Pooling) -> Tensor<4> {
    let [_, height, width, channels] = images.dims();
    let shape = pooled(images.dims());
    let sizes = move || SizesLaunch::new(height, width, channels, shape[1], shape[2]);
    let is_max = pooling == Pooling::Max;
    apply([images.into()], shape, |[images]| {
        let output = images.allocate(shape.iter().product());
        launch!(
            forward,
            images.grid(output.len()),
            output.len(),
            images.arg(),
            output.arg(),
            sizes(),
            is_max
        );
        (output, move |gradient: Buffer, _| {
            let grad_images = images.allocate(images.len());
            let grid = images.grid(images.len());
            launch!(
                backward,
                grid,
                grad_images.len(),
                images.arg(),
                gradient.arg(),
                grad_images.arg(),
                sizes(),
                is_max
            );
            [Some(grad_images)]
        })
    })
}

/// Where pixel 0 to 3 of the window of output `at` lies. A single row or column counts twice.
#[cube]
fn window_pixel(sizes: &Sizes, at: usize, pixel: usize) -> usize {
    let window = at / sizes.channels;
    let pooled_row = window / sizes.pooled_width;
    let example = pooled_row / sizes.pooled_height;
    let y = (pooled_row % sizes.pooled_height * 2 + pixel / 2).min(sizes.height - 1);
    let x = (window % sizes.pooled_width * 2 + pixel % 2).min(sizes.width - 1);
    ((example * sizes.height + y) * sizes.width + x) * sizes.channels + at % sizes.channels
}

/// Where the first maximum of the window of output `at` lies.
#[cube]
fn argmax(images: &[f32], sizes: &Sizes, at: usize) -> usize {
    let mut best = window_pixel(sizes, at, 0usize);
    #[unroll]
    for pixel in 1..4usize {
        let candidate = window_pixel(sizes, at, pixel);
        best = select(images[candidate] > images[best], candidate, best);
    }
    best
}

#[cube(launch)]
fn forward(
    count: usize,
    images: &[f32],
    output: &mut [f32],
    sizes: &Sizes,
    #[comptime] is_max: bool,
) {
    let at = ABSOLUTE_POS;
    if at >= count {
        terminate!();
    }
    if is_max {
        output[at] = images[argmax(images, sizes, at)];
    } else {
        let mut sum = 0.0f32;
        #[unroll]
        for pixel in 0..4usize {
            sum += images[window_pixel(sizes, at, pixel)];
        }
        output[at] = 0.25f32 * sum;
    }
}

#[cube(launch)]
fn backward(
    count: usize,
    images: &[f32],
    gradient: &[f32],
    grad_images: &mut [f32],
    sizes: &Sizes,
    #[comptime] is_max: bool,
) {
    let at = ABSOLUTE_POS;
    if at >= count {
        terminate!();
    }
    let row = at / sizes.channels / sizes.width;
    let y = row % sizes.height / 2;
    let x = at / sizes.channels % sizes.width / 2;
    let mut value = 0.0f32;
    if y < sizes.pooled_height && x < sizes.pooled_width {
        let window = (row / sizes.height * sizes.pooled_height + y) * sizes.pooled_width + x;
        let output = window * sizes.channels + at % sizes.channels;
        let dy = gradient[output];
        if is_max {
            value = select(argmax(images, sizes, output) == at, dy, 0.0f32);
        } else {
            #[unroll]
            for pixel in 0..4usize {
                value += select(window_pixel(sizes, output, pixel) == at, 0.25f32 * dy, 0.0f32);
            }
        }
    }
    grad_images[at] = value;
}
