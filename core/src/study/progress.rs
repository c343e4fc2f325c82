//! How far a study has got. For reports only; no decision depends on it.
//!
//! Work is counted in epochs. How many trials will train beyond an epoch follows from the policy's quotas at
//! first, and from the trials that have got there later.

use super::{Phase, Study};
use crate::ids::TrialId;
use crate::policy::promotion::expected_shares;
use crate::policy::{Halving, Population, survivors_min};
use crate::record::{Conclusion, TrialEnd};
use crate::spec::PolicyKind;
use crate::trial::Trial;
use std::collections::BTreeMap;

/// A policy's quota at a rung counts as much as this many trials that have got there.
const QUOTA_WEIGHT: f64 = 8.0;

/// The shares of the trials that pass the median rule at its first epoch, at twice that, and so on.
const MEDIAN_SHARES: [f64; 3] = [0.45, 0.5, 0.7];

/// `auto` may widen a rung until about this share passes it.
pub(super) const AUTO_SHARE_MAX: f64 = 0.85;

/// The brackets of this many trials stand for all.
const BRACKETED_MAX: u32 = 256;

/// The usual mean epochs of a trial under a budget of trainings. The study's own mean counts for little, since
/// promotions come in bursts.
const TRIAL_EPOCHS: f64 = 4.5;
const TRIAL_WEIGHT: f64 = 100.0;

/// About this share of such a budget starts no trial, and goes to its best trials at the end.
const LAST_SHARE: f64 = 0.42;

/// The trials that were last seen at one epoch.
#[derive(Default)]
struct AtEpoch {
    ended: f64,
    paused: f64,
    continuing: f64,
    /// The share of those that get there which the policy is expected to let pass, if it is a rung.
    quota: Option<f64>,
}

impl Study {
    /// The study's progress in units: done, and expected in total. At least the share of a time budget that
    /// is spent is done.
    pub fn progress_units(&self) -> (f64, f64) {
        if let Some(progress) = self.unloaded_progress {
            return progress;
        }
        let units = f64::from(self.visits_per_epoch()) + 1.0;
        let trials = self.trials_max().max(self.trials.len() as u64) as f64;
        let (done, total) = match self.training_length().or_else(|| self.guessed_length()) {
            None => (0.0, trials),
            Some(length) => self.work(trials, length, units),
        };
        let time_spent = self.time_left().map_or(0.0, |(_, share_left)| 1.0 - share_left);
        let has_ended = self.phase == Phase::Ended(Conclusion::TrialsSpent);
        let total = total.max(done);
        (units * if has_ended { total } else { done.max(time_spent * total) }, units * total)
    }

    /// The epochs of a trial that is not pruned, once that is known.
    pub(super) fn training_length(&self) -> Option<u32> {
        let spec = &self.creation.spec;
        let is_whole = |trial: &&Trial| match trial.end {
            Some(TrialEnd::Stopped) => spec.search.policy == PolicyKind::None,
            ref end => *end == Some(TrialEnd::Completed),
        };
        let longest =
            || self.trials.iter().filter(is_whole).map(|it| it.last_epoch().0.max(1)).max();
        spec.epochs().or_else(|| if spec.reinvests() { self.legs.first_length } else { longest() })
    }

    /// Until the length is known, the trial that is furthest on is taken to have trained a third of it.
    fn guessed_length(&self) -> Option<u32> {
        let has_ends = self.trials.iter().any(|trial| trial.end.is_some());
        let furthest = self.trials.iter().map(|trial| trial.last_epoch().0.max(1)).max();
        furthest
            .filter(|_| has_ends && !self.creation.spec.reinvests())
            .map(|it| it.saturating_mul(3))
    }

    /// The epochs that are done, and those that are expected in total.
    fn work(&self, trials: f64, length: u32, units: f64) -> (f64, f64) {
        let spec = &self.creation.spec;
        let active = self.trials.iter().filter(|trial| trial.end.is_none() && !trial.undecided);
        let partial: f64 = active.map(|trial| trial.visited.len() as f64 / units).sum();
        if Population::of(spec).is_some() {
            let ended = self.trials.iter().filter(|trial| trial.end.is_some()).count();
            return (ended as f64, trials);
        }
        let trained = self.epochs_trained() as f64 + partial;
        let has_starts = self.has_legs() && spec.workload().keeps_slots();
        let startup = if has_starts { self.startup_epochs() } else { 0.0 };
        let starts = self.trials.iter().filter(|it| it.last_epoch().0 > 0).count() as f64;
        let done = trained + startup * starts;
        let left = match spec.budget.trainings.filter(|_| spec.reinvests() && !self.legs.is_closed)
        {
            Some(trainings) => {
                let mean = self.epochs_trained() as f64 / self.trainings_spent();
                let training = if mean > 0.0 { mean } else { length.into() };
                let epochs = (f64::from(trainings) * training - trained).max(trained / 100.0);
                epochs + startup * (self.trials_expected(f64::from(trainings) * training) - starts)
            }
            None => self.epochs_left(trials, length, startup) - partial,
        };
        (done, done + left.max(0.0))
    }

    /// The trials that a budget of this many epochs will have started.
    fn trials_expected(&self, budget: f64) -> f64 {
        let (planned, trials) = (self.legs.epochs as f64, self.trials.len() as f64);
        let each = (planned + TRIAL_WEIGHT * TRIAL_EPOCHS) / (trials + TRIAL_WEIGHT);
        trials + ((1.0 - LAST_SHARE) * budget - planned).max(0.0) / each
    }

    /// The expected further epochs of this many trials. `startup` is the cost of starting a process.
    fn epochs_left(&self, trials: f64, length: u32, startup: f64) -> f64 {
        let spec = &self.creation.spec;
        let mut epochs: BTreeMap<u32, AtEpoch> = BTreeMap::new();
        let mut longer = 0.0;
        for trial in &self.trials {
            let epoch = trial.last_epoch().0;
            let at = epochs.entry(epoch).or_default();
            match trial.end {
                Some(_) => at.ended += 1.0,
                None if trial.undecided => at.paused += 1.0,
                None => at.continuing += 1.0,
            }
            if trial.end.is_none() {
                longer +=
                    f64::from(trial.own_epochs.unwrap_or(0).saturating_sub(length.max(epoch)));
            }
        }
        for (rung, quota) in self.quotas(trials, length) {
            epochs.entry(rung).or_default().quota = Some(quota);
        }
        epochs.entry(length).or_default();
        let repeats = self.repeats_epochs();
        // The first trials pass whatever their results are.
        let unjudged = match spec.search.policy {
            PolicyKind::Median { min_trials, .. } => f64::from(min_trials),
            PolicyKind::Asha { .. } => 1.0,
            _ => 0.0,
        };
        // The trials that have got beyond the previous epoch, and those that are still to.
        let mut beyond = self.trials.len() as f64;
        let mut coming = trials - beyond;
        let (mut previous, mut left) = (0, longer + startup * coming);
        for (epoch, at) in epochs.range(..=length) {
            left += coming * f64::from(epoch - previous);
            beyond -= at.ended + at.paused + at.continuing;
            let passed = beyond + if *epoch > 0 { at.continuing } else { 0.0 };
            let open = coming + at.paused;
            let (quota, weight) = at.quota.map_or((1.0, 1.0), |quota| (quota, QUOTA_WEIGHT));
            let judged = (passed - unjudged).max(0.0);
            let mut passing = open * (judged + weight * quota) / (judged + at.ended + weight);
            if at.quota.is_some() && self.has_legs() {
                // A trial that is not promoted stays paused.
                let least = survivors_min(*epoch, length, 1.0) as f64;
                passing = (least.max(quota * (passed + at.ended + open)) - passed).clamp(0.0, open);
            } else if at.quota.is_some() && spec.search.policy.pauses_trials() {
                // The last cohort has a winner too.
                passing = passing.ceil().min(open);
            }
            if at.quota.is_some() {
                left += passing * if repeats { startup + f64::from(*epoch) } else { 0.0 };
            }
            (previous, coming) = (*epoch, passing + at.continuing);
        }
        left
    }

    /// The policy's rungs, each with the share of its trials that is expected to pass.
    fn quotas(&self, trials: f64, length: u32) -> Vec<(u32, f64)> {
        let rungs = |first, ratio| rungs(first, ratio, length);
        let policy = self.creation.spec.search.policy;
        let halving = match policy {
            PolicyKind::Asha { min_epochs, eta } => Some(Halving::of_cohorts(min_epochs, eta, 1)),
            PolicyKind::Auto { .. } => {
                // Its rungs widen once later results show how well they predict.
                let widened =
                    |(rung, share): (u32, f64)| (rung, share.max(share.midpoint(AUTO_SHARE_MAX)));
                return expected_shares(self).into_iter().map(widened).collect();
            }
            PolicyKind::Median { grace_epochs, .. } => {
                return rungs(grace_epochs, 2).zip(MEDIAN_SHARES).collect();
            }
            _ => Halving::of(policy),
        };
        let Some(halving) = halving else { return Vec::new() };
        let (count, eta) = ((trials as u32).min(BRACKETED_MAX), f64::from(halving.eta()));
        let mut pruned: BTreeMap<u32, f64> = BTreeMap::new();
        for trial in (0..count).map(TrialId) {
            let mut survival = 1.0;
            for rung in rungs(halving.cohort_of(trial).1.min_epochs, halving.eta()) {
                *pruned.entry(rung).or_default() += survival * (1.0 - 1.0 / eta);
                survival /= eta;
            }
        }
        let mut reached = f64::from(count);
        let quota = |(rung, pruned): (u32, f64)| {
            reached -= pruned;
            (rung, reached / (reached + pruned))
        };
        pruned.into_iter().map(quota).collect()
    }

    /// Whether paused trials seem to start over, because they cannot stay suspended.
    pub(super) fn repeats_epochs(&self) -> bool {
        let spec = &self.creation.spec;
        spec.workload().keeps_slots()
            && spec.search.policy.pauses_trials()
            && self.repeated_epochs > 0
    }
}

/// The epochs below `length`, from `first` on, that are `ratio` times apart.
pub(super) fn rungs(first: u32, ratio: u32, length: u32) -> impl Iterator<Item = u32> {
    let next = move |rung: &u32| rung.checked_mul(ratio.max(2));
    std::iter::successors(Some(first.max(1)), next).take_while(move |rung| *rung < length)
}
