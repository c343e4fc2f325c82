//! Hand-written CPU kernels, where they beat burn's. Other devices use burn's operations, which the
//! tests compare each kernel's outputs and gradients with.

pub(crate) mod attention;
pub(crate) mod dense;
pub(crate) mod exponential;
pub(crate) mod images;
pub(crate) mod layer_norm;
pub(crate) mod mlp_backprop;
pub(crate) mod operation;
pub(crate) mod product;
pub(crate) mod recurrence;
pub(crate) mod sparse;
pub(crate) mod vector;

#[cfg(test)]
mod comparison;
