//! Whether GPUs compute what the CPU does, and repeat themselves bit for bit.

use super::case::Case;
use wallaby_train::{Device, Devices, UnitError};

/// Few enough that rounding errors have not yet sent the two devices on different paths.
pub(crate) const BATCHES: usize = 3;

/// The largest accepted relative difference between the devices' losses.
pub(crate) const TOLERANCE: f64 = 1e-3;

pub(crate) struct Agreement {
    pub(crate) cpu_loss: f64,
    pub(crate) gpu_loss: f64,
    pub(crate) repeats: bool,
}

impl Agreement {
    /// Trains one network on the CPU and on the GPUs.
    pub(crate) fn of(case: &Case, gpus: &Devices) -> Result<Self, UnitError> {
        let (augmented, rows) = case.augmented().with_odd_sizes(BATCHES);
        let train = |device: &Device| augmented.train(device, &rows, 0, None);
        let cpu = Devices::cpu();
        let on_cpu = train(cpu.first())?;
        let on_gpu = train(gpus.first())?;
        // On each GPU, since a trial's units may run on any of them.
        let mut repeats = true;
        for slot in 0..gpus.count() {
            let again = train(gpus.of_slot(slot))?;
            repeats &= again.state == on_gpu.state && again.metrics == on_gpu.metrics;
        }
        Ok(Self {
            cpu_loss: augmented.loss(cpu.first(), &rows, &on_cpu.state)?,
            gpu_loss: augmented.loss(gpus.first(), &rows, &on_gpu.state)?,
            repeats,
        })
    }

    pub(crate) fn difference(&self) -> f64 {
        (self.gpu_loss / self.cpu_loss - 1.0).abs()
    }

    pub(crate) fn is_close(&self) -> bool {
        self.difference() <= TOLERANCE
    }
}
