//! The [marks](crate::study::axis) at which `auto` compares trials, and how many pass each.

use super::blind::{has_front, is_blind};
use super::{Planner, opening};
use crate::ids::{Epoch, TrialId};
use crate::policy::Auto;
use crate::policy::quotas::{END, Ranking, is_reversed, leader_quota, ranking, survivors_min};
use crate::spec::Ranking as RankedBy;
use crate::study::Study;
use crate::study::view::{Seen, State, View};
use crate::trial::Trial;

/// How far apart the rungs are, and how many trials pass each.
#[derive(Clone, Copy, PartialEq)]
struct Spacing {
    /// The ratio of consecutive rungs' epochs.
    ratio: u32,
    /// The share that passes a rung which predicts well, after the first epoch and at the end of training.
    shares: (f64, f64),
    /// While new trials are an alternative, even a rung that predicts nothing promotes only this share.
    share_max: f64,
}

impl Spacing {
    /// Later rungs predict better, so fewer trials pass them.
    fn share_at(self, epoch: u32, length: u32) -> f64 {
        let progress = libm::log(epoch.max(1).into()) / libm::log(length.max(2).into());
        self.shares.0 + (self.shares.1 - self.shares.0) * progress.min(1.0)
    }
}

const DENSE: Spacing = Spacing { ratio: 2, shares: (0.3, 0.2), share_max: 0.6 };
/// For trials whose restart costs more than half of what they have trained.
const SPARSE: Spacing = Spacing { ratio: 4, shares: (0.16, 0.16), share_max: 0.45 };

/// Proposals improve, so most new trials rank within the quota of all earlier ones. A rung therefore closes
/// when this many times its quota have passed it, except for the top `OPEN_SHARE` of its quota. It stays open
/// for longer if later leaders ranked poorly there.
const OVERBOOKING: f64 = 1.1;
const LEADER_OVERBOOKING: f64 = 1.5;
const OPEN_SHARE: f64 = 0.6;

/// See [`leader_quota`].
const LEADER_MARGIN: f64 = 2.8;

/// A curve that still falls is expected to gain this many times its recent gain.
const GAIN_FACTOR: f64 = 1.3;

/// Where the length of a training is not declared, the first rung is at no less than this share of it.
const FIRST_RUNG_SHARE: f64 = 0.0125;

/// How many of the newest trials are ranked beside the active ones, with one objective and with several.
const WINDOWS: [usize; 2] = [1024, 128];

/// A trial that waits at a rung.
pub(super) struct Paused {
    pub(super) trial: TrialId,
    pub(super) mark: u32,
    pub(super) level: usize,
    /// From 0.
    pub(super) rank: usize,
    /// Its place in the order of promotion, which decides if the budget cannot pay for all.
    pub(super) turn: usize,
    quota: usize,
    pub(super) is_promoted: bool,
}

impl Paused {
    /// By what factor its rung's quota would have to grow.
    pub(super) fn distance(&self) -> f64 {
        (self.rank + 1) as f64 / (self.quota + 1) as f64
    }
}

/// The active trials, as the rungs rank them.
#[derive(Default)]
pub(super) struct Rungs {
    /// The rungs at which trials pause from now on.
    pub(super) epochs: Vec<u32>,
    /// The share of the trials that each is expected to promote.
    pub(super) shares: Vec<f64>,
    /// If trials start over when they are promoted: each rung with the highest cost within its quota.
    pub(super) gates: Vec<(u32, f64)>,
    /// From the highest rung to the lowest, and best first.
    pub(super) paused: Vec<Paused>,
    /// How many of the running trials are outside the quota of their last rung.
    pub(super) running_ahead: usize,
}

/// The rungs of a study with `auto`, as far as it knows the length of a training.
pub fn rungs_of(study: &Study) -> Option<Vec<u32>> {
    Auto::of(study.creation.spec.search.policy)?;
    let legs = study.trials.iter().filter_map(|trial| study.legs.of(trial.id));
    let pauses = legs.flat_map(|it| &it.legs).filter_map(|leg| leg.until);
    Some(pauses.collect::<std::collections::BTreeSet<_>>().into_iter().collect())
}

/// `startup` is the cost of starting a trial, in epochs: a much shorter first leg would save little.
pub(super) fn first_rung(study: &Study, auto: Auto, length: u32, startup: f64) -> u32 {
    let is_undeclared = study.creation.spec.epochs().is_none();
    let least = if is_undeclared { FIRST_RUNG_SHARE * f64::from(length) } else { 0.0 };
    let mut rung = auto.min_epochs.max(1);
    while f64::from(rung) < least.max(startup / 2.0) && rung < length / 4 {
        rung *= 2;
    }
    rung
}

/// After the first, a rung in the last third of training would save too little.
pub(in crate::policy) fn ladder(first: u32, ratio: u32, length: u32) -> Vec<u32> {
    let next = |rung: &u32| {
        ratio.checked_mul(*rung).filter(|next| u64::from(*next) * 3 <= u64::from(length) * 2)
    };
    std::iter::successors(Some(first).filter(|first| *first < length), next).collect()
}

impl Rungs {
    pub(super) fn of(planner: &Planner<'_>) -> Self {
        let Planner { study, view, .. } = *planner;
        let spec = &study.creation.spec;
        let (first, third) = (planner.first_rung(), 4 * planner.first_rung());
        let spacing =
            if 2.0 * planner.ledger.start_cost(third) > third.into() { SPARSE } else { DENSE };
        let mut epochs = ladder(first, spacing.ratio, view.length.epochs);
        epochs.retain(|epoch| !is_blind(study, view, *epoch));
        let mut stages: Vec<Option<u32>> =
            study.trials.iter().map(|trial| stage(study, view, &epochs, trial)).collect();
        // Trials may wait at rungs that a better estimate of the length has removed.
        let paused =
            || (0..).map(TrialId).zip(&view.trials).filter(|it| it.1.state == State::Paused);
        let waiting = paused().filter_map(|(id, _)| stages[id.0 as usize]);
        let mut levels: Vec<u32> = epochs.iter().copied().chain(waiting).collect();
        levels.sort_unstable();
        levels.dedup();
        let mut rankings = rankings(study, view, &levels);
        for (level, epoch) in levels.iter().copied().enumerate() {
            if spec.reinvests() && epochs.contains(&epoch) {
                let share = spacing.share_at(epoch, view.length.epochs);
                for id in opening::hold_back(study, &mut rankings[level..], share) {
                    stages[id.0 as usize] = stages[id.0 as usize].min(Some(epoch));
                }
            }
        }
        // A budget of trials is all there is to compare, so enough of them must survive.
        let started = study.legs.trials_len() as f64;
        let planned = match planner.offer.has_trials_left {
            true if spec.reinvests() => f64::INFINITY,
            true => study.search_end() as f64,
            false => started,
        };
        let is_abundant =
            planner.offer.has_trials_left && (spec.reinvests() || spec.budget.limits_time());
        let mut rungs = Self { epochs, ..Self::default() };
        for (trial, seen) in paused().filter(|(id, _)| stages[id.0 as usize].is_none()) {
            let (mark, is_promoted) = (seen.mark, true);
            let early = Paused { trial, mark, level: 0, rank: 0, turn: 0, quota: 0, is_promoted };
            rungs.paused.push(early);
        }
        for (level, epoch) in levels.iter().copied().enumerate().rev() {
            let ranking = &rankings[level];
            let arrived = ranking.len() as f64;
            let least = spacing.share_at(epoch, view.length.epochs);
            let most =
                arrived * if planner.offer.has_trials_left { spacing.share_max } else { 1.0 };
            let for_leaders = leader_quota(&rankings[level..], LEADER_MARGIN);
            let by_rank = for_leaders.min(most as usize);
            let survivors = |share| survivors_min(epoch, view.length.epochs, share);
            let quota = by_rank
                .max(libm::round(arrived * least) as usize)
                .max(survivors(started / planned));
            if rungs.epochs.contains(&epoch) {
                let share = least.max(survivors(1.0) as f64 / planned);
                rungs.shares.insert(0, share.max(by_rank as f64 / arrived.max(1.0)).min(1.0));
            }
            let seen = |id: &TrialId| (stages[id.0 as usize], view.trials[id.0 as usize]);
            let has_passed = |(stage, it): (Option<u32>, Seen)| {
                stage > Some(epoch)
                    || stage == Some(epoch) && matches!(it.state, State::Running(_) | State::Failed)
            };
            let passed = ranking.iter().filter(|(id, _)| has_passed(seen(id))).count();
            let is_full = is_abundant
                && passed as f64
                    >= f64::max(
                        OVERBOOKING * quota as f64,
                        LEADER_OVERBOOKING * for_leaders as f64,
                    );
            let places = match is_blind(study, view, epoch) {
                true => f64::INFINITY,
                false => quota as f64 * if is_full { OPEN_SHARE } else { 1.0 },
            };
            if spacing == SPARSE && view.axis.is_none() && !has_front(study) {
                let cost = |(id, _): &(TrialId, f64)| Some(study.cost_at(study.trial(*id)?, epoch));
                let mut costs: Vec<f64> = ranking.iter().filter_map(cost).collect();
                costs.sort_by(f64::total_cmp);
                let last = costs.get((places as usize).min(costs.len()).saturating_sub(1));
                rungs.gates.extend(last.filter(|it| it.is_finite()).map(|cost| (epoch, *cost)));
            }
            let next = levels.get(level + 1).copied().unwrap_or(u32::MAX);
            let worst_first = !planner.offer.has_trials_left && is_reversed(&rankings[level..]);
            for (rank, (trial, _)) in ranking.iter().enumerate() {
                match seen(trial) {
                    (Some(stage), Seen { state: State::Paused, mark, .. }) if stage == epoch => {
                        let is_promoted = (rank as f64) < places;
                        rungs.paused.push(Paused {
                            trial: *trial,
                            mark,
                            level,
                            rank,
                            turn: if worst_first { ranking.len() - 1 - rank } else { rank },
                            quota,
                            is_promoted,
                        });
                    }
                    (_, Seen { state: State::Running(_), mark, .. }) if mark < next => {
                        rungs.running_ahead += usize::from(rank >= quota);
                    }
                    _ => {}
                }
            }
        }
        rungs
    }

    /// The rung at which a trial pauses next, or `None` for its end. It skips a rung if restarting the
    /// trials that pass costs more than pruning the others saves.
    pub(super) fn next_pause(&self, from: u32, planner: &Planner<'_>) -> Option<u32> {
        let ends = self.epochs.iter().skip(1).copied().chain([planner.view.length.epochs]);
        let mut rungs = self.epochs.iter().copied().zip(ends).zip(&self.shares);
        let pays = |((epoch, next), share): &((u32, u32), &f64)| {
            let saved = (1.0 - *share) * f64::from(next - epoch);
            *epoch > from && *share * planner.ledger.start_cost(*epoch) <= saved
        };
        rungs.find(pays).map(|((epoch, _), _)| epoch)
    }
}

/// The mark at which a trial is compared. On an axis, that is the last rung that it has passed. `None` if it has no
/// value at a rung yet.
fn stage(study: &Study, view: &View, rungs: &[u32], trial: &Trial) -> Option<u32> {
    let Seen { mark, state, .. } = view.trials[trial.id.0 as usize];
    if view.axis.is_none() {
        return Some(mark);
    }
    let rung = rungs.iter().copied().rfind(|it| *it <= mark);
    rung.filter(|it| state != State::Paused || view.costs(study, trial, *it).is_some())
}

/// The ranking at each of `levels`, and then that of the finished trials. A trial that has finished early
/// competes at the later rungs with its best value.
fn rankings(study: &Study, view: &View, levels: &[u32]) -> Vec<Ranking> {
    let has_front = has_front(study);
    let first = study.trials.len().saturating_sub(WINDOWS[usize::from(has_front)]);
    let is_member = |(trial, seen): &(&Trial, &Seen)| {
        trial.id.0 as usize >= first || matches!(seen.state, State::Paused | State::Running(_))
    };
    let mut members: Vec<_> = study.trials.iter().zip(&view.trials).filter(is_member).collect();
    let rank = |epoch: u32| {
        members.retain(|(_, seen)| seen.mark >= epoch || seen.state == State::Finished);
        if has_front {
            let ids: Vec<TrialId> = members.iter().map(|(trial, _)| trial.id).collect();
            return ranking(study, &ids, Epoch(epoch)).unwrap_or_default();
        }
        let cost = |(trial, seen): &(&Trial, &Seen)| match epoch {
            u32::MAX => Some((trial.id, study.final_cost(trial))),
            _ if seen.mark < epoch => Some((trial.id, study.best_cost(trial, seen.epoch))),
            _ => Some((trial.id, outlook(study, view, trial, epoch)?)),
        };
        let mut ranking: Ranking = members.iter().filter_map(cost).collect();
        ranking.sort_by(|a, b| a.1.total_cmp(&b.1));
        ranking
    };
    levels.iter().copied().chain([END.0]).map(rank).collect()
}

/// A trial's cost at a rung, less the gain that the last third of its epochs lets it expect.
fn outlook(study: &Study, view: &View, trial: &Trial, mark: u32) -> Option<f64> {
    let now = view.costs(study, trial, mark)?;
    let gain = view.costs(study, trial, (mark * 2 / 3).max(1)).unwrap_or(now).best - now.best;
    Some(now.latest - if gain.is_finite() { GAIN_FACTOR * gain } else { 0.0 })
}

/// The trial that must train to its end: the one with the best report, and after it the one with the best model.
pub(super) fn leader(study: &Study, view: &View) -> Option<TrialId> {
    let reported = best_reported(study, view)?;
    let is_last = study.creation.spec.ranking == Some(RankedBy::Last);
    if is_last || !study.saves_models || view.trials[reported.0 as usize].state != State::Finished {
        return Some(reported);
    }
    let cost = |(trial, seen): (&Trial, &Seen)| match seen.state {
        State::Failed | State::Out => f64::INFINITY,
        State::Finished => study.final_cost(trial),
        _ => (1..=seen.epoch)
            .filter(|epoch| trial.has_model_at(Epoch(*epoch)))
            .map(|epoch| study.cost_at(trial, epoch))
            .fold(f64::INFINITY, f64::min),
    };
    let costs =
        study.trials.iter().zip(&view.trials).map(|it| (cost(it), it.0.id != reported, it.0.id));
    costs.min_by(|a, b| a.0.total_cmp(&b.0).then(a.1.cmp(&b.1))).map(|(.., trial)| trial)
}

/// The trial that would win if the study ended now, and every trial counted with what it has reported.
fn best_reported(study: &Study, view: &View) -> Option<TrialId> {
    let is_last = study.creation.spec.ranking == Some(RankedBy::Last);
    let cost = |(trial, seen): (&Trial, &Seen)| match seen.state {
        State::Failed | State::Out => f64::INFINITY,
        _ if is_last => study.cost_at(trial, seen.epoch),
        _ => study.best_cost(trial, seen.epoch),
    };
    let trials = || study.trials.iter().zip(&view.trials);
    let lowest = trials().map(cost).reduce(f64::min).filter(|cost| cost.is_finite())?;
    // The validation loss breaks ties.
    let loss = |(trial, seen): &(&Trial, &Seen)| {
        let results = trial.results.iter().take(seen.epoch as usize);
        let best = results.filter(|it| study.cost_at(trial, it.epoch.0) == lowest);
        best.filter_map(|it| it.metrics.get("loss").copied()).fold(f64::INFINITY, f64::min)
    };
    let tied = trials().filter(|it| cost(*it) == lowest);
    tied.min_by(|a, b| loss(a).total_cmp(&loss(b))).map(|(trial, _)| trial.id)
}
