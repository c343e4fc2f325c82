//! Successive halving (Jamieson & Talwalkar, "Non-stochastic Best Arm Identification and
//! Hyperparameter Optimization", AISTATS 2016) of cohorts, and Hyperband (Li et al., JMLR 2018).
//!
//! A cohort is a fixed number of consecutive trials, and a trial is compared only within its
//! cohort. So the inputs of every decision are fixed in advance, and timing changes nothing. No
//! slot idles: the slots of waiting trials go to the next cohorts. A decision is made as soon as it
//! is certain: a trial that enough others have beaten does not wait for the rest.

use super::{Boundary, Policy};
use crate::ids::{Epoch, TrialId};
use crate::record::Decision;
use crate::spec::PolicyKind;
use std::ops::Range;

/// The largest default cohort.
const COHORT_MAX: u32 = 81;

/// The schedule of one cohort.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Bracket {
    /// The first rung, in epochs; at least 1.
    pub min_epochs: u32,
    /// The number of trials that are compared with each other.
    pub cohort: u32,
}

/// Rungs at `min_epochs · eta^k`; the best of each cohort pass, one in `eta`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Halving {
    eta: u32,
    /// The brackets that consecutive cohorts cycle through.
    brackets: Vec<Bracket>,
    /// A smaller round of them that comes first; may be empty.
    first_round: Vec<Bracket>,
}

impl Halving {
    /// The halving schedule of a policy, if it has one.
    pub fn of(policy: PolicyKind) -> Option<Self> {
        match policy {
            PolicyKind::Halving { min_epochs, eta, cohort } => {
                Some(Self::of_cohorts(min_epochs, eta, cohort))
            }
            PolicyKind::Hyperband { min_epochs, eta, epochs, trials } => {
                Some(Self::hyperband(min_epochs, eta, epochs).scaled_to(trials))
            }
            _ => None,
        }
    }

    /// Plain successive halving: all cohorts have the same bracket.
    pub fn of_cohorts(min_epochs: u32, eta: u32, cohort: u32) -> Self {
        let bracket = Bracket { min_epochs: min_epochs.max(1), cohort: cohort.max(1) };
        Self { eta: eta.max(2), brackets: vec![bracket], first_round: Vec::new() }
    }

    /// The default cohort size: large enough that one trial trains to the end, but capped so that
    /// trials do not wait for too many others.
    pub fn usual_cohort(min_epochs: u32, eta: u32, epochs: u32) -> u32 {
        let before_the_end =
            rungs(min_epochs.max(1), eta.max(2)).take_while(|rung| *rung < epochs.into());
        eta.saturating_pow(before_the_end.count() as u32).clamp(eta, COHORT_MAX)
    }

    /// Hyperband's brackets, from large cohorts with an early first rung to small ones with a late
    /// one. All cost about the same.
    pub fn hyperband(min_epochs: u32, eta: u32, epochs: u32) -> Self {
        let eta = eta.max(2);
        let first = min_epochs.max(1);
        let rungs =
            |from: u32| rungs(from, eta).take_while(|rung| *rung < epochs.into()).count() as u32;
        let s_max = rungs(first);
        let bracket = |s: u32| Bracket {
            min_epochs: first.saturating_mul(eta.saturating_pow(s_max - s)),
            cohort: ((s_max + 1) * eta.saturating_pow(s)).div_ceil(s + 1),
        };
        Self { eta, brackets: (0..=s_max).rev().map(bracket).collect(), first_round: Vec::new() }
    }

    /// Scales the first round of the brackets to this many trials, if a number is given. The trials
    /// of an extension get full rounds.
    #[must_use]
    pub(crate) fn scaled_to(mut self, trials: Option<u32>) -> Self {
        let Some(trials) = trials.map(|trials| u64::from(trials.max(1))) else { return self };
        let round = self.round_len();
        let mut unscaled_end = 0;
        let mut start = 0;
        for bracket in &self.brackets {
            unscaled_end += u64::from(bracket.cohort);
            let end = (unscaled_end * trials + round / 2) / round;
            self.first_round.push(Bracket { cohort: (end - start) as u32, ..*bracket });
            start = end;
        }
        self
    }

    /// The number of trials in one round of all brackets.
    pub(crate) fn round_len(&self) -> u64 {
        self.brackets.iter().map(|bracket| u64::from(bracket.cohort)).sum()
    }

    /// The brackets, in the order in which cohorts use them.
    pub fn brackets(&self) -> &[Bracket] {
        &self.brackets
    }

    /// The reduction factor: one trial in `eta` passes a rung.
    pub fn eta(&self) -> u32 {
        self.eta
    }

    /// How many trials the largest cohort has.
    pub(crate) fn cohort_max(&self) -> u32 {
        self.brackets.iter().map(|bracket| bracket.cohort).max().unwrap_or(1)
    }

    /// The trial ids of a trial's cohort, and its bracket.
    pub fn cohort_of(&self, trial: TrialId) -> (Range<u32>, Bracket) {
        let len = |round: &[Bracket]| round.iter().map(|bracket| bracket.cohort).sum::<u32>();
        let (mut first, round) = match trial.0.checked_sub(len(&self.first_round)) {
            None => (0, &self.first_round),
            Some(later) => (trial.0 - later % len(&self.brackets), &self.brackets),
        };
        for bracket in round {
            let next = first.saturating_add(bracket.cohort);
            if trial.0 < next {
                return (first..next, *bracket);
            }
            first = next;
        }
        unreachable!("a round has all of its cohorts")
    }

    /// How many trials of a cohort of `size` remain after `rungs` rungs.
    fn survivors(&self, size: u32, rungs: u32) -> u32 {
        (size / self.eta.saturating_pow(rungs)).max(1)
    }
}

/// The rungs from the first one on, in epochs.
fn rungs(first: u32, eta: u32) -> impl Iterator<Item = u64> {
    std::iter::successors(Some(u64::from(first)), move |rung| Some(rung * u64::from(eta)))
}

impl Policy for Halving {
    fn has_chosen(&self, trial: TrialId, done: Epoch) -> bool {
        done.0 >= self.cohort_of(trial).1.min_epochs
    }

    fn decide(&self, at: &Boundary<'_>) -> Option<Decision> {
        let (cohort, bracket) = self.cohort_of(at.trial);
        let cohort = cohort.start..cohort.end.min(at.trials.max(at.trial.0 + 1));
        let epoch = u64::from(at.epoch.0);
        let rung =
            rungs(bracket.min_epochs, self.eta).take_while(|rung| *rung <= epoch).enumerate();
        let Some((rung, _)) = rung.last().filter(|(_, rung)| *rung == epoch) else {
            return Some(Decision::Continue);
        };
        let size = cohort.len() as u32;
        let reach = self.survivors(size, rung as u32);
        let pass = self.survivors(size, rung as u32 + 1);
        let Some(own) = at.value_of(at.trial) else { return Some(Decision::Continue) };
        let direction = at.study.creation.spec.objective.direction;
        let mut ahead = 0;
        let mut arrived = 0;
        let mut pending = 0;
        for other in cohort.clone().map(TrialId) {
            match at.value_of(other) {
                Some(value) => {
                    // A trial that a user has extended has taken no promotion.
                    arrived += u32::from(at.study.trials[other.0 as usize].own_epochs.is_none());
                    // Ties go to the earlier trial.
                    ahead +=
                        u32::from(direction.compare(value, own).then(other.cmp(&at.trial)).is_lt());
                }
                None => pending += u32::from(at.is_open(other)),
            }
        }
        let pending = pending.min(reach.saturating_sub(arrived));
        if at.prunes_by_front() {
            // Any newcomer can change the order within a front.
            let passes = || at.rank_among(cohort.map(TrialId)).0 < pass as usize;
            (pending == 0).then(|| if passes() { Decision::Continue } else { Decision::Stop })
        } else if ahead >= pass {
            Some(Decision::Stop)
        } else if ahead + pending < pass || size == 1 {
            Some(Decision::Continue)
        } else {
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hyperband_has_brackets_of_equal_cost() {
        let halving = Halving::hyperband(1, 3, 81);
        let brackets: Vec<(u32, u32)> =
            halving.brackets().iter().map(|bracket| (bracket.min_epochs, bracket.cohort)).collect();
        // Table 1 of the paper.
        assert_eq!(brackets, [(1, 81), (3, 34), (9, 15), (27, 8), (81, 5)]);
    }

    #[test]
    fn a_small_budget_is_shared_among_the_brackets() {
        let cohorts = |trials| {
            let halving = Halving::hyperband(1, 3, 10).scaled_to(trials);
            let cohorts = (0..30).map(|trial| halving.cohort_of(TrialId(trial)));
            let mut cohorts: Vec<_> =
                cohorts.map(|(ids, bracket)| (ids, bracket.min_epochs)).collect();
            cohorts.dedup();
            cohorts
        };
        assert_eq!(cohorts(None), [(0..27, 1), (27..39, 3)]);
        assert_eq!(
            cohorts(Some(20)),
            [(0..11, 1), (11..16, 3), (16..18, 9), (18..20, 27), (20..47, 1)]
        );
        assert_eq!(cohorts(Some(3)), [(0..2, 1), (2..3, 9), (3..30, 1)]);
    }

    #[test]
    fn one_of_a_cohort_trains_to_its_end() {
        let cohorts = [(1, 3, 2), (1, 3, 9), (1, 3, 50), (5, 2, 20), (1, 3, 1000), (1, 2, 1)];
        let cohorts = cohorts.map(|(first, eta, epochs)| Halving::usual_cohort(first, eta, epochs));
        assert_eq!(cohorts, [3, 9, 81, 4, 81, 2]);
    }

    #[test]
    fn cohorts_cycle_through_the_brackets() {
        let halving = Halving::hyperband(1, 3, 9);
        let cohorts: Vec<_> =
            [0, 8, 9, 13, 14, 16, 17].map(|t| halving.cohort_of(TrialId(t)).0).into();
        assert_eq!(cohorts, [0..9, 0..9, 9..14, 9..14, 14..17, 14..17, 17..26]);
    }
}
