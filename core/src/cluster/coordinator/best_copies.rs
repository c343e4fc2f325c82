//! Gives the best model its second copy before anything that could recompute it is gone.
//!
//! The result that would end the best trial is held back until then. The trial stays active and keeps its
//! older checkpoints, so the loss of its node is an ordinary rollback. The end of the study waits too.

use super::Coordinator;
use crate::cluster::record::StudyId;
use crate::engine::{Event, UnitAttempt};
use crate::ids::{Digest, NodeId, SlotId};
use crate::unit::UnitOutput;
use std::collections::BTreeMap;

struct HeldResult {
    study: StudyId,
    attempt: UnitAttempt,
    output: UnitOutput,
    best: Digest,
}

/// The results that wait for a copy.
#[derive(Default)]
pub(super) struct HeldResults(BTreeMap<SlotId, HeldResult>);

impl HeldResults {
    /// Whether it is a checkpoint that no record names yet.
    pub(super) fn need(&self, blob: &Digest) -> bool {
        self.0.values().any(|held| held.output.state == *blob)
    }
}

impl Coordinator {
    /// Returns whether the event is a result that must wait. Its node repeats it, which renews the lease.
    pub(super) fn hold_result(&mut self, study: StudyId, event: &Event) -> bool {
        let Event::UnitFinished(attempt, output) = event else { return false };
        let best = self.studies.engine(study).and_then(|it| it.best_at_stake(attempt, output));
        let Some(best) = best.filter(|best| self.next_holder(best, study).is_some()) else {
            return false;
        };
        if let Some(engine) = self.studies.engine_mut(study) {
            engine.hold_result(attempt, self.now);
        }
        let held = HeldResult { study, attempt: *attempt, output: output.clone(), best };
        self.held_results.0.insert(attempt.slot, held);
        true
    }

    /// Passes on the results and ends the studies that need not wait any more. Returns whether there were any.
    pub(super) fn review_best_copies(&mut self) -> bool {
        let mut has_released = false;
        for slot in self.held_results.0.keys().copied().collect::<Vec<_>>() {
            let HeldResult { study, ref attempt, ref output, best } = self.held_results.0[&slot];
            let is_at_stake =
                self.studies.engine(study).and_then(|it| it.best_at_stake(attempt, output));
            if is_at_stake == Some(best) && self.awaits_copy(best, study) {
                continue;
            }
            if let Some(HeldResult { attempt, output, .. }) = self.held_results.0.remove(&slot) {
                let state = output.state;
                self.handle_study_event(study, Event::UnitFinished(attempt, output));
                self.abandon(state);
                has_released = true;
            }
        }
        for id in self.studies.live_ids() {
            let best = self.studies.engine(id).and_then(|it| it.best_awaiting_copies());
            if best.is_some_and(|best| !self.awaits_copy(best, id))
                && let Some(engine) = self.studies.engine_mut(id)
            {
                engine.confirm_best_copies();
                engine.reconsider(self.now);
                self.drain_engine(id);
                has_released = true;
            }
        }
        has_released
    }

    /// Whether a second copy is on its way. Orders one if need be.
    fn awaits_copy(&mut self, best: Digest, study: StudyId) -> bool {
        let Some(node) = self.next_holder(&best, study) else { return false };
        if self.copies.pending().all(|blob| *blob != best) {
            self.copies.enqueue_replica(node, best, study, false);
        }
        true
    }

    /// The node for a second copy, unless there is one already, or no node that has not failed to take it.
    fn next_holder(&self, best: &Digest, study: StudyId) -> Option<NodeId> {
        let is_wanted = self.copies_of(best) == 1;
        let spare = is_wanted.then(|| self.spare_for(best, study)).flatten();
        spare.filter(|node| self.copies.failures(*node, *best) == 0)
    }
}
