//! A trial's side of users' steering, and of repeats.

use super::{Checkpoint, Trial};
use crate::ids::TrialId;
use crate::record::Origin;

impl Trial {
    /// The trial whose configuration it repeats.
    pub fn repeat_of(&self) -> Option<TrialId> {
        match self.origin? {
            Origin::Repeat { of, .. } => Some(of),
            Origin::Clone { .. } => None,
        }
    }

    /// The trial that it is a clone of.
    pub fn clone_of(&self) -> Option<TrialId> {
        match self.origin? {
            Origin::Clone { of, .. } => Some(of),
            Origin::Repeat { .. } => None,
        }
    }

    /// Whether it repeats the winner on a seed that has no part in choosing it.
    pub fn is_held_out(&self) -> bool {
        matches!(self.origin, Some(Origin::Repeat { is_held_out: true, .. }))
    }

    /// Its newest stored checkpoint of a validated epoch, from which a clone can start.
    pub(crate) fn checkpoint_to_clone(&self, visits_per_epoch: u32) -> Option<Checkpoint> {
        let live = self.needed().filter(|_| self.end.is_none());
        let stored = live.chain(self.lasting());
        let validated = stored.filter(|checkpoint| {
            let is_own =
                self.start_epoch() < checkpoint.epoch && checkpoint.epoch <= self.last_epoch();
            is_own && checkpoint.visited >= visits_per_epoch
        });
        validated.max_by_key(|checkpoint| checkpoint.epoch).copied()
    }

    pub(crate) fn mark_stopped_by_user(&mut self) {
        self.is_stopped_by_user = true;
    }

    /// Trains it up to `epochs`. If it has ended, it resumes from its checkpoint, or restarts without
    /// one.
    pub(crate) fn train_until(&mut self, epochs: u32) {
        self.own_epochs = Some(epochs);
        if self.keeps_newest() {
            self.forget_exit();
            self.reopen();
        } else if self.end.is_some() {
            self.restart();
        }
    }

    /// An early exit has stored files without an epoch, which makes them a snapshot.
    fn forget_exit(&mut self) {
        let Some(exit) = self.exit.take() else { return };
        self.extended_from = self.last_state;
        if let Some(newest) = self.checkpoints.last_mut().filter(|_| exit.early) {
            (newest.visited, newest.snapshot) = (0, 1);
            self.visited.clear();
        }
    }

    /// Excludes an ended trial from the ranking, or includes it again.
    pub(crate) fn set_excluded(&mut self, is_excluded: bool) {
        if self.is_excluded != is_excluded {
            self.is_excluded = is_excluded;
            std::mem::swap(&mut self.best, &mut self.excluded_best);
        }
    }
}
