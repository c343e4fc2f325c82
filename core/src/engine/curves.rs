//! Turns the results that a proposal may use into the input of the curve model.

use super::screening;
use crate::search::{Curves, Deadline, Observation, ProgressScale};
use crate::space::Space;
use crate::spec::{Ranking, SamplerKind};
use crate::study::Study;
use crate::study::axis::Costs;
use crate::study::view::{CURVE_EPOCHS_MIN, Seen, State, View};
use crate::trial::Trial;

/// Progress starts at this share of a training, whatever its epochs are.
const FIRST_SHARE: f64 = 0.02;

/// An observation is a trial's best cost so far, moved this far towards its latest.
const LATEST_WEIGHT: f64 = 0.2;

/// Whether the study's sampler is the curve model wherever that applies.
pub(super) fn are_modelled(study: &Study) -> bool {
    let spec = &study.creation.spec;
    let is_default = match spec.dynamic() {
        Some(dynamic) if study.caller.is_some() => dynamic.chooses_sampler,
        _ => spec.search.sampler == SamplerKind::Tpe,
    };
    spec.search.models_curves.is_some() && is_default && spec.others.is_empty()
}

/// The curves of the trials that have a place in the history; `None` if they are too short to be any, or
/// do not lead to the trials' results.
pub(super) fn of(
    study: &Study,
    view: &View,
    space: &Space,
    positions: &[Option<usize>],
) -> Option<Curves> {
    let spec = &study.creation.spec;
    let is_long = |seen: &Seen| seen.epoch >= CURVE_EPOCHS_MIN;
    let has_curves =
        spec.epochs().map_or(view.trials.iter().any(is_long), |it| it >= CURVE_EPOCHS_MIN);
    // Where every trial trains to its end, its final result says as much, and the plain GP is more precise.
    let is_pruned = |seen: &Seen| seen.state == State::Out && seen.epoch > 0;
    let is_optional = spec.dynamic().is_some_and(|it| it.chooses_sampler) && !study.has_legs();
    if !has_curves
        || is_optional && !view.trials.iter().any(is_pruned)
        || returns_another_metric(study, view)
    {
        return None;
    }
    let last = f64::from(view.length.epochs.max(CURVE_EPOCHS_MIN));
    let scale = ProgressScale { first: (FIRST_SHARE * last).max(1.0), last };
    let epoch_time = screening::epoch_time(study, space);
    let deadline = epoch_time.zip(study.time_left());
    let deadline =
        deadline.map(|(epoch_time, (millis_left, _))| Deadline { millis_left, epoch_time });
    let is_multi_fidelity = spec.search.policy.has_rungs();
    let mut curves = Curves { scale, deadline, is_multi_fidelity, ..Curves::default() };
    for ((trial, seen), position) in study.trials.iter().zip(&view.trials).zip(positions) {
        let Some(position) = *position else { continue };
        observe(study, view, trial, position, &mut curves);
        if let State::Running(until) = seen.state {
            curves.running.push((position, until.map_or(1.0, |epoch| scale.at(epoch.into()))));
        }
    }
    Some(curves)
}

/// Adds a trial's observations: one at each rung that it has reached, and one at its end. A failure is the
/// worst result, at the epoch that the trial was heading for.
fn observe(study: &Study, view: &View, trial: &Trial, position: usize, curves: &mut Curves) {
    let (scale, seen) = (curves.scale, view.trials[trial.id.0 as usize]);
    let last_value = || value_of(study, Costs::at(study, trial, seen.epoch));
    let legs = study.legs.of(trial.id).map(|it| &it.legs[..]).unwrap_or_default();
    let mut previous = 0;
    let mut add = |epoch: u32, progress: f64, value: f64| {
        let leg = legs.iter().rfind(|leg| view.mark(trial, leg.from) < epoch);
        let sequence = leg.map_or(trial.id.0.into(), |leg| leg.start);
        let weight = libm::sqrt(epoch.saturating_sub(previous).max(1).into());
        curves.observations.push(Observation {
            trial: position,
            progress,
            value,
            weight,
            sequence,
        });
        previous = epoch;
    };
    let is_running = matches!(seen.state, State::Running(_));
    let first = legs
        .first()
        .and_then(|leg| leg.gate.map(|it| it.0).or(leg.until))
        .unwrap_or(u32::MAX)
        .min(scale.first as u32);
    let rungs = std::iter::successors(Some(first), |epoch| epoch.checked_mul(2));
    let mut rungs = rungs.take_while(|epoch| f64::from(*epoch) < scale.last).peekable();
    while let Some(epoch) = rungs.next_if(|it| *it < seen.mark || is_running && *it == seen.mark) {
        if let Some(costs) = view.costs(study, trial, epoch) {
            add(epoch, scale.at(epoch.into()), value_of(study, costs));
        }
    }
    match seen.state {
        State::Running(_) => {}
        State::Finished if has_returned_own_value(trial) => {
            add(seen.mark, 1.0, study.final_cost(trial))
        }
        State::Finished => add(seen.mark, 1.0, last_value()),
        State::Failed => {
            let epoch = rungs.find(|epoch| *epoch > seen.mark).unwrap_or(scale.last as u32);
            add(epoch, scale.at(epoch.into()), f64::INFINITY);
        }
        State::Paused | State::Out if seen.mark > 0 => {
            add(seen.mark, scale.at(seen.mark.into()), last_value());
        }
        State::Paused | State::Out => {}
    }
}

fn value_of(study: &Study, Costs { latest, best }: Costs) -> f64 {
    match study.creation.spec.ranking {
        Some(Ranking::Last) => latest,
        _ if latest.is_finite() => best + LATEST_WEIGHT * (latest - best),
        _ => best,
    }
}

fn has_returned_own_value(trial: &Trial) -> bool {
    trial.best.map(|best| best.value) != trial.peak.map(|peak| peak.value)
}

/// Whether most finished trials have returned a value outside the range of their reports, or have
/// reports that are no curve.
fn returns_another_metric(study: &Study, view: &View) -> bool {
    let trials = study.trials.iter().zip(&view.trials);
    let finished = trials.filter(|(_, seen)| seen.state == State::Finished);
    let balance = finished.map(|(trial, seen)| {
        let cost = study.final_cost(trial);
        let is_within = study.best_cost(trial, seen.epoch) <= cost
            && (1..=seen.epoch).any(|epoch| study.cost_at(trial, epoch) >= cost);
        if is_within && !trial.ranks_last { -1 } else { 1 }
    });
    balance.sum::<i64>() > 0
}
