//! CubeCL kernels for the layers of the built-in networks, each tested against its CPU kernel.
//!
//! They fuse what burn launches separately, and spread long sums over many threads. Every sum has
//! an order that follows from the shapes alone: no atomics, and no choice by timing.

// A kernel's parameters are its buffers and scalars, and it has no iterators.
#![allow(clippy::too_many_arguments, clippy::needless_range_loop, clippy::manual_is_multiple_of)]

/// `launch!(kernel, grid, arguments…)`, where `grid` is a [`buffer::Grid`].
macro_rules! launch {
    ($kernel:ident, $grid:expr, $($argument:expr),+ $(,)?) => {{
        let grid = $grid;
        $kernel::launch(&grid.client, grid.count, grid.dim, $($argument),+)
    }};
}

pub(crate) mod activation;
pub(crate) mod attention;
pub(crate) mod batch_norm;
pub(crate) mod buffer;
pub(crate) mod convolution;
mod counter;
pub(crate) mod dense;
pub(crate) mod dropout;
pub(crate) mod embedding;
pub(crate) mod layer_norm;
pub(crate) mod loss;
mod operation;
pub(crate) mod pooling;
mod product;
pub(crate) mod recurrence;
pub(crate) mod sum;
pub(crate) mod update;

#[cfg(all(test, feature = "gpu-common"))]
mod gpu_tests;

use burn::tensor::Tensor;

/// Whether these kernels can read this tensor.
pub(crate) fn holds<const D: usize>(tensor: &Tensor<D>) -> bool {
    !super::operation::is_on_cpu(tensor)
}
