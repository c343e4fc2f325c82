//! Layer normalisation over the last dimension, with one thread per row.

use super::buffer::Buffer;
use super::operation::apply;
use super::sum::{Term, column_sums};
use crate::kernels::layer_norm::EPSILON;
use burn::tensor::Tensor;
use cubecl::prelude::*;

pub(crate) fn layer_norm<const D: usize>(
    input: Tensor<D>,
    gamma: Tensor<1>,
    beta: Tensor<1>,
) -> Tensor<D> {
    let shape = input.dims();
    apply([input.into(), gamma.into(), beta.into()], shape, |[input, gamma, beta]| {
        let width = gamma.len();
        let rows = input.len() / width;
        let output = input.allocate(input.len());
        let normalised = input.allocate(input.len());
        let scales = input.allocate(rows);
        launch!(
            forward,
            input.grid(rows).looping(width),
            rows,
            width,
            input.arg(),
            gamma.arg(),
            beta.arg(),
            output.arg(),
            normalised.arg(),
            scales.arg(),
        );
        (output, move |gradient: Buffer, _| {
            let grad_input = gradient.allocate(gradient.len());
            launch!(
                backward,
                gradient.grid(rows).looping(width),
                rows,
                width,
                gradient.arg(),
                normalised.arg(),
                scales.arg(),
                gamma.arg(),
                grad_input.arg(),
            );
            let grad_gamma = column_sums(&gradient, width, Term::Product(&normalised));
            [Some(grad_input), Some(grad_gamma), Some(column_sums(&gradient, width, Term::Value))]
        })
    })
}

/// `scales` gets each row's inverse standard deviation.
#[cube(launch)]
fn forward(
    rows: usize,
    width: usize,
    input: &[f32],
    gamma: &[f32],
    beta: &[f32],
    output: &mut [f32],
    normalised: &mut [f32],
    scales: &mut [f32],
) {
    if ABSOLUTE_POS >= rows {
        terminate!();
    }
    let start = ABSOLUTE_POS * width;
    let mut sum = 0.0f32;
    for at in 0..width {
        sum += input[start + at];
    }
    let mean = sum / width as f32;
    let mut squares = 0.0f32;
    for at in 0..width {
        let deviation = input[start + at] - mean;
        squares += deviation * deviation;
    }
    let scale = 1.0f32 / (squares / width as f32 + EPSILON).sqrt();
    scales[ABSOLUTE_POS] = scale;
    for at in 0..width {
        let x = (input[start + at] - mean) * scale;
        normalised[start + at] = x;
        output[start + at] = x * gamma[at] + beta[at];
    }
}

#[cube(launch)]
fn backward(
    rows: usize,
    width: usize,
    gradient: &[f32],
    normalised: &[f32],
    scales: &[f32],
    gamma: &[f32],
    grad_input: &mut [f32],
) {
    if ABSOLUTE_POS >= rows {
        terminate!();
    }
    let start = ABSOLUTE_POS * width;
    let mut sum = 0.0f32;
    let mut products = 0.0f32;
    for at in 0..width {
        let dx = gradient[start + at] * gamma[at];
        sum += dx;
        products += dx * normalised[start + at];
    }
    for at in 0..width {
        let shared = (sum + normalised[start + at] * products) / width as f32;
        grad_input[start + at] = (gradient[start + at] * gamma[at] - shared) * scales[ABSOLUTE_POS];
    }
}
