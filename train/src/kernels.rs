//! The layers of the built-in networks, as hand-written kernels. Tests compare the outputs and
//! gradients of each CPU kernel with burn's operations, and those of `gpu` with the CPU's.

pub(crate) mod attention;
pub(crate) mod dense;
pub(crate) mod exponential;
#[cfg(feature = "gpu-common")]
pub(crate) mod gpu;
pub(crate) mod images;
pub(crate) mod layer_norm;
pub(crate) mod mlp_backprop;
pub(crate) mod operation;
pub(crate) mod product;
pub(crate) mod recurrence;
pub(crate) mod sequence;
pub(crate) mod sparse;
pub(crate) mod subnormals;
pub(crate) mod tiles;
pub(crate) mod vector;

#[cfg(test)]
mod comparison;
