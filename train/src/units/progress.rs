//! How far a unit has come, told while it runs, and the wish that it stops.
//! Shared between the thread that computes a unit and whoever watches over it.

use crate::UnitError;
use std::sync::Arc;

/// The progress of one unit; each unit has its own.
///
/// The numbers are hints for others: nothing that a unit computes depends on them.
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

    /// For the family: one more batch of `expected` is done.
    ///
    /// # Errors
    /// [`UnitError::Stopped`] if the unit is to end here, without a result.
    pub fn batch_done(&self, expected: usize) -> Result<(), UnitError> {
        self.0.advance(expected);
        self.go_on()
    }

    /// For the family: so many batches, or rows, of `expected` are done.
    ///
    /// # Errors
    /// As [`Progress::batch_done`].
    pub fn is_at(&self, done: usize, expected: usize) -> Result<(), UnitError> {
        self.0.set(done, expected);
        self.go_on()
    }

    /// For whoever holds the unit back for a good reason: it does not hang.
    ///
    /// # Errors
    /// As [`Progress::batch_done`].
    pub fn waits(&self) -> Result<(), UnitError> {
        self.0.heartbeat();
        self.go_on()
    }

    /// For whoever has nothing to tell.
    ///
    /// # Errors
    /// As [`Progress::batch_done`].
    pub fn go_on(&self) -> Result<(), UnitError> {
        if self.0.is_stopped() { Err(UnitError::Stopped) } else { Ok(()) }
    }

    /// Has the unit end after the batch that it computes now.
    pub fn stop(&self) {
        self.0.stop();
    }

    /// How many batches are done.
    pub fn done(&self) -> usize {
        self.0.done()
    }

    /// A number that changes as long as the unit does not hang.
    pub fn pulse(&self) -> usize {
        self.0.pulse()
    }

    /// How many batches the unit has; 0 until the first one is done.
    pub fn expected(&self) -> usize {
        self.0.expected()
    }
}
