//! Trials that are live processes. Such a trial keeps its slot between units, because moving it
//! would restart it. It leaves when it ends or fails, or when it is parked: it waits for a policy,
//! and another trial needs the slot. Its process is then [suspended](super::suspension).

use super::costs::UnitKind;
use super::preemption::UNPROVEN_MILLIS_MAX;
use super::{Command, Engine, UnitAttempt};
use crate::hop::Assignment;
use crate::ids::{NodeId, SlotId, Timestamp, TrialId};
use crate::membership::NodeStatus;
use crate::program::Resume;
use crate::record::Creation;
use crate::spec::{PolicyKind, Preemptible};
use crate::study::Study;
use crate::trial::Trial;
use crate::unit::{UnitOutput, UnitStep};
use std::collections::{BTreeMap, BTreeSet};

/// How long a new leader waits for nodes to report their processes before it starts others.
const AWAIT_MILLIS: u64 = 3_000;

/// The slots that are held between two units.
#[derive(Debug, Default)]
pub(super) struct Residents {
    /// Each trial's last unit.
    trials: BTreeMap<TrialId, UnitAttempt>,
    slots: BTreeMap<SlotId, TrialId>,
    /// The trials whose next unit can start.
    ready: BTreeSet<TrialId>,
    pub(super) awaited_until: Option<Timestamp>,
}

impl Residents {
    pub(super) fn new(study: &Study, now: Timestamp) -> Self {
        let may_exist =
            study.creation.spec.workload().keeps_slots() && study.active().next().is_some();
        Self {
            awaited_until: may_exist.then_some(Timestamp(now.0 + AWAIT_MILLIS)),
            ..Self::default()
        }
    }

    pub(super) fn len(&self) -> usize {
        self.trials.len()
    }

    pub(super) fn contains(&self, trial: TrialId) -> bool {
        self.trials.contains_key(&trial)
    }

    pub(super) fn all(&self) -> impl Iterator<Item = TrialId> {
        self.trials.keys().copied()
    }

    pub(super) fn on(&self, slot: SlotId) -> Option<TrialId> {
        self.slots.get(&slot).copied()
    }

    /// Whether the trial is resident; if so, it continues with the next dispatch.
    pub(super) fn mark_ready(&mut self, trial: TrialId) -> bool {
        if self.contains(trial) {
            self.ready.insert(trial);
        }
        self.contains(trial)
    }

    pub(super) fn remove(&mut self, trial: TrialId) -> Option<UnitAttempt> {
        let last = self.trials.remove(&trial)?;
        self.slots.remove(&last.slot);
        self.ready.remove(&trial);
        Some(last)
    }
}

impl Engine {
    /// Whether a unit of this study runs on the slot, or a process waits there.
    pub fn holds(&self, slot: SlotId) -> bool {
        self.running.get(slot).is_some() || self.residents.on(slot).is_some()
    }

    /// The number of slots that this study holds.
    pub(crate) fn slots_held(&self) -> usize {
        self.running.len() + self.residents.len()
    }

    /// Whether a unit of the trial is running, or its process waits in a slot.
    pub(super) fn has_process(&self, trial: TrialId) -> bool {
        self.running.slot_of(trial).is_some() || self.residents.contains(trial)
    }

    /// Under the median rule a trial waits at every epoch for all earlier ones. If it took a slot
    /// before them, it would have to be parked for them, so processes start in the trials' order.
    pub(super) fn starts_in_order(&self) -> bool {
        let spec = &self.study.creation.spec;
        spec.workload().keeps_slots() && matches!(spec.search.policy, PolicyKind::Median { .. })
    }

    /// Whether the trial that is next in that order is not ready yet.
    pub(super) fn next_process_must_wait(&self) -> bool {
        if !self.starts_in_order() {
            return false;
        }
        let next = self.active_trials.trials().find(|trial| !self.has_process(*trial));
        next.is_some_and(|trial| self.active_trials.is_waiting(trial))
    }

    /// Keeps the slot of a finished unit for its trial, if it is free.
    pub(super) fn reserve(&mut self, last: UnitAttempt) {
        let trial = last.unit.trial;
        let slot = last.slot;
        if self.is_idle(slot) && !self.residents.contains(trial) {
            self.residents.trials.insert(trial, last);
            self.residents.slots.insert(slot, trial);
            self.planner.occupy(slot, self.costs.trial_millis(trial), self.now);
            self.running.mark_changed(slot);
        }
    }

    /// A node repeats a result that was committed by an earlier leader, or before the node went
    /// silent: its process still waits there.
    pub(super) fn adopt_resident(&mut self, last: UnitAttempt, output: &UnitOutput) {
        let id = last.unit.trial;
        let trial = self.study.trial(id).filter(|trial| trial.end.is_none());
        let is_current = trial.is_some_and(|trial| trial.last_state == Some(output.state));
        let is_placed = self.running.slot_of(id).is_some() || self.residents.contains(id);
        let is_unknown = self.attempts.is_inherited(&last) || self.attempts.is_orphan(&last);
        if is_current && !is_placed && is_unknown && self.is_idle(last.slot) {
            self.attempts.forget_orphan(id);
            self.reserve(last);
            self.suspend_after_leg(id);
            self.reschedule(id);
        }
    }

    /// Frees the slot of the trial's waiting process, and returns its last unit.
    pub(super) fn release_resident(&mut self, trial: TrialId) -> Option<UnitAttempt> {
        let last = self.residents.remove(trial)?;
        self.with_planner(|planner, situation| planner.release(last.slot, situation));
        self.running.mark_changed(last.slot);
        Some(last)
    }

    /// Ends the trial's waiting or suspended process, if it has one.
    pub(super) fn evict(&mut self, trial: TrialId) {
        self.end_suspended(trial);
        if let Some(last) = self.release_resident(trial) {
            self.outbox.push(Command::StopUnit(last));
        }
    }

    /// Evicts from one node, or from all.
    pub(super) fn evict_all(&mut self, node: Option<NodeId>) {
        self.end_all_suspended(node);
        let all = self.residents.slots.iter();
        let affected = all.filter(|(slot, _)| node.is_none_or(|node| slot.node == node));
        for trial in affected.map(|(_, trial)| *trial).collect::<Vec<_>>() {
            if node.is_some() {
                self.attempts.add_orphan(self.residents.trials[&trial]);
            }
            self.evict(trial);
            self.reschedule(trial);
        }
    }

    /// Whether what the trial saves on SIGTERM counts. Only a unit can store that.
    pub(super) fn saves_on_stop(&self, trial: &Trial) -> bool {
        self.study.creation.spec.workload().keeps_slots()
            && Resume::of(&trial.config) == Resume::Latest
    }

    /// Whether the trial's next unit on this slot is only to collect its last save.
    pub(super) fn must_leave(&self, trial: &Trial, slot: SlotId) -> bool {
        let drains =
            || self.view.node(slot.node).is_some_and(|node| node.standing == NodeStatus::Draining);
        self.saves_on_stop(trial)
            && (self.control.is_pausing() || drains() && !self.may_start_over(trial))
    }

    /// Whether a restart could cost a trial much of its training, because only a default says that its
    /// program resumes. A drain waits for such a trial. A node that gets SIGTERM stops it by itself.
    fn may_start_over(&self, trial: &Trial) -> bool {
        let Creation { spec, stated, .. } = &self.study.creation;
        // A stated `run.preemptible` overrides what a stated `model.resumes` implies.
        let is_doubtful = |keys: &BTreeSet<String>| {
            !keys.contains("model.resumes") || keys.contains("run.preemptible")
        };
        let is_assumed = stated.as_ref().is_some_and(is_doubtful)
            && spec.scheduling.as_ref().and_then(|it| it.preemptible) != Some(Preemptible::Stated);
        let is_risky = || !trial.has_saved() || trial.compute_millis > UNPROVEN_MILLIS_MAX;
        is_assumed && self.study.resumes.map_or_else(is_risky, |resumes| !resumes)
    }

    /// Before a pause: collects the last saves of the processes that make one, and evicts the others.
    pub(super) fn wind_down_residents(&mut self) {
        self.end_all_suspended(None);
        for id in self.residents.all().collect::<Vec<_>>() {
            let trial = &self.study.trials[id.0 as usize];
            if trial.undecided || !self.saves_on_stop(trial) {
                self.evict(id);
                self.reschedule(id);
            }
        }
        self.continue_residents();
    }

    /// Starts the next units of resident trials. Other studies' shares do not limit these.
    pub(super) fn continue_residents(&mut self) {
        while let Some(id) = self.residents.ready.pop_first() {
            let slot = self.residents.trials[&id].slot;
            let trial = &self.study.trials[id.0 as usize];
            let step = self.study.open_steps(trial)[0];
            let may_stay = self.view.node(slot.node).is_some_and(|node| match node.standing {
                NodeStatus::Alive | NodeStatus::Suspected => true,
                NodeStatus::Draining => !trial.resumable || self.saves_on_stop(trial),
                NodeStatus::Full => false,
            });
            // Without a save on SIGTERM, its last report is where it loses nothing.
            let is_preempted = self.preemption.is_asked(id) && !self.saves_on_stop(trial);
            let may_stay = may_stay && !(is_preempted && step != UnitStep::Validate);
            let may_stay =
                may_stay && (step == UnitStep::Validate || !self.is_faster_elsewhere(trial, slot));
            if may_stay && self.view.has_slot(slot) && self.view.holds(slot.node, step) {
                self.residents.remove(id);
                self.launch(Assignment { slot, trial: id, step }, UnitKind::Training);
            } else {
                self.evict(id);
                self.queue_trial(id);
            }
        }
    }

    /// Whether a process on a slow node would finish sooner if it restarted on a fast one.
    fn is_faster_elsewhere(&self, trial: &Trial, slot: SlotId) -> bool {
        if !self.exclusions.is_slow(slot.node) {
            return false;
        }
        let epochs = self.study.creation.spec.epochs().unwrap_or(2 * trial.epoch.0);
        let total = f64::from(epochs);
        let remaining = f64::from((epochs + 1).saturating_sub(trial.epoch.0));
        let has_slot = self.view.nodes().any(|(node, _)| self.planner.idle_slot(node).is_some());
        let cost_if_moved =
            if trial.resumable { remaining } else { total } + if has_slot { 0.0 } else { total };
        cost_if_moved < remaining * self.costs.slowness_of(slot.node)
    }

    /// Whether a node that has not reported yet may still run a trial of this study.
    pub(super) fn awaits_residents(&mut self) -> bool {
        let all_reported = self.view.len() >= self.checkpoints.expected_nodes.unwrap_or(1);
        self.residents.awaited_until.take_if(|until| all_reported || *until <= self.now);
        self.residents.awaited_until.is_some()
    }

    /// Parks one waiting process for a trial that has no slot; false if there is no such pair.
    pub(super) fn park_one(&mut self) -> bool {
        let excluded = self.view.excluded().clone();
        let ready = self.planner.first_ready();
        ready.is_some_and(|ready| self.park_for(ready, |slot| !excluded.contains(&slot.node)))
    }

    /// Parks one waiting process in a slot that suits the trial `ready`; false if there is none.
    pub(super) fn park_for(
        &mut self,
        ready: TrialId,
        is_suitable: impl Fn(SlotId) -> bool,
    ) -> bool {
        // The median rule waits at every epoch, and only for earlier trials. Parking for a later one
        // would suspend every trial at every epoch.
        let is_median = self.starts_in_order();
        let waiting = self.residents.trials.iter().filter(|(trial, last)| {
            is_suitable(last.slot)
                && self.active_trials.undecided().contains(trial)
                && (!is_median || ready < **trial)
        });
        let cheapest = waiting.min_by_key(|(_, last)| last.unit.epoch).map(|(trial, _)| *trial);
        let Some(trial) = cheapest else { return false };
        self.suspend(trial);
        true
    }
}
