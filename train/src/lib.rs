//! Trains: model families, the training and validation of units, checkpoints. The only crate
//! that knows burn.
//!
//! A [`Family`] turns a unit (a trial's checkpoint and one partition) into the next checkpoint.
//! Most families are neural networks: implement [`Architecture`] for a burn module and wrap it in
//! [`Neural`]. Weights, shuffles and dropout are drawn from the seeds of the unit, never from a
//! global RNG, so equal units give equal bytes.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod cache;
pub mod checkpoint;
pub mod conformance;
pub mod device;
pub mod executor;
mod families;
pub mod family;
mod folded;
mod kernels;
mod networks;
mod optimization;
mod program;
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
pub use device::canary::canary;
pub use device::{Device, DeviceError, DeviceKind, Devices};
pub(crate) use families::cnn::Cnn;
pub use families::linear::Linear;
pub use families::mlp::Mlp;
pub(crate) use families::recurrent::Recurrent;
pub(crate) use families::resnet::Resnet;
pub(crate) use families::transformer::Transformer;
pub use families::trees::Trees;
pub use family::{Family, Metrics, Trained, Unit};
pub(crate) use folded::Folded;
pub use folded::averaged;
pub use networks::activation::Activation;
pub use networks::batch::Batch;
pub use networks::initial::Initial;
pub use networks::input_layer::InputLayer;
pub use networks::mode::Mode;
pub use networks::network::{Architecture, Network};
pub use networks::neural::Neural;
pub use optimization::recipe::SCHEDULE_EPOCHS;
pub use program::{Hosting, described, described_with};
pub(crate) use program::{Program, Workers};
pub use registry::{Declared, Registry, RegistryError};
pub use settings::Settings;
pub use units::progress::Progress;
pub use units::unit_error::UnitError;

/// The deep-learning framework, for those who bring their own network.
pub use burn;
