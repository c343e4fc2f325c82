//! Decides when new trials are proposed and when the study ends.

use super::repeats::{NextRepeat, next_repeat};
use super::suggestions::{Proposal, Suggestions};
use super::{Command, Engine};
use crate::ids::{Digest, TrialId};
use crate::policy::Successor;
use crate::record::{Conclusion, Pause, Record, TrialEnd};
use crate::spec::{Budget, Spec};
use crate::study::Phase;
use crate::trial::Trial;
use crate::value::Config;

/// The most trials proposed in one step; more follow when their records are durable. Proposing
/// thousands at once would block the leader.
const PROPOSAL_BATCH_MAX: usize = 256;

impl Engine {
    /// Advances the study after every event: proposes trials, starts units, pauses or ends.
    pub(super) fn advance(&mut self) {
        self.watch_outage();
        self.decide_waiting();
        self.review_exclusions();
        self.review_backups();
        self.queue_ready_trials();
        self.drain_after_edit();
        if self.accepts_units() && self.unaccepted_edit.is_some() {
            self.stalled_since = None;
        } else if self.accepts_units() {
            for _ in 0..PROPOSAL_BATCH_MAX {
                if !self.should_propose() || !self.propose() {
                    break;
                }
            }
            self.dispatch();
            self.watch_for_stalls();
        } else {
            self.stalled_since = None;
            self.evict_all(None);
            self.stop_units();
        }
        let running = self.study.phase == Phase::Running;
        let cancelled = self.cancelled && !matches!(self.study.phase, Phase::Ended(_));
        if (running || cancelled) && self.running.is_empty() {
            self.conclude();
        }
        self.rest_if_idle();
    }

    /// Stops units whose results would no longer count, or that have exceeded the pause deadline.
    fn stop_units(&mut self) {
        let is_past_deadline = self.pause_deadline.is_some_and(|end| end <= self.now);
        if is_past_deadline || self.running.is_empty() {
            self.pause_deadline = None;
        }
        if self.cancelled || is_past_deadline || self.should_stop() {
            self.commands.extend(self.running.stop_all().into_iter().map(Command::StopUnit));
        }
    }

    /// Whether units may start.
    pub(super) fn accepts_units(&self) -> bool {
        let should_run = !self.cancelled && self.pending_pause.is_none();
        self.study.phase == Phase::Running && should_run && !self.should_stop()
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

    /// The expected number of trials at the end of the search.
    pub(super) fn trials_expected(&self) -> u32 {
        let proposed = self.study.trials.len() as u64;
        let total = if self.exhausted { proposed } else { self.study.search_end().max(proposed) };
        u32::try_from(total).unwrap_or(u32::MAX)
    }

    /// Whether to propose another trial. Twice as many trials as slots keep the slots busy while
    /// some trials wait for their partition. The last trials all start together, because a
    /// remainder that starts late would run alone.
    fn should_propose(&self) -> bool {
        let spec = &self.study.creation.spec;
        let remaining = match self.is_search_over() {
            true => self.study.repeats_left().into(),
            false => self.study.search_end() - self.study.trials.len() as u64,
        };
        let slots = self.view.slots_len().min(self.bounds.units_max) as u64;
        if remaining == 0 || self.awaits_results || slots == 0 {
            return false;
        }
        if self.withholds_proposals() {
            return false;
        }
        let active = self.active_trials.runnable_len() as u64;
        match spec.search.concurrency {
            Some(concurrency) => active < u64::from(concurrency.max(1)),
            None => {
                active < 2 * slots || (remaining <= 2 * slots && !self.suggestions.is_adaptive())
            }
        }
    }

    /// Proposes one trial. Returns false if there is no more to propose for now.
    fn propose(&mut self) -> bool {
        if self.is_search_over() {
            return self.propose_repeat();
        }
        let trial = TrialId(self.study.trials.len() as u32);
        let (config, from) = match self.suggestions.next(&self.study) {
            Proposal::Begin(point) => (self.study.creation.spec.models.complete(point), None),
            Proposal::GoOn(Successor { donor, epoch, config }) => (config, Some((donor, epoch))),
            Proposal::Wait => {
                self.awaits_results = true;
                return false;
            }
            Proposal::Nothing => {
                (self.exhausted, self.has_new_results) = (true, true);
                return self.study.repeats_left() > 0;
            }
        };
        self.record(Record::TrialProposed { trial, config, from, origin: None });
        self.make_ready(trial);
        true
    }

    fn propose_repeat(&mut self) -> bool {
        let NextRepeat::Start(origin, config) = next_repeat(&self.study) else {
            self.awaits_results = true;
            return false;
        };
        let trial = TrialId(self.study.trials.len() as u32);
        self.record(Record::TrialProposed { trial, config, from: None, origin: Some(origin) });
        self.make_ready(trial);
        true
    }

    fn is_search_over(&self) -> bool {
        self.exhausted || self.study.trials.len() as u64 >= self.study.search_end()
    }

    pub(super) fn enqueue(&mut self, config: Config, key: Option<Digest>) {
        (self.exhausted, self.awaits_results) = (false, false);
        self.record(Record::ConfigEnqueued { config, key });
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
        (self.exhausted, self.resting) = (false, false);
        self.exclusions.probe_now(None);
        // Reopened trials will produce new results, so the sampler's history is rebuilt.
        self.suggestions = Suggestions::of(&self.study);
        let active: Vec<TrialId> = self.study.active().map(|trial| trial.id).collect();
        let reopened =
            active.into_iter().filter(|trial| self.active_trials.queue_position(*trial).is_none());
        for trial in reopened.collect::<Vec<_>>() {
            self.reschedule(trial);
        }
    }

    /// Called when no unit is running: pauses or ends the study if either is due.
    fn conclude(&mut self) {
        if self.cancelled {
            self.end_all(&TrialEnd::Cancelled, Conclusion::Cancelled);
        } else if self.study.is_misread {
            self.end_all(&TrialEnd::Cancelled, Conclusion::Misread);
        } else if self.is_out_of_time() {
            self.end_all(&TrialEnd::OutOfBudget, Conclusion::WallClockSpent);
        } else if self.is_out_of_compute() {
            self.end_all(&TrialEnd::OutOfBudget, Conclusion::ComputeSpent);
        } else if self.has_reached_target() {
            self.end_all(&TrialEnd::OutOfBudget, Conclusion::TargetReached);
        } else if self.active_trials.is_empty() && self.has_no_trials_left() {
            self.record(Record::StudyEnded { cause: Conclusion::TrialsSpent });
        } else if let Some(cause) = self.pending_pause.take() {
            self.record(Record::StudyPaused { cause });
        } else if let Some(cause) = self.pause_if_all_full() {
            self.record(Record::StudyPaused { cause });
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

    fn has_no_trials_left(&self) -> bool {
        self.is_search_over() && next_repeat(&self.study) == NextRepeat::Nothing
            || self.study.fails_always()
    }

    /// The cause for a pause if every node's storage is full, so that waiting is pointless.
    fn pause_if_all_full(&self) -> Option<Pause> {
        let open = self.view.nodes().any(|(_, node)| node.takes_units());
        if open { None } else { self.full_nodes.last_error.clone() }
    }

    fn rest_if_idle(&mut self) {
        let is_idle = self.study.phase != Phase::Running && self.running.is_empty();
        if is_idle && self.records.are_all_durable() && !self.resting {
            self.resting = true;
            self.commands.push_back(Command::Rest);
        }
    }
}
