//! Batch normalisation of each channel, with a residual input and ReLU in the same launch.

use super::activation::{backpropagate, relu};
use super::buffer::Buffer;
use super::operation::{Operand, apply};
use super::sum::{Term, column_sums, sum};
use crate::Activation;
use burn::nn::BatchNorm;
use burn::tensor::Tensor;
use cubecl::prelude::*;

/// As [`crate::kernels::images::batch_norm`]. The running statistics are updated in place, which
/// saves the launches with which burn merges their updates.
pub(crate) fn batch_norm(
    norm: &BatchNorm,
    images: Tensor<4>,
    residual: Option<Tensor<4>>,
    rectifies: bool,
) -> Tensor<4> {
    let shape @ [.., channels] = images.dims();
    let trains = images.device().is_autodiff();
    let has_residual = residual.is_some();
    let epsilon = norm.epsilon as f32;
    let running = [&norm.running_mean, &norm.running_var].map(|state| Buffer::of(state.value()));
    let residual = Operand::from(residual.unwrap_or_else(|| images.clone()));
    let operands = [images.into(), norm.gamma.val().into(), norm.beta.val().into(), residual];
    apply(operands, shape, |[images, gamma, beta, residual]| {
        let [means, variances] = if trains { moments(&images, channels) } else { running.clone() };
        let output = images.allocate(images.len());
        let normalised = images.allocate(if trains { images.len() } else { 1 });
        let updated = |state: &Buffer| if trains { state.arg() } else { state.placeholder() };
        launch!(
            forward,
            images.grid(images.len()),
            output.len(),
            channels,
            images.arg(),
            residual.arg(),
            means.arg(),
            variances.arg(),
            gamma.arg(),
            beta.arg(),
            output.arg(),
            normalised.arg(),
            updated(&running[0]),
            updated(&running[1]),
            epsilon,
            norm.momentum as f32,
            trains,
            has_residual,
            rectifies,
        );
        let rectified = rectifies.then(|| output.clone());
        (output, move |mut gradient: Buffer, _| {
            if let Some(output) = &rectified {
                gradient = backpropagate(Activation::Relu, output, &gradient);
            }
            let grad_beta = column_sums(&gradient, channels, Term::Value);
            let grad_gamma = column_sums(&gradient, channels, Term::Product(&normalised));
            let grad_images = gradient.allocate(gradient.len());
            launch!(
                backward,
                gradient.grid(gradient.len()),
                grad_images.len(),
                channels,
                gradient.arg(),
                normalised.arg(),
                variances.arg(),
                gamma.arg(),
                grad_gamma.arg(),
                grad_beta.arg(),
                grad_images.arg(),
                epsilon,
                channels as f32 / gradient.len() as f32,
            );
            [Some(grad_images), Some(grad_gamma), Some(grad_beta), has_residual.then_some(gradient)]
        })
    })
}

/// The mean and the variance of each channel.
fn moments(images: &Buffer, channels: usize) -> [Buffer; 2] {
    let pixels = images.len() / channels;
    let mean_of = |term| sum(images, [pixels, channels], term, 1.0 / pixels as f32);
    let means = mean_of(Term::Value);
    [means.clone(), mean_of(Term::SquaredDeviation(&means))]
}

#[cube(launch)]
fn forward(
    count: usize,
    channels: usize,
    images: &[f32],
    residual: &[f32],
    means: &[f32],
    variances: &[f32],
    gamma: &[f32],
    beta: &[f32],
    output: &mut [f32],
    normalised: &mut [f32],
    running_means: &mut [f32],
    running_variances: &mut [f32],
    epsilon: f32,
    momentum: f32,
    #[comptime] trains: bool,
    #[comptime] has_residual: bool,
    #[comptime] rectifies: bool,
) {
    let at = ABSOLUTE_POS;
    if at >= count {
        terminate!();
    }
    let channel = at % channels;
    let x = (images[at] - means[channel]) / (variances[channel] + epsilon).sqrt();
    let mut y = x * gamma[channel] + beta[channel];
    if has_residual {
        y += residual[at];
    }
    if rectifies {
        y = relu(y);
    }
    output[at] = y;
    if trains {
        normalised[at] = x;
        if at == channel {
            let kept = 1.0f32 - momentum;
            running_means[at] = running_means[at] * kept + means[at] * momentum;
            running_variances[at] = running_variances[at] * kept + variances[at] * momentum;
        }
    }
}

#[cube(launch)]
fn backward(
    count: usize,
    channels: usize,
    gradient: &[f32],
    normalised: &[f32],
    variances: &[f32],
    gamma: &[f32],
    grad_gamma: &[f32],
    grad_beta: &[f32],
    grad_images: &mut [f32],
    epsilon: f32,
    inverse_pixels: f32,
) {
    let at = ABSOLUTE_POS;
    if at < count {
        let channel = at % channels;
        let shared = (grad_beta[channel] + normalised[at] * grad_gamma[channel]) * inverse_pixels;
        let gain = gamma[channel] / (variances[channel] + epsilon).sqrt();
        grad_images[at] = (gradient[at] - shared) * gain;
    }
}
