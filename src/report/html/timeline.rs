//! The history that `Study` does not keep: which units ran where and when, and when epochs were
//! validated. Built incrementally from the journal.

use super::running_time::RunningTime;
use std::collections::{BTreeMap, BTreeSet};
use wallaby_core::ids::{Epoch, Fence, SlotId, Timestamp, TrialId};
use wallaby_core::record::{JournalEntry, Record};
use wallaby_core::unit::{Unit, UnitStep};

/// The execution history of a study's units.
#[derive(Default)]
pub(crate) struct Timeline {
    pub(super) time: RunningTime,
    /// The committed units, in the journal's order.
    pub(super) committed: Vec<CommittedUnit>,
    /// The failed attempts, in the journal's order.
    pub(super) failed: Vec<FailedAttempt>,
    /// Failure counts of the units that are not committed yet.
    failures: BTreeMap<Unit, u32>,
    /// When each epoch was last validated; a rollback can repeat it.
    pub(super) validated: BTreeMap<(TrialId, Epoch), Timestamp>,
    /// Running time at the end of the last unit, in milliseconds.
    pub(super) end_millis: u64,
    /// Every slot that ran a unit.
    pub(super) slots: BTreeSet<SlotId>,
}

pub(super) struct CommittedUnit {
    pub(super) unit: Unit,
    pub(super) slot: SlotId,
    pub(super) started: Timestamp,
    pub(super) millis: u64,
    pub(super) loss: Option<f64>,
    pub(super) fence: Fence,
    /// How many attempts the unit took, including this one.
    pub(super) attempts: u32,
}

pub(super) struct FailedAttempt {
    pub(super) unit: Unit,
    pub(super) slot: SlotId,
    pub(super) at: Timestamp,
    pub(super) reason: String,
}

impl Timeline {
    pub(crate) fn from_entries(entries: &[JournalEntry]) -> Self {
        let mut timeline = Self::default();
        for entry in entries.iter() {
            timeline.add(entry);
        }
        timeline
    }

    /// Applies the next journal entry.
    pub(crate) fn add(&mut self, entry: &JournalEntry) {
        self.time.add(entry);
        match &entry.record {
            Record::UnitCommitted(commit) => {
                let unit = commit.unit;
                if unit.step == UnitStep::Validate {
                    self.validated.insert((unit.trial, unit.epoch), entry.at);
                }
                self.slots.insert(commit.slot);
                let end = self.time.at(commit.started) + commit.output.millis;
                self.end_millis = self.end_millis.max(end);
                self.committed.push(CommittedUnit {
                    unit,
                    slot: commit.slot,
                    started: commit.started,
                    millis: commit.output.millis,
                    loss: commit.output.metrics.get("loss").copied(),
                    fence: commit.fence,
                    attempts: self.failures.remove(&unit).unwrap_or(0) + 1,
                });
            }
            Record::UnitFailed { unit, slot, failure, .. } => {
                *self.failures.entry(*unit).or_default() += 1;
                self.slots.insert(*slot);
                self.end_millis = self.end_millis.max(self.time.at(entry.at));
                let unit = *unit;
                let slot = *slot;
                let why = failure.to_string();
                self.failed.push(FailedAttempt { unit, slot, at: entry.at, reason: why });
            }
            _ => {}
        }
    }
}
