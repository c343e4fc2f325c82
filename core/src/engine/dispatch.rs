//! Turns ready trials and idle slots into units: keeps the planner up to date and executes its
//! assignments.

use super::costs::UnitKind;
use super::stalls::STALL_MILLIS_MAX;
use super::{Command, Engine, Start, UnitAttempt};
use crate::hop::{self, Candidate, Planner, Situation};
use crate::ids::{Epoch, NodeId, Timestamp, TrialId};
use crate::membership::ClusterView;
use crate::trial::Trial;
use crate::trouble::FailureCounts;
use crate::unit::{Unit, UnitStep};

impl Engine {
    /// Calls the planner with the current situation.
    pub(super) fn with_planner<T>(
        &mut self,
        act: impl FnOnce(&mut Planner, &Situation<'_>) -> T,
    ) -> T {
        let situation = Situation {
            view: &self.view,
            slowness: self.costs.slowness(),
            now: self.now,
            contended: self.bounds.contended,
            // Only one suspect trial runs at a time: several could repeatedly crash a majority of
            // the voters at once.
            deferred_too: self.bounds.suspects && !self.running.has_suspect(),
        };
        act(&mut self.planner, &situation)
    }

    /// Applies a change to a node in the view, and notifies the planner.
    pub(super) fn change_node(&mut self, node: NodeId, change: impl FnOnce(&mut ClusterView)) {
        change(&mut self.view);
        let now = self.now;
        self.with_planner(|planner, situation| planner.node_changed(node, now, situation));
    }

    /// Queues the trials whose records have become durable.
    pub(super) fn queue_ready_trials(&mut self) {
        while let Some(trial) = self.active_trials.pop_ready(|seq| self.records.is_durable(seq)) {
            if self.running.slot_of(trial).is_none() {
                self.queue_trial(trial);
            }
        }
    }

    /// Queues a trial for a slot, or makes it wait for a node that has its checkpoint.
    pub(super) fn queue_trial(&mut self, id: TrialId) {
        let Some(trial) = self.study.trial(id) else { return };
        self.checkpoints.mark_changed(id);
        let newest = trial.newest();
        let location = newest.and_then(|newest| self.checkpoints.locate(newest, &self.view));
        if let (Some(newest), None) = (newest, location) {
            let until = Timestamp(self.now.0 + if trial.is_cleaned { 0 } else { STALL_MILLIS_MAX });
            return self.active_trials.mark_missing(newest.node, id, until);
        }
        if self.residents.mark_ready(id) {
            return;
        }
        if self.home_of(id).is_some() {
            self.planner.remove(id);
            self.suspended.ready.insert(id);
            return;
        }
        if self.needs_witness(id) {
            self.planner.remove(id);
            self.confirmations.ready.insert(id);
            return;
        }
        let copies = newest.and_then(|newest| self.checkpoints.copies.get(&newest.state));
        let since = self.active_trials.queue_position(id).expect("only trials running get in line");
        let since = if self.starts_in_order() && !self.is_suspect(id) {
            u64::from(id.0) + 1
        } else {
            since
        };
        let cost = self.costs.trial_millis(id);
        let candidate = Candidate {
            trial: id,
            steps: self.study.open_steps(trial),
            place: location,
            copies: copies.cloned().unwrap_or_default(),
            since: if self.loaded.awaits(id) { hop::URGENT } else { since },
            chosen: self.searcher.policy.has_chosen(id, trial.last_epoch()),
            cost,
            remaining: self.costs.partition_millis(id) * self.units_left(trial),
        };
        self.planner.add(candidate);
    }

    /// Removes a trial from the queue for slots.
    pub(super) fn dequeue_trial(&mut self, trial: TrialId) {
        self.planner.remove(trial);
        self.confirmations.ready.remove(&trial);
        self.suspended.ready.remove(&trial);
    }

    /// Whether the checkpoint that a trial continues from, if any, is on a live node.
    pub(super) fn can_load(&self, trial: TrialId) -> bool {
        let newest = self.study.trial(trial).and_then(Trial::newest);
        newest.is_none_or(|newest| self.checkpoints.locate(newest, &self.view).is_some())
    }

    /// Units until the last epoch, the validations included.
    fn units_left(&self, trial: &Trial) -> f64 {
        let units = f64::from(self.study.visits_per_epoch()) + 1.0;
        let epochs = Epoch(self.study.epochs_of(trial));
        let epochs_left = f64::from((epochs.0 + 1).saturating_sub(trial.epoch.0));
        epochs_left * units - trial.visited.len() as f64
    }

    /// The consecutive failures of a trial's unit that may be its own fault. User code has its own
    /// process and rarely takes a node down, so its losses count as one until it has few tries left.
    pub(super) fn strikes(&self, trial: TrialId) -> u32 {
        let spec = &self.study.creation.spec;
        let excused =
            if spec.workload().is_user_code() { spec.budget.losses_max() / 4 * 3 } else { 0 };
        let strikes = |it: &FailureCounts| match it.losses {
            losses if (1..excused).contains(&losses) => (it.failures - losses).max(1),
            _ => it.failures,
        };
        self.study.trial(trial).and_then(|it| it.troubles.values().map(strikes).max()).unwrap_or(0)
    }

    /// One failure may have any cause.
    pub(super) fn is_suspect(&self, trial: TrialId) -> bool {
        self.strikes(trial) > 1
    }

    /// Starts as many units as the bounds allow.
    pub(super) fn dispatch(&mut self) {
        self.release_loaded_slots();
        self.continue_residents();
        if self.awaits_residents() {
            return;
        }
        self.revise_idle_trials();
        self.continue_suspended();
        self.start_confirmations();
        let keeps_slots = self.study.creation.spec.workload().keeps_slots();
        // A hopping unit is a small part of its trial, which falls behind while it waits. A program's
        // backup may repeat the whole trial, so it only gets a slot that is otherwise idle.
        if !keeps_slots {
            self.start_backups();
        }
        while self.slots_held() < self.bounds.units_max && !self.next_process_must_wait() {
            let next =
                self.with_planner(if keeps_slots { Planner::next_in_line } else { Planner::next });
            match next {
                Some(assignment) => self.start(assignment),
                None if self.park_one() => {}
                None => break,
            }
        }
        if keeps_slots && !self.bounds.contended {
            self.start_backups();
        }
    }

    /// Starts a unit that has no resident process.
    pub(super) fn start(&mut self, planned: hop::Assignment) {
        self.launch(planned, UnitKind::Cold);
    }

    /// `kind` is that of a program's training unit; for others it follows from the step and the slot.
    pub(super) fn launch(&mut self, planned: hop::Assignment, kind: UnitKind) {
        let kind = match planned.step {
            UnitStep::Validate => UnitKind::Validation,
            UnitStep::Train(_) if self.study.creation.spec.workload().keeps_slots() => kind,
            UnitStep::Train(_) if self.costs.is_warm(planned.slot) => UnitKind::Training,
            UnitStep::Train(_) => UnitKind::Cold,
        };
        if kind == UnitKind::Cold {
            self.note_new_process(planned.trial);
        }
        let trial = self.study.trial(planned.trial).expect("the planner assigns known trials");
        let newest = trial.newest();
        let source = newest.and_then(|newest| self.checkpoints.locate(newest, &self.view));
        let unit = Unit { trial: trial.id, epoch: trial.epoch, step: planned.step };
        let attempt = UnitAttempt {
            slot: planned.slot,
            unit,
            fence: self.attempts.begin(planned.trial),
            input: newest.map(|checkpoint| checkpoint.state),
        };
        let config = trial.config.clone();
        let mut history = self.study.history(trial);
        if self.must_leave(trial, planned.slot) {
            history.get_or_insert_default().is_leaving = Some(true);
        }
        if self.preemption.is_asked(trial.id) {
            history.get_or_insert_default().is_preempted = Some(true);
        }
        if planned.step != UnitStep::Validate
            && let Some(peers) = super::peers::peers_of(&self.study, trial)
        {
            history.get_or_insert_default().peers = Some(Box::new(peers));
        }
        let revision = Some(trial.revision).filter(|revision| *revision > 1);
        let closes_epoch = self.study.closes_epoch(trial);
        let epochs = Some(self.study.epochs_of(trial));
        self.running.insert(attempt, kind, self.is_suspect(planned.trial), self.now);
        if self.needs_its_process(trial) && !self.is_backup(&attempt) {
            history.get_or_insert_default().needs_its_process = Some(true);
        }
        let route = self.route_of(&attempt);
        self.note_route(planned.slot, route.as_ref());
        if route.is_some() {
            history.get_or_insert_default().route = route.map(Box::new);
        }
        self.checkpoints.mark_changed(planned.trial);
        if !self.is_backup(&attempt) {
            self.watch_timeout(&attempt);
            self.watch_unit(attempt.slot);
        }
        let start = Start { attempt, source, config, closes_epoch, epochs, history, revision };
        self.outbox.push(Command::StartUnit(start));
    }
}
