//! Hand-written CPU kernels, where they beat burn's.

pub(crate) mod exponential;
pub(crate) mod image_ops;
pub(crate) mod layers;
pub(crate) mod product;
