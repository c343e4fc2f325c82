//! Tracks the study's checkpoints: which must be kept, which nodes have them, and which can be
//! released.

use super::Mirrored;
use super::retention::Retention;
use crate::ids::{Digest, NodeId, Seq, TrialId};
use crate::membership::ClusterView;
use crate::study::Study;
use crate::trial::{Checkpoint, Trial};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The engine's checkpoint bookkeeping.
#[derive(Debug)]
pub(super) struct Checkpoints {
    /// The nodes known to have each checkpoint.
    pub(super) copies: BTreeMap<Digest, BTreeSet<NodeId>>,
    retention: Retention,
    /// Checkpoints to release once the record is durable.
    releases: VecDeque<(Seq, Digest)>,
    /// Checkpoints abandoned by rollbacks, for which no release was issued.
    abandoned: Vec<Digest>,
    /// Trials whose checkpoints may need new copies since the coordinator last polled.
    changed: BTreeSet<TrialId>,
    /// The best checkpoint, if it has been reported to the coordinator.
    reported_best: Option<Digest>,
    /// The expected number of nodes, if known.
    pub(super) expected_nodes: Option<usize>,
    /// The archive node, if there is one.
    pub(super) archive: Option<NodeId>,
    pub(super) mirrored: Mirrored,
}

impl Checkpoints {
    pub(super) fn of(study: &Study) -> Self {
        Self {
            copies: BTreeMap::new(),
            retention: Retention::of(study),
            releases: VecDeque::new(),
            abandoned: Vec::new(),
            changed: BTreeSet::new(),
            reported_best: None,
            expected_nodes: None,
            archive: None,
            mirrored: Mirrored::default(),
        }
    }

    /// Notes a change of a trial or of its placement.
    pub(super) fn mark_changed(&mut self, trial: TrialId) {
        self.changed.insert(trial);
    }

    pub(super) fn take_changed(&mut self) -> BTreeSet<TrialId> {
        std::mem::take(&mut self.changed)
    }

    /// Notes a change in the locations of a checkpoint.
    pub(super) fn mark_copies_changed(&mut self, state: &Digest) {
        self.changed.extend(self.retention.owners(state));
        self.reported_best.take_if(|best| best == state);
    }

    /// Marks the best checkpoint as reported. Returns whether it is new.
    pub(super) fn mark_best_reported(&mut self, best: Digest) -> bool {
        self.reported_best.replace(best) != Some(best)
    }

    /// Notes a copy on a node if the checkpoint is needed, and returns whether it is.
    pub(super) fn add_copy_if_needed(&mut self, node: NodeId, state: Digest) -> bool {
        let kept = self.retention.keeps(&state);
        if kept {
            self.add_copy(node, state);
        }
        kept
    }

    /// Notes a copy on a node, also of a checkpoint that is about to be committed.
    pub(super) fn add_copy(&mut self, node: NodeId, state: Digest) {
        self.copies.entry(state).or_default().insert(node);
    }

    pub(super) fn lose_copy(&mut self, node: NodeId, state: &Digest) {
        if let Some(nodes) = self.copies.get_mut(state) {
            nodes.remove(&node);
        }
        self.mark_copies_changed(state);
    }

    pub(super) fn lose_node(&mut self, node: NodeId) {
        for nodes in self.copies.values_mut() {
            nodes.remove(&node);
        }
    }

    /// Updates retention after the record `seq` has changed `trial`.
    pub(super) fn update(&mut self, study: &Study, trial: TrialId, seq: Seq, view: &ClusterView) {
        // Other trials are marked when they are queued, which also decides where they hop.
        if study.trial(trial).is_some_and(|trial| trial.end.is_some()) {
            self.mark_changed(trial);
        }
        let released = self.update_retention(study, trial, view);
        self.releases.extend(released.into_iter().map(|state| (seq, state)));
    }

    /// Stops keeping checkpoints that only a larger budget would need. Those of ended trials are
    /// released once the record `seq` is durable.
    pub(super) fn free_space(&mut self, study: &Study, seq: Seq, view: &ClusterView) {
        self.retention.free_space();
        let ended = study.trials.iter().filter(|trial| trial.end.is_some());
        for trial in ended {
            self.update(study, trial.id, seq, view);
        }
    }

    /// Updates retention after a rollback. The abandoned checkpoints are about to be recomputed bit
    /// for bit, so they are not released: a release could delete the new copy. Their copies are
    /// forgotten, because they may be collected meanwhile.
    pub(super) fn roll_back(&mut self, study: &Study, trial: TrialId, view: &ClusterView) {
        let abandoned = self.update_retention(study, trial, view);
        for state in &abandoned {
            self.copies.remove(state);
        }
        self.abandoned.extend(abandoned);
    }

    fn update_retention(
        &mut self,
        study: &Study,
        trial: TrialId,
        view: &ClusterView,
    ) -> Vec<Digest> {
        // The number of copies that makes a checkpoint safe.
        let copies_min = view.len().max(self.expected_nodes.unwrap_or(1)).clamp(1, 2);
        let copies = &self.copies;
        let archive = self.archive;
        let is_safe = |checkpoint: &Checkpoint| {
            copies.get(&checkpoint.state).is_some_and(|nodes| {
                nodes.len() >= copies_min && archive.is_none_or(|archive| nodes.contains(&archive))
            })
        };
        self.retention.update(study, trial, is_safe)
    }

    /// The checkpoints abandoned by rollbacks since the last call.
    pub(super) fn take_abandoned(&mut self) -> Vec<Digest> {
        std::mem::take(&mut self.abandoned)
    }

    /// The next checkpoint whose release is durable.
    pub(super) fn pop_released(&mut self, is_durable: impl Fn(Seq) -> bool) -> Option<Digest> {
        while self.releases.front().is_some_and(|(seq, _)| is_durable(*seq)) {
            let (_, state) = self.releases.pop_front()?;
            if !self.retention.keeps(&state) {
                self.copies.remove(&state);
                return Some(state);
            }
        }
        None
    }

    /// Whether a trial may resume from it, or it is the best.
    pub(super) fn is_kept(&self, state: &Digest) -> bool {
        self.retention.keeps(state)
    }

    /// The checkpoints that are kept because this trial needs them.
    pub(super) fn kept_for(&self, trial: TrialId) -> &[Digest] {
        self.retention.kept_for(trial)
    }

    /// The fallbacks of a trial that have left [`Trial::checkpoints`]; the newest of each kind first.
    pub(super) fn old_fallbacks(&self, trial: &Trial) -> impl Iterator<Item = &Checkpoint> {
        let fallbacks = self.retention.fallbacks_of(trial.id).iter().rev();
        fallbacks.filter(|fallback| !trial.checkpoints.contains(fallback))
    }

    /// Whether it is kept, or its release is not durable yet.
    pub(super) fn is_needed(&self, state: &Digest) -> bool {
        self.is_kept(state) || self.releases.iter().any(|(_, pending)| pending == state)
    }

    /// All checkpoints that must not be deleted yet.
    pub(super) fn needed(&self) -> impl Iterator<Item = Digest> {
        self.retention.all().chain(self.releases.iter().map(|(_, state)| *state))
    }

    /// The trials that need this checkpoint.
    pub(super) fn owners(&self, state: &Digest) -> Vec<TrialId> {
        self.retention.owners(state).collect()
    }

    /// Whether a node is known to have it.
    pub(super) fn has_known_copy(&self, state: &Digest) -> bool {
        self.copies.get(state).is_some_and(|nodes| !nodes.is_empty())
    }

    /// A live node that has a needed checkpoint: its producer if possible, else a node with a copy.
    pub(super) fn locate(&self, checkpoint: &Checkpoint, view: &ClusterView) -> Option<NodeId> {
        let copies = self.copies.get(&checkpoint.state).into_iter().flatten().copied();
        let mut nodes = std::iter::once(checkpoint.node).chain(copies);
        nodes.find(|node| view.node(*node).is_some())
    }
}
