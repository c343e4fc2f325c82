//! Trains: model families, the training and validation of units, checkpoints. The only crate
//! that knows burn.
//!
//! A [`Family`] turns a unit (a trial's checkpoint and one partition) into the next checkpoint.
//! Most
//! families are neural networks: implement [`Architecture`] for a burn module and wrap it in
//! [`Neural`]. Weights, shuffles and dropout are drawn from the seeds of the unit, never from a
//! global RNG, so equal units give equal bytes.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod cache;
pub mod checkpoint;
pub mod conformance;
pub mod device;
#[doc(hidden)]
pub mod executor;
mod families;
pub mod family;
mod folded;
mod kernels;
mod networks;
mod optimization;
pub mod program;
pub mod registry;
pub mod scoring;
pub mod settings;
pub mod synthetic;
#[cfg(test)]
mod testing;
mod units;

pub use cache::{Cache, Cached};
pub use checkpoint::CheckpointError;
pub use checkpoint::export::{Exported, exported, kept_files};
pub use device::canary;
pub use device::canary::canary;
pub use device::{Device, DeviceError, DeviceKind, Devices};
pub use families::cnn::Cnn;
pub use families::linear::Linear;
pub use families::mlp;
pub use families::mlp::Mlp;
pub use families::recurrent::Recurrent;
pub use families::resnet::Resnet;
pub use families::transformer::Transformer;
pub use families::trees::Trees;
pub use family::{Family, Metrics, Trained, Unit};
pub use folded::{Folded, averaged};
pub use networks::activation;
pub use networks::activation::Activation;
pub use networks::batch;
pub use networks::batch::Batch;
pub use networks::initial;
pub use networks::initial::Initial;
pub use networks::input_layer;
pub use networks::input_layer::InputLayer;
pub use networks::mode;
pub use networks::mode::Mode;
pub use networks::network;
pub use networks::network::{Architecture, Network};
pub use networks::neural;
pub use networks::neural::Neural;
pub use optimization::recipe::SCHEDULE_EPOCHS;
pub use program::{Hosting, Program, Workers, described, described_with};
pub use registry::{Declared, Registry, RegistryError};
pub use settings::Settings;
pub use units::progress;
pub use units::progress::Progress;
pub use units::unit_error;
pub use units::unit_error::UnitError;

/// The deep-learning framework, for those who bring their own network.
pub use burn;
