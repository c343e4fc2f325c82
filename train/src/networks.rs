//! What all neural networks share: the traits, the input layer, and seeded initialisation.

pub(crate) mod activation;
pub(crate) mod batch;
pub(crate) mod initial;
pub(crate) mod input_layer;
pub(crate) mod mode;
pub(crate) mod network;
pub(crate) mod neural;
pub(crate) mod weights;
