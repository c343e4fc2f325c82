//! Tells apart the ways in which a CUDA installation cannot compile or load kernels.

// The libraries are loaded at run time, through FFI.
#![allow(unsafe_code)]

use super::CudaProblem;
use cudarc::{driver, nvrtc};

/// The headers that every kernel includes, directly or not. Each comes in a package of its own.
const HEADERS: [&str; 2] = ["cuda_runtime.h", "crt/host_config.h"];

/// What is missing for compiling a kernel.
pub(super) fn missing_part() -> Option<CudaProblem> {
    // SAFETY: this only loads NVIDIA's library, as the first kernel would.
    if !unsafe { nvrtc::sys::is_culib_present() } {
        return Some(CudaProblem::NoNvrtc);
    }
    let folder = cubecl_cuda::install::cuda_path().unwrap_or_else(|| "/usr/local/cuda".into());
    let mut headers = HEADERS.into_iter().map(|header| folder.join("include").join(header));
    headers.find(|header| !header.exists()).map(CudaProblem::NoHeader)
}

/// A driver cannot load the PTX of a newer NVRTC. Both libraries must be present.
pub(super) fn old_driver() -> Option<CudaProblem> {
    let (mut driver, mut major, mut minor) = (0, 0, 0);
    // SAFETY: each call writes only the integers that it is given.
    unsafe {
        driver::sys::cuDriverGetVersion(&mut driver).result().ok()?;
        nvrtc::sys::nvrtcVersion(&mut major, &mut minor).result().ok()?;
    }
    let driver = [driver / 1000, driver % 1000 / 10];
    (driver < [major, minor]).then_some(CudaProblem::OldDriver { driver, nvrtc: [major, minor] })
}
