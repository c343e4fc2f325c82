//! Where the time of a study's slots went.

use crate::ids::Timestamp;
use crate::record::Commit;
use crate::visit::TimeSpent;

/// Sums over the committed units of a study, in milliseconds. What they leave of `available` was idle, or
/// was spent on attempts without a result.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct SlotTime {
    pub units: TimeSpent,
    /// Between a unit's start command and its record, but outside the unit: mostly its checkpoint's transfer.
    pub hopping: u64,
    /// The running time, times the slots that the study could use.
    pub available: u64,
    /// The size of the largest checkpoint.
    pub checkpoint_bytes: u64,
    slots: u32,
    /// The running time that `available` covers.
    counted_millis: u64,
}

impl SlotTime {
    /// `active_millis` is the study's running time at `at`, when the commit was recorded.
    pub(super) fn add(&mut self, commit: &Commit, at: Timestamp, active_millis: u64) {
        let add = |sum: &mut u64, millis: u64| *sum = sum.saturating_add(millis);
        let (output, units) = (&commit.output, &mut self.units);
        match output.visit() {
            Some(visit) => {
                add(&mut units.training, visit.time.training);
                add(&mut units.validating, visit.time.validating);
                add(&mut units.loading, visit.time.loading);
                add(&mut units.saving, visit.time.saving);
                add(&mut units.awaiting_data, visit.time.awaiting_data);
                self.slots = visit.slots;
            }
            None => add(&mut units.validating, output.millis),
        }
        add(&mut self.hopping, at.millis_since(commit.started).saturating_sub(output.millis));
        let elapsed = active_millis.saturating_sub(self.counted_millis);
        add(&mut self.available, elapsed.saturating_mul(self.slots.into()));
        self.counted_millis = active_millis;
        self.checkpoint_bytes = self.checkpoint_bytes.max(output.bytes);
    }
}
