//! The checkpoints of the study: which must be kept, who has them, which may go.

use super::retention::Retention;
use crate::ids::{Digest, NodeId, Seq, TrialId};
use crate::membership::View;
use crate::study::Study;
use crate::trial::Checkpoint;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// What the engine knows of checkpoints.
#[derive(Debug)]
pub(super) struct Checkpoints {
    /// Nodes known to have one.
    pub(super) copies: BTreeMap<Digest, BTreeSet<NodeId>>,
    retention: Retention,
    /// Checkpoints to release once the record is durable.
    releases: VecDeque<(Seq, Digest)>,
    /// What roll-backs have left: nobody was told to remove it.
    abandoned: Vec<Digest>,
    /// Trials whose checkpoints may be wanted elsewhere than when somebody last asked.
    changed: BTreeSet<TrialId>,
    /// The best state, if somebody was told of it.
    told_best: Option<Digest>,
    /// How many nodes there should be, if that is known.
    pub(super) expected: Option<usize>,
    /// The node that outlasts all others, if there is one.
    pub(super) archive: Option<NodeId>,
}

impl Checkpoints {
    pub(super) fn of(study: &Study) -> Self {
        Self {
            copies: BTreeMap::new(),
            retention: Retention::of(study),
            releases: VecDeque::new(),
            abandoned: Vec::new(),
            changed: BTreeSet::new(),
            told_best: None,
            expected: None,
            archive: None,
        }
    }

    /// Something has changed about a trial, or about where it runs.
    pub(super) fn changed(&mut self, trial: TrialId) {
        self.changed.insert(trial);
    }

    pub(super) fn take_changed(&mut self) -> BTreeSet<TrialId> {
        std::mem::take(&mut self.changed)
    }

    /// Something has changed about where a checkpoint is.
    pub(super) fn state_changed(&mut self, state: &Digest) {
        self.changed.extend(self.retention.owners(state));
        self.told_best.take_if(|best| best == state);
    }

    /// Whether somebody has to be told of the best state.
    pub(super) fn is_news(&mut self, best: Digest) -> bool {
        self.told_best.replace(best) != Some(best)
    }

    /// A node has a copy; whether anybody needs it.
    pub(super) fn stored(&mut self, node: NodeId, state: Digest) -> bool {
        let kept = self.retention.keeps(&state);
        if kept {
            self.made(node, state);
        }
        kept
    }

    /// A node has made a state that is about to be committed.
    pub(super) fn made(&mut self, node: NodeId, state: Digest) {
        self.copies.entry(state).or_default().insert(node);
    }

    pub(super) fn lose_node(&mut self, node: NodeId) {
        self.copies.values_mut().for_each(|nodes| {
            nodes.remove(&node);
        });
    }

    /// Takes in that the record `seq` has changed `trial`.
    pub(super) fn update(&mut self, study: &Study, trial: TrialId, seq: Seq, view: &View) {
        let released = self.let_go(study, trial, view);
        self.releases.extend(released.into_iter().map(|state| (seq, state)));
    }

    /// From now on nothing is kept that only a larger budget would need; what trials that have ended
    /// left goes as soon as the record `seq` is durable.
    pub(super) fn make_room(&mut self, study: &Study, seq: Seq, view: &View) {
        self.retention.make_room();
        let ended = study.trials.iter().filter(|trial| trial.end.is_some());
        ended.for_each(|trial| self.update(study, trial.id, seq, view));
    }

    /// The same for a roll-back. What it leaves is about to be made again, bit by bit: a release
    /// could meet the new copy.
    pub(super) fn roll_back(&mut self, study: &Study, trial: TrialId, view: &View) {
        let abandoned = self.let_go(study, trial, view);
        self.abandoned.extend(abandoned);
    }

    fn let_go(&mut self, study: &Study, trial: TrialId, view: &View) -> Vec<Digest> {
        // On how many nodes a checkpoint is safe.
        let safe = view.len().max(self.expected.unwrap_or(1)).clamp(1, 2);
        let (copies, archive) = (&self.copies, self.archive);
        let is_safe = |checkpoint: &Checkpoint| {
            copies.get(&checkpoint.state).is_some_and(|nodes| match archive {
                Some(archive) => nodes.contains(&archive),
                None => nodes.len() >= safe,
            })
        };
        self.retention.update(study, trial, is_safe)
    }

    /// What roll-backs have left since somebody asked.
    pub(super) fn take_abandoned(&mut self) -> Vec<Digest> {
        std::mem::take(&mut self.abandoned)
    }

    /// The next checkpoint that may go, now that so much is durable.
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

    /// Whether trials may go on from it, or it is the best.
    pub(super) fn is_kept(&self, state: &Digest) -> bool {
        self.retention.keeps(state)
    }

    /// The checkpoints that are kept because this trial needs them.
    pub(super) fn kept_for(&self, trial: TrialId) -> &[Digest] {
        self.retention.kept_for(trial)
    }

    /// Whether it must stay where it is.
    pub(super) fn is_needed(&self, state: &Digest) -> bool {
        self.is_kept(state) || self.releases.iter().any(|(_, pending)| pending == state)
    }

    /// All that must stay where they are.
    pub(super) fn needed(&self) -> impl Iterator<Item = Digest> {
        self.retention.all().chain(self.releases.iter().map(|(_, state)| *state))
    }

    /// The trials that need this checkpoint.
    pub(super) fn owners(&self, state: &Digest) -> Vec<TrialId> {
        self.retention.owners(state).collect()
    }

    /// Whether a node is known to have it.
    pub(super) fn is_told_of(&self, state: &Digest) -> bool {
        self.copies.get(state).is_some_and(|nodes| !nodes.is_empty())
    }

    /// A living node that has a checkpoint which is needed: the one that made it, else one with a
    /// copy.
    pub(super) fn locate(&self, checkpoint: &Checkpoint, view: &View) -> Option<NodeId> {
        let copies = self.copies.get(&checkpoint.state).into_iter().flatten().copied();
        let mut nodes = std::iter::once(checkpoint.node).chain(copies);
        nodes.find(|node| view.node(*node).is_some())
    }
}
