//! How the `auto` policy ranks the trials at a rung, and how many of them pass it.

use super::Boundary;
use super::front::front_order;
use crate::ids::{Epoch, TrialId};
use crate::record::TrialEnd;
use crate::study::Study;
use crate::trial::Trial;
use std::ops::RangeInclusive;

/// One trial in this many passes a rung that predicts well.
pub(super) const REDUCTION: usize = 4;

/// How many of a study's trials pass a rung at least, by the share of the epochs that the rung is
/// below. This protects small studies, in which pruning saves little and may cost the winner.
const SURVIVORS_MIN: [(f64, u32); 4] = [(0.05, 12), (0.15, 9), (0.4, 6), (f64::INFINITY, 4)];

/// The last rung, which a trial reaches by ending.
pub(super) const END: Epoch = Epoch(u32::MAX);

/// The leaders of a rung are the trials that it would promote, up to this many.
const LEADERS_MAX: usize = 3;

/// How many trials are compared to tell whether a rung ranks in reverse.
const WITNESSES: RangeInclusive<usize> = 4..=32;

/// Trials with their costs, best first.
pub(super) type Ranking = Vec<(TrialId, f64)>;

/// The quota that lets trials like the later leaders pass a rung: `margin` times the mean number of trials
/// that were ahead of one. `rankings` are those of the rung and of all that follow.
/// Ties count against a leader: equal results predict nothing.
pub(super) fn leader_quota(rankings: &[Ranking], margin: f64) -> usize {
    let Some((rung, later)) = rankings.split_first() else { return 0 };
    let rank = |trial: TrialId| {
        let (_, own) = rung.iter().find(|(other, _)| *other == trial)?;
        Some(rung.partition_point(|(_, cost)| cost <= own).saturating_sub(1))
    };
    let quota = |ranking: &Ranking| {
        let leaders = ranking.len().div_ceil(REDUCTION).min(LEADERS_MAX);
        let ranks: usize = ranking[..leaders].iter().filter_map(|(trial, _)| rank(*trial)).sum();
        ((margin * ranks as f64) as usize).div_ceil(leaders)
    };
    later.iter().filter(|it| it.len() > 1).map(quota).max().unwrap_or(0)
}

/// Whether the trials that ranked worse at a rung did better later, by more than two standard errors.
/// `rankings` are those of the rung and of all that follow. The latest one with enough trials decides.
pub(super) fn is_reversed(rankings: &[Ranking]) -> bool {
    let Some((rung, later)) = rankings.split_first() else { return false };
    let Some(latest) = later.iter().rfind(|it| it.len() >= *WITNESSES.start()) else {
        return false;
    };
    let costs = |(trial, later): &(TrialId, f64)| {
        Some((rung.iter().find(|(other, _)| other == trial)?.1, *later))
    };
    let pairs: Vec<_> = latest.iter().filter_map(costs).take(*WITNESSES.end()).collect();
    WITNESSES.contains(&pairs.len()) && agreement(&pairs) < -2.0
}

/// The rank correlation of the pairs, in standard errors.
pub(super) fn agreement(pairs: &[(f64, f64)]) -> f64 {
    let n = pairs.len() as f64;
    kendall_tau(pairs) / libm::sqrt(2.0 * (2.0 * n + 5.0) / (9.0 * n * (n - 1.0)))
}

/// Kendall's tau-a: concordant minus discordant pairs, as a share of all pairs.
fn kendall_tau(values: &[(f64, f64)]) -> f64 {
    let sign = |a: f64, b: f64| i64::from(a > b) - i64::from(a < b);
    let mut balance = 0;
    for (index, a) in values.iter().enumerate() {
        for b in &values[..index] {
            balance += sign(a.0, b.0) * sign(a.1, b.1);
        }
    }
    balance as f64 / (values.len() * (values.len() - 1) / 2) as f64
}

/// The places of [`SURVIVORS_MIN`] at a rung that fall to this share of a study's trials.
pub(crate) fn survivors_min(rung: u32, epochs: u32, share: f64) -> usize {
    let progress = f64::from(rung) / f64::from(epochs);
    let survivors = SURVIVORS_MIN.iter().find(|(limit, _)| progress < *limit);
    survivors.map_or(0, |(_, count)| libm::round(f64::from(*count) * share) as usize)
}

/// Ranks `members` at `epoch`, leaving out repeats, clones and those that failed before it. `None` while a result is
/// missing.
pub(super) fn ranking(study: &Study, members: &[TrialId], epoch: Epoch) -> Option<Ranking> {
    let mut results = Vec::with_capacity(members.len());
    for &id in members {
        let trial = study.trial(id)?;
        if trial.origin.is_some() {
            continue;
        }
        if trial.end.is_none() && trial.standing_at(epoch).is_none() {
            return None;
        }
        if let Some(epoch) = compared_epoch(trial, epoch) {
            results.push(Boundary { study, trial: id, epoch, trials: 0 });
        }
    }
    if results.first().is_some_and(Boundary::prunes_by_front) {
        let costs: Option<Vec<_>> = results.iter().map(|at| at.costs_of(at.trial)).collect();
        let order = front_order(&costs?).into_iter().enumerate();
        return Some(order.map(|(rank, index)| (results[index].trial, rank as f64)).collect());
    }
    let direction = study.creation.spec.objective.direction;
    let cost = |at: &Boundary<'_>| Some((at.trial, direction.cost(at.value_of(at.trial)?)));
    let mut ranking: Ranking = results.iter().filter_map(cost).collect();
    ranking.sort_by(|(a, a_cost), (b, b_cost)| a_cost.total_cmp(b_cost).then(a.cmp(b)));
    Some(ranking)
}

/// The epoch whose result stands for a trial at a rung: the rung, or the best epoch of a trial that
/// ended earlier. `None` if it failed earlier.
fn compared_epoch(trial: &Trial, rung: Epoch) -> Option<Epoch> {
    if trial.standing_at(rung).is_some() {
        return Some(rung);
    }
    let has_failed = matches!(trial.end, Some(TrialEnd::Failed(_)));
    let best = trial.peak.map_or(trial.last_epoch(), |peak| peak.epoch);
    (!has_failed && trial.standing_at(best).is_some()).then_some(best)
}
