//! Several units share a GPU while their models fit its memory.

use super::Device;
use crate::executor::{Reservation, ReserveError};
use crate::{Progress, UnitError};

/// Slots of a GPU by default. Each needs a core to launch its kernels.
pub(super) const SLOTS: u32 = 4;

/// The allocator rounds sizes up, and keeps freed pages.
const OVERHEAD: u64 = 2;

/// A unit's part of a GPU's memory.
pub(crate) struct Share<'a> {
    device: &'a Device,
    /// Each slot has its own pool, which must keep no more than its part.
    is_large: bool,
    _reservation: Reservation,
}

impl Device {
    /// Waits until a model of about `bytes` fits beside the others. One that never would, or whose
    /// size is unknown (0), gets the GPU alone.
    pub(crate) fn share(
        &self,
        bytes: impl FnOnce() -> Result<u64, UnitError>,
        progress: &Progress,
    ) -> Result<Option<Share<'_>>, UnitError> {
        let Some(memory) = &self.models else { return Ok(None) };
        let all = memory.shares().units;
        let bytes = match bytes()? {
            0 => all,
            bytes => bytes.saturating_mul(OVERHEAD).min(all),
        };
        let _reservation = memory.reserve(bytes, progress).map_err(|error| match error {
            ReserveError::Never(error) => UnitError::device(error),
            ReserveError::Stopped(error) => error,
        })?;
        Ok(Some(Share { device: self, is_large: bytes > all / u64::from(4 * SLOTS), _reservation }))
    }
}

impl Drop for Share<'_> {
    fn drop(&mut self) {
        if self.is_large && !std::thread::panicking() {
            self.device.release_memory();
        }
    }
}
