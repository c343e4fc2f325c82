//! The devices that slots compute on, selected by name at run time. A device that is not built in,
//! absent, or emulated in software is an error here, never a panic later.

pub mod activity;
pub mod canary;
#[cfg(feature = "cuda")]
mod cuda;
mod error;
#[cfg(feature = "gpu-common")]
pub(crate) mod gpu;
mod row_cache;
mod share;
mod unused;

pub use error::{CudaProblem, DeviceError};

use crate::executor::Memory;
use row_cache::GpuRowCache;
use std::fmt;
use std::sync::Arc;
use wallaby_data::diagnostic::counted;

/// A kind of device.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub enum DeviceKind {
    /// The CPU, with one thread per slot.
    #[default]
    Cpu,
    /// GPUs through WebGPU, which uses their Vulkan or Metal drivers.
    Wgpu,
    /// NVIDIA GPUs through CUDA.
    Cuda,
}

impl DeviceKind {
    /// In ascending order of preference.
    pub const ALL: [Self; 3] = [Self::Cpu, Self::Wgpu, Self::Cuda];
}

impl fmt::Display for DeviceKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Cpu => "cpu",
            Self::Wgpu => "wgpu",
            Self::Cuda => "cuda",
        })
    }
}

/// An open device. Cloning shares it.
#[derive(Debug, Clone)]
pub struct Device {
    kind: DeviceKind,
    inner: burn::tensor::Device,
    /// For a GPU: the rows cached in its memory.
    rows: Option<Arc<GpuRowCache>>,
    /// For a GPU: the memory that its units' models share.
    models: Option<Arc<Memory>>,
}

impl Device {
    /// The CPU, which is always available.
    pub fn cpu() -> Self {
        Self {
            kind: DeviceKind::Cpu,
            inner: burn::tensor::Device::flex(),
            rows: None,
            models: None,
        }
    }

    /// A device that keeps up to `cache_bytes` of rows.
    #[cfg(any(feature = "gpu-common", test))]
    pub(crate) fn gpu(kind: DeviceKind, inner: burn::tensor::Device, cache_bytes: u64) -> Self {
        Self { kind, inner, rows: Some(Arc::new(GpuRowCache::new(cache_bytes))), ..Self::cpu() }
    }

    /// The kind of device.
    pub fn kind(&self) -> DeviceKind {
        self.kind
    }

    /// The model name of a GPU.
    pub fn name(&self) -> Option<String> {
        #[cfg(feature = "gpu-common")]
        return self.inner.identity().map(|identity| identity.name);
        #[cfg(not(feature = "gpu-common"))]
        None
    }

    /// The device for passes without gradients.
    pub(crate) fn inference(&self) -> burn::tensor::Device {
        self.inner.clone()
    }

    /// The device for passes that are differentiated.
    pub(crate) fn training(&self) -> burn::tensor::Device {
        self.inner.clone().autodiff()
    }

    /// The rows cached on the device, if it is a GPU.
    pub(crate) fn rows(&self) -> Option<&GpuRowCache> {
        self.rows.as_deref()
    }

    /// Releases the GPU memory of dropped models.
    pub(crate) fn release_memory(&self) {
        if self.rows.is_some() {
            self.inner.memory_cleanup();
        }
    }
}

/// The devices of a node's slots: the CPU, or all GPUs of one kind and model.
#[derive(Debug, Clone)]
pub struct Devices(Vec<Device>);

impl Devices {
    /// The CPU alone.
    pub fn cpu() -> Self {
        Self(vec![Device::cpu()])
    }

    /// Opens the devices of one kind, or of the best available kind, and runs a test computation on
    /// each.
    ///
    /// # Errors
    /// None can be used.
    pub fn open(kind: Option<DeviceKind>) -> Result<Self, DeviceError> {
        match kind {
            Some(kind) => Self::open_kind(kind),
            None => Ok(Self::open_gpus(None).unwrap_or_else(|_| Self::cpu())),
        }
    }

    /// Opens the GPUs of one kind. Without a kind, or for the CPU, opens the best GPUs.
    ///
    /// # Errors
    /// No GPU can be used. Of several reasons, the one that got furthest is given.
    pub fn open_gpus(kind: Option<DeviceKind>) -> Result<Self, DeviceError> {
        if let Some(kind) = kind.filter(|kind| *kind != DeviceKind::Cpu) {
            return Self::open_kind(kind);
        }
        Self::open_kind(DeviceKind::Cuda).or_else(|cuda| {
            let more_telling =
                |wgpu: DeviceError| if wgpu.stage() > cuda.stage() { wgpu } else { cuda };
            Self::open_kind(DeviceKind::Wgpu).map_err(more_telling)
        })
    }

    fn open_kind(kind: DeviceKind) -> Result<Self, DeviceError> {
        let all = candidates(kind)?.into_iter().map(|candidate| candidate.device);
        let (open, failed): (Vec<_>, Vec<_>) = all.partition(Result::is_ok);
        match failed.into_iter().filter_map(Result::err).rev().max_by_key(DeviceError::stage) {
            Some(error) if open.is_empty() => Err(error),
            _ => Ok(Self(open.into_iter().flatten().collect())),
        }
    }

    /// The kind of these devices.
    pub fn kind(&self) -> DeviceKind {
        self.first().kind()
    }

    /// One of them; results do not depend on which.
    pub fn first(&self) -> &Device {
        self.of_slot(0)
    }

    /// The device of a slot. Slots are assigned to GPUs round-robin.
    pub fn of_slot(&self, slot: u32) -> &Device {
        &self.0[slot as usize % self.0.len()]
    }

    /// Only the device of this slot.
    pub fn only(&self, slot: u32) -> Self {
        Self(vec![self.of_slot(slot).clone()])
    }

    /// The number of GPUs, or 1 for the CPU.
    pub fn count(&self) -> u32 {
        self.0.len() as u32
    }

    /// The recommended number of slots: one per CPU core, but from one to four per GPU.
    pub fn slots(&self) -> u32 {
        match self.kind() {
            DeviceKind::Cpu => cores(),
            _ => self.count() * (cores() / self.count()).clamp(1, share::SLOTS),
        }
    }
}

fn cores() -> u32 {
    std::thread::available_parallelism().map_or(1, |n| n.get() as u32)
}

/// A detected device, usable or not.
#[derive(Debug)]
pub struct Candidate {
    /// The name that the device reports.
    pub name: String,
    /// The open device, or why it cannot be used.
    pub device: Result<Device, DeviceError>,
}

/// All devices of a kind on this machine; at least one.
///
/// # Errors
/// The program was built without this kind, or the machine has no such device.
pub fn candidates(kind: DeviceKind) -> Result<Vec<Candidate>, DeviceError> {
    let found = match kind {
        DeviceKind::Cpu => {
            let name = counted(cores().into(), "core", "cores");
            vec![Candidate { name, device: Ok(Device::cpu()) }]
        }
        #[cfg(feature = "wgpu")]
        DeviceKind::Wgpu => accelerator::gpus(kind, burn::tensor::DeviceType::Wgpu),
        #[cfg(feature = "cuda")]
        DeviceKind::Cuda => accelerator::gpus(kind, burn::tensor::DeviceType::Cuda),
        #[cfg(not(all(feature = "wgpu", feature = "cuda")))]
        missing => return Err(DeviceError::NotBuilt(missing)),
    };
    if found.is_empty() { Err(DeviceError::Absent { kind }) } else { Ok(found) }
}

#[cfg(feature = "gpu-common")]
mod accelerator;

#[cfg(all(test, feature = "gpu-common"))]
mod gpu_tests;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_is_always_available() {
        let devices = Devices::open(Some(DeviceKind::Cpu)).unwrap();
        assert_eq!((devices.kind(), devices.of_slot(7).kind()), (DeviceKind::Cpu, DeviceKind::Cpu));
        assert!(devices.slots() > 0);
        assert!(Devices::open(None).is_ok());
    }

    #[test]
    fn slots_share_gpus_evenly() {
        let gpu = || Device::gpu(DeviceKind::Wgpu, burn::tensor::Device::flex(), 0);
        let devices = Devices(vec![gpu(), gpu(), gpu()]);
        assert!([3, 6, 9, 12].contains(&devices.slots()));
        assert_eq!(devices.only(0).slots(), cores().min(4));
        let held = |slot| std::ptr::from_ref(devices.of_slot(slot).rows().unwrap());
        assert!(held(0) != held(1) && held(1) != held(2) && held(0) == held(3));
    }

    #[cfg(not(feature = "cuda"))]
    #[test]
    fn a_device_that_is_not_built_in_says_how_to_build_it() {
        let error = Devices::open(Some(DeviceKind::Cuda)).unwrap_err();
        assert!(error.to_string().contains("cargo install --locked --path . --features cuda"));
    }
}
