//! Layers over images, which are channels-last here: `[examples, height, width, channels]`.

mod batch_norm;
mod convolution;
mod flatten;
mod patches;
mod pooling;

pub(crate) use batch_norm::batch_norm;
pub(crate) use convolution::convolve;
pub(crate) use flatten::flatten;
#[cfg(feature = "gpu-common")]
pub(crate) use pooling::pooled;
pub(crate) use pooling::{Pooling, pool};

use burn::tensor::Tensor;

/// From `[examples, channels, height, width]`.
pub(crate) fn channels_last(images: Tensor<4>) -> Tensor<4> {
    images.permute([0, 2, 3, 1])
}

/// To `[examples, channels, height, width]`.
fn channels_first(images: Tensor<4>) -> Tensor<4> {
    images.permute([0, 3, 1, 2])
}
