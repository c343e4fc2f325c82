//! Epochs at which the values say nothing about the trials. They are no rungs, and prune no trial.

use crate::ids::{Epoch, TrialId};
use crate::policy::Boundary;
use crate::policy::quotas::END;
use crate::study::Study;
use crate::study::view::{Seen, State, View};
use crate::trial::Trial;

/// Allows for intervals that are rounded to whole batches.
const EQUAL_PROGRESS_MIN: f64 = 0.9;

/// By how much the winner's last leg may exceed the budget.
const OVERRUN: f64 = 1.1;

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
    let counters = trials.filter_map(|trial| progress(trial, epoch));
    let (least, most) =
        counters.fold((f64::MAX, 0.0), |(least, most), it| (it.min(least), it.max(most)));
    least < EQUAL_PROGRESS_MIN * most
}

/// The epoch or step that a program has printed with one of its reports.
fn progress(trial: &Trial, report: u32) -> Option<f64> {
    let position = trial.curve.position_of(Epoch(report));
    position.epoch.or(position.step)
}

/// A trial's cost at some progress, interpolated between its reports.
fn cost_at_progress(study: &Study, trial: &Trial, reports: u32, at: f64) -> Option<f64> {
    let point = |report| Some((progress(trial, report)?, study.cost_at(trial, report)));
    let after = (1..=reports).find(|it| progress(trial, *it).is_some_and(|own| own >= at))?;
    let (end, later) = point(after)?;
    let (start, earlier) = point(after - 1).filter(|it| it.0 < end).unwrap_or((0.0, later));
    Some(later + (earlier - later) * (end - at) / (end - start))
}

/// Of the trials whose rung has compared unequal progress, the one that is furthest ahead of the finished `leader` at
/// its own progress. The budget must pay for it, with each trial charged for its share of the leader's progress.
pub(super) fn challenger(study: &Study, view: &View, leader: TrialId) -> Option<TrialId> {
    let (leader, Seen { epoch: length, state }) =
        (study.trial(leader)?, view.trials[leader.0 as usize]);
    let end = progress(leader, length).filter(|end| state == State::Finished && *end > 0.0)?;
    let trials = || study.trials.iter().zip(&view.trials);
    let share = |(trial, seen): (&Trial, &Seen)| match seen.state {
        State::Finished => 1.0,
        _ => progress(trial, seen.epoch).map_or(0.0, |it| (it / end).min(1.0)),
    };
    let budget = study.creation.spec.budget.search_trials().map_or(f64::INFINITY, f64::from);
    let left = OVERRUN * budget - trials().map(share).sum::<f64>();
    let lead = |(trial, seen): (&Trial, &Seen)| {
        let reached = trials().filter(|it| it.1.epoch >= seen.epoch).map(|it| it.0);
        let own = progress(trial, seen.epoch).filter(|_| is_unequal(study, reached, seen.epoch))?;
        let lead = cost_at_progress(study, leader, length, own)? - study.cost_at(trial, seen.epoch);
        (lead > 0.0 && 1.0 - share((trial, seen)) <= left).then_some((lead, trial.id))
    };
    let paused = trials().filter(|(_, seen)| seen.state == State::Paused);
    paused.filter_map(lead).max_by(|a, b| a.0.total_cmp(&b.0)).map(|(_, trial)| trial)
}
