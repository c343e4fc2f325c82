//! The built-in model families.

pub(crate) mod cnn;
pub(crate) mod linear;
pub(crate) mod mlp;
pub(crate) mod recurrent;
pub(crate) mod resnet;
pub(crate) mod sequence;
pub(crate) mod transformer;
pub(crate) mod trees;
