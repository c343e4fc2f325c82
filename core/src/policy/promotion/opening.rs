//! The first trials of code that does not declare its epochs.
//!
//! They are those of a search without pruning, and start together. One trains to its end, to show how
//! long a training is, and the others pause after the fewest reports that make a curve. If all finish
//! before that, or their reports are no curve, the study drops pruning and has lost nothing.

use super::{Planner, Step};
use crate::ids::TrialId;
use crate::policy::quotas::{Ranking, agreement};
use crate::study::Study;
use crate::study::view::{CURVE_EPOCHS_MIN, State, View};

/// In arrival order, this many trials without a curve decide. A single one may have given up early.
const WITNESSES: usize = 3;

/// Fewer trials cannot show that a rung predicts nothing.
const NO_SIGNAL_WITNESSES: usize = 6;

/// A smaller budget could not pay for restarting the winner among them.
const TRAININGS_MIN: usize = 4;

/// How many trials start together: the initial design.
fn wave(study: &Study) -> usize {
    let spec = &study.creation.spec;
    let unpruned = spec.search.promotion.and_then(|it| it.without_curves?.adaptation);
    let design = unpruned.map_or(spec.search.design(), |it| it.design as usize);
    design.min(trainings(study))
}

fn trainings(study: &Study) -> usize {
    study.creation.spec.budget.search_trials().map_or(usize::MAX, |it| it as usize)
}

/// Whether the next trial starts before any result is due.
pub(super) fn is_first_wave(study: &Study) -> bool {
    study.creation.spec.epochs().is_none() && study.legs.trials_len() < wave(study)
}

/// Whether the order of the opening's trials at a mark says nothing about that where they have paused. Later trials
/// cannot show this: they are alike, and only the better ones get further.
pub(super) fn predicts_nothing(study: &Study, view: &View, mark: u32) -> bool {
    if study.creation.spec.epochs().is_some() {
        return false;
    }
    let opened = study.trials.iter().zip(&view.trials).take(wave(study));
    let opened = opened.filter(|(_, seen)| seen.epoch >= CURVE_EPOCHS_MIN);
    let Some(later) = opened.clone().map(|(_, seen)| seen.mark).min().filter(|it| *it > mark)
    else {
        return false;
    };
    let cost = |trial, at| Some(view.costs(study, trial, at)?.latest);
    let pairs: Vec<_> = opened.filter_map(|(it, _)| cost(it, mark).zip(cost(it, later))).collect();
    pairs.len() >= NO_SIGNAL_WITNESSES && agreement(&pairs) < 1.0
}

/// The opening trains its trials past rungs without comparing them. This removes those from the later `rankings`
/// that are not within the top `share` of the first, and returns them. They would raise the later rungs' quotas.
pub(super) fn hold_back(study: &Study, rankings: &mut [Ranking], share: f64) -> Vec<TrialId> {
    let is_open = study.creation.spec.epochs().is_none();
    let Some((rung, later)) = rankings.split_first_mut().filter(|_| is_open) else {
        return Vec::new();
    };
    let wave = wave(study);
    let is_uncompared = |id: &TrialId| {
        (id.0 as usize) < wave && study.legs.of(*id).is_some_and(|it| it.legs.len() == 1)
    };
    let behind = rung.iter().skip((rung.len() as f64 * share).ceil() as usize);
    let held: Vec<TrialId> = behind.map(|it| it.0).filter(is_uncompared).collect();
    later.iter_mut().for_each(|ranking| ranking.retain(|it| !held.contains(&it.0)));
    held
}

impl Planner<'_> {
    /// The step, or `Some(None)` to wait, while the study does not know whether its code has a curve, or
    /// knows that it has none.
    pub(super) fn opening_step(&self) -> Option<Option<Step>> {
        let (study, view) = (self.study, self.view);
        if study.creation.spec.epochs().is_some() {
            return None;
        }
        let (mut finished, mut has_curve, mut has_other_reports) = (0, false, false);
        for (id, seen) in (0..).map(TrialId).zip(&view.trials) {
            let is_finished = seen.state == State::Finished;
            let from = study.legs.of(id).and_then(|legs| legs.no_curve_from);
            let is_no_curve = from.is_some_and(|epoch| is_finished || epoch <= seen.epoch);
            let is_curve = seen.epoch >= CURVE_EPOCHS_MIN && !is_no_curve;
            if is_finished && is_curve {
                return None;
            }
            finished += usize::from(is_finished);
            has_curve |= is_curve;
            has_other_reports |= is_finished && is_no_curve;
        }
        let can_drop = study.creation.spec.search.promotion?.without_curves.is_some();
        if has_curve && !(has_other_reports && can_drop) || finished > 0 && !can_drop {
            return None;
        }
        let is_asynchronous = study.width().is_none();
        let is_idle = view.running() == 0;
        if finished > 0 && (is_idle || is_asynchronous && finished >= WITNESSES) {
            return Some(Some(self.prune_beyond_budget().unwrap_or(Step::DropPruning)));
        }
        let started = study.legs.trials_len();
        let is_wave_open = finished == 0 && (is_idle || started % wave(study) != 0);
        if self.offer.has_trials_left
            && started < trainings(study)
            && (is_wave_open || is_asynchronous)
        {
            let doubled = std::iter::successors(Some(self.auto.min_epochs), |it| it.checked_mul(2));
            let until = doubled.into_iter().find(|epoch| *epoch >= CURVE_EPOCHS_MIN);
            let until = until.filter(|_| trainings(study) >= TRAININGS_MIN);
            return Some(Some(Step::Start(self.first_leg(until))));
        }
        // If all have failed, the study concludes as usual.
        (!is_idle).then_some(None)
    }

    /// Without pruning all paused trials train to their end, and the budget may not pay for that.
    fn prune_beyond_budget(&self) -> Option<Step> {
        let kept = self.view.trials.iter().filter(|it| it.state != State::Out).count();
        let last = self.view.trials.iter().rposition(|it| it.state == State::Paused)?;
        (kept > trainings(self.study)).then_some(Step::Prune(TrialId(last as u32)))
    }
}
