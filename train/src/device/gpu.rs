//! The state of training on a GPU: losses and optimizer moments stay on the device, so that no
//! step waits for a read.

mod losses;
mod moments;

pub(crate) use losses::GpuLosses;
pub(crate) use moments::GpuOptimizerState;

use burn::backend::DispatchDevice;
use cubecl::client::Client;

/// The CubeCL client of a GPU, given without autodiff; `None` for the CPU.
pub(crate) fn client(device: &burn::tensor::Device) -> Option<Client> {
    match device.as_dispatch() {
        DispatchDevice::Cube(gpu) => Some(gpu.client()),
        _ => None,
    }
}
