//! From ready trials and idle slots to units: tells the planner what it must know, and carries out
//! what it says.

use super::losses::STALL_MILLIS_MAX;
use super::{Command, Engine, Start, Try};
use crate::hop::{self, Candidate, Planner, Situation};
use crate::ids::{Epoch, Fence, Moment, NodeId, TrialId};
use crate::membership::View;
use crate::trial::Trial;
use crate::unit::Unit;

impl Engine {
    /// Asks or tells the planner something.
    pub(super) fn with_planner<T>(
        &mut self,
        act: impl FnOnce(&mut Planner, &Situation<'_>) -> T,
    ) -> T {
        let situation = Situation {
            view: &self.view,
            slowness: self.costs.slowness(),
            now: self.now,
            contended: self.bounds.contended,
            // Of trials that may take their nodes down one runs at a time: several could end a
            // majority of the voters at once, again and again.
            deferred_too: self.bounds.suspects && !self.running.has_suspect(),
        };
        act(&mut self.planner, &situation)
    }

    /// Something about a node changes.
    pub(super) fn change_node(&mut self, node: NodeId, change: impl FnOnce(&mut View)) {
        change(&mut self.view);
        let now = self.now;
        self.with_planner(|planner, situation| planner.node_changed(node, now, situation));
    }

    /// Trials get in line whose records are durable by now.
    pub(super) fn line_up_all(&mut self) {
        while let Some(trial) = self.under_way.pop_ready(|seq| self.records.is_durable(seq)) {
            if self.running.slot_of(trial).is_none() {
                self.line_up(trial);
            }
        }
    }

    /// A trial gets in line, or waits for a node that has its checkpoint.
    pub(super) fn line_up(&mut self, id: TrialId) {
        let Some(trial) = self.study.trial(id) else { return };
        self.checkpoints.changed(id);
        let newest = trial.newest();
        let place = newest.and_then(|newest| self.checkpoints.locate(newest, &self.view));
        if let (Some(newest), None) = (newest, place) {
            let until = Moment(self.now.0 + STALL_MILLIS_MAX);
            return self.under_way.miss(newest.node, id, until);
        }
        if self.residents.mark_ready(id) {
            return;
        }
        let copies = newest.and_then(|newest| self.checkpoints.copies.get(&newest.state));
        let (order, partitions) = (self.study.creation.spec.order, self.study.partitions());
        let cost = self.costs.of(id);
        let candidate = Candidate {
            trial: id,
            steps: hop::open_steps(order, id, &trial.visited, partitions),
            place,
            copies: copies.cloned().unwrap_or_default(),
            since: self.under_way.since(id).expect("only trials running get in line"),
            chosen: self.policy.has_chosen(id, trial.last_epoch()),
            cost,
            remaining: cost * self.units_left(trial),
        };
        self.planner.add(candidate);
    }

    /// Units until the last epoch, the validations included.
    fn units_left(&self, trial: &Trial) -> f64 {
        let units = f64::from(self.study.partitions()) + 1.0;
        let epochs = Epoch(self.study.creation.spec.budget.epochs);
        let left = f64::from((epochs.0 + 1).saturating_sub(trial.epoch.0));
        left * units - trial.visited.len() as f64
    }

    /// Whether the trial's unit has failed more than once in a row: one loss may have any cause.
    pub(super) fn is_suspect(&self, trial: TrialId) -> bool {
        self.study.trial(trial).is_some_and(|trial| trial.failures() > 1)
    }

    /// Starts what can be started within the bounds.
    pub(super) fn dispatch(&mut self) {
        self.continue_residents();
        if self.awaits_residents() {
            return;
        }
        let keeps_slots = self.study.creation.spec.keeps_slots();
        while self.slots_held() < self.bounds.units_max {
            let next =
                self.with_planner(if keeps_slots { Planner::next_in_line } else { Planner::next });
            match next {
                Some(assignment) => self.start(assignment),
                None if self.park_one() => {}
                None => return,
            }
        }
    }

    pub(super) fn start(&mut self, planned: hop::Assignment) {
        let trial = self.study.trial(planned.trial).expect("the planner assigns known trials");
        let newest = trial.newest();
        let source = newest.and_then(|newest| self.checkpoints.locate(newest, &self.view));
        let unit = Unit { trial: trial.id, epoch: trial.epoch, step: planned.step };
        self.attempts += 1;
        let attempt = Try {
            slot: planned.slot,
            unit,
            fence: Fence { term: self.term, attempt: self.attempts },
            input: newest.map(|checkpoint| checkpoint.state),
        };
        let config = trial.config.clone();
        let closes_epoch = trial.visited.len() + 1 == self.study.partitions() as usize;
        self.running.insert(attempt, self.is_suspect(planned.trial), self.now);
        self.checkpoints.changed(planned.trial);
        self.watch_timeout(&attempt);
        let epochs = Some(self.study.creation.spec.budget.epochs);
        let start = Start { attempt, source, config, closes_epoch, epochs };
        self.commands.push_back(Command::StartUnit(start));
    }
}
