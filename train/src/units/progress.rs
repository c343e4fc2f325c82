//! The progress of a running unit, and the flag that stops it. Shared between the thread that
//! computes the unit and its watchdog.

use crate::UnitError;
use std::sync::Arc;

/// The progress of one unit; each unit has its own.
///
/// The counts are informational: nothing that a unit computes depends on them.
#[derive(Debug, Default)]
pub struct Progress(Arc<wallaby_executor::Progress>);

impl Progress {
    /// Reports to the counters that the node watches.
    pub(crate) fn sharing(progress: &Arc<wallaby_executor::Progress>) -> Self {
        Self(Arc::clone(progress))
    }

    pub(crate) fn shared(&self) -> &wallaby_executor::Progress {
        &self.0
    }

    /// Called by the family: one more batch of `expected` is done.
    ///
    /// # Errors
    /// [`UnitError::Stopped`] if the unit must end here, without a result.
    pub fn batch_done(&self, expected: usize) -> Result<(), UnitError> {
        self.0.advance(expected);
        self.check_stop()
    }

    /// Signals that the unit is not hung, although it makes no progress.
    ///
    /// # Errors
    /// As [`Progress::batch_done`].
    pub fn heartbeat(&self) -> Result<(), UnitError> {
        self.0.heartbeat();
        self.check_stop()
    }

    /// Checks for a stop request without reporting progress.
    ///
    /// # Errors
    /// As [`Progress::batch_done`].
    pub fn check_stop(&self) -> Result<(), UnitError> {
        if self.0.is_stopped() { Err(UnitError::Stopped) } else { Ok(()) }
    }

    /// Requests that the unit end after its current batch.
    pub fn stop(&self) {
        self.0.stop();
    }

    /// How many batches are done.
    pub fn done(&self) -> usize {
        self.0.done()
    }

    /// A counter that keeps changing unless the unit hangs.
    pub fn pulse(&self) -> usize {
        self.0.pulse()
    }

    /// How many batches the unit has; 0 until the first one is done.
    pub fn expected(&self) -> usize {
        self.0.expected()
    }
}
