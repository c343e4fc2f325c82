//! The history that `Study` does not keep: which units ran where and when, and when epochs were
//! validated. Built incrementally from the journal.

use super::running_time::RunningTime;
use std::collections::{BTreeMap, BTreeSet};
use wallaby_core::ids::{Epoch, Fence, Moment, SlotId, TrialId};
use wallaby_core::record::{Entry, Record};
use wallaby_core::unit::{Step, Unit};

/// The execution history of a study's units.
#[derive(Default)]
pub(crate) struct Past {
    pub(super) time: RunningTime,
    /// The committed units, in the journal's order.
    pub(super) done: Vec<Done>,
    /// The failed attempts, in the journal's order.
    pub(super) failed: Vec<Failed>,
    /// Failure counts of the units that are not committed yet.
    failures: BTreeMap<Unit, u32>,
    /// When each epoch was last validated; a rollback can repeat it.
    pub(super) validated: BTreeMap<(TrialId, Epoch), Moment>,
    /// Running time at the end of the last unit, in milliseconds.
    pub(super) last: u64,
    /// Every slot that ran a unit.
    pub(super) slots: BTreeSet<SlotId>,
}

pub(super) struct Done {
    pub(super) unit: Unit,
    pub(super) slot: SlotId,
    pub(super) started: Moment,
    pub(super) millis: u64,
    pub(super) loss: Option<f64>,
    pub(super) fence: Fence,
    /// How many attempts the unit took, including this one.
    pub(super) tries: u32,
}

pub(super) struct Failed {
    pub(super) unit: Unit,
    pub(super) slot: SlotId,
    pub(super) at: Moment,
    pub(super) why: String,
}

impl Past {
    pub(crate) fn of(entries: &[Entry]) -> Self {
        let mut past = Self::default();
        for entry in entries.iter() {
            past.add(entry);
        }
        past
    }

    /// Applies the next journal entry.
    pub(crate) fn add(&mut self, entry: &Entry) {
        self.time.add(entry);
        match &entry.record {
            Record::UnitCommitted(commit) => {
                let unit = commit.unit;
                if unit.step == Step::Validate {
                    self.validated.insert((unit.trial, unit.epoch), entry.at);
                }
                self.slots.insert(commit.slot);
                let end = self.time.at(commit.started) + commit.output.millis;
                self.last = self.last.max(end);
                self.done.push(Done {
                    unit,
                    slot: commit.slot,
                    started: commit.started,
                    millis: commit.output.millis,
                    loss: commit.output.metrics.get("loss").copied(),
                    fence: commit.fence,
                    tries: self.failures.remove(&unit).unwrap_or(0) + 1,
                });
            }
            Record::UnitFailed { unit, slot, failure, .. } => {
                *self.failures.entry(*unit).or_default() += 1;
                self.slots.insert(*slot);
                self.last = self.last.max(self.time.at(entry.at));
                let unit = *unit;
                let slot = *slot;
                let why = failure.to_string();
                self.failed.push(Failed { unit, slot, at: entry.at, why });
            }
            _ => {}
        }
    }
}
