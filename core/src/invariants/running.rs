//! The running attempts, as the auditor observes them.

use crate::engine::UnitAttempt;
use crate::ids::{NodeId, SlotId, TrialId};
use std::collections::{BTreeMap, BTreeSet};

/// The running attempts, by slot and by trial.
#[derive(Debug, Clone, Default)]
pub(super) struct RunningAttempts {
    slots: BTreeMap<SlotId, UnitAttempt>,
    /// The attempts whose results can still count.
    trials: BTreeMap<TrialId, BTreeSet<SlotId>>,
}

impl RunningAttempts {
    pub(super) fn start(&mut self, attempt: UnitAttempt) {
        self.end(attempt.slot);
        self.trials.entry(attempt.unit.trial).or_default().insert(attempt.slot);
        self.slots.insert(attempt.slot, attempt);
    }

    pub(super) fn end(&mut self, slot: SlotId) {
        let ended = self.slots.remove(&slot);
        if let Some(trial) = ended.map(|attempt| attempt.unit.trial)
            && let Some(slots) = self.trials.get_mut(&trial)
        {
            slots.remove(&slot);
            if slots.is_empty() {
                self.trials.remove(&trial);
            }
        }
    }

    /// A unit of the trial is committed: its other attempt only occupies a slot from now on.
    pub(super) fn supersede(&mut self, trial: TrialId) {
        self.trials.remove(&trial);
    }

    /// Ends the attempts on all but the first `slots` slots of a node.
    pub(super) fn end_on(&mut self, node: NodeId, slots: u32) {
        let evicted = SlotId { node, index: slots }..=SlotId { node, index: u32::MAX };
        let evicted: Vec<SlotId> = self.slots.range(evicted).map(|(slot, _)| *slot).collect();
        for slot in evicted {
            self.end(slot);
        }
    }

    pub(super) fn on(&self, slot: SlotId) -> Option<&UnitAttempt> {
        self.slots.get(&slot)
    }

    /// A trial's running attempts.
    pub(super) fn of(&self, trial: TrialId) -> Vec<&UnitAttempt> {
        self.trials.get(&trial).into_iter().flatten().filter_map(|slot| self.on(*slot)).collect()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }
}
