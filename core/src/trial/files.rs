//! What is known about the files in a program's checkpoints: whether they hold the scored model, and
//! what a failure has left.

use super::{Checkpoint, Trial};
use crate::ids::{Digest, NodeId};
use crate::program::{ProgramOutput, Resume};
use crate::record::TrialEnd;
use crate::unit::Failure;

impl Trial {
    pub(super) fn note_files(&mut self, state: Digest, program: &ProgramOutput) {
        self.unscored.extend(program.is_unscored.map(|_| state));
        let previous = self.results.last().filter(|_| program.has_late_save.is_some());
        self.unscored.extend(previous.map(|result| result.state));
        let completed = self.results.last().filter(|_| program.completes_epoch.is_some());
        let epoch = completed.map_or(self.epoch, |result| result.epoch);
        self.first_save = self.first_save.or(program.has_saves.map(|_| epoch));
    }

    /// Whether the files of its best checkpoint may hold another model than the one that was scored.
    pub fn has_unscored_best(&self) -> bool {
        self.best.is_some_and(|best| self.unscored.contains(&best.state))
    }

    /// Whether its program has saved files that are no longer stored, since it was not a top trial.
    pub fn has_released_files(&self) -> bool {
        let is_released = self.end == Some(TrialEnd::Stopped) || self.is_cleaned;
        self.has_saved() && is_released && !self.keeps_newest()
    }

    /// Whether a checkpoint of its program has had files other than logs.
    pub(crate) fn has_saved(&self) -> bool {
        self.first_save.is_some()
    }

    /// Whether its program has saved files, but none by the epoch that ranks it.
    pub fn has_saved_only_after_best(&self) -> bool {
        self.best.zip(self.first_save).is_some_and(|(best, first_save)| {
            best.epoch < first_save && Some(best.state) != self.last_state
        })
    }

    /// The checkpoint with its program's folder at the failure that ended it.
    pub fn files_at_failure(&self) -> Option<Digest> {
        let has_failed = matches!(self.end, Some(TrialEnd::Failed(_)));
        self.left_files.filter(|_| has_failed).map(|checkpoint| checkpoint.state)
    }

    pub(crate) fn leave_files(&mut self, state: Digest, bytes: u64, node: NodeId) {
        let snapshot = self.newest().map_or(0, |newest| newest.snapshot) + 1;
        self.left_files =
            Some(Checkpoint { state, bytes, epoch: self.epoch, visited: 0, snapshot, node });
    }

    /// Whether a retry finds the folder as the failure has left it.
    pub(super) fn resumes_from_left_files(&self) -> bool {
        let is_newest = |left: &Checkpoint| {
            left.epoch == self.epoch
                && self.newest().is_none_or(|newest| newest.progress() < left.progress())
        };
        let has_diverged = matches!(self.end, Some(TrialEnd::Failed(Failure::Diverged(_))));
        Resume::of(&self.config) == Resume::Latest
            && !has_diverged
            && self.left_files.as_ref().is_some_and(is_newest)
    }

    /// Makes that folder its newest snapshot.
    pub(super) fn resume_from_left_files(&mut self) {
        if self.resumes_from_left_files() {
            self.checkpoints.extend(self.left_files);
            self.last_state = self.newest().map(|checkpoint| checkpoint.state);
        }
    }
}
