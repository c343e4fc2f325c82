//! Decides when new trials are proposed and when the study ends.

use super::suggestions::{Next, Suggestions};
use super::{Command, Engine};
use crate::ids::{Digest, Moment, TrialId};
use crate::policy::Successor;
use crate::record::{Conclusion, End, Pause, Record};
use crate::spec::{Budget, Spec};
use crate::study::Phase;
use crate::trial::Trial;
use crate::value::Config;

/// The most trials proposed in one step; more follow when their records are durable. Proposing
/// thousands at once would block the leader.
const PROPOSED_MAX: usize = 256;

impl Engine {
    /// Advances the study after every event: proposes trials, starts units, pauses or ends.
    pub(super) fn advance(&mut self) {
        self.decide_waiting();
        self.review_exclusions();
        self.review_backups();
        self.line_up_all();
        if self.is_open() {
            for _ in 0..PROPOSED_MAX {
                if !self.wants_trials() || !self.propose() {
                    break;
                }
            }
            self.dispatch();
            self.watch_for_stalls();
        } else {
            self.stalled = None;
            self.evict_all(None);
            self.stop_units();
        }
        let running = self.study.phase == Phase::Running;
        let cancelled = self.cancelled && !matches!(self.study.phase, Phase::Ended(_));
        if (running || cancelled) && self.running.is_empty() {
            self.conclude();
        }
        self.rest();
    }

    /// Stops units whose results would no longer count, or that have exceeded the pause deadline.
    fn stop_units(&mut self) {
        let waited = self.pause_ends.is_some_and(|end| end <= self.now);
        if waited || self.running.is_empty() {
            self.pause_ends = None;
        }
        if self.cancelled || waited || self.is_over() {
            self.commands.extend(self.running.stop_all().into_iter().map(Command::StopUnit));
        }
    }

    /// Whether units may start.
    pub(super) fn is_open(&self) -> bool {
        let wanted = !self.cancelled && self.pausing.is_none();
        self.study.phase == Phase::Running && wanted && !self.is_over()
    }

    /// Whether a stopping criterion is met, even if trials remain.
    fn is_over(&self) -> bool {
        self.study.is_misread
            || self.is_out_of_time()
            || self.is_out_of_compute()
            || self.has_reached_target()
    }

    fn is_out_of_compute(&self) -> bool {
        let seconds = self.study.creation.spec.budget.compute_seconds;
        seconds.is_some_and(|most| self.study.compute_millis / 1000 >= most)
    }

    /// Whether the best trial has reached `budget.target`.
    fn has_reached_target(&self) -> bool {
        let spec = &self.study.creation.spec;
        let best =
            self.study.best().filter(|(_, best)| !best.is_provisional).map(|(_, best)| best.value);
        let reached = |(best, target)| !spec.objective.direction.better(target, best);
        best.zip(spec.budget.target).is_some_and(reached)
    }

    /// Whether the wall-clock budget is spent.
    fn is_out_of_time(&self) -> bool {
        self.time_ends().is_some_and(|end| end <= self.now)
    }

    /// When the wall-clock budget runs out, if the study keeps running.
    pub(super) fn time_ends(&self) -> Option<Moment> {
        let seconds = self.study.creation.spec.budget.wall_clock_seconds?;
        let spent = self.study.active_millis_at(self.now);
        let left = seconds.saturating_mul(1000).saturating_sub(spent);
        Some(Moment(self.now.0.saturating_add(left)))
    }

    /// The expected total number of trials.
    pub(super) fn trials_expected(&self) -> u32 {
        let known = self.study.trials.len() as u64;
        let most = if self.exhausted { known } else { self.study.trials_max().max(known) };
        u32::try_from(most).unwrap_or(u32::MAX)
    }

    /// Whether to propose another trial. Twice as many trials as slots keep the slots busy while
    /// some trials wait for their partition. The last trials all start together, because a
    /// remainder that starts late would run alone.
    fn wants_trials(&self) -> bool {
        let spec = &self.study.creation.spec;
        let left = self.study.trials_max().saturating_sub(self.study.trials.len() as u64);
        let slots = self.view.slots_len().min(self.bounds.units_max) as u64;
        if left == 0 || self.exhausted || self.awaits_results || slots == 0 {
            return false;
        }
        if self.withholds_proposals() {
            return false;
        }
        let active = self.under_way.eager_len() as u64;
        match spec.search.concurrency {
            Some(concurrency) => active < u64::from(concurrency.max(1)),
            None => active < 2 * slots || (left <= 2 * slots && !self.suggestions.learn()),
        }
    }

    /// Proposes one trial. Returns false if the sampler is exhausted or waits for results.
    fn propose(&mut self) -> bool {
        let trial = TrialId(self.study.trials.len() as u32);
        let (config, from) = match self.suggestions.next(&self.study) {
            Next::Begin(point) => (self.study.creation.spec.models.complete(point), None),
            Next::GoOn(Successor { donor, epoch, config }) => (config, Some((donor, epoch))),
            Next::Wait => {
                self.awaits_results = true;
                return false;
            }
            Next::Nothing => {
                (self.exhausted, self.results_are_new) = (true, true);
                return false;
            }
        };
        self.record(Record::TrialProposed { trial, config, from });
        self.make_ready(trial);
        true
    }

    pub(super) fn enqueue(&mut self, config: Config, key: Option<Digest>) {
        self.exhausted = false;
        self.record(Record::ConfigEnqueued { config, key });
    }

    /// Changes the budget of the study and its trials.
    pub(super) fn change_budget(&mut self, budget: Budget, key: Option<Digest>) {
        let spec = &self.study.creation.spec;
        let is_sound = || Spec { budget, ..spec.clone() }.check().is_ok();
        let is_cancelled = self.study.phase == Phase::Ended(Conclusion::Cancelled);
        if budget == spec.budget || is_cancelled || !is_sound() {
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

    fn admit_reopened_trials(&mut self) {
        (self.exhausted, self.resting) = (false, false);
        self.exclusions.probe_now(None);
        // Reopened trials will produce new results, so the sampler's history is rebuilt.
        self.suggestions = Suggestions::of(&self.study);
        let active: Vec<TrialId> = self.study.active().map(|trial| trial.id).collect();
        let again = active.into_iter().filter(|trial| self.under_way.since(*trial).is_none());
        for trial in again.collect::<Vec<_>>() {
            self.settle(trial);
        }
    }

    /// Called when no unit is running: pauses or ends the study if either is due.
    fn conclude(&mut self) {
        if self.cancelled {
            self.end_all(&End::Cancelled, Conclusion::Cancelled);
        } else if self.study.is_misread {
            self.end_all(&End::Cancelled, Conclusion::Misread);
        } else if self.is_out_of_time() {
            self.end_all(&End::OutOfBudget, Conclusion::WallClockSpent);
        } else if self.is_out_of_compute() {
            self.end_all(&End::OutOfBudget, Conclusion::ComputeSpent);
        } else if self.has_reached_target() {
            self.end_all(&End::OutOfBudget, Conclusion::TargetReached);
        } else if self.under_way.is_empty() && self.nothing_left() {
            self.record(Record::StudyEnded { cause: Conclusion::TrialsSpent });
        } else if let Some(cause) = self.pausing.take() {
            self.record(Record::StudyPaused { cause });
        } else if let Some(cause) = self.full_everywhere() {
            self.record(Record::StudyPaused { cause });
        }
    }

    /// Ends all active trials, and the study.
    fn end_all(&mut self, end: &End, cause: Conclusion) {
        let active: Vec<TrialId> = self.study.active().map(|trial| trial.id).collect();
        for trial in active {
            self.record(Record::TrialEnded { trial, end: end.clone() });
            self.settle(trial);
        }
        self.record(Record::StudyEnded { cause });
    }

    fn nothing_left(&self) -> bool {
        self.exhausted
            || self.study.trials.len() as u64 >= self.study.trials_max()
            || self.study.fails_always()
    }

    /// The cause for a pause if every node's storage is full, so that waiting is pointless.
    fn full_everywhere(&self) -> Option<Pause> {
        let open = self.view.nodes().any(|(_, node)| node.takes_units());
        self.full.said.clone().filter(|_| !open)
    }

    fn rest(&mut self) {
        let still = self.study.phase != Phase::Running && self.running.is_empty();
        if still && self.records.are_all_durable() && !self.resting {
            self.resting = true;
            self.commands.push_back(Command::Rest);
        }
    }
}
