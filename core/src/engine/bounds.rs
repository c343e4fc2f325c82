//! An engine among others: what they leave to it, and what it tells about its needs.

use super::{Engine, Try};
use crate::ids::{Digest, Moment, NodeId, SlotId, TrialId};
use crate::program::GRACE_SECONDS;
use crate::study::{Phase, Study};
use crate::trial::Checkpoint;
use std::collections::BTreeSet;

/// What other studies leave to this one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Bounds {
    /// So many units may run at once.
    pub units_max: usize,
    /// Whether slots that are left idle now are taken by others.
    pub contended: bool,
    /// Whether a unit may start that may take its node down.
    pub suspects: bool,
}

impl Default for Bounds {
    /// Everything.
    fn default() -> Self {
        Self { units_max: usize::MAX, contended: false, suspects: true }
    }
}

/// A checkpoint that should lie on two nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct StateToCopy {
    /// The checkpoint.
    pub state: Digest,
    /// Where it is needed next, if that is known.
    pub home: Option<NodeId>,
    /// Whether the copy must survive a loss of power.
    pub durable: bool,
    /// It is not worth a copy of its own: only the next hop moves it.
    pub only_hops: bool,
}

/// From this size on, checkpoints within an epoch get no safety copy unless much work is at stake.
pub const LARGE_STATE_BYTES: u64 = 4 << 20;

/// How much training a trial with large checkpoints may have on one node alone, in milliseconds.
const AT_STAKE_MILLIS: f64 = 600_000.0;

impl StateToCopy {
    /// A checkpoint that must not be lost.
    pub(crate) fn lasting(state: Digest) -> Self {
        Self { state, home: None, durable: true, only_hops: false }
    }
}

impl Engine {
    /// So many nodes hold the study's data: more than may have joined yet. They tell what they have
    /// when they join, so what nobody tells of is not there.
    pub fn expect_nodes(&mut self, nodes: usize) {
        self.checkpoints.expected = Some(nodes);
    }

    /// A checkpoint is safe only once this node has it.
    pub(crate) fn archive_on(&mut self, node: NodeId) {
        self.checkpoints.archive = Some(node);
    }

    /// Sets the bounds for what follows.
    pub fn set_bounds(&mut self, bounds: Bounds) {
        self.bounds = bounds;
    }

    /// A slot begins or ends a unit of another study.
    pub fn slot_taken(&mut self, slot: SlotId, taken: bool, now: Moment) {
        self.now = self.now.max(now);
        if taken {
            self.loaded.remove(slot);
            // How long another study's unit takes is not known here.
            self.planner.occupy(slot, self.costs.any(), self.now);
        } else if !self.loaded.contains(slot) {
            self.with_planner(|planner, situation| planner.release(slot, situation));
        }
    }

    /// The slots that have begun or ended a unit of this study since this was last asked.
    pub fn take_changed_slots(&mut self) -> BTreeSet<SlotId> {
        self.running.take_changed()
    }

    /// Starts what can be started within the bounds.
    pub fn reconsider(&mut self, now: Moment) {
        self.now = self.now.max(now);
        self.advance();
        self.flush();
    }

    /// Whether a unit runs that may take its node down.
    pub fn runs_suspect(&self) -> bool {
        self.running.has_suspect()
    }

    /// How many units run or could start if there were slots enough: trials under way, and those
    /// that would be proposed.
    pub fn demand(&self) -> usize {
        if self.study.phase != Phase::Running || self.cancelled || self.pausing.is_some() {
            return self.running.len();
        }
        let left = self.study.trials_max() - self.study.trials.len() as u64;
        let proposable = if self.exhausted { 0 } else { left as usize };
        self.under_way.len().saturating_add(proposable)
    }

    /// The checkpoints that trials may go on from and the best one, each with the node that will
    /// need it.
    pub fn states_to_copy(&self) -> Vec<StateToCopy> {
        let trials = self.under_way.trials().flat_map(|trial| self.states_of(trial));
        let top = self.study.top.iter().flat_map(|trial| self.states_of(*trial));
        trials.chain(top).chain(self.best_state()).collect()
    }

    /// The same of those trials that have changed since this was last asked, and the best one. What
    /// nodes that come and go change is not told here.
    pub fn changed_states_to_copy(&mut self) -> Vec<StateToCopy> {
        let changed = self.checkpoints.take_changed();
        let best = self.best_state().filter(|best| self.checkpoints.is_news(best.state));
        changed.into_iter().flat_map(|trial| self.states_of(trial)).chain(best).collect()
    }

    /// A copy of this checkpoint could not be made: it is told of again.
    pub fn copy_failed(&mut self, state: &Digest) {
        self.checkpoints.state_changed(state);
    }

    fn best_state(&self) -> Option<StateToCopy> {
        let best = self.study.best().map(|(_, best)| best.state);
        best.map(StateToCopy::lasting)
    }

    fn states_of(&self, id: TrialId) -> Vec<StateToCopy> {
        let trial = self.study.trial(id).filter(|trial| trial.kept_best.is_some());
        let kept = trial.into_iter().flat_map(|trial| trial.lasting());
        let mut states = self.restart_states_of(id);
        for state in kept.map(|checkpoint| checkpoint.state) {
            if states.iter().all(|known| known.state != state) {
                states.push(StateToCopy::lasting(state));
            }
        }
        states
    }

    fn restart_states_of(&self, id: TrialId) -> Vec<StateToCopy> {
        let trial = self.study.trial(id).filter(|trial| trial.end.is_none());
        let Some((trial, (newest, older))) =
            trial.and_then(|trial| Some((trial, trial.checkpoints.split_last()?)))
        else {
            return Vec::new();
        };
        let interval = (AT_STAKE_MILLIS / self.costs.of(id)).ceil().max(1.0) as u32;
        let to_copy = |checkpoint: &Checkpoint, home| StateToCopy {
            state: checkpoint.state,
            home,
            durable: self.closes_epoch(checkpoint),
            only_hops: checkpoint.bytes >= LARGE_STATE_BYTES
                && !self.closes_epoch(checkpoint)
                && !checkpoint.visited.is_multiple_of(interval),
        };
        // Of the others those that close an epoch, and what is kept for lying twice.
        let needed: Vec<Digest> = trial.needed().map(|c| c.state).collect();
        let kept = self.checkpoints.kept_for(id);
        let lasting = older.iter().filter(|c| {
            kept.contains(&c.state) && (self.closes_epoch(c) || !needed.contains(&c.state))
        });
        let pinned = trial.pinned.iter().filter(|c| !trial.checkpoints.contains(c));
        let lasting = lasting.chain(pinned).map(|checkpoint| to_copy(checkpoint, None));
        // Where the next unit runs, or will run as far as that can be told.
        let runs_on = self.running.slot_of(id).map(|slot| slot.node);
        let home = runs_on.or_else(|| self.planner.home(id));
        std::iter::once(to_copy(newest, home)).chain(lasting).collect()
    }

    /// Whether the checkpoint is needed.
    pub fn keeps(&self, state: &Digest) -> bool {
        self.checkpoints.is_needed(state)
    }

    /// Whether it is known that a node has a checkpoint.
    pub fn knows_copy(&self, node: NodeId, state: &Digest) -> bool {
        self.checkpoints.copies.get(state).is_some_and(|nodes| nodes.contains(&node))
    }

    /// For how many milliseconds this try may make no progress before it counts as hung.
    pub fn patience_millis(&self, attempt: &Try) -> u64 {
        let most = u64::from(self.study.creation.spec.budget.stall_seconds) * 1000;
        if let Some(program) = &self.study.creation.spec.program {
            // Epochs say nothing about imports or downloads, and the node ends a stalled program itself.
            let grace = program.grace_seconds.unwrap_or(GRACE_SECONDS);
            return most + (u64::from(grace) + 60) * 1000;
        }
        self.costs.patience(attempt.unit.trial, attempt.slot.node).map_or(most, |it| it.min(most))
    }

    /// Whether the study stands still, with everything about it durable.
    pub fn is_at_rest(&self) -> bool {
        // A paused study rests already when it is cancelled, with its releases still to come.
        self.resting && self.records.are_all_durable()
    }

    fn closes_epoch(&self, checkpoint: &Checkpoint) -> bool {
        checkpoint.visited >= self.study.partitions()
    }

    /// The checkpoints that roll-backs have left since this was last asked. They may be made again;
    /// if not, nobody needs them.
    pub fn take_abandoned_states(&mut self) -> Vec<Digest> {
        self.checkpoints.take_abandoned()
    }

    /// The study, when the engine is no longer needed.
    pub fn into_study(self) -> Study {
        self.study
    }
}
