//! The results that one decision may use, and what follows from them about the length of a training.
//!
//! In arrival order, that is all results. A deterministic `auto` runs on a logical clock instead, which
//! advances by the epochs that it hands out. A leg's results count from the time at which a cluster of
//! [`Study::width`] equal slots would have them. A decision waits for those that are due, and ignores the
//! others, so it is the same on any machine.

use super::Study;
use super::axis::{Axis, Costs};
use super::legs::TrialLegs;
use crate::ids::Epoch;
use crate::policy::Auto;
use crate::record::TrialEnd;
use crate::trial::Trial;
use std::collections::BTreeMap;

/// The fewest reports that make a learning curve.
pub const CURVE_EPOCHS_MIN: u32 = 4;

/// Until a trial has finished, a training is assumed to be this many times the longest curve so far.
const LENGTH_MARGIN: u32 = 3;

/// The fewest trials that are assumed to have reached an epoch before the declared last one.
const AT_RISK_MIN: usize = 2;

/// What a decision knows of a trial.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Seen {
    /// Its last epoch that counts.
    pub(crate) epoch: u32,
    /// The same on the view's [`Axis`].
    pub(crate) mark: u32,
    pub(crate) state: State,
}

impl Seen {
    fn new(epoch: u32, state: State) -> Self {
        Self { epoch, mark: epoch, state }
    }

    /// The same in the terms of [`View::through`].
    pub(crate) fn through(self) -> Epoch {
        match self.state {
            State::Running(_) | State::Paused => Epoch(self.epoch),
            State::Out if self.epoch == 0 => Epoch(0),
            State::Finished | State::Failed | State::Out => Epoch(u32::MAX),
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum State {
    /// It trains up to this mark, or to its end.
    Running(Option<u32>),
    Paused,
    /// It has trained for as long as it would have without pruning.
    Finished,
    Failed,
    /// It was pruned or cancelled, or a user has taken it out of the search.
    Out,
}

/// How long a training is, in marks.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Length {
    /// That of the longest.
    pub(crate) epochs: u32,
    /// The mean, which is less where trials stop early by themselves.
    pub(crate) mean: f64,
    /// Otherwise `epochs` is a guess, and `mean` a lower bound.
    pub(crate) is_known: bool,
}

/// All trials, as one decision sees them.
#[derive(Debug, Clone)]
pub(crate) struct View {
    pub(crate) trials: Vec<Seen>,
    pub(crate) axis: Option<Axis>,
    pub(crate) length: Length,
    /// The logical time of the next result.
    pub(crate) next_due: Option<u64>,
    /// A trial is on its way to show how long a training is.
    pub(crate) is_probing: bool,
}

impl View {
    /// The view of a study with legs, at a logical time. `None` while a result that is due is missing.
    pub(crate) fn at(study: &Study, clock: u64) -> Option<Self> {
        let width = study.width();
        let mut trials = Vec::with_capacity(study.trials.len());
        let (mut next_due, mut is_probing) = (None, false);
        for trial in &study.trials {
            let legs = study.legs.of(trial.id).filter(|_| trial.own_epochs.is_none());
            let Some(legs) = legs.filter(|_| !trial.is_excluded) else {
                trials.push(Seen::new(0, State::Out));
                continue;
            };
            let (seen, due) = match width {
                Some(width) => seen_at(study, trial, legs, (clock, width.into()))?,
                None => (seen_now(study, trial, legs), None),
            };
            let is_probe = legs.legs.last().is_some_and(|leg| leg.due.is_none());
            is_probing |= is_probe && matches!(seen.state, State::Running(_));
            next_due = next_due.into_iter().chain(due).min();
            trials.push(seen);
        }
        Some(Self { next_due, ..Self::of(study, trials, is_probing) })
    }

    /// The view that has each of the first trials up to an epoch, and nothing of the others.
    pub(crate) fn through(study: &Study, epochs: &[Epoch]) -> Self {
        let seen = |trial: &Trial| {
            let through = epochs.get(trial.id.0 as usize).map_or(0, |epoch| epoch.0);
            let epoch = trial.last_epoch().0.min(through);
            match ended(study, trial).filter(|_| epoch < through) {
                _ if trial.is_excluded || trial.from.is_some() => Seen::new(0, State::Out),
                Some(seen) => seen,
                None => Seen::new(epoch, State::Running(None)),
            }
        };
        Self::of(study, study.trials.iter().map(seen).collect(), false)
    }

    fn of(study: &Study, mut trials: Vec<Seen>, is_probing: bool) -> Self {
        let axis = Axis::of(study, &trials);
        if let Some(axis) = axis {
            for (trial, seen) in study.trials.iter().zip(&mut trials) {
                seen.mark = axis.mark(trial, seen.epoch);
            }
        }
        let length = Length::of(study, &trials, is_probing);
        Self { trials, axis, length, next_due: None, is_probing }
    }

    /// The last mark that so many of a trial's epochs have reached.
    pub(crate) fn mark(&self, trial: &Trial, epoch: u32) -> u32 {
        self.axis.map_or(epoch, |axis| axis.mark(trial, epoch))
    }

    /// A trial's costs at a mark; `None` unless it has reports on both sides of it.
    pub(crate) fn costs(&self, study: &Study, trial: &Trial, mark: u32) -> Option<Costs> {
        let seen = Some(self.trials[trial.id.0 as usize]).filter(|it| it.mark >= mark)?;
        match self.axis {
            Some(axis) => axis.costs(study, (trial, seen.epoch), mark),
            None => Some(Costs::at(study, trial, mark)),
        }
    }

    pub(crate) fn running(&self) -> usize {
        self.trials.iter().filter(|it| matches!(it.state, State::Running(_))).count()
    }
}

impl Study {
    /// A trial's objective at an epoch, as a cost. It is infinite if that result is missing or infeasible.
    pub(crate) fn cost_at(&self, trial: &Trial, epoch: u32) -> f64 {
        let direction = self.creation.spec.objective.direction;
        trial.standing_at(Epoch(epoch)).map_or(f64::INFINITY, |it| direction.cost(it.objective))
    }

    /// Its lowest cost up to an epoch.
    pub(crate) fn best_cost(&self, trial: &Trial, epoch: u32) -> f64 {
        match trial.peak.filter(|peak| peak.epoch.0 <= epoch) {
            Some(peak) => self.creation.spec.objective.direction.cost(peak.value),
            None => (1..=epoch).map(|at| self.cost_at(trial, at)).fold(f64::INFINITY, f64::min),
        }
    }

    /// The cost that ranks a trial that has finished.
    pub(crate) fn final_cost(&self, trial: &Trial) -> f64 {
        let direction = self.creation.spec.objective.direction;
        trial.best.map_or(f64::INFINITY, |best| direction.cost(best.value))
    }
}

/// `None` while it is active.
fn ended(study: &Study, trial: &Trial) -> Option<Seen> {
    let epoch = trial.last_epoch().0;
    let state = match trial.end.as_ref()? {
        _ if trial.has_trained_to_its_end(&study.creation.spec) => State::Finished,
        TrialEnd::Failed(_) => State::Failed,
        _ => State::Out,
    };
    Some(Seen::new(epoch, state))
}

fn seen_now(study: &Study, trial: &Trial, legs: &TrialLegs) -> Seen {
    let epoch = trial.last_epoch().0;
    let until = legs.legs.last().and_then(|leg| leg.until).filter(|_| legs.no_curve_from.is_none());
    let is_paused = trial.undecided && legs.pauses_at(study, trial, epoch);
    let state = if is_paused { State::Paused } else { State::Running(until) };
    ended(study, trial).unwrap_or(Seen::new(epoch, state))
}

/// A trial at a logical time, and the time at which more of it counts. Only its last leg matters: the
/// others were due when that one was decided.
fn seen_at(
    study: &Study,
    trial: &Trial,
    legs: &TrialLegs,
    (clock, width): (u64, u64),
) -> Option<(Seen, Option<u64>)> {
    let leg = legs.legs.last()?;
    let now = seen_now(study, trial, legs);
    let is_running = matches!(now.state, State::Running(_));
    let running = |epoch: u32, due| {
        let seen = Seen::new(epoch.min(now.epoch), State::Running(leg.until));
        // A rollback may have undone epochs that count.
        (!is_running || now.epoch >= epoch).then_some((seen, Some(due)))
    };
    match leg.due {
        Some(due) if due > clock => running(leg.from, due),
        Some(_) => (!is_running).then_some((now, None)),
        None => {
            let passed = clock.saturating_sub(leg.start) / width;
            let epoch = leg.from.saturating_add(u32::try_from(passed).unwrap_or(u32::MAX));
            match !is_running && now.epoch < epoch {
                true => Some((now, None)),
                false => running(epoch, leg.start + width * (passed + 1 + passed / 16)),
            }
        }
    }
}

/// The trials that were last seen at one epoch.
#[derive(Default)]
struct LastSeen {
    trials: usize,
    finished: usize,
    /// Their exit has shown only when they went on, so a trial that pauses there may be at its end too.
    exits_later: bool,
}

impl Length {
    /// The mean is Kaplan and Meier's: a trial that was paused or pruned shows only that it is longer.
    fn of(study: &Study, trials: &[Seen], is_probing: bool) -> Self {
        let spec = &study.creation.spec;
        // With patience, the declared epochs are only a limit.
        let declared = spec.epochs().filter(|_| spec.search.patience.is_none());
        let mut counts: BTreeMap<u32, LastSeen> = BTreeMap::new();
        for (trial, seen) in study.trials.iter().zip(trials) {
            let count = counts.entry(seen.mark).or_default();
            count.trials += 1;
            if seen.state == State::Finished {
                count.finished += 1;
                count.exits_later |= trial.exit.as_ref().is_some_and(|exit| exit.early);
            }
        }
        let (mut reached, mut survival, mut mean, mut longest) = (trials.len(), 1.0, 0.0, 0);
        for (epoch, count) in &counts {
            mean += survival * f64::from(epoch - longest);
            let untested = if count.exits_later { count.trials - count.finished } else { 0 };
            // A trial that ends early, and is alone in getting that far, says little about the others.
            let least = if declared.is_some_and(|it| *epoch < it) { AT_RISK_MIN } else { 1 };
            survival *= 1.0 - count.finished as f64 / (reached - untested).max(least) as f64;
            (reached, longest) = (reached - count.trials, *epoch);
        }
        let has_finished = counts.values().any(|count| count.finished > 0);
        let is_known = declared.is_some() || has_finished && !is_probing;
        let epochs = match declared {
            Some(epochs) if survival > 0.0 => {
                mean += survival * f64::from(epochs.saturating_sub(longest));
                epochs
            }
            _ if is_known => longest,
            _ => {
                let first_rung = Auto::of(spec.search.policy).map_or(1, |auto| auto.min_epochs);
                let least = longest.max(CURVE_EPOCHS_MIN).max(first_rung);
                least.saturating_mul(LENGTH_MARGIN).min(spec.budget.epochs)
            }
        };
        Self { epochs: epochs.max(1), mean: mean.max(1.0), is_known }
    }
}
