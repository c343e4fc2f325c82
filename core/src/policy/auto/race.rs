//! The promotions within one cohort of the `auto` policy.
//!
//! The best trials of each rung are promoted to the next, up to the end of training. If their ranks
//! at the next rung disagree with those at a rung, it did not separate good from bad trials: its quota
//! grows, and paused trials follow. It also grows if the leaders of any later rung only just passed it.
//! This repeats until no quota grows. Promotions come first, so that a study that runs out of time has
//! finished trials. Each step waits for all the results that it reads.

use super::MARGIN;
use crate::ids::{Epoch, TrialId};
use crate::policy::quotas::{REDUCTION, Ranking, kendall_tau, leader_quota};
use std::ops::Range;

/// A rung is trusted from this Kendall rank correlation with the next one on.
const AGREEMENT_MIN: f64 = 0.4;

/// The fewest promoted trials whose agreement is tested.
const SAMPLE_MIN: usize = 4;

/// A rung is also trusted if the best trial at the next one was in this top share of the promoted.
const LEADER_SHARE: f64 = 0.125;

/// Ranks trials at an epoch; `None` while a result is missing.
pub(super) type Rank<'a> = dyn Fn(&[TrialId], Epoch) -> Option<Ranking> + 'a;

#[derive(Debug, Clone, Copy)]
pub(super) struct Rung {
    pub(super) epoch: Epoch,
    /// How many of its best trials are promoted at least. It only grows.
    pub(super) quota: usize,
}

/// A cohort's rungs, and how far each member has been promoted. A level is an index of a rung.
#[derive(Debug, Clone)]
pub(super) struct Race {
    members: Range<u32>,
    rungs: Vec<Rung>,
    /// The level of each member.
    levels: Vec<usize>,
    /// For each level, the members that have been promoted to it and did not fail on the way.
    rankings: Vec<Ranking>,
    /// The level that was last ranked, or whose results are awaited.
    current: usize,
    /// See [`crate::compat::Rule::ParallelSearch`].
    is_parallel: bool,
}

impl Race {
    /// `rungs` must not be empty.
    pub(super) fn new(members: Range<u32>, rungs: Vec<Rung>, is_parallel: bool) -> Self {
        let levels = vec![0; members.len()];
        Self {
            rankings: vec![Ranking::new(); rungs.len()],
            members,
            rungs,
            levels,
            current: 0,
            is_parallel,
        }
    }

    pub(super) fn members(&self) -> impl Iterator<Item = TrialId> + use<> {
        self.members.clone().map(TrialId)
    }

    /// The members that may be ranked at the rung at `epoch` when it next promotes.
    pub(super) fn contenders(&self, epoch: Epoch) -> impl Iterator<Item = TrialId> {
        // A lower rung promotes again only after a reopening, which may bring any member.
        let from = if epoch < self.rungs[self.current].epoch { 0 } else { self.current };
        self.members().filter(move |trial| self.level_of(*trial) >= from)
    }

    pub(super) fn contains(&self, trial: TrialId) -> bool {
        self.members.contains(&trial.0)
    }

    pub(super) fn last_level(&self) -> usize {
        self.rungs.len() - 1
    }

    /// The quota of the rung at `epoch`, if there is one.
    pub(super) fn quota_at(&self, epoch: Epoch) -> Option<usize> {
        self.rungs.iter().find(|rung| rung.epoch == epoch).map(|rung| rung.quota)
    }

    /// The epoch up to which a member has been promoted.
    pub(super) fn epoch_of(&self, trial: TrialId) -> Epoch {
        self.rungs[self.level_of(trial)].epoch
    }

    fn level_of(&self, trial: TrialId) -> usize {
        self.levels[(trial.0 - self.members.start) as usize]
    }

    /// Runs the race from its start to its end. Returns `None` if it stopped for a missing result.
    pub(super) fn run(&mut self, rank: &Rank<'_>) -> Option<()> {
        let levels = 0..self.last_level();
        self.update_ranking(0, rank)?;
        loop {
            if let Some(level) = levels.clone().find(|level| self.promote(*level)) {
                self.update_ranking(level + 1, rank)?;
            } else if !self.reopen() {
                return Some(());
            }
        }
    }

    /// Raises the quotas of the misleading rungs, or in an older study that of the highest one.
    /// Returns whether there are any.
    fn reopen(&mut self) -> bool {
        let mut has_reopened = false;
        for level in (0..self.last_level()).rev() {
            let promoted = self.promoted_costs(level).len();
            let mut quota = if self.is_misleading(level) { (promoted * 3).div_ceil(2) } else { 0 };
            if self.is_parallel {
                quota = quota
                    .max(leader_quota(&self.rankings[level..], MARGIN))
                    .min(self.rankings[level].len());
            }
            if quota > promoted {
                (self.rungs[level].quota, has_reopened) = (quota, true);
                if !self.is_parallel {
                    break;
                }
            }
        }
        has_reopened
    }

    /// Takes only the first steps of [`Race::run`], which promote once up to level `top`. Returns
    /// whether the ranks agree so far, or `None` if it stopped for a missing result.
    pub(super) fn run_first_pass(&mut self, top: usize, rank: &Rank<'_>) -> Option<bool> {
        self.update_ranking(0, rank)?;
        for level in 0..top {
            self.promote(level);
            self.update_ranking(level + 1, rank)?;
        }
        Some((0..top).all(|level| !self.is_misleading(level)))
    }

    fn update_ranking(&mut self, level: usize, rank: &Rank<'_>) -> Option<()> {
        self.current = level;
        let arrived = self.members().filter(|trial| self.level_of(*trial) >= level);
        self.rankings[level] = rank(&arrived.collect::<Vec<_>>(), self.rungs[level].epoch)?;
        Some(())
    }

    /// Promotes the trials within a level's quota. Returns whether any had not been promoted yet.
    fn promote(&mut self, level: usize) -> bool {
        let ranking = &self.rankings[level];
        let quota = self.rungs[level].quota.max(ranking.len() / REDUCTION);
        let mut has_promoted = false;
        for (trial, _) in ranking.iter().take(quota) {
            let reached = &mut self.levels[(trial.0 - self.members.start) as usize];
            if *reached == level {
                *reached += 1;
                has_promoted = true;
            }
        }
        has_promoted
    }

    /// Whether trials are paused at a level whose ranks disagree with those at the next.
    fn is_misleading(&self, level: usize) -> bool {
        let costs = self.promoted_costs(level);
        costs.len() < self.rankings[level].len() && !is_reliable(&costs)
    }

    /// The costs at a level and at the next one of the trials that were promoted from it.
    fn promoted_costs(&self, level: usize) -> Vec<(f64, f64)> {
        let later_cost = |trial: TrialId| {
            let later = self.rankings[level + 1].iter().find(|(other, _)| *other == trial);
            later.map_or(f64::INFINITY, |(_, cost)| *cost)
        };
        let ranking = self.rankings[level].iter();
        let promoted = ranking.filter(|(trial, _)| self.level_of(*trial) > level);
        promoted.map(|(trial, cost)| (*cost, later_cost(*trial))).collect()
    }
}

/// Whether the earlier costs of these pairs predict the later ones, or are too few to tell.
fn is_reliable(costs: &[(f64, f64)]) -> bool {
    if costs.len() < SAMPLE_MIN {
        return true;
    }
    // Ties count against the leader: equal results predict nothing.
    let lowest = costs.iter().map(|(_, later)| *later).fold(f64::INFINITY, f64::min);
    let leaders = costs.iter().filter(|(_, later)| *later == lowest);
    let leader_cost = leaders.map(|(early, _)| *early).fold(f64::NEG_INFINITY, f64::max);
    let leader_rank = costs.iter().filter(|(early, _)| *early <= leader_cost).count();
    leader_rank as f64 <= LEADER_SHARE * costs.len() as f64 || kendall_tau(costs) >= AGREEMENT_MIN
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The epoch that each of 16 trials reaches, with rungs at 1 and 3 of 9 epochs.
    fn epochs(cost: impl Fn(u32, u32) -> f64) -> Vec<u32> {
        let rungs = [(1, 4), (3, 1), (9, 0)];
        let rungs = rungs.map(|(epoch, quota)| Rung { epoch: Epoch(epoch), quota });
        let mut race = Race::new(0..16, rungs.into(), false);
        let rank = |trials: &[TrialId], epoch: Epoch| {
            let mut ranking: Ranking = trials.iter().map(|id| (*id, cost(id.0, epoch.0))).collect();
            ranking.sort_by(|a, b| a.1.total_cmp(&b.1));
            Some(ranking)
        };
        assert_eq!(race.run(&rank), Some(()));
        race.members().map(|trial| race.epoch_of(trial).0).collect()
    }

    #[test]
    fn stable_ranks_give_plain_successive_halving() {
        let epochs = epochs(|trial, _| f64::from(trial));
        assert_eq!(epochs, [9, 3, 3, 3, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1]);
    }

    #[test]
    fn paused_trials_resume_while_the_ranks_are_reversed() {
        let epochs = epochs(|trial, epoch| f64::from(if epoch == 1 { trial } else { 16 - trial }));
        assert_eq!(epochs, [3, 3, 3, 9, 3, 9, 3, 9, 9, 3, 3, 9, 9, 9, 9, 9]);
    }

    #[test]
    fn resuming_ends_where_the_ranks_agree_again() {
        // Only the first four trials change their order.
        let cost = |trial, epoch| f64::from(if epoch > 1 && trial < 4 { 3 - trial } else { trial });
        assert_eq!(epochs(cost), [3, 3, 9, 9, 3, 3, 3, 3, 3, 1, 1, 1, 1, 1, 1, 1]);
    }

    #[test]
    fn equal_results_prune_no_trial() {
        let epochs = epochs(|trial, epoch| if epoch == 1 { 0.5 } else { f64::from(trial) });
        assert!(epochs.iter().all(|epoch| *epoch >= 3), "{epochs:?}");
    }

    #[test]
    fn kendall_tau_counts_ties_as_no_agreement() {
        assert_eq!(kendall_tau(&[(1.0, 1.0), (2.0, 5.0), (3.0, f64::INFINITY)]), 1.0);
        assert_eq!(kendall_tau(&[(1.0, 3.0), (2.0, 2.0), (3.0, 1.0)]), -1.0);
        assert_eq!(kendall_tau(&[(1.0, 1.0), (1.0, 2.0), (1.0, 3.0)]), 0.0);
    }
}
