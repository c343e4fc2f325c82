//! Explains why built-in models train on the CPU of a machine that has a GPU.

use super::{DeviceError, DeviceKind, Devices};
use wallaby_data::diagnostic::counted;
use wallaby_util::gpus::Gpus;

impl Devices {
    /// A warning if these devices are the CPU although the machine has `gpus`. `requested` is what
    /// they were opened with, and `key` is the setting that it came from.
    pub fn unused_gpus(
        &self,
        gpus: &Gpus,
        requested: Option<DeviceKind>,
        key: &str,
    ) -> Option<String> {
        if self.kind() != DeviceKind::Cpu || gpus.ids.is_empty() {
            return None;
        }
        let select = format!("set {key} = \"auto\"");
        let backend = if gpus.are_amd() { DeviceKind::Wgpu } else { DeviceKind::Cuda };
        let has_backend = cfg!(feature = "wgpu") || cfg!(feature = "cuda") && !gpus.are_amd();
        let reason = match (has_backend, requested) {
            (false, None) => DeviceError::NotBuilt(backend).to_string(),
            (false, Some(_)) => format!("{}; then {select}", DeviceError::NotBuilt(backend)),
            (true, None) => Self::open_gpus(None).err()?.to_string(),
            // The CPU was asked for, so no driver is loaded to look further.
            (true, Some(_)) => select,
        };
        let count = counted(gpus.ids.len() as u64, "GPU", "GPUs");
        Some(format!(
            "built-in models train on the CPU, but {} lists {count}: {reason}",
            gpus.source
        ))
    }
}
