//! A study's side of preemption: which of its processes can be stopped for another study, what that costs, and
//! asking them to leave. The node chooses the moment at which a process loses no progress.

use super::{Command, Engine};
use crate::ids::{NodeId, SlotId, Timestamp, TrialId};
use crate::program::Resume;
use crate::spec::Preemptible;
use crate::trial::Trial;
use std::collections::{BTreeMap, BTreeSet};

/// Only a restart shows whether a program loads its saves. Until then, a trial risks at most this much training.
pub(super) const UNPROVEN_MILLIS_MAX: u64 = 600_000;

/// Restarts may take one part in this many of a study's slot time. The cost is an estimate, and the limit is 5 %.
const COST_RATIO: u64 = 25;

/// What is assumed of a restart: the least for stopping and starting, the most for a start-up that has not been
/// measured, and the rate at which a checkpoint is saved and loaded again.
const RESTART_MILLIS_MIN: u64 = 1_000;
const UNMEASURED_MILLIS_MAX: u64 = 30_000;
const BYTES_PER_MILLI: u64 = 50_000;

/// Studies with equal claims take turns of at least this length, and of this many restarts.
const TURN_MILLIS_MIN: u64 = 600_000;
const TURN_RESTARTS: u64 = 50;

/// A command may be lost, so it is repeated.
const REPEAT_MILLIS: u64 = 5_000;

/// Why a study that is above its share still has a slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum SlotWait {
    /// A trial has been asked to leave, and does so at its next save.
    NextSave,
    /// Its restarts would take too much of its time.
    Rest,
    /// Its trials would lose too much if the program did not load its saves.
    Unproven,
    /// Its trials have saved nothing, or have started over when they were restarted.
    CannotResume,
    /// Neither the study nor the operator allows it.
    NotAllowed,
}

/// A process in a slot, as a candidate for preemption.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Tenant {
    pub(crate) trial: TrialId,
    pub(crate) is_asked: bool,
    /// It waits for a policy, and uses its slot for nothing.
    pub(crate) is_idle: bool,
    pub(crate) age_millis: u64,
    pub(crate) restart_millis: u64,
}

impl Tenant {
    /// Whether it has run for long enough to make way for an equal claim.
    pub(crate) fn has_had_turn(&self) -> bool {
        self.age_millis >= TURN_MILLIS_MIN.max(TURN_RESTARTS * self.restart_millis)
    }
}

#[derive(Debug)]
pub(super) struct Preemption {
    /// The trials that are to leave, with the time of the last command.
    asked: BTreeMap<TrialId, Timestamp>,
    /// When each trial's process started. One of an earlier leader counts from `since`.
    started: BTreeMap<TrialId, Timestamp>,
    since: Timestamp,
    /// The trials that have been restarted with a save, and so can show whether the program resumes.
    restarted: BTreeSet<TrialId>,
    /// The restarts so far, and their cost.
    restarts: usize,
    spent_millis: u64,
}

impl Preemption {
    pub(super) fn new(now: Timestamp) -> Self {
        Self {
            asked: BTreeMap::new(),
            started: BTreeMap::new(),
            since: now,
            restarted: BTreeSet::new(),
            restarts: 0,
            spent_millis: 0,
        }
    }

    pub(super) fn is_asked(&self, trial: TrialId) -> bool {
        self.asked.contains_key(&trial)
    }

    pub(super) fn forget(&mut self, trial: TrialId) {
        self.asked.remove(&trial);
        self.started.remove(&trial);
        self.restarted.remove(&trial);
    }
}

impl Engine {
    /// How many trials would start now if they had slots.
    pub(crate) fn queued_len(&self) -> usize {
        if self.accepts_units() && !self.study.awaits_upgrade() {
            self.planner.ready_len() + self.suspended.ready.len()
        } else {
            0
        }
    }

    /// Whether a trial will need a slot as soon as a record is durable.
    pub(crate) fn is_about_to_queue(&self) -> bool {
        self.accepts_units() && self.active_trials.has_pending()
    }

    /// Whether a queued trial could start on a node, if that had a free slot.
    pub(crate) fn could_use(&self, node: NodeId) -> bool {
        let first = self.planner.first_ready().and_then(|id| self.study.trial(id));
        let has_data =
            |trial| self.study.open_steps(trial).iter().any(|it| self.view.serves(node, *it));
        let is_at_home = |trial: &TrialId| self.home_of(*trial).is_some_and(|it| it.node == node);
        self.view.has_slot(SlotId { node, index: 0 })
            && self.view.node(node).is_some_and(|it| it.takes_units())
            && (first.is_some_and(has_data) || self.suspended.ready.iter().any(is_at_home))
    }

    /// The process in a slot, if it can be preempted. `None` if the slot is freed after each unit anyway.
    /// `is_ordered` says that the operator allows preemption.
    pub(crate) fn tenant(
        &self,
        slot: SlotId,
        is_ordered: bool,
    ) -> Option<Result<Tenant, SlotWait>> {
        let spec = &self.study.creation.spec;
        let id = self.residents.on(slot).or(self.running_on(slot).map(|it| it.unit.trial));
        let trial = self.study.trial(id?).filter(|_| spec.workload().keeps_slots())?;
        let started = self.preemption.started.get(&trial.id).unwrap_or(&self.preemption.since);
        let age_millis = self.now.millis_since(*started);
        // Only a user's own `model.resumes` says that the program loads its saves.
        let stated = self.study.creation.stated.as_ref();
        let ordered = match stated.is_none_or(|keys| keys.contains("model.resumes")) {
            true => Preemptible::Stated,
            false => Preemptible::Observed,
        };
        let own = spec.scheduling.as_ref().and_then(|it| it.preemptible);
        let allowed = own.or(is_ordered.then_some(ordered));
        let is_trusted = allowed == Some(Preemptible::Stated) || self.study.resumes == Some(true);
        let is_asked = self.preemption.is_asked(trial.id);
        let is_verdict_due = self.preemption.restarted.iter().any(|it| self.has_process(*it));
        Some(match allowed {
            _ if Resume::of(&trial.config) == Resume::Never => Err(SlotWait::CannotResume),
            _ if self.study.resumes == Some(false) => Err(SlotWait::CannotResume),
            None => Err(SlotWait::NotAllowed),
            _ if !is_trusted && !trial.has_saved() => Err(SlotWait::CannotResume),
            _ if !is_trusted && trial.compute_millis.max(age_millis) > UNPROVEN_MILLIS_MAX => {
                Err(SlotWait::Unproven)
            }
            _ if !is_trusted && !is_asked && is_verdict_due => Err(SlotWait::Unproven),
            _ => Ok(Tenant {
                trial: trial.id,
                is_asked,
                is_idle: trial.undecided,
                age_millis,
                restart_millis: restart_millis(trial),
            }),
        })
    }

    /// Whether restarts that cost this much are within the study's allowance. It starts with one for each slot.
    pub(crate) fn can_afford(&self, planned_millis: u64, each_millis: u64) -> bool {
        let running = self.running.all().map(|it| self.now.millis_since(it.started));
        let earned = (self.study.compute_millis + running.sum::<u64>()) / COST_RATIO;
        let initial = self.view.slots_len().saturating_sub(self.preemption.restarts) as u64;
        planned_millis <= each_millis * initial
            || self.preemption.spent_millis + planned_millis <= earned
    }

    /// Asks these trials to leave their slots, and no longer any other. Returns those that had not been asked.
    pub(crate) fn preempt(&mut self, trials: &BTreeSet<TrialId>, now: Timestamp) -> Vec<TrialId> {
        self.now = self.now.max(now);
        for trial in self.preemption.asked.keys().copied().collect::<Vec<_>>() {
            if !self.has_process(trial) {
                self.charge_restart(trial);
            }
        }
        self.preemption.asked.retain(|trial, _| trials.contains(trial));
        let new = trials.iter().copied().filter(|it| !self.preemption.is_asked(*it)).collect();
        for &trial in trials {
            let asked_at = self.preemption.asked.get(&trial);
            let is_due = asked_at.is_none_or(|at| self.now.millis_since(*at) >= REPEAT_MILLIS);
            if is_due {
                self.preemption.asked.insert(trial, self.now);
                let unit = self.running.slot_of(trial).and_then(|slot| self.running_on(slot));
                unit.copied().into_iter().for_each(|it| self.outbox.push(Command::ShortenUnit(it)));
            }
            if self.active_trials.undecided().contains(&trial) {
                self.suspend(trial);
            }
        }
        new
    }

    pub(super) fn note_new_process(&mut self, trial: TrialId) {
        self.charge_restart(trial);
        self.preemption.started.insert(trial, self.now);
        let has_saved = self.study.trial(trial).is_some_and(Trial::has_saved);
        self.preemption.restarted.extend(has_saved.then_some(trial));
    }

    fn charge_restart(&mut self, id: TrialId) {
        if self.preemption.asked.remove(&id).is_some() {
            self.preemption.restarts += 1;
            self.preemption.spent_millis += self.study.trial(id).map_or(0, restart_millis);
        }
    }
}

/// The slot time that saving and restarting a trial takes. Its start-up is by how much its first epoch was longer
/// than the later ones.
fn restart_millis(trial: &Trial) -> u64 {
    let first = trial.first_millis.unwrap_or(trial.compute_millis);
    let later_epochs = trial.results.len().saturating_sub(1) as u64;
    let startup = match trial.compute_millis.saturating_sub(first).checked_div(later_epochs) {
        Some(epoch_millis) => first.saturating_sub(epoch_millis),
        None => first.min(UNMEASURED_MILLIS_MAX),
    };
    RESTART_MILLIS_MIN + startup + trial.newest().map_or(0, |it| it.bytes / BYTES_PER_MILLI)
}
