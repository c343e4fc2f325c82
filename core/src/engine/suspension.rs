//! Trials that a policy has paused. Their processes are suspended on their nodes and hold no slot. A
//! promoted trial continues in its process.
//!
//! The node ends such a process if it needs the memory. The trial then starts over, unless its resume is
//! known to be exact. The loss of the node or a pause of the study is an interruption like any other.

use super::costs::UnitKind;
use super::{Command, Engine, UnitAttempt};
use crate::hop::Assignment;
use crate::ids::{Digest, NodeId, SlotId, TrialId};
use crate::membership::NodeStatus;
use crate::policy::Population;
use crate::program::Resume;
use crate::record::{Creation, Record};
use crate::trial::Trial;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Default)]
pub(super) struct Suspended {
    /// Each trial's last unit, until it has a result of the next.
    trials: BTreeMap<TrialId, UnitAttempt>,
    /// Those that can continue. They bypass the planner, and wait for a slot on their node.
    pub(super) ready: BTreeSet<TrialId>,
    /// The nodes whose slots have different GPUs, so that a process continues in its own slot.
    bound_nodes: BTreeSet<NodeId>,
}

impl Engine {
    /// Sets whether the slots of a node have different GPUs.
    pub(crate) fn set_slots_differ(&mut self, node: NodeId, differ: bool) {
        self.suspended.bound_nodes.remove(&node);
        self.suspended.bound_nodes.extend(differ.then_some(node));
    }

    /// Suspends the trial's waiting process, if it has one, and frees its slot.
    pub(super) fn suspend(&mut self, trial: TrialId) {
        let Some(last) = self.release_resident(trial) else { return };
        if self.has_outdated_nodes || self.is_draining(last.slot.node) {
            return self.outbox.push(Command::StopUnit(last));
        }
        self.suspended.trials.insert(trial, last);
        self.outbox.push(Command::Suspend(last));
    }

    fn is_draining(&self, node: NodeId) -> bool {
        self.view.node(node).is_some_and(|it| it.standing == NodeStatus::Draining)
    }

    /// Ends the trial's suspended process, if it has one.
    pub(super) fn end_suspended(&mut self, trial: TrialId) {
        if let Some(last) = self.suspended.trials.remove(&trial) {
            self.outbox.push(Command::EndSuspended(last));
        }
    }

    /// The same on one node, or on all. A process that a unit is about to continue is left to that unit.
    pub(super) fn end_all_suspended(&mut self, node: Option<NodeId>) {
        let is_there = |trial: &TrialId, last: &mut UnitAttempt| {
            node.is_none_or(|it| last.slot.node == it) && self.running.slot_of(*trial).is_none()
        };
        for (trial, last) in self.suspended.trials.extract_if(.., is_there).collect::<Vec<_>>() {
            self.outbox.push(Command::EndSuspended(last));
            if self.suspended.ready.contains(&trial) {
                self.reschedule(trial);
            }
        }
    }

    /// The unit that follows a suspension has a result. A node forgets a process that it continues.
    pub(super) fn note_continued(&mut self, attempt: &UnitAttempt) {
        let last = self.suspended.trials.remove(&attempt.unit.trial);
        if let Some(last) = last.filter(|it| it.slot.node != attempt.slot.node) {
            self.outbox.push(Command::EndSuspended(last));
        }
    }

    /// A node lists a suspended process. An earlier leader may have suspended it, or the command to
    /// end it may have been lost.
    pub(super) fn process_suspended(&mut self, last: UnitAttempt, state: Digest) {
        let id = last.unit.trial;
        let is_current = |it: &Trial| it.end.is_none() && it.last_state == Some(state);
        let is_wanted = self.accepts_units()
            && !self.is_draining(last.slot.node)
            && self.study.trial(id).is_some_and(is_current)
            && self.suspended.trials.get(&id).is_none_or(|known| *known == last);
        if !is_wanted {
            self.outbox.push(Command::EndSuspended(last));
        } else if !self.has_process(id) && self.suspended.trials.insert(id, last).is_none() {
            self.reschedule(id);
        }
    }

    /// The slot in which a trial was suspended, if it can continue on that node.
    pub(super) fn home_of(&self, trial: TrialId) -> Option<SlotId> {
        let last = self.suspended.trials.get(&trial)?;
        let node = self.view.node(last.slot.node)?;
        let step = *self.study.open_steps(self.study.trial(trial)?).first()?;
        let is_open = matches!(node.standing, NodeStatus::Alive | NodeStatus::Suspected)
            && !self.view.excluded().contains(&last.slot.node)
            && self.view.has_slot(last.slot)
            && self.view.holds(last.slot.node, step);
        is_open.then_some(last.slot)
    }

    /// A free slot for a process that was suspended in `home`.
    fn slot_for(&self, home: SlotId) -> Option<SlotId> {
        let first = self.planner.idle_slot(home.node)?;
        match self.is_idle(home) && !self.taken_slots.contains(&home) {
            true => Some(home),
            false => (!self.suspended.bound_nodes.contains(&home.node)).then_some(first),
        }
    }

    /// How many promoted trials wait for a slot on their node, and cannot use any other.
    pub(super) fn blocked_len(&self) -> usize {
        let homes = self.suspended.ready.iter().filter_map(|trial| self.home_of(*trial));
        homes.filter(|home| self.slot_for(*home).is_none()).count()
    }

    /// Starts the next units of suspended trials.
    pub(super) fn continue_suspended(&mut self) {
        for id in self.suspended.ready.clone() {
            let Some(home) = self.home_of(id).filter(|_| self.can_load(id)) else {
                self.suspended.ready.remove(&id);
                self.queue_trial(id);
                continue;
            };
            // With a bound of zero, the coordinator is only delivering an event.
            if self.bounds.units_max == 0 {
                continue;
            }
            if self.slot_for(home).is_none() {
                let is_bound = self.suspended.bound_nodes.contains(&home.node);
                self.park_for(id, |slot| slot == home || !is_bound && slot.node == home.node);
            }
            let Some(slot) = self.slot_for(home) else { continue };
            if self.slots_held() >= self.bounds.units_max {
                self.park_for(id, |_| true);
            }
            if self.slots_held() < self.bounds.units_max {
                let step = self.study.open_steps(&self.study.trials[id.0 as usize])[0];
                self.suspended.ready.remove(&id);
                self.planner.occupy(slot, self.costs.millis_on(id, slot.node), self.now);
                self.launch(Assignment { slot, trial: id, step }, UnitKind::Training);
            }
        }
    }

    /// Whether the trial's next unit belongs to a suspended process, and the user has not said that a new one
    /// would continue exactly. A trial with another's weights has no other way to get them.
    pub(super) fn needs_its_process(&self, trial: &Trial) -> bool {
        let Creation { spec, stated, .. } = &self.study.creation;
        let is_vouched = Resume::of(&trial.config) != Resume::Never
            && stated.as_ref().is_none_or(|keys| keys.contains("model.resumes"));
        self.suspended.trials.contains_key(&trial.id)
            && !is_vouched
            && trial.from.is_none()
            && Population::of(spec).is_none()
    }

    /// Discards the values and checkpoints of a trial whose process had to give way.
    pub(super) fn start_over(&mut self, attempt: &UnitAttempt, reason: &str) {
        let id = attempt.unit.trial;
        self.evict(id);
        let is_own = self.study.trial(id).is_some_and(|it| it.from.is_none())
            && Population::of(&self.study.creation.spec).is_none();
        if is_own && !self.has_outdated_nodes {
            let (fence, reason) = (attempt.fence, reason.to_owned());
            self.record(Record::TrialRestarted { trial: id, fence, reason });
            self.searcher.reopen(&self.study);
        }
        self.reschedule(id);
    }
}
