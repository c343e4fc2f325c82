//! Why a device cannot be used, each with its remedy.

use super::DeviceKind;
use std::path::PathBuf;
use thiserror::Error;

/// Why a device cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum DeviceError {
    /// The program was built without it.
    #[error(
        "this build has no {0}: in a checkout, run `cargo install --locked --path . --features {0}` \
         or `MATURIN_PEP517_ARGS='--features {0}' pip install --force-reinstall .`"
    )]
    NotBuilt(DeviceKind),
    /// The machine has no such GPU, or no driver for it.
    #[error("no GPU is found through {kind}: {}", hint(*kind))]
    Absent { kind: DeviceKind },
    /// The GPU is a software renderer, which is slower than `cpu`.
    #[error("{name} is a software renderer that runs on the CPU: device cpu is faster")]
    Software { name: String },
    /// The GPU exists, but its first use failed.
    #[error("{name} failed on first use, expected a working driver")]
    Unusable { name: String },
    /// The GPU is a different model from a preferred one, so their results would differ.
    #[error("{name} is a different model from the first GPU, so its results would differ")]
    Odd { name: String },
    /// The GPU exists, but the CUDA installation cannot run kernels on it.
    #[error(transparent)]
    Cuda(CudaProblem),
    /// The process was given other GPUs.
    #[error("{name} is hidden by {variable}")]
    Hidden { name: String, variable: &'static str },
}

/// What is wrong with a CUDA installation.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum CudaProblem {
    #[error("NVRTC (libnvrtc.so), which compiles the kernels, is not found: {INSTALL_TOOLKIT}")]
    NoNvrtc,
    #[error("the CUDA header {} is missing: {INSTALL_TOOLKIT}", .0.display())]
    NoHeader(PathBuf),
    /// Versions are major and minor.
    #[error(
        "the NVIDIA driver supports CUDA {0}.{1}, but NVRTC is from {2}.{3}: update the driver, or \
         use the toolkit of CUDA {0}.{1}", driver[0], driver[1], nvrtc[0], nvrtc[1]
    )]
    OldDriver { driver: [i32; 2], nvrtc: [i32; 2] },
}

const INSTALL_TOOLKIT: &str = "install the CUDA toolkit, or `pip install --target DIR \
    'cuda-toolkit[nvrtc,cudart,crt,cccl]==13.0.*'`; then set CUDA_PATH to its folder (for pip, \
    DIR/nvidia/cu13), and add its libraries to LD_LIBRARY_PATH";

impl DeviceError {
    /// How far opening the device got.
    pub(super) fn stage(&self) -> u8 {
        match self {
            Self::NotBuilt(_) => 0,
            Self::Absent { .. } | Self::Software { .. } | Self::Hidden { .. } => 1,
            Self::Unusable { .. } | Self::Odd { .. } | Self::Cuda(_) => 2,
        }
    }
}

/// Likely reasons why an existing GPU is not found.
fn hint(kind: DeviceKind) -> &'static str {
    match kind {
        DeviceKind::Cuda => {
            "if there is one, its driver (libcuda) is missing, CUDA_VISIBLE_DEVICES hides it, or this \
             container was started without GPUs"
        }
        _ => {
            "if there is one, its driver for Vulkan is missing, or this container was started without it"
        }
    }
}
