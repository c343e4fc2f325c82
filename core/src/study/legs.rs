//! What `auto` has handed out, and what its trials have had to train again.

use super::view::View;
use super::{Study, axis};
use crate::ids::{Epoch, TrialId};
use crate::policy::Auto;
use crate::record::{Commit, Leg, TrialEnd};
use crate::spec::{Inputs, Spec};
use crate::trial::Trial;
use std::collections::BTreeMap;

/// The smallest default width, and how many trials of the budget add one to it.
const WIDTH_MIN: u32 = 9;
const TRIALS_PER_WIDTH: u32 = 8;

/// The legs of all trials.
#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct Legs {
    trials: Vec<TrialLegs>,
    /// The logical time after the newest leg.
    pub(crate) clock: u64,
    /// The sum of their expected costs.
    pub(super) epochs: u64,
    /// The epochs of the first trial that has completed.
    pub(super) first_length: Option<u32>,
    /// See [`crate::record::Record::SearchEnded`].
    pub(crate) is_closed: bool,
    /// The epochs that were trained when a larger budget last reopened the study.
    pub(crate) reopened_after: u64,
}

/// One trial's part.
#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct TrialLegs {
    pub(crate) legs: Vec<Leg>,
    /// The epochs that were trained again, by the [`Leg::from`] of the leg in which the trial started over.
    /// What an interruption repeats is left out, so that no decision depends on one.
    pub(crate) restarts: BTreeMap<u32, u32>,
    /// The epoch that has shown its reports to be no learning curve.
    pub(crate) no_curve_from: Option<u32>,
}

impl Legs {
    /// `None` for a trial that `auto` does not plan, such as a clone.
    pub(crate) fn of(&self, trial: TrialId) -> Option<&TrialLegs> {
        self.trials.get(trial.0 as usize).filter(|it| !it.legs.is_empty())
    }

    /// How many trials have legs.
    pub(crate) fn trials_len(&self) -> usize {
        self.trials.iter().filter(|it| !it.legs.is_empty()).count()
    }

    pub(super) fn push(&mut self, trial: TrialId, leg: Option<Leg>) {
        let Some(leg) = leg else { return };
        let index = trial.0 as usize;
        self.trials.resize_with(self.trials.len().max(index + 1), TrialLegs::default);
        self.trials[index].legs.push(leg);
        self.clock = leg.start.saturating_add(leg.epochs.into());
        self.epochs += u64::from(leg.epochs);
    }

    pub(super) fn observe(&mut self, commit: &Commit) {
        let Some(own) = self.trials.get_mut(commit.unit.trial.0 as usize) else { return };
        let ranks_last = commit.output.program.as_ref().and_then(|it| it.ranks_last);
        own.no_curve_from = own.no_curve_from.or(ranks_last.map(|_| commit.unit.epoch.0));
    }

    /// The trial starts over in its newest leg, after this many epochs.
    pub(super) fn note_restart(&mut self, trial: TrialId, epochs: u32) {
        if let Some(own) = self.trials.get_mut(trial.0 as usize)
            && let Some(leg) = own.legs.last()
        {
            *own.restarts.entry(leg.from).or_default() += epochs;
        }
    }

    /// How many processes its trials have started.
    pub(super) fn starts(&self) -> usize {
        self.trials_len() + self.trials.iter().map(|it| it.restarts.len()).sum::<usize>()
    }

    pub(super) fn observe_end(&mut self, trial: &Trial) {
        if trial.end == Some(TrialEnd::Completed) {
            self.first_length.get_or_insert(trial.last_epoch().0.max(1));
        }
    }
}

impl TrialLegs {
    /// Whether a report of the trial ends its newest leg. Reports that are no curve are not worth a pause.
    pub(crate) fn pauses_at(&self, study: &Study, trial: &Trial, epoch: u32) -> bool {
        let leg = self.legs.last().filter(|it| self.no_curve_from.is_none() && epoch > it.from);
        leg.is_some_and(|leg| match leg.counter.zip(axis::counter(trial, epoch)) {
            Some((threshold, counter)) => counter >= threshold,
            None => {
                leg.until.is_some_and(|until| epoch >= until)
                    || leg
                        .gate
                        .is_some_and(|(at, most)| epoch == at && study.cost_at(trial, at) > most)
            }
        })
    }
}

impl Study {
    /// Whether `auto` hands out its training leg by leg.
    pub(crate) fn has_legs(&self) -> bool {
        Auto::of(self.creation.spec.search.policy).is_some()
    }

    /// How many slots its logical clock assumes; `None` in arrival order.
    pub(crate) fn width(&self) -> Option<u32> {
        let Spec { search, budget, .. } = &self.creation.spec;
        let Inputs::Named { lag } = search.inputs else { return None };
        let lag = match budget.trainings {
            Some(_) => Some(lag),
            None => search.lag_at(self.trials.len() as u32),
        };
        let trials = || u32::try_from(self.search_end()).unwrap_or(u32::MAX);
        Some(match budget.lag.or(lag) {
            Some(lag) => lag.saturating_add(1),
            None => (trials() / TRIALS_PER_WIDTH).max(WIDTH_MIN),
        })
    }

    /// How many trials `budget.trainings` of `spec` pays for. With pruning, that is an estimate until the
    /// search ends, and always more than there are.
    pub(super) fn trials_paid_for(&self, spec: &Spec) -> Option<u64> {
        let length = spec.epochs().or(self.legs.first_length);
        let expected = spec.trials_paid_for(length)?;
        let searched = self.trials.len() as u64 - u64::from(self.repeats + self.clones);
        let repeats = u64::from(spec.budget.repeats.unwrap_or(0).max(self.repeats));
        if !spec.reinvests() {
            return Some(expected.max(searched + u64::from(self.repeats)));
        }
        let trainings = spec.budget.search_trials()?;
        if self.legs.is_closed && Some(trainings) <= self.creation.spec.budget.search_trials() {
            return Some(searched + repeats);
        }
        let total = u64::from(trainings) * u64::from(length.unwrap_or(0));
        let share_left = total.saturating_sub(self.legs.epochs) as f64 / total.max(1) as f64;
        let left = (expected as f64 * share_left) as u64;
        Some((searched + left.max(1) + repeats).max(spec.budget.trainings?.into()))
    }

    /// The epochs that all its trials have trained, repeated ones included.
    pub fn epochs_trained(&self) -> u64 {
        let own = |trial: &Trial| u64::from(trial.last_epoch().0 - trial.start_epoch().0);
        self.trials.iter().map(own).sum::<u64>() + self.repeated_epochs
    }

    /// The same, in trials that are not pruned.
    pub fn trainings_spent(&self) -> f64 {
        let view = View::through(self, &vec![Epoch(u32::MAX); self.trials.len()]);
        let marks = view.trials.iter().map(|it| f64::from(it.mark) - f64::from(it.epoch));
        (self.epochs_trained() as f64 + marks.sum::<f64>()) / view.length.mean
    }

    /// Whether `budget.trainings` decides when its search ends: it is still running, or has spent them.
    pub fn search_was_paid_for(&self) -> bool {
        let is_ended = matches!(self.phase, super::Phase::Ended(_));
        !is_ended || self.trials.len() as u64 >= self.search_end()
    }

    pub(super) fn drop_pruning(&mut self) {
        let spec = &mut self.creation.spec;
        if let Some(search) = spec.search.without_curves() {
            spec.search = search;
            self.legs = Legs::default();
        }
    }
}
