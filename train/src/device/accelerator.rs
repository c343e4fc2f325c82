//! Finds GPUs, and checks that they work before a trial depends on them. Drivers are not trusted:
//! their results are verified, and their panics are caught.

use super::{Candidate, Device, DeviceError, DeviceKind};
use burn::tensor::{DeviceType, Tensor};
use std::panic::catch_unwind;

/// If this variable is set, a software renderer counts as a GPU. For tests.
const SOFTWARE: &str = "WALLABY_SOFTWARE_CARDS";

/// All GPUs that `device_type` lists, each opened or with its error.
pub(super) fn gpus(kind: DeviceKind, device_type: DeviceType) -> Vec<Candidate> {
    let list = || {
        let mut found = burn::tensor::Device::enumerate(device_type).into_vec();
        let all = found.len();
        found.sort_by_key(|device| !is_discrete(device, all));
        found
    };
    let mut model = None;
    let mut check = |inner: burn::tensor::Device| {
        let identity = catch_unwind(|| inner.identity()).unwrap_or_default();
        let name = identity.as_ref().map_or("a GPU", |identity| &identity.name).to_owned();
        // A software renderer has no physical location.
        let software = identity.is_some_and(|identity| identity.physical.is_none());
        let device = if software && std::env::var_os(SOFTWARE).is_none() {
            Err(DeviceError::Software { name: name.clone() })
        } else if !catch_unwind(|| passes_smoke_test(&inner)).unwrap_or_default() {
            Err(DeviceError::Unusable { name: name.clone() })
        } else if *model.get_or_insert_with(|| name.clone()) != name {
            Err(DeviceError::Odd { name: name.clone() })
        } else {
            Ok(Device::gpu(kind, inner))
        };
        Candidate { name, device }
    };
    silently(|| catch_unwind(list).unwrap_or_default().into_iter().map(&mut check).collect())
}

/// Suppresses what drivers print to standard error during `work`. The result has the same
/// information.
#[cfg(unix)]
fn silently<T>(work: impl FnOnce() -> T) -> T {
    let kept = rustix::io::dup(std::io::stderr());
    let nowhere = std::fs::File::create("/dev/null");
    let silent = kept.is_ok() && nowhere.is_ok_and(|null| rustix::stdio::dup2_stderr(null).is_ok());
    let result = work();
    if let Ok(kept) = kept
        && silent
    {
        let _ = rustix::stdio::dup2_stderr(kept);
    }
    result
}

#[cfg(not(unix))]
fn silently<T>(work: impl FnOnce() -> T) -> T {
    work()
}

/// Whether it is a discrete GPU rather than an integrated one, which is slower.
#[cfg(feature = "wgpu")]
fn is_discrete(device: &burn::tensor::Device, all: usize) -> bool {
    let numbered = |index| burn::tensor::DeviceKind::DiscreteGpu(index);
    (0..all).any(|index| *device == burn::tensor::Device::wgpu(numbered(index)))
}

/// All CUDA GPUs are discrete.
#[cfg(not(feature = "wgpu"))]
fn is_discrete(_: &burn::tensor::Device, _: usize) -> bool {
    true
}

/// Runs a test computation. Without a driver, a GPU's service thread only dies at its first tensor.
fn passes_smoke_test(device: &burn::tensor::Device) -> bool {
    let sum = Tensor::<1>::ones([4], device).sum().try_into_data();
    sum.is_ok_and(|data| data.as_slice::<f32>().is_ok_and(|values| values == [4.0]))
}
