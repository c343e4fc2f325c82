//! The engine's interface to the coordinator: the limits that it gets in a shared cluster, and its
//! demand for slots and checkpoint copies.

use super::{Engine, UnitAttempt};
use crate::ids::{Digest, NodeId, SlotId, Timestamp, TrialId};
use crate::program::GRACE_SECONDS;
use crate::study::{Phase, Study};
use crate::trial::Checkpoint;
use crate::unit::UnitStep;
use std::collections::BTreeSet;

/// The limits on a study that shares the cluster with others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Bounds {
    /// The maximum number of concurrent units.
    pub units_max: usize,
    /// Whether other studies would take any slot that this one leaves idle.
    pub contended: bool,
    /// Whether a suspect unit, one that may crash its node, is allowed to start.
    pub suspects: bool,
}

impl Default for Bounds {
    /// No limits.
    fn default() -> Self {
        Self { units_max: usize::MAX, contended: false, suspects: true }
    }
}

/// A checkpoint that should be replicated to a second node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct CheckpointToCopy {
    /// The checkpoint's digest.
    pub state: Digest,
    /// The node that needs it next, if known.
    pub home: Option<NodeId>,
    /// Whether the copy must survive a loss of power.
    pub durable: bool,
    /// It needs no replica of its own: it is only copied for the next hop.
    pub only_hops: bool,
}

/// From this size on, checkpoints within an epoch get no safety copy unless much work is at stake.
pub(crate) const LARGE_STATE_BYTES: u64 = 4 << 20;

/// How much unreplicated training a trial with large checkpoints may risk, in milliseconds.
const UNREPLICATED_MILLIS_MAX: f64 = 600_000.0;

impl CheckpointToCopy {
    /// A checkpoint that must not be lost.
    pub(crate) fn durable(state: Digest) -> Self {
        Self { state, home: None, durable: true, only_hops: false }
    }
}

impl Engine {
    /// Sets how many nodes hold the study's data, including those that have not joined yet. Nodes
    /// report their checkpoints on joining, so an unreported checkpoint is treated as absent.
    pub(crate) fn expect_nodes(&mut self, nodes: usize) {
        self.checkpoints.expected_nodes = Some(nodes);
    }

    /// A checkpoint is safe only once this node has it.
    pub(crate) fn archive_on(&mut self, node: NodeId) {
        self.checkpoints.archive = Some(node);
    }

    /// Sets whether some node runs the previous release.
    pub(crate) fn set_outdated_nodes(&mut self, has_outdated_nodes: bool) {
        self.has_outdated_nodes = has_outdated_nodes;
    }

    /// Notes that a node no longer has a checkpoint. Trials that were queued to continue from it are
    /// queued again, or wait for another copy.
    pub(crate) fn copy_lost(&mut self, node: NodeId, state: &Digest) {
        self.checkpoints.lose_copy(node, state);
        for trial in self.checkpoints.owners(state) {
            let active = self.study.trial(trial).filter(|trial| trial.end.is_none());
            let newest = active.and_then(|trial| trial.newest());
            let continues_from_it = newest.is_some_and(|newest| newest.state == *state);
            if continues_from_it && self.running.slot_of(trial).is_none() {
                self.reschedule(trial);
            }
        }
    }

    /// Sets the bounds for later decisions.
    pub(crate) fn set_bounds(&mut self, bounds: Bounds) {
        self.bounds = bounds;
    }

    /// Notes that a unit of another study has taken or freed a slot.
    pub(crate) fn slot_taken(&mut self, slot: SlotId, taken: bool, now: Timestamp) {
        self.now = self.now.max(now);
        self.taken_slots.remove(&slot);
        if taken {
            self.taken_slots.insert(slot);
            self.loaded.remove(slot);
            // How long another study's unit takes is not known here.
            self.planner.occupy(slot, self.costs.average_millis(), self.now);
        } else if !self.loaded.contains(slot) {
            self.with_planner(|planner, situation| planner.release(slot, situation));
        }
    }

    /// The slots that have started or finished a unit of this study since the last call.
    pub(crate) fn take_changed_slots(&mut self) -> BTreeSet<SlotId> {
        self.running.take_changed()
    }

    /// Starts as many units as the bounds allow.
    pub(crate) fn reconsider(&mut self, now: Timestamp) {
        self.now = self.now.max(now);
        self.advance();
        self.flush();
    }

    /// Whether a suspect unit, one that may crash its node, is running.
    pub(crate) fn runs_suspect(&self) -> bool {
        self.running.has_suspect()
    }

    /// How many units could run with unlimited slots: the active trials, plus those still to be
    /// proposed.
    pub(crate) fn demand(&self) -> usize {
        let should_run = self.study.phase == Phase::Running && self.control.should_run();
        if !should_run || self.study.awaits_upgrade() && self.has_outdated_nodes {
            return self.running.len();
        }
        self.active_trials.len().saturating_add(self.searcher.trials_left(&self.study) as usize)
    }

    /// The checkpoints that trials may resume from, and the best one, each with the node that will
    /// need it.
    pub(crate) fn states_to_copy(&self) -> Vec<CheckpointToCopy> {
        let trials = self.active_trials.trials().flat_map(|trial| self.checkpoints_of(trial));
        let top = self.study.top.iter().flat_map(|trial| self.checkpoints_of(*trial));
        trials.chain(top).chain(self.best_checkpoint()).collect()
    }

    /// Like [`Self::states_to_copy`], but only for the trials that have changed since the last
    /// call, and the best checkpoint. Does not cover changes caused by nodes joining or leaving.
    pub(crate) fn changed_states_to_copy(&mut self) -> Vec<CheckpointToCopy> {
        let changed = self.checkpoints.take_changed();
        let best =
            self.study.best().filter(|(_, it)| self.checkpoints.mark_best_reported(it.state));
        let best = best.and_then(|_| self.best_checkpoint());
        changed.into_iter().flat_map(|trial| self.checkpoints_of(trial)).chain(best).collect()
    }

    /// Notes that copying this checkpoint failed, so that it is listed again.
    pub(crate) fn copy_failed(&mut self, state: &Digest) {
        self.checkpoints.mark_copies_changed(state);
    }

    fn best_checkpoint(&self) -> Option<CheckpointToCopy> {
        let (trial, best) = self.study.best()?;
        // The copy for its trial's next hop is its replica too.
        let hopping =
            self.restart_checkpoints_of(trial).into_iter().find(|it| it.state == best.state);
        let home = hopping.filter(|it| it.durable).and_then(|it| it.home);
        Some(CheckpointToCopy { home, ..CheckpointToCopy::durable(best.state) })
    }

    fn checkpoints_of(&self, id: TrialId) -> Vec<CheckpointToCopy> {
        let trial = self.study.trial(id).filter(|trial| trial.kept_best.is_some());
        let kept = trial.into_iter().flat_map(|trial| trial.lasting());
        let mut states = self.restart_checkpoints_of(id);
        for state in kept.map(|checkpoint| checkpoint.state) {
            if states.iter().all(|listed| listed.state != state) {
                states.push(CheckpointToCopy::durable(state));
            }
        }
        states
    }

    fn restart_checkpoints_of(&self, id: TrialId) -> Vec<CheckpointToCopy> {
        let trial = self.study.trial(id).filter(|trial| trial.end.is_none());
        let Some((trial, (newest, older))) =
            trial.and_then(|trial| Some((trial, trial.checkpoints.split_last()?)))
        else {
            return Vec::new();
        };
        let interval =
            (UNREPLICATED_MILLIS_MAX / self.costs.partition_millis(id)).ceil().max(1.0) as u32;
        let is_due = |checkpoint: &Checkpoint| {
            if !self.study.trains_in_visits() {
                return checkpoint.visited.is_multiple_of(interval);
            }
            let earlier = trial.earlier_checkpoints().chain(older);
            let earlier =
                earlier.filter(|c| c.epoch == checkpoint.epoch && c.visited < checkpoint.visited);
            earlier.map(|c| c.visited).max().unwrap_or(0) / interval < checkpoint.visited / interval
        };
        let to_copy = |checkpoint: &Checkpoint, home| CheckpointToCopy {
            state: checkpoint.state,
            home,
            durable: self.closes_epoch(checkpoint) || checkpoint.snapshot > 0,
            only_hops: checkpoint.bytes >= LARGE_STATE_BYTES
                && !self.closes_epoch(checkpoint)
                && !is_due(checkpoint),
        };
        // Of the older checkpoints: those that close an epoch, and those kept because they are
        // replicated.
        let needed: Vec<Digest> = trial.needed().map(|c| c.state).collect();
        let kept = self.checkpoints.kept_for(id);
        let lasting = older.iter().filter(|c| {
            kept.contains(&c.state) && (self.closes_epoch(c) || !needed.contains(&c.state))
        });
        let pinned = trial.pinned.iter().filter(|c| !trial.checkpoints.contains(c));
        let fallbacks = [true, false].into_iter().filter_map(|closes_epoch| {
            self.checkpoints.old_fallbacks(trial).find(|c| {
                self.closes_epoch(c) == closes_epoch && self.checkpoints.has_known_copy(&c.state)
            })
        });
        let lasting = lasting.chain(pinned).chain(fallbacks);
        let lasting = lasting.map(|checkpoint| to_copy(checkpoint, None));
        // Where the next unit runs, or is predicted to run.
        let runs_on = self.running.slot_of(id).map(|slot| slot.node);
        let home = runs_on.or_else(|| self.planner.home(id));
        // While a trial is validated, the copy for its next hop can be its replica.
        let onward = self.study.first_of_next_epoch(trial).filter(|_| home == Some(newest.node));
        let home = onward.and_then(|it| self.view.holders(UnitStep::Train(it)).next()).or(home);
        std::iter::once(to_copy(newest, home)).chain(lasting).collect()
    }

    /// Whether the checkpoint is needed.
    pub fn keeps(&self, state: &Digest) -> bool {
        self.checkpoints.is_needed(state)
    }

    /// Whether it is known that a node has a checkpoint.
    pub(crate) fn knows_copy(&self, node: NodeId, state: &Digest) -> bool {
        self.checkpoints.copies.get(state).is_some_and(|nodes| nodes.contains(&node))
    }

    /// How long this attempt may make no progress before it counts as hung, in milliseconds.
    pub(crate) fn stall_timeout_millis(&self, attempt: &UnitAttempt) -> u64 {
        let limit = u64::from(self.study.creation.spec.budget.stall_seconds) * 1000;
        if let Some(program) = &self.study.creation.spec.program {
            // Epochs say nothing about imports or downloads, and the node ends a stalled program itself.
            let grace = program.grace_seconds.unwrap_or(GRACE_SECONDS);
            return limit + (u64::from(grace) + 60) * 1000;
        }
        self.costs
            .stall_timeout(attempt.unit.trial, attempt.slot.node)
            .map_or(limit, |timeout| timeout.min(limit))
    }

    /// Whether the study is paused or has ended, and all its records are durable.
    pub fn is_at_rest(&self) -> bool {
        // A paused study is already at rest when it is cancelled, but its releases are still
        // pending.
        self.control.is_resting && self.records.are_all_durable()
    }

    fn closes_epoch(&self, checkpoint: &Checkpoint) -> bool {
        checkpoint.visited >= self.study.visits_per_epoch()
    }

    /// The checkpoints that rollbacks have abandoned since the last call. They may be recomputed;
    /// otherwise they are garbage.
    pub(crate) fn take_abandoned_states(&mut self) -> Vec<Digest> {
        self.checkpoints.take_abandoned()
    }

    /// Consumes the engine and returns its study.
    pub fn into_study(self) -> Study {
        self.study
    }
}
