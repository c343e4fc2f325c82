//! Which checkpoints must be kept: those that trials may resume from, and the best model. Tracks
//! the owners of each, because two trials may have identical checkpoints.
//!
//! A trial's newest replicated checkpoint is kept until a newer one is replicated. Otherwise a node
//! that produces checkpoints faster than they are copied could lose all of them when it fails. A
//! mid-epoch checkpoint is useless two epochs later, so the newest replicated end of an epoch is kept
//! as well, however old. These two are the trial's fallbacks.

use crate::ids::{Digest, TrialId};
use crate::study::Study;
use crate::trial::{Checkpoint, Trial};
use std::collections::{BTreeMap, BTreeSet};

/// The kept checkpoints and the trials that need them.
#[derive(Debug, Clone, Default)]
pub(super) struct Retention {
    owners: BTreeMap<Digest, BTreeSet<TrialId>>,
    trials: BTreeMap<TrialId, Vec<Digest>>,
    /// Each active trial's fallbacks. A new leader inherits all candidates, until it knows which are
    /// replicated.
    fallbacks: BTreeMap<TrialId, Vec<Checkpoint>>,
    best: Option<Digest>,
    /// Storage is short, so checkpoints that only a larger budget would need are not kept.
    is_low_on_space: bool,
}

impl Retention {
    /// Keeps every checkpoint that the study may need: a new leader does not know yet where the
    /// copies are.
    pub(super) fn of(study: &Study) -> Self {
        let mut retention = Self::default();
        for trial in &study.trials {
            let live = trial.checkpoints.iter().filter(|_| trial.end.is_none());
            let live = live.chain(trial.earlier_checkpoints());
            let candidates: Vec<Checkpoint> = trial.earlier_checkpoints().copied().collect();
            if !candidates.is_empty() {
                retention.fallbacks.insert(trial.id, candidates);
            }
            retention
                .keep(trial.id, live.map(|c| c.state).chain(trial.retained_states()).collect());
        }
        retention.best = study.best().map(|(_, best)| best.state);
        retention
    }

    /// Updates the checkpoints kept for `trial`, and returns those that are no longer needed.
    /// `is_safe` says whether a checkpoint is replicated.
    pub(super) fn update(
        &mut self,
        study: &Study,
        trial: TrialId,
        is_safe: impl Fn(&Checkpoint) -> bool,
    ) -> Vec<Digest> {
        let current = study.trial(trial);
        let live = current.filter(|trial| trial.end.is_none());
        let kept = live.map(|trial| {
            // Each checkpoint pushes shards out of a cache, so the one before a replicated one goes.
            let is_lean =
                study.creation.manifest.is_cached() && trial.newest().is_some_and(&is_safe);
            let is_spare = |c: &Checkpoint| {
                is_lean && Some(c) != trial.newest() && c.visited < study.visits_per_epoch()
            };
            let needed: Vec<Digest> =
                trial.needed().filter(|c| !is_spare(c)).map(|c| c.state).collect();
            let newest = trial.newest().map(|c| c.state);
            let all = trial.checkpoints.iter();
            // While none is safe, all are kept.
            let newest_safe = trial.checkpoints.iter().rposition(&is_safe);
            let lasting = all.enumerate().filter(|(index, checkpoint)| {
                needed.contains(&checkpoint.state)
                    || newest_safe.is_none_or(|safe_index| *index == safe_index)
            });
            // A checkpoint that was released earlier, such as before a rollback, no longer exists.
            let exists = |state: &Digest| Some(*state) == newest || self.keeps(state);
            lasting.map(|(_, checkpoint)| checkpoint.state).filter(exists).collect()
        });
        let mut kept: Vec<Digest> = kept.unwrap_or_default();
        self.update_fallbacks(trial, live, study.visits_per_epoch(), &is_safe);
        for fallback in self.fallbacks_of(trial) {
            if !kept.contains(&fallback.state) {
                kept.push(fallback.state);
            }
        }
        let has_space = live.is_some() || !self.is_low_on_space;
        let lasting = current.into_iter().flat_map(|trial| {
            let pinned = || trial.pinned.iter().chain(&trial.kept_best);
            trial
                .lasting()
                .filter(move |checkpoint| has_space || pinned().any(|pinned| pinned == *checkpoint))
        });
        kept.extend(lasting.map(|checkpoint| checkpoint.state));
        kept.extend(current.and_then(|trial| trial.kept_for_undo));
        let mut released = self.keep(trial, kept);
        let best = study.best().map(|(_, best)| best.state);
        let best_before = std::mem::replace(&mut self.best, best);
        released.extend(best_before.filter(|state| !released.contains(state)));
        released.retain(|state| !self.keeps(state));
        released
    }

    fn update_fallbacks(
        &mut self,
        id: TrialId,
        live: Option<&Trial>,
        partitions: u32,
        is_safe: impl Fn(&Checkpoint) -> bool,
    ) {
        let mut fallbacks = self.fallbacks.remove(&id).unwrap_or_default();
        let Some((trial, newest)) = live.and_then(|trial| Some((trial, trial.newest()?))) else {
            return;
        };
        let ends_epoch = |c: &Checkpoint| c.visited >= partitions;
        // A rollback may have undone them, and mid-epoch ones expire.
        fallbacks.retain(|c| {
            c.progress() <= newest.progress() && (ends_epoch(c) || c.epoch.0 + 1 >= trial.epoch.0)
        });
        let recent = trial.checkpoints.iter().filter(|c| *c == newest || self.keeps(&c.state));
        let safe: Vec<Checkpoint> =
            fallbacks.iter().chain(recent).filter(|c| is_safe(c)).copied().collect();
        if let Some(end) = safe.iter().filter(|c| ends_epoch(c)).max_by_key(|c| c.progress()) {
            fallbacks = vec![*end];
        }
        if let Some(unit) = safe.iter().max_by_key(|c| c.progress()).filter(|c| !ends_epoch(c)) {
            fallbacks.retain(ends_epoch);
            fallbacks.push(*unit);
        }
        if !fallbacks.is_empty() {
            self.fallbacks.insert(id, fallbacks);
        }
    }

    /// The checkpoints that a trial falls back on if all newer ones are lost: ends of epochs, then
    /// mid-epoch ones, each oldest first.
    pub(super) fn fallbacks_of(&self, trial: TrialId) -> &[Checkpoint] {
        self.fallbacks.get(&trial).map(Vec::as_slice).unwrap_or_default()
    }

    /// Stops keeping checkpoints that only a larger budget would need.
    pub(super) fn free_space(&mut self) {
        self.is_low_on_space = true;
    }

    /// Replaces the checkpoints kept for a trial, and returns the previous ones.
    fn keep(&mut self, trial: TrialId, kept: Vec<Digest>) -> Vec<Digest> {
        let before = self.trials.remove(&trial).unwrap_or_default();
        for state in before.iter().filter(|state| !kept.contains(state)) {
            if let Some(owners) = self.owners.get_mut(state) {
                owners.remove(&trial);
                if owners.is_empty() {
                    self.owners.remove(state);
                }
            }
        }
        for state in kept.iter().filter(|state| !before.contains(state)) {
            self.owners.entry(*state).or_default().insert(trial);
        }
        if !kept.is_empty() {
            self.trials.insert(trial, kept);
        }
        before
    }

    /// The checkpoints kept for this trial.
    pub(super) fn kept_for(&self, trial: TrialId) -> &[Digest] {
        self.trials.get(&trial).map(Vec::as_slice).unwrap_or_default()
    }

    /// Whether the checkpoint is needed.
    pub(super) fn keeps(&self, state: &Digest) -> bool {
        self.owners.contains_key(state) || self.best == Some(*state)
    }

    /// The trials that need the checkpoint.
    pub(super) fn owners(&self, state: &Digest) -> impl Iterator<Item = TrialId> {
        self.owners.get(state).into_iter().flatten().copied()
    }

    /// All needed checkpoints.
    pub(super) fn all(&self) -> impl Iterator<Item = Digest> {
        let best = self.best.filter(|best| !self.owners.contains_key(best));
        self.owners.keys().copied().chain(best)
    }
}
