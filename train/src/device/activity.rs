//! Counts the work that this thread gives a GPU: kernel launches, uploads and blocking reads. The
//! counts do not depend on the GPU's speed, so a software driver gives the same ones.

use crate::UnitError;
use burn::tensor::kind::Basic;
use burn::tensor::{Device, Tensor, TensorData};
use std::cell::RefCell;
use std::collections::BTreeMap;

/// What was recorded.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Activity {
    /// The number of launches of each kernel.
    pub launches: BTreeMap<&'static str, u64>,
    /// Copies to the device, by the training loop and the built-in networks.
    pub uploads: u64,
    /// Copies to the host that wait for all earlier launches, by the same code.
    pub blocking_reads: u64,
    /// The most terms that one thread of our own kernels goes through in sequence.
    pub longest_loop: usize,
}

/// Parts of the names of kernels that have no loop, or whose loop is in [`Activity::longest_loop`].
const KNOWN_KERNELS: &[&str] = &[
    "wallaby_train::",
    "burn_cubecl::kernel::binary",
    "burn_cubecl::kernel::unary",
    "burn_cubecl::kernel::index::gather::",
    "burn_cubecl::kernel::index::select::",
    "burn_cubecl::kernel::index::slice::",
    "burn_cubecl::kernel::index::slice_assign::",
    "burn_cubecl::ops::numeric::",
    "cubecl_std::tensor::contiguous::",
];

impl Activity {
    /// Whether [`Activity::longest_loop`] covers every kernel that was launched.
    pub fn has_all_loops(&self) -> bool {
        self.launches.keys().all(|name| KNOWN_KERNELS.iter().any(|known| name.contains(known)))
    }
}

thread_local! {
    static RECORDING: RefCell<Option<Activity>> = const { RefCell::new(None) };
}

/// Runs `work`, and returns what it has asked of devices from this thread.
pub fn record<T>(work: impl FnOnce() -> T) -> (T, Activity) {
    #[cfg(feature = "gpu-common")]
    observer::install();
    let outer = RECORDING.replace(Some(Activity::default()));
    let result = work();
    (result, RECORDING.replace(outer).unwrap_or_default())
}

pub(crate) fn update(change: impl FnOnce(&mut Activity)) {
    RECORDING.with_borrow_mut(|recording| recording.as_mut().map(change));
}

/// Copies `data` to a device.
pub(crate) fn upload<const D: usize, K: Basic>(data: TensorData, device: &Device) -> Tensor<D, K> {
    update(|activity| activity.uploads += 1);
    Tensor::from_data(data, device)
}

/// Waits for a tensor, and copies it to the host.
pub(crate) fn download<const D: usize>(tensor: Tensor<D>) -> Result<TensorData, UnitError> {
    update(|activity| activity.blocking_reads += 1);
    tensor.try_into_data().map_err(UnitError::device)
}

#[cfg(feature = "gpu-common")]
mod observer {
    use cubecl::logging::{LaunchObservation, LaunchObserver};
    use std::sync::{Arc, OnceLock};

    struct LaunchCounter;

    impl LaunchObserver for LaunchCounter {
        fn launched(&self, kernel: &'static str) {
            super::update(|activity| *activity.launches.entry(kernel).or_default() += 1);
        }
    }

    /// A process has one observer, so it stays installed for all threads that record.
    pub(super) fn install() {
        static OBSERVATION: OnceLock<LaunchObservation> = OnceLock::new();
        OBSERVATION.get_or_init(|| LaunchObservation::new(Arc::new(LaunchCounter)));
    }
}
