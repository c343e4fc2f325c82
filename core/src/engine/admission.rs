//! Decides when new trials are proposed and when the study ends.

use super::repeats::{NextRepeat, next_repeat};
use super::searcher::active_max;
use super::{Command, Engine};
use crate::ids::{Digest, TrialId};
use crate::record::{Conclusion, Pause, Record, TrialEnd};
use crate::spec::{Budget, Spec};
use crate::study::Phase;
use crate::trial::Trial;

/// The most trials proposed in one step; more follow when their records are durable. Proposing
/// thousands at once would block the leader.
const PROPOSAL_BATCH_MAX: usize = 256;

impl Engine {
    /// Advances the study after every event: proposes trials, starts units, pauses or ends.
    pub(super) fn advance(&mut self) {
        self.upgrade_if_possible();
        self.watch_outage();
        self.decide_waiting();
        self.review_exclusions();
        self.review_backups();
        self.queue_ready_trials();
        self.drain_after_edit();
        if self.accepts_units() && self.is_held() {
            self.stalls.end();
        } else if self.accepts_units() {
            self.propose_trials();
            self.dispatch();
            self.watch_for_stalls();
        } else {
            self.stalls.end();
            if self.is_winding_down() {
                self.wind_down_residents();
            } else {
                self.evict_all(None);
            }
            self.stop_units();
            self.shorten_units(None);
        }
        let running = self.study.phase == Phase::Running;
        let cancelled = self.control.is_cancelled() && !matches!(self.study.phase, Phase::Ended(_));
        let awaits_saves = self.is_winding_down() && self.slots_held() > 0;
        if (running || cancelled) && self.running.is_empty() && !awaits_saves {
            self.conclude();
        }
        self.rest_if_idle();
    }

    /// Lets a converted study continue under today's rules, once every node follows them.
    fn upgrade_if_possible(&mut self) {
        if self.study.awaits_upgrade() && self.accepts_units() && !self.has_outdated_nodes {
            self.record(Record::StudyUpgraded);
        }
    }

    /// Whether nothing starts until a user accepts an edit, or an operator upgrades the last node.
    pub(super) fn is_held(&self) -> bool {
        self.control.unaccepted_edit.is_some() || self.study.awaits_upgrade()
    }

    /// Stops units whose results would no longer count, or that have exceeded the pause deadline.
    fn stop_units(&mut self) {
        if self.control.interrupts_units(!self.running.is_empty(), self.now) || self.should_stop() {
            for attempt in self.running.stop_all() {
                self.outbox.push(Command::StopUnit(attempt));
            }
        }
    }

    /// Whether a pause is pending, and nothing ends the study.
    fn is_winding_down(&self) -> bool {
        self.study.phase == Phase::Running
            && self.control.is_pausing()
            && !self.control.is_cancelled()
            && !self.should_stop()
    }

    /// Whether units may start.
    pub(super) fn accepts_units(&self) -> bool {
        self.study.phase == Phase::Running && self.control.should_run() && !self.should_stop()
    }

    /// Whether a stopping criterion is met, even if trials remain.
    fn should_stop(&self) -> bool {
        self.study.is_misread
            || self.is_out_of_time()
            || self.is_out_of_compute()
            || self.has_reached_target()
    }

    fn is_out_of_compute(&self) -> bool {
        let seconds = self.study.creation.spec.budget.compute_seconds;
        seconds.is_some_and(|limit| self.study.compute_millis / 1000 >= limit)
    }

    /// Whether the best trial has reached `budget.target`.
    fn has_reached_target(&self) -> bool {
        let spec = &self.study.creation.spec;
        let best = self.study.best_single().filter(|(_, best)| !best.is_provisional);
        let best = best.map(|(_, best)| best.value);
        let reached = |(best, target)| !spec.objective.direction.better(target, best);
        best.zip(spec.budget.target).is_some_and(reached)
    }

    /// Whether the wall-clock budget is spent.
    fn is_out_of_time(&self) -> bool {
        self.wall_clock_deadline().is_some_and(|end| end <= self.now)
    }

    fn propose_trials(&mut self) {
        let slots = self.view.slots_len().min(self.bounds.units_max) as u64;
        for _ in 0..PROPOSAL_BATCH_MAX {
            // A trial that waits for a slot on its own node leaves those of the others free.
            let is_limited = self.study.creation.spec.search.concurrency.is_some();
            let blocked = if is_limited { 0 } else { self.blocked_len() };
            let active = self.active_trials.runnable_len().saturating_sub(blocked) as u64;
            if slots > 0
                && active < active_max(&self.study, slots)
                && self.offer_slot(active < slots)
            {
                continue;
            }
            if !self.searcher.should_propose(&self.study, active, slots)
                || self.withholds_proposals()
            {
                break;
            }
            let trial = TrialId(self.study.trials.len() as u32);
            if let Some(proposal) = self.searcher.propose(&self.study, trial) {
                self.record(proposal);
                self.make_ready(trial);
            }
        }
    }

    /// Lets `auto` use a slot: it may prefer a paused trial to a new one. False if it does not.
    fn offer_slot(&mut self, has_free_slot: bool) -> bool {
        let budget = self.study.creation.spec.budget;
        let is_spare = has_free_slot
            && self.searcher.is_over(&self.study)
            && !self.bounds.contended
            && (budget.wall_clock_seconds.is_some() && budget.compute_seconds.is_none());
        self.study.has_legs() && self.take_step(is_spare && self.study.width().is_none())
    }

    /// Changes the budget of the study and its trials.
    pub(super) fn change_budget(&mut self, budget: Budget, key: Option<Digest>) {
        let spec = &self.study.creation.spec;
        let is_valid = || Spec { budget, ..spec.clone() }.check().is_ok();
        let is_cancelled = self.study.phase == Phase::Ended(Conclusion::Cancelled);
        if budget == spec.budget || is_cancelled || !is_valid() {
            return;
        }
        self.record(Record::BudgetChanged { budget, key });
        self.admit_reopened_trials();
    }

    /// Reruns those of `trials` that have failed.
    pub(super) fn retry(&mut self, trials: &[TrialId]) {
        let is_final =
            matches!(self.study.phase, Phase::Ended(Conclusion::Cancelled | Conclusion::Misread));
        for &trial in trials {
            if !is_final && self.study.trial(trial).is_some_and(Trial::can_retry) {
                self.record(Record::TrialRetried { trial });
                self.admit_reopened_trials();
            }
        }
    }

    pub(super) fn admit_reopened_trials(&mut self) {
        self.control.is_resting = false;
        self.exclusions.probe_now(None);
        self.searcher.reopen(&self.study);
        let active: Vec<TrialId> = self.study.active().map(|trial| trial.id).collect();
        let reopened =
            active.into_iter().filter(|trial| self.active_trials.queue_position(*trial).is_none());
        for trial in reopened.collect::<Vec<_>>() {
            self.reschedule(trial);
        }
    }

    /// Called when no unit is running: pauses or ends the study if either is due.
    fn conclude(&mut self) {
        if self.control.is_cancelled() {
            self.end_all(&TrialEnd::Cancelled, Conclusion::Cancelled);
        } else if self.study.is_misread {
            self.end_all(&TrialEnd::Cancelled, Conclusion::Misread);
        } else if self.is_out_of_time() {
            self.end_with_best(Conclusion::WallClockSpent);
        } else if self.is_out_of_compute() {
            self.end_with_best(Conclusion::ComputeSpent);
        } else if self.has_reached_target() {
            self.end_with_best(Conclusion::TargetReached);
        } else if self.active_trials.is_empty() && self.has_no_trials_left() {
            self.end_with_best(Conclusion::TrialsSpent);
        } else if let Some(cause) = self.control.take_pause() {
            self.record(Record::StudyPaused { cause });
        } else if let Some(cause) = self.pause_if_all_full() {
            self.record(Record::StudyPaused { cause });
        }
    }

    fn end_with_best(&mut self, cause: Conclusion) {
        if !self.must_await_best_copies() {
            self.end_all(&TrialEnd::OutOfBudget, cause);
        }
    }

    /// Ends all active trials, and the study.
    fn end_all(&mut self, end: &TrialEnd, cause: Conclusion) {
        let active: Vec<TrialId> = self.study.active().map(|trial| trial.id).collect();
        for trial in active {
            self.record(Record::TrialEnded { trial, end: end.clone() });
            self.reschedule(trial);
        }
        self.record(Record::StudyEnded { cause });
    }

    pub(super) fn has_no_trials_left(&self) -> bool {
        self.searcher.is_over(&self.study) && next_repeat(&self.study) == NextRepeat::Nothing
            || self.study.fails_always()
    }

    /// The cause for a pause if every node's storage is full, so that waiting is pointless.
    fn pause_if_all_full(&self) -> Option<Pause> {
        let open = self.view.nodes().any(|(_, node)| node.takes_units());
        if open { None } else { self.full_nodes.last_error.clone() }
    }

    fn rest_if_idle(&mut self) {
        let is_idle = self.study.phase != Phase::Running && self.running.is_empty();
        if is_idle && self.records.are_all_durable() && !self.control.is_resting {
            self.control.is_resting = true;
            self.outbox.push(Command::Rest);
        }
    }
}
