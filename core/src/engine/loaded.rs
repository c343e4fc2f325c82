//! Keeps a slot for the trial whose model is loaded there.
//!
//! A trial continues only once its last result is durable. If its slot went to another trial in the
//! meantime, a class would be built and loaded again for every partition on the same node.

use super::Engine;
use crate::ids::{Seq, SlotId, TrialId};
use std::collections::BTreeMap;

/// Slots that wait for a trial, each until a record is durable.
#[derive(Debug, Default)]
pub(super) struct Loaded(BTreeMap<SlotId, (TrialId, Seq)>);

impl Loaded {
    pub(super) fn awaits(&self, trial: TrialId) -> bool {
        self.0.values().any(|(awaited, _)| *awaited == trial)
    }

    pub(super) fn contains(&self, slot: SlotId) -> bool {
        self.0.contains_key(&slot)
    }

    pub(super) fn remove(&mut self, slot: SlotId) {
        self.0.remove(&slot);
    }
}

impl Engine {
    /// After a training unit of a class or worker: keeps the slot if the trial can stay on its node.
    pub(super) fn keep_loaded(&mut self, id: TrialId, slot: SlotId) {
        let spec = &self.study.creation.spec;
        let trial = self.study.trial(id).filter(|trial| trial.end.is_none());
        let Some(trial) = trial.filter(|_| spec.workload().uses_workers()) else {
            return;
        };
        let (steps, cost) = (self.study.open_steps(trial), self.costs.trial_millis(id));
        let stays = steps.iter().any(|step| self.planner.stays(&self.view, slot.node, *step, cost));
        if stays && self.is_idle(slot) {
            self.loaded.0.insert(slot, (id, self.records.newest()));
            self.planner.occupy(slot, 0.0, self.now);
        }
    }

    /// Frees the reserved slots whose trials have reached the front of the queue.
    pub(super) fn release_loaded_slots(&mut self) {
        let due = self.loaded.0.extract_if(.., |_, (_, seq)| self.records.is_durable(*seq));
        for slot in due.map(|(slot, _)| slot).collect::<Vec<_>>() {
            if !self.holds(slot) {
                self.with_planner(|planner, situation| planner.release(slot, situation));
            }
        }
    }
}
