//! What all neural networks share: the traits, the input layer, and seeded initialisation.

pub mod activation;
pub mod batch;
pub mod initial;
pub mod input_layer;
pub mod mode;
pub mod network;
pub mod neural;
pub(crate) mod weights;
