//! The `auto` policy of studies that predate [`super::promotion`]: successive halving that checks whether
//! early ranks predict later ones, and resumes paused trials where they do not.
//!
//! Trials are compared within cohorts of consecutive trials. A trial that misses a promotion is
//! paused, not pruned, until its cohort's [`Race`] is over. The race is a function of the cohort's
//! results alone, so timing changes nothing. In arrival order, [`AsynchronousAuto`] takes its place.

mod asynchronous;
mod race;

pub(super) use asynchronous::AsynchronousAuto;

use super::quotas::{END, REDUCTION, ranking, survivors_min};
use super::{Boundary, PROPOSALS_PER_RUNG, Policy};
use crate::compat::Rule;
use crate::ids::{Epoch, TrialId};
use crate::record::Decision;
use crate::spec::{EPOCHS, PolicyKind};
use crate::study::Study;
use race::{Race, Rung};
use std::collections::BTreeSet;
use std::ops::{Range, RangeInclusive};

/// The ratio of consecutive rungs' epochs.
const RUNG_RATIO: u32 = 3;

/// See [`super::quotas::leader_quota`].
const MARGIN: f64 = 2.0;

/// By default, the first rung is at this fraction of a trial's epochs.
const FIRST_RUNG_DIVISOR: u32 = 50;

/// The range of the default cohort size.
const DEFAULT_COHORT: RangeInclusive<u32> = 16..=64;

/// After the first cohort, one trial in this many trains to the end at least. Finalists that train side
/// by side save rounds of resuming.
const FINALIST_DIVISOR: usize = 32;

/// The sampler sees a cohort's next rung when the cohort is this many times older: the trial budget
/// divided by the divisor, within the range. A large study can afford to keep more cohorts in flight.
const AGE_RATIO: RangeInclusive<u32> = RUNG_RATIO..=12;
const AGE_RATIO_DIVISOR: u32 = 40;

/// Successive halving with rungs at `min_epochs · 3^k`, whose quotas grow where ranks are unreliable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Auto {
    /// The first rung, in epochs.
    pub min_epochs: u32,
    /// The number of trials that are compared with each other.
    pub cohort: u32,
}

impl Auto {
    /// The settings of `policy`, if it is `auto`.
    pub fn of(policy: PolicyKind) -> Option<Self> {
        match policy {
            PolicyKind::Auto { min_epochs, cohort } => Some(Self { min_epochs, cohort }),
            _ => None,
        }
    }

    /// The default first rung for trials of this many epochs.
    pub fn default_min_epochs(epochs: u32) -> u32 {
        let is_unknown = epochs == *EPOCHS.end();
        if is_unknown { 1 } else { (epochs / FIRST_RUNG_DIVISOR).max(1) }
    }

    /// The default cohort size: about one trial of a cohort trains to the end.
    pub fn default_cohort(min_epochs: u32, epochs: u32) -> u32 {
        let rungs = rungs(min_epochs, epochs).count() as u32;
        let cohort = (REDUCTION as u32).saturating_pow(rungs);
        cohort.clamp(*DEFAULT_COHORT.start(), *DEFAULT_COHORT.end())
    }

    /// The epochs after which trials of `epochs` epochs are compared.
    pub fn rungs(self, epochs: u32) -> impl Iterator<Item = u32> {
        rungs(self.min_epochs, epochs)
    }

    /// The cohort of `trial` in a study of `trials` trials. A remainder of less than half a cohort
    /// joins the one before it.
    pub fn cohort_of(self, trial: TrialId, trials: u32) -> Range<u32> {
        let size = self.cohort.max(1);
        let last = (trials.saturating_add(size / 2) / size).saturating_sub(1);
        let index = (trial.0 / size).min(last);
        let end = if index == last { trials } else { (index + 1) * size };
        index * size..end
    }

    /// How many trials after a cohort's last one a proposal must be based on to see the cohort.
    pub const SAMPLER_DELAY: u32 = RUNG_RATIO * PROPOSALS_PER_RUNG as u32;

    /// The last visible epoch of a trial that the sampler does not see yet.
    pub(crate) const HIDDEN: Epoch = Epoch(0);

    /// The last epoch of each of `visible` that a proposal based on all trials up to their end may
    /// see, or `None` while one is missing. The older a cohort is, the higher its visible rung. If
    /// its first two rungs disagree, it stays hidden until the third; an older study awaits all results
    /// of a cohort whose ranks disagree.
    ///
    /// The list ends before the first cohort that is too young for its second rung. Results of the
    /// first alone would steer the sampler towards configurations that only start fast.
    pub(crate) fn visible_epochs(self, study: &Study, visible: Range<u32>) -> Option<Vec<Epoch>> {
        let trials = planned_trials(study);
        let is_parallel = study.rules.has(Rule::ParallelSearch);
        let ratio = match is_parallel {
            true => (trials / AGE_RATIO_DIVISOR).clamp(*AGE_RATIO.start(), *AGE_RATIO.end()),
            false => RUNG_RATIO,
        };
        let mut epochs = Vec::new();
        let mut next = visible.start;
        while next < trials {
            let cohort = self.cohort_of(TrialId(next), trials);
            let age = visible.end.saturating_sub(cohort.end) / Self::SAMPLER_DELAY;
            let Some(level) = age.checked_ilog(ratio).map(|steps| steps as usize + 1) else {
                break;
            };
            let rank = |members: &[TrialId], epoch: Epoch| ranking(study, members, epoch);
            let mut race = self.race(study, cohort.clone());
            let mut first_pass = race.clone();
            let is_young = level < race.last_level() + usize::from(is_parallel);
            if is_young && (first_pass.run_first_pass(level, &rank)? || is_parallel && level > 1) {
                epochs.extend((next..cohort.end).map(|trial| first_pass.epoch_of(TrialId(trial))));
            } else if is_young && is_parallel {
                epochs.extend((next..cohort.end).map(|_| Self::HIDDEN));
            } else {
                race.run(&rank)?;
                epochs.extend((next..cohort.end).map(|_| END));
            }
            next = cohort.end;
        }
        Some(epochs)
    }

    fn is_at_rung(self, at: &Boundary<'_>) -> bool {
        self.rungs(at.study.creation.spec.budget.epochs).any(|rung| rung == at.epoch.0)
    }

    /// A cohort's race before any result.
    fn race(self, study: &Study, members: Range<u32>) -> Race {
        let epochs = study.creation.spec.budget.epochs;
        let share = members.len() as f64 / f64::from(planned_trials(study).max(1));
        let is_parallel = study.rules.has(Rule::ParallelSearch);
        let finalists =
            if is_parallel && members.start > 0 { members.len() / FINALIST_DIVISOR } else { 1 };
        let mut quota = members.len();
        let mut rungs = Vec::new();
        for epoch in self.rungs(epochs) {
            quota /= REDUCTION;
            let quota = quota.max(survivors_min(epoch, epochs, share)).max(finalists.max(1));
            rungs.push(Rung { epoch: Epoch(epoch), quota });
        }
        rungs.push(Rung { epoch: END, quota: 0 });
        Race::new(members, rungs, is_parallel)
    }

    /// Runs the race of a trial's cohort as far as the results allow.
    fn progress(self, at: &Boundary<'_>) -> Progress {
        let mut members = self.cohort_of(at.trial, planned_trials(at.study));
        // A sampler may run out of configurations before the budget does.
        members.end = members.end.min(at.trials.max(at.trial.0 + 1));
        let initial = self.race(at.study, members);
        let mut race = initial.clone();
        let outcome = race.run(&|members, epoch| ranking(at.study, members, epoch));
        Progress { initial, race, is_over: outcome.is_some() }
    }
}

/// The state of a cohort's race.
struct Progress {
    /// The race before any result, whose quotas are lower bounds.
    initial: Race,
    race: Race,
    is_over: bool,
}

impl Progress {
    fn decision(&self, at: &Boundary<'_>) -> Option<Decision> {
        if self.race.epoch_of(at.trial) > at.epoch || self.is_certain_to_pass(at) {
            Some(Decision::Continue)
        } else {
            self.is_over.then_some(Decision::Stop)
        }
    }

    /// Whether the trial is within the rung's quota, whatever the missing results are. It then
    /// continues at once, which saves a program its restart.
    fn is_certain_to_pass(&self, at: &Boundary<'_>) -> bool {
        let race =
            if at.study.rules.has(Rule::ParallelSearch) { &self.race } else { &self.initial };
        let Some(quota) = race.quota_at(at.epoch) else { return true };
        let Some(own) = at.value_of(at.trial) else { return true };
        let direction = at.study.creation.spec.objective.direction;
        let is_behind = |other: TrialId| {
            let value = at.value_of(other).filter(|_| !at.prunes_by_front());
            value.is_some_and(|value| direction.better(own, value))
        };
        let rivals = race.contenders(at.epoch).filter(|other| *other != at.trial);
        rivals.filter(|other| !is_behind(*other)).count() < quota
    }
}

impl Policy for Auto {
    fn has_chosen(&self, _: TrialId, done: Epoch) -> bool {
        done.0 >= self.min_epochs
    }

    fn decide(&self, at: &Boundary<'_>) -> Option<Decision> {
        if !self.is_at_rung(at) {
            return Some(Decision::Continue);
        }
        self.progress(at).decision(at)
    }

    fn decidable(&self, study: &Study, trials: u32, waiting: &BTreeSet<TrialId>) -> Vec<TrialId> {
        let mut current: Option<Progress> = None;
        let mut decidable = Vec::new();
        for trial in waiting.iter().filter_map(|id| study.trial(*id)) {
            let at = Boundary { study, trial: trial.id, epoch: trial.epoch, trials };
            current.take_if(|progress| !progress.race.contains(trial.id));
            if current.get_or_insert_with(|| self.progress(&at)).decision(&at).is_some() {
                decidable.push(trial.id);
            }
        }
        decidable
    }
}

/// The rungs from `first` on. After the first, a rung in the last third of training would save too
/// little.
fn rungs(first: u32, epochs: u32) -> impl Iterator<Item = u32> {
    let next = move |rung: &u32| {
        let next = rung.checked_mul(RUNG_RATIO)?;
        (u64::from(next) * 3 <= u64::from(epochs) * 2).then_some(next)
    };
    std::iter::successors(Some(first.max(1)).filter(|first| *first < epochs), next)
}

/// The study's trial budget. Unlike [`Boundary::trials`], it does not depend on timing.
fn planned_trials(study: &Study) -> u32 {
    u32::try_from(study.search_end().max(study.trials.len() as u64)).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_defaults_follow_the_epochs() {
        let defaults = |epochs| {
            let min_epochs = Auto::default_min_epochs(epochs);
            let auto = Auto { min_epochs, cohort: Auto::default_cohort(min_epochs, epochs) };
            (auto.rungs(epochs).collect::<Vec<_>>(), auto.cohort)
        };
        assert_eq!(defaults(1), (vec![], 16));
        assert_eq!(defaults(2), (vec![1], 16));
        assert_eq!(defaults(10), (vec![1, 3], 16));
        assert_eq!(defaults(50), (vec![1, 3, 9, 27], 64));
        assert_eq!(defaults(1000), (vec![20, 60, 180, 540], 64));
    }

    #[test]
    fn a_small_remainder_joins_the_last_cohort() {
        let auto = Auto { min_epochs: 1, cohort: 16 };
        let cohort = |trial, trials| auto.cohort_of(TrialId(trial), trials);
        assert_eq!([cohort(2, 3), cohort(0, 23), cohort(22, 23)], [0..3, 0..23, 0..23]);
        assert_eq!([cohort(15, 24), cohort(16, 24), cohort(33, 39)], [0..16, 16..24, 16..39]);
    }
}
