//! `auto` in arrival order: asynchronous successive halving in its promotion form (Li et al., MLSys
//! 2020), with quotas that follow the leaders. All trials share the rungs. A free slot resumes a paused
//! trial that is within its rung's quota, and otherwise starts a new one. The last part of a time
//! budget goes to the best paused trials.

use super::{Auto, MARGIN, planned_trials};
use crate::ids::{Epoch, TrialId};
use crate::policy::quotas::{END, REDUCTION, Ranking, leader_quota, ranking, survivors_min};
use crate::policy::{Boundary, Policy};
use crate::record::{Decision, TrialEnd};
use crate::study::Study;
use crate::trial::Trial;
use std::collections::BTreeSet;

/// How many of the newest trials are ranked beside the active ones, with one objective and with several.
const WINDOWS: [usize; 2] = [1024, 128];

/// While new trials are an alternative, even a rung that predicts nothing promotes only this share.
const PROMOTED_SHARE_MAX: f64 = 0.6;

/// With fewer trainings left than this, the best trial of each rung passes it, however few have arrived.
const LEADER_STRETCH: f64 = 1.5;

/// With less than this share of a training left, free slots resume trials instead of starting any.
const FINAL_STRETCH: f64 = 0.4;

pub(in crate::policy) struct AsynchronousAuto(pub(in crate::policy) Auto);

/// A trial that waits at a rung.
struct Paused {
    trial: TrialId,
    level: usize,
    /// From 0.
    rank: usize,
    quota: usize,
}

impl Paused {
    fn is_promoted(&self) -> bool {
        self.rank < self.quota
    }

    /// By what factor its rung's quota would have to grow.
    fn distance(&self) -> f64 {
        (self.rank + 1) as f64 / (self.quota + 1) as f64
    }
}

/// The active trials, as the rungs rank them now.
#[derive(Default)]
struct Rungs {
    /// From the highest rung to the lowest, and best first.
    paused: Vec<Paused>,
    running: usize,
    /// How many of the running trials are outside the quota of their last rung.
    running_ahead: usize,
}

impl AsynchronousAuto {
    fn rungs(&self, study: &Study) -> Rungs {
        let spec = &study.creation.spec;
        let first =
            study.trials.len().saturating_sub(WINDOWS[usize::from(!spec.others.is_empty())]);
        let is_member = |it: &&Trial| {
            (it.id.0 as usize >= first || it.end.is_none())
                && it.origin.is_none()
                && !it.is_excluded
        };
        let mut members: Vec<&Trial> = study.trials.iter().filter(is_member).collect();
        let active = members.iter().filter(|it| it.end.is_none()).count();
        let epochs: Vec<Epoch> = self.0.rungs(spec.budget.epochs).map(Epoch).collect();
        let rank = |epoch: &Epoch| {
            members.retain(|it| {
                it.standing_at(*epoch).is_some() || it.end == Some(TrialEnd::Completed)
            });
            let ids: Vec<TrialId> = members.iter().map(|it| it.id).collect();
            ranking(study, &ids, *epoch).unwrap_or_default()
        };
        let rankings: Vec<Ranking> = epochs.iter().chain([&END]).map(rank).collect();
        let share = study.trials.len() as f64 / f64::from(planned_trials(study).max(1));
        let must_finish_leader = study.trainings_left().is_some_and(|left| left < LEADER_STRETCH);
        let mut rungs = Rungs::default();
        for (level, epoch) in epochs.iter().enumerate().rev() {
            let arrived = rankings[level].len();
            let limit = arrived as f64 * if share < 1.0 { PROMOTED_SHARE_MAX } else { 1.0 };
            let quota = leader_quota(&rankings[level..], MARGIN)
                .min(limit as usize)
                .max((arrived + REDUCTION / 2) / REDUCTION)
                .max(survivors_min(epoch.0, spec.budget.epochs, share))
                .max(must_finish_leader.into());
            let next = epochs.get(level + 1).unwrap_or(&END);
            for (rank, (id, _)) in rankings[level].iter().enumerate() {
                let trial = &study.trials[id.0 as usize];
                if trial.end.is_some() || trial.last_epoch() >= *next {
                    continue;
                }
                if trial.undecided && trial.epoch == *epoch && trial.own_epochs.is_none() {
                    rungs.paused.push(Paused { trial: *id, level, rank, quota });
                } else {
                    rungs.running_ahead += usize::from(rank >= quota);
                }
            }
        }
        Rungs { running: active - rungs.paused.len(), ..rungs }
    }

    /// The paused trials to prune: all at the end of the search, and before that the worst one if more
    /// than a cohort's checkpoints are kept.
    fn pruned(&self, rungs: &Rungs, has_trials_left: bool) -> Vec<TrialId> {
        let behind = || rungs.paused.iter().filter(|it| !it.is_promoted());
        if !has_trials_left && rungs.running == 0 && behind().count() == rungs.paused.len() {
            return behind().map(|it| it.trial).collect();
        }
        // A checkpoint at a higher rung has cost more.
        let badness = |it: &Paused| it.distance() / (it.level + 1) as f64;
        let worst = behind().max_by(|a, b| badness(a).total_cmp(&badness(b)));
        worst
            .filter(|_| rungs.paused.len() > self.0.cohort as usize)
            .map(|it| it.trial)
            .into_iter()
            .collect()
    }
}

impl Policy for AsynchronousAuto {
    fn has_chosen(&self, trial: TrialId, done: Epoch) -> bool {
        self.0.has_chosen(trial, done)
    }

    fn decide(&self, at: &Boundary<'_>) -> Option<Decision> {
        if !self.0.is_at_rung(at) {
            return Some(Decision::Continue);
        }
        let rungs = self.rungs(at.study);
        let own = rungs.paused.iter().find(|it| it.trial == at.trial);
        if own.is_none_or(|it| it.is_promoted() && !is_in_final_stretch(at.study)) {
            return Some(Decision::Continue);
        }
        let has_trials_left = at.study.trials.len() < at.trials as usize;
        self.pruned(&rungs, has_trials_left).contains(&at.trial).then_some(Decision::Stop)
    }

    /// A paused trial is promoted only when a slot is free, by [`Policy::next_to_resume`].
    fn decidable(&self, study: &Study, trials: u32, waiting: &BTreeSet<TrialId>) -> Vec<TrialId> {
        let has_trials_left = study.trials.len() < trials as usize;
        let is_paused = |id: &TrialId| {
            let trial = &study.trials[id.0 as usize];
            let at = Boundary { study, trial: *id, epoch: trial.epoch, trials };
            trial.own_epochs.is_none() && self.0.is_at_rung(&at) && at.value_of(*id).is_some()
        };
        let mut decidable: Vec<TrialId> =
            waiting.iter().copied().filter(|it| !is_paused(it)).collect();
        if !has_trials_left || waiting.len() > self.0.cohort as usize {
            decidable.extend(self.pruned(&self.rungs(study), has_trials_left));
        }
        decidable
    }

    fn next_to_resume(&self, study: &Study, is_spare: bool) -> Option<TrialId> {
        let rungs = self.rungs(study);
        let paused = || rungs.paused.iter();
        let next = if is_in_final_stretch(study) {
            paused().min_by_key(|it| it.rank)
        } else {
            // Trials that train ahead must not keep each other going.
            let trains_ahead = is_spare && rungs.running > rungs.running_ahead;
            let nearest = || paused().min_by(|a, b| a.distance().total_cmp(&b.distance()));
            paused().find(|it| it.is_promoted()).or_else(|| nearest().filter(|_| trains_ahead))
        };
        next.map(|it| it.trial)
    }
}

fn is_in_final_stretch(study: &Study) -> bool {
    study.trainings_left().is_some_and(|left| left < FINAL_STRETCH)
}
