//! Whether a trial whose checkpoint no node has waits for the mirror's copy, or rolls back.

use super::Engine;
use crate::ids::{Digest, Timestamp};
use crate::trial::{Checkpoint, Trial};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The blobs in a cluster's mirror, with their sizes.
pub type MirroredBlobs = Arc<BTreeMap<Digest, u64>>;

/// What the leader knows of the mirror.
#[derive(Debug, Clone)]
pub(crate) struct Mirrored {
    /// `None` until its index has been read.
    pub(crate) blobs: Option<MirroredBlobs>,
    /// Since when it has not been readable.
    pub(crate) failing_since: Option<Timestamp>,
}

impl Default for Mirrored {
    /// No mirror.
    fn default() -> Self {
        Self { blobs: Some(MirroredBlobs::default()), failing_since: None }
    }
}

impl Mirrored {
    pub(crate) fn bytes_of(&self, blob: &Digest) -> Option<u64> {
        self.blobs.as_ref()?.get(blob).copied()
    }

    pub(crate) fn may_have(&self, blob: &Digest) -> bool {
        self.blobs.as_ref().is_none_or(|all| all.contains_key(blob))
    }
}

impl Engine {
    pub(crate) fn set_mirrored(&mut self, mirrored: Mirrored) {
        self.checkpoints.mirrored = mirrored;
    }

    /// The checkpoints in the mirror that trials wait for, in the order of their places in the queue.
    pub(crate) fn awaited_from_mirror(&self) -> Vec<Digest> {
        let mut trials: Vec<_> = self.active_trials.missing().collect();
        trials.sort_by_key(|trial| self.active_trials.queue_position(*trial));
        let awaited = |id| {
            let trial = self.study.trial(id)?;
            self.better_in_mirror(trial, self.newest_on_nodes(trial))
        };
        trials.into_iter().filter_map(awaited).map(|checkpoint| checkpoint.state).collect()
    }

    /// The mirror's checkpoint of a trial, if it is newer than what the nodes have. A failing mirror is waited
    /// for only as long as it would take to repeat the training.
    pub(super) fn better_in_mirror(
        &self,
        trial: &Trial,
        on_nodes: Option<Checkpoint>,
    ) -> Option<Checkpoint> {
        let mirrored = &self.checkpoints.mirrored;
        let newest = self.newest_resumable(trial, |it| mirrored.may_have(&it.state))?;
        let kept_epochs = on_nodes.map_or(0, |it| it.epoch.0).min(trial.epoch.0);
        let lost_millis = trial.compute_millis / u64::from(trial.epoch.0.max(1))
            * u64::from(trial.epoch.0 - kept_epochs);
        // Without any checkpoint, a successor loses its donor's training too.
        let donor =
            trial.from.filter(|_| on_nodes.is_none()).and_then(|(id, _)| self.study.trial(id));
        let patience = lost_millis + donor.map_or(0, |donor| donor.compute_millis);
        let is_awaited =
            mirrored.failing_since.is_none_or(|at| self.now.millis_since(at) < patience);
        (is_awaited && on_nodes.is_none_or(|it| it.progress() < newest.progress()))
            .then_some(newest)
    }
}
