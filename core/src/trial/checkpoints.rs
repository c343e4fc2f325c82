//! The checkpoints that a trial remembers, and rolling back to one of them.

use super::Trial;
use crate::ids::{Digest, Epoch, NodeId};
use crate::record::TrialEnd;

/// An epoch, the number of partitions visited in it, and [`Checkpoint::snapshot`].
pub(crate) type Position = (Epoch, u32, u32);

/// How many of its newest checkpoints a trial remembers; the leader decides which of them are kept.
const RECENT_CHECKPOINTS: usize = 8;

/// A trial's checkpoint, with the progress at which it was taken.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Checkpoint {
    /// The blob's digest.
    pub state: Digest,
    pub bytes: u64,
    /// The epoch in which it was made.
    pub epoch: Epoch,
    /// How many partitions of that epoch it has seen.
    pub visited: u32,
    /// For a program's snapshot, its number within the epoch, from 1; otherwise 0.
    pub snapshot: u32,
    /// The node that produced it.
    pub node: NodeId,
}

impl Checkpoint {
    /// Orders a trial's checkpoints from oldest to newest.
    pub(crate) fn progress(&self) -> Position {
        (self.epoch, self.visited, self.snapshot)
    }

    /// The epoch and number of visited partitions at which a trial resumes from it: mid-epoch, or
    /// at the start of the next epoch.
    pub(crate) fn resumes_at(&self, partitions: u32) -> (Epoch, u32) {
        if self.visited >= partitions {
            (Epoch(self.epoch.0 + 1), 0)
        } else {
            (self.epoch, self.visited)
        }
    }
}

/// Whether the checkpoint at `index` is followed by one of a later epoch.
fn ends_epoch(checkpoints: &[Checkpoint], index: usize) -> bool {
    checkpoints.get(index + 1).is_some_and(|next| next.epoch > checkpoints[index].epoch)
}

impl Trial {
    /// Whether its next unit starts from a program's snapshot.
    pub(crate) fn is_at_snapshot(&self) -> bool {
        self.newest().is_some_and(|newest| newest.snapshot > 0)
    }

    /// Keeps the recent checkpoints, and the one that this epoch started from. Visits are only
    /// known for this epoch and the previous one, so of older epochs only the final checkpoints are
    /// useful.
    pub(super) fn trim_checkpoints(&mut self) {
        let all = std::mem::take(&mut self.checkpoints);
        let boundary = all.iter().rposition(|c| c.epoch < self.epoch);
        let recent = all.len().saturating_sub(RECENT_CHECKPOINTS);
        for (index, checkpoint) in all.iter().enumerate() {
            let ends_epoch = ends_epoch(&all, index);
            let is_useful = ends_epoch || checkpoint.epoch.0 + 1 >= self.epoch.0;
            if Some(index) == boundary || (index >= recent && is_useful) {
                self.checkpoints.push(*checkpoint);
            } else if ends_epoch {
                self.earlier_epochs.push(*checkpoint);
            } else {
                self.earlier_units.push(*checkpoint);
            }
        }
        let expired = self.earlier_units.partition_point(|c| c.epoch.0 + 1 < self.epoch.0);
        self.earlier_units.drain(..expired);
    }

    /// The checkpoints that it can roll back to besides those in `checkpoints`.
    pub(crate) fn earlier_checkpoints(&self) -> impl Iterator<Item = &Checkpoint> {
        self.earlier_epochs.iter().chain(&self.earlier_units)
    }

    /// All checkpoints that it could continue from if they are still stored, newest first.
    pub fn resume_points(&self) -> Vec<Checkpoint> {
        let mut all: Vec<_> =
            self.earlier_checkpoints().chain(&self.checkpoints).copied().collect();
        all.sort_by_key(|checkpoint| std::cmp::Reverse(checkpoint.progress()));
        all
    }

    /// The checkpoints that are always kept: the newest two, and the one that this epoch started
    /// from.
    pub fn needed(&self) -> impl Iterator<Item = &Checkpoint> {
        let newest = self.checkpoints.len().saturating_sub(2);
        let boundary = self.checkpoints.iter().rposition(|c| c.epoch < self.epoch);
        let numbered = self.checkpoints.iter().enumerate();
        numbered.filter(move |(at, _)| *at >= newest || Some(*at) == boundary).map(|(_, c)| c)
    }

    /// The checkpoints that outlive the trial: those that successors may start from, and its last
    /// one in case it gets more epochs or is retried. A top trial also keeps its best one, and a failed
    /// program its folder.
    pub fn lasting(&self) -> impl Iterator<Item = &Checkpoint> {
        let newest = self.newest().filter(|_| self.keeps_newest());
        self.pinned.iter().chain(&self.kept_best).chain(&self.left_files).chain(newest)
    }

    /// The digests of [`Trial::lasting`], and the one that undoing its exclusion needs.
    pub(crate) fn retained_states(&self) -> impl Iterator<Item = Digest> {
        self.lasting().map(|checkpoint| checkpoint.state).chain(self.kept_for_undo)
    }

    /// Whether it has ended, and its newest checkpoint is still stored.
    pub fn keeps_newest(&self) -> bool {
        match self.end {
            None => false,
            Some(_) if self.is_cleaned => false,
            Some(TrialEnd::Completed | TrialEnd::OutOfBudget) => true,
            Some(_) => {
                self.is_stopped_by_user || self.resumes_on_retry() || self.kept_best.is_some()
            }
        }
    }

    /// Discards everything after `target`, except the best epoch, whose checkpoint is
    /// kept separately. Of the checkpoints before that point, only the one that the epoch started
    /// from remains.
    pub(crate) fn roll_back(&mut self, target: Position) {
        let (epoch, visited, _) = target;
        self.lost = None;
        let kept = |c: &Checkpoint| c.progress() <= target;
        self.checkpoints.retain(kept);
        self.earlier_epochs.retain(kept);
        self.earlier_units.retain(kept);
        self.checkpoints.extend(self.earlier_units.pop_if(|c| c.progress() == target));
        if self.checkpoints.is_empty() {
            self.checkpoints.extend(self.earlier_epochs.pop());
        }
        // It is not known here whether earlier checkpoints are still stored, except this epoch's
        // input.
        let last = self.checkpoints.len().saturating_sub(1);
        let boundary = self.checkpoints.iter().rposition(|c| c.epoch < epoch);
        let boundary = boundary.filter(|_| epoch == self.epoch);
        let all = std::mem::take(&mut self.checkpoints);
        for (index, checkpoint) in all.iter().enumerate() {
            if index == last || Some(index) == boundary {
                self.checkpoints.push(*checkpoint);
            } else if ends_epoch(&all, index) {
                self.earlier_epochs.push(*checkpoint);
            } else {
                self.earlier_units.push(*checkpoint);
            }
        }
        self.last_state = self.newest().map(|checkpoint| checkpoint.state);
        if epoch < self.epoch {
            self.earlier_units.retain(|c| c.epoch == epoch);
            // Further back than one epoch, only its beginning is left to roll back to.
            (self.visited, self.losses) = std::mem::take(&mut self.previous_epoch);
        }
        self.epoch = epoch;
        self.visited.truncate(visited as usize);
        self.losses.truncate(visited as usize);
        self.undecided = false;
        if let Some(undone) = self.best_result().filter(|result| result.epoch >= epoch) {
            self.best_override = Some(undone.clone());
        }
        self.results.retain(|result| result.epoch < epoch);
    }

    /// Whether the trial can resume at `target`: there is a checkpoint
    /// with exactly that progress (or it is the very start), and the visited partitions are known.
    pub(crate) fn can_roll_back(&self, target: Position, partitions: u32) -> bool {
        let (epoch, visited, snapshot) = target;
        let known_visits = match self.epoch.0.checked_sub(epoch.0) {
            Some(0) => self.visited.len(),
            Some(1) => self.previous_epoch.0.len(),
            Some(_) => 0,
            None => return false,
        };
        let matches_target = |c: &Checkpoint| {
            c.progress() == target
                || (c.resumes_at(partitions), c.snapshot) == ((epoch, visited), snapshot)
        };
        let is_start = target == (Epoch(1), 0, 0) && self.from.is_none();
        let mut all = self.checkpoints.iter().chain(self.earlier_checkpoints());
        visited as usize <= known_visits && (is_start || all.any(matches_target))
    }
}
