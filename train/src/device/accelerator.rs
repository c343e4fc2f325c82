//! Finds GPUs, and checks that they work before a trial depends on them. Drivers are not trusted:
//! their results are verified, and their panics are caught.

use super::{Candidate, Device, DeviceError, DeviceKind, Memory, gpu, share};
use burn::tensor::{DeviceType, Tensor};
use cubecl::ir::{PciVendor, PhysicalDevice};
use std::panic::catch_unwind;
use wallaby_util::gpus::VisibleGpus;

/// If this variable is set, a software renderer counts as a GPU. For tests.
const SOFTWARE: &str = "WALLABY_SOFTWARE_CARDS";

/// The most memory that cached rows take.
const CACHE_BYTES_MAX: u64 = 2 << 30;

/// Assumed if the driver does not report the GPU's memory, as with WebGPU.
const SMALL_GPU_BYTES: u64 = 2 << 30;

/// All GPUs that `device_type` lists, each opened or with its error.
pub(super) fn gpus(kind: DeviceKind, device_type: DeviceType) -> Vec<Candidate> {
    let list = || {
        let mut found = burn::tensor::Device::enumerate(device_type).into_vec();
        let all = found.len();
        found.sort_by_key(|device| !is_discrete(device, all));
        found
    };
    silently(|| {
        let found = catch_unwind(list).unwrap_or_default();
        let identities: Vec<_> = found
            .iter()
            .map(|inner| catch_unwind(|| inner.identity()).unwrap_or_default())
            .collect();
        let all_physical: Vec<&PhysicalDevice> =
            identities.iter().flatten().filter_map(|identity| identity.physical.as_ref()).collect();
        let mut model = None;
        let mut candidates = Vec::new();
        for (inner, identity) in found.into_iter().zip(&identities) {
            let name = identity.as_ref().map_or("a GPU", |identity| &identity.name).to_owned();
            let physical = identity.as_ref().map(|identity| identity.physical.as_ref());
            // CUDA applies CUDA_VISIBLE_DEVICES itself.
            let hidden_by = physical
                .flatten()
                .filter(|_| kind == DeviceKind::Wgpu)
                .and_then(|physical| hidden_by(physical, &all_physical));
            let device = match (physical, hidden_by) {
                // A software renderer has no physical location.
                (Some(None), _) if std::env::var_os(SOFTWARE).is_none() => {
                    Err(DeviceError::Software { name: name.clone() })
                }
                (_, Some(variable)) => Err(DeviceError::Hidden { name: name.clone(), variable }),
                _ => open(kind, inner, &name).and_then(|device| {
                    let is_odd = *model.get_or_insert_with(|| name.clone()) != name;
                    if is_odd { Err(DeviceError::Odd { name: name.clone() }) } else { Ok(device) }
                }),
            };
            candidates.push(Candidate { name, device });
        }
        candidates
    })
}

fn open(kind: DeviceKind, inner: burn::tensor::Device, name: &str) -> Result<Device, DeviceError> {
    #[cfg(feature = "cuda")]
    if let Some(problem) = (kind == DeviceKind::Cuda).then(super::cuda::missing_part).flatten() {
        return Err(DeviceError::Cuda(problem));
    }
    if catch_unwind(|| passes_smoke_test(&inner)).unwrap_or_default() {
        let [rows, models] = memory_for_rows_and_models(&inner);
        let models = Some(Memory::new(models, share::SLOTS));
        return Ok(Device { models, ..Device::gpu(kind, inner, rows) });
    }
    #[cfg(feature = "cuda")]
    if let Some(problem) = (kind == DeviceKind::Cuda).then(super::cuda::old_driver).flatten() {
        return Err(DeviceError::Cuda(problem));
    }
    Err(DeviceError::Unusable { name: name.to_owned() })
}

/// Rows get a quarter of the GPU's memory, and no more than one allocation can have.
fn memory_for_rows_and_models(device: &burn::tensor::Device) -> [u64; 2] {
    gpu::client(device).map_or([0, SMALL_GPU_BYTES], |client| {
        let memory = &client.properties().memory;
        let all = memory.max_memory().unwrap_or(SMALL_GPU_BYTES);
        let rows = (all / 4).min(memory.max_page_size).min(CACHE_BYTES_MAX);
        [rows, all - rows]
    })
}

/// The environment variable that hides `physical` from this process, if any.
fn hidden_by(physical: &PhysicalDevice, all_physical: &[&PhysicalDevice]) -> Option<&'static str> {
    let visible = match physical.vendor? {
        PciVendor::Nvidia => VisibleGpus::inherited(false),
        PciVendor::Amd => VisibleGpus::inherited(true),
        _ => None,
    }?;
    (!visible.indices.contains(&driver_index(physical, all_physical))).then_some(visible.variable)
}

/// The position among its vendor's GPUs in PCI order, as CUDA and ROCm number identical GPUs. Without
/// PCI addresses it is the listed order, so that different indices still select different GPUs.
fn driver_index(physical: &PhysicalDevice, all_physical: &[&PhysicalDevice]) -> usize {
    let mut peers = all_physical.to_vec();
    peers.retain(|other| other.vendor == physical.vendor);
    peers.sort_by_key(|gpu| {
        gpu.pci_address.map(|pci| (pci.domain, pci.bus, pci.device, pci.function))
    });
    peers.iter().take_while(|other| !std::ptr::eq(**other, physical)).count()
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
    let sum = (Tensor::<1>::ones([1], device) + 3.0).try_into_data();
    sum.is_ok_and(|data| data.as_slice::<f32>().is_ok_and(|values| values == [4.0]))
}

#[cfg(test)]
mod gpu_tests {
    use super::*;

    #[test]
    fn each_vendors_gpus_are_numbered_in_pci_order() {
        let physical = |vendor, address: &str| {
            let mut physical = PhysicalDevice::default();
            (physical.vendor, physical.pci_address) = (Some(vendor), address.parse().ok());
            physical
        };
        let all_physical = [
            physical(PciVendor::Nvidia, "0000:af:00.0"),
            physical(PciVendor::Intel, "0000:00:02.0"),
            physical(PciVendor::Nvidia, "0000:3b:00.0"),
            physical(PciVendor::Amd, "unknown"),
            physical(PciVendor::Amd, "unknown"),
        ];
        assert_eq!(
            all_physical
                .each_ref()
                .map(|physical| driver_index(physical, &all_physical.each_ref())),
            [1, 0, 0, 0, 1]
        );
    }
}
