//! Epochs at which the values say nothing about the trials. They are no rungs, and prune no trial.

use crate::ids::{Epoch, TrialId};
use crate::policy::Boundary;
use crate::policy::quotas::END;
use crate::study::Study;
use crate::study::view::View;
use crate::trial::Trial;

/// Allows for intervals that are rounded to whole batches.
const EQUAL_PROGRESS_MIN: f64 = 0.9;

pub(super) fn is_blind(study: &Study, view: &View, epoch: u32) -> bool {
    let trials = study.trials.iter().zip(&view.trials);
    let reached = trials.filter(|(_, seen)| seen.epoch >= epoch).map(|(trial, _)| trial);
    let is_untrained = |trial: &Trial| trial.curve.position_of(Epoch(1)).step == Some(0.0);
    epoch == 1 && reached.clone().next().is_some_and(is_untrained)
        || is_tied(study, reached.clone(), epoch)
        || is_unequal(study, reached, epoch)
}

/// Whether there are several trials, and all have the same value.
fn is_tied<'a>(study: &Study, trials: impl Iterator<Item = &'a Trial>, epoch: u32) -> bool {
    let mut costs = trials.map(|trial| study.cost_at(trial, epoch)).peekable();
    let Some(first) = costs.next().filter(|it| it.is_finite()) else { return false };
    costs.peek().is_some()
        && costs.all(|cost| cost == first)
        && !Boundary { study, trial: TrialId(0), epoch: END, trials: 0 }.prunes_by_front()
}

/// Whether the programs' own counters show that this many reports stand for different amounts of training.
/// A stated length says that the reports are the epochs.
fn is_unequal<'a>(study: &Study, trials: impl Iterator<Item = &'a Trial>, epoch: u32) -> bool {
    let spec = &study.creation.spec;
    if spec.epochs().is_some() || !spec.workload().keeps_slots() {
        return false;
    }
    let positions = trials.map(|trial| trial.curve.position_of(Epoch(epoch)));
    let counters = positions.filter_map(|it| it.epoch.or(it.step));
    let (least, most) =
        counters.fold((f64::MAX, 0.0), |(least, most), it| (it.min(least), it.max(most)));
    least < EQUAL_PROGRESS_MIN * most
}
