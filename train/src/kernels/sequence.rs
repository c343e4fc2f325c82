//! Operations along the middle axis of `[examples, steps, features]`. The CPU uses burn's.

use burn::tensor::Tensor;

/// The mean over the steps.
pub(crate) fn mean_pool(input: Tensor<3>) -> Tensor<2> {
    #[cfg(feature = "gpu-common")]
    if super::gpu::holds(&input) {
        return super::gpu::sum::mean_pool(input);
    }
    input.mean_dim(1).flatten(1, 2)
}

/// Adds `[steps, features]` to each example.
pub(crate) fn add_positions(input: Tensor<3>, positions: Tensor<2>) -> Tensor<3> {
    #[cfg(feature = "gpu-common")]
    if super::gpu::holds(&input) {
        return super::gpu::sum::add_positions(input, positions);
    }
    input + positions.unsqueeze()
}
