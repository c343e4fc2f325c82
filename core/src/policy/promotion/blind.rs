//! Marks at which the values say nothing about the trials. They are no rungs, and prune no trial.

use crate::ids::{Epoch, TrialId};
use crate::policy::Boundary;
use crate::policy::quotas::END;
use crate::study::Study;
use crate::study::view::View;
use crate::trial::Trial;

pub(super) fn is_blind(study: &Study, view: &View, mark: u32) -> bool {
    let trials = study.trials.iter().zip(&view.trials);
    let reached = trials.filter(|(_, seen)| seen.mark >= mark).map(|(trial, _)| trial);
    let is_untrained = |trial: &Trial| trial.curve.position_of(Epoch(1)).step == Some(0.0);
    if mark == 1 && reached.clone().next().is_some_and(is_untrained) {
        return true;
    }
    // Fronts are compared report by report.
    match has_front(study) {
        true => view.axis.is_some(),
        false => {
            is_tied(reached.filter_map(|it| Some(view.costs(study, it, mark)?.latest)))
                || super::opening::predicts_nothing(study, view, mark)
        }
    }
}

pub(super) fn has_front(study: &Study) -> bool {
    Boundary { study, trial: TrialId(0), epoch: END, trials: 0 }.prunes_by_front()
}

/// Whether there are several costs, and all are equal.
fn is_tied(costs: impl Iterator<Item = f64>) -> bool {
    let mut costs = costs.peekable();
    let Some(first) = costs.next().filter(|it| it.is_finite()) else { return false };
    costs.peek().is_some() && costs.all(|cost| cost == first)
}
