//! Activation functions, with one launch in each direction.

use super::buffer::Buffer;
use super::operation::apply;
use crate::Activation;
use crate::networks::activation::{DENSITY, LEAK};
use burn::tensor::Tensor;
use cubecl::prelude::*;
use std::f32::consts::FRAC_1_SQRT_2;

const SLOPE: f32 = LEAK as f32;

pub(crate) fn activate<const D: usize>(activation: Activation, input: Tensor<D>) -> Tensor<D> {
    let shape = input.dims();
    apply([input.into()], shape, |[input]| {
        let output = input.allocate(input.len());
        launch!(
            forward,
            input.grid(input.len()),
            output.len(),
            input.arg(),
            output.arg(),
            activation
        );
        (output, move |gradient: Buffer, _| [Some(backpropagate(activation, &input, &gradient))])
    })
}

/// The gradient of an activation's `input`, from that of its output.
pub(super) fn backpropagate(activation: Activation, input: &Buffer, gradient: &Buffer) -> Buffer {
    let grad_input = input.allocate(input.len());
    let grid = input.grid(input.len());
    launch!(
        backward,
        grid,
        grad_input.len(),
        input.arg(),
        gradient.arg(),
        grad_input.arg(),
        activation
    );
    grad_input
}

/// Saturates at e⁻⁴⁰, as on the CPU.
#[cube]
pub(super) fn sigmoid(x: f32) -> f32 {
    1.0f32 / (1.0f32 + select(x < -40.0f32, 40.0f32, -x).exp())
}

/// Some drivers' own `tanh` overflows to NaN.
#[cube]
pub(super) fn tanh(x: f32) -> f32 {
    2.0f32 * sigmoid(2.0f32 * x) - 1.0f32
}

/// Keeps a NaN, so that divergence is noticed.
#[cube]
pub(super) fn relu(x: f32) -> f32 {
    0.5f32 * (x + x.abs())
}

#[cube]
fn normal_cdf(x: f32) -> f32 {
    0.5f32 * (1.0f32 + cubecl::frontend::Erf::erf(x * FRAC_1_SQRT_2))
}

#[cube(launch)]
fn forward(count: usize, input: &[f32], output: &mut [f32], #[comptime] activation: Activation) {
    if ABSOLUTE_POS < count {
        let x = input[ABSOLUTE_POS];
        output[ABSOLUTE_POS] = match activation {
            Activation::Relu => relu(x),
            Activation::LeakyRelu => select(x <= 0.0f32, x * SLOPE, x),
            Activation::Elu => select(x <= 0.0f32, x.exp() - 1.0f32, x),
            Activation::Gelu => x * normal_cdf(x),
            Activation::Silu => x * sigmoid(x),
            Activation::Tanh => tanh(x),
            Activation::Sigmoid => sigmoid(x),
        };
    }
}

#[cube(launch)]
fn backward(
    count: usize,
    input: &[f32],
    gradient: &[f32],
    grad_input: &mut [f32],
    #[comptime] activation: Activation,
) {
    if ABSOLUTE_POS < count {
        let x = input[ABSOLUTE_POS];
        let dy = gradient[ABSOLUTE_POS];
        grad_input[ABSOLUTE_POS] = match activation {
            Activation::Relu => select(x <= 0.0f32, 0.0f32, dy),
            Activation::LeakyRelu => select(x <= 0.0f32, dy * SLOPE, dy),
            Activation::Elu => select(x <= 0.0f32, dy * x.exp(), dy),
            Activation::Gelu => dy * (normal_cdf(x) + x * (x * x * -0.5f32).exp() * DENSITY),
            Activation::Silu => dy * sigmoid(x) * (1.0f32 + x * (1.0f32 - sigmoid(x))),
            Activation::Tanh => dy * (1.0f32 - tanh(x) * tanh(x)),
            Activation::Sigmoid => dy * sigmoid(x) * (1.0f32 - sigmoid(x)),
        };
    }
}
