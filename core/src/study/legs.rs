//! What `auto` has handed out, and what a study's records show of the cost of a restart.

use super::Study;
use super::view::{CURVE_EPOCHS_MIN, View};
use crate::ids::{Epoch, TrialId};
use crate::policy::Auto;
use crate::program::ProgramOutput;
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
    /// For each epoch that began with a restart, how many earlier ones were trained again.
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

    /// `trial` has the commit already. If the study `is_deterministic`, each leg has started a process.
    pub(super) fn observe(&mut self, commit: &Commit, trial: &Trial, is_deterministic: bool) {
        let Some(own) = self.trials.get_mut(trial.id.0 as usize) else { return };
        let epoch = commit.unit.epoch.0;
        let Some(program) = &commit.output.program else { return };
        let resumes_leg = epoch > 1 && own.legs.last().is_some_and(|leg| leg.from + 1 == epoch);
        if let Some(repeated) = restart_cost(program, epoch, is_deterministic && resumes_leg) {
            own.restarts.entry(epoch).or_insert(repeated);
        }
        own.no_curve_from = own.no_curve_from.or(program.ranks_last.map(|_| epoch));
    }

    /// How many legs there are.
    pub(super) fn len(&self) -> usize {
        self.trials.iter().map(|it| it.legs.len()).sum()
    }

    /// How many legs have recorded an epoch.
    pub(super) fn started(&self, trials: &[Trial]) -> usize {
        let count = |(own, trial): (&TrialLegs, &Trial)| {
            own.legs.iter().filter(|leg| leg.from < trial.last_epoch().0).count()
        };
        self.trials.iter().zip(trials).map(count).sum()
    }

    pub(super) fn observe_end(&mut self, trial: &Trial) {
        if trial.end == Some(TrialEnd::Completed) {
            self.first_length.get_or_insert(trial.last_epoch().0.max(1));
        }
    }
}

/// How many epochs a restart before `epoch` has repeated, if this output shows one. Decisions use that,
/// so it must not depend on timing if the restart `is_planned`.
fn restart_cost(program: &ProgramOutput, epoch: u32, is_planned: bool) -> Option<u32> {
    match program.has_resumed {
        // Snapshots may have taken a part of the count.
        Some(false) => Some(epoch - 1),
        Some(true) => Some(program.repeated_epochs),
        None if program.is_snapshot.is_some() => None,
        // The report is from the process before, or Wallaby has doubted the save and emptied the folder.
        None if is_planned => Some(0),
        None => Some(program.repeated_epochs).filter(|it| *it > 0),
    }
}

impl TrialLegs {
    /// The epoch at which its newest leg pauses. Reports that are no curve are not worth a pause.
    pub(crate) fn pauses_at(&self) -> Option<u32> {
        self.legs.last()?.until.filter(|_| self.no_curve_from.is_none())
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
        self.epochs_trained() as f64
            / View::through(self, &vec![Epoch(u32::MAX); self.trials.len()]).length.mean
    }

    /// How many epochs it takes to start a process: by how much a first epoch is longer than a later one.
    /// It is the median over the trials that have had several of each process.
    pub(crate) fn startup_epochs(&self) -> f64 {
        let ratio = |trial: &Trial| {
            let legs = self.legs.of(trial.id)?;
            let (first, total) = (trial.first_millis? as f64, trial.compute_millis as f64);
            let starts = 1 + legs.restarts.len() as u32;
            let later =
                (trial.last_epoch().0 + legs.restarts.values().sum::<u32>()).checked_sub(starts)?;
            let epoch_millis = ((total - first * f64::from(starts)) / f64::from(later)).max(1.0);
            (later >= CURVE_EPOCHS_MIN - 1)
                .then(|| (first / epoch_millis - 1.0).clamp(0.0, later.into()))
        };
        let mut ratios: Vec<f64> = self.trials.iter().filter_map(ratio).collect();
        ratios.sort_by(f64::total_cmp);
        ratios.get(ratios.len() / 2).copied().unwrap_or(0.0)
    }

    /// The share of its compute that went into starting processes, if `auto` could not allow for that.
    pub fn unplanned_startup_share(&self) -> Option<f64> {
        self.width().filter(|_| self.has_legs() && self.creation.spec.workload().keeps_slots())?;
        let starts = self.legs.len();
        let startup = starts as f64 * self.startup_epochs();
        Some(startup / (startup + self.epochs_trained().max(1) as f64))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cost_of_a_planned_restart_does_not_depend_on_timing() {
        for (has_resumed, is_snapshot, repeated_epochs, is_planned, expected) in [
            (Some(true), None, 0, true, Some(0)),
            (None, None, 0, true, Some(0)),
            (None, None, 4, true, Some(0)),
            (None, Some(true), 3, true, None),
            (Some(false), None, 1, true, Some(4)),
            (Some(true), None, 1, true, Some(1)),
            (None, None, 0, false, None),
            (None, None, 4, false, Some(4)),
        ] {
            let program =
                ProgramOutput { has_resumed, is_snapshot, repeated_epochs, ..Default::default() };
            assert_eq!(restart_cost(&program, 5, is_planned), expected, "{program:?}");
        }
    }
}
