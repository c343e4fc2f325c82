//! What `auto` has spent, in [marks](crate::study::axis), and what it may still spend.
//!
//! The budget is what the study would train without pruning. Every leg is charged when it is decided,
//! with the epochs that it is expected to repeat if its process cannot stay suspended, and corrected when its results count. Enough
//! is held back to finish the winner within a tenth over the budget.

use crate::record::Leg;
use crate::study::Study;
use crate::study::legs::TrialLegs;
use crate::study::view::{Seen, State, View};
use crate::trial::Trial;

/// The most that a study trains, relative to its budget.
const OVERDRAFT: f64 = 1.1;

/// A budget of trainings starts no trial once each slot has less than this share of a training left,
/// and the study less than `FINAL_SHARE_MAX` of its budget, or of an extension.
const FINAL_STRETCH: f64 = 0.3;
const FINAL_SHARE_MAX: f64 = 0.25;

pub(super) struct Ledger {
    spent: f64,
    budget: f64,
    /// What may be spent on legs other than the winner's last.
    limit: f64,
    /// The share of the paused training that is lost, because its process could not stay suspended.
    repeated_share: f64,
    /// The same at worst: all of it, until a promoted trial has shown otherwise.
    worst_share: f64,
    /// What the running legs may repeat at worst, beyond their charge.
    at_risk: f64,
    /// The time that a process takes to start, in epochs. A deterministic study cannot know it.
    startup: f64,
    /// A new trial starts whatever it costs: it is the first, or the budget counts trials.
    pub(super) owes_a_start: bool,
    pub(super) is_in_final_stretch: bool,
}

impl Ledger {
    pub(super) fn of(study: &Study, view: &View) -> Self {
        let spec = &study.creation.spec;
        let trials = || {
            let trials = study.trials.iter().zip(&view.trials);
            trials.filter_map(|(trial, seen)| Some((trial, study.legs.of(trial.id)?, *seen)))
        };
        let has_processes = spec.workload().keeps_slots();
        let seen_share = repeated_share(trials().map(|(_, legs, seen)| (legs, seen)));
        let repeated_share = seen_share.unwrap_or(0.0);
        let worst_share = seen_share.unwrap_or(has_processes.into());
        let uncharged = |(trial, legs, _): (&Trial, &TrialLegs, Seen)| {
            let leg = legs.legs.last()?;
            let from = view.mark(trial, leg.from);
            let new = leg.until.unwrap_or(view.length.epochs).saturating_sub(from);
            let charged = leg.epochs.saturating_sub(new);
            Some((worst_share * f64::from(from) - f64::from(charged)).max(0.0))
        };
        let running = trials().filter(|(.., seen)| matches!(seen.state, State::Running(_)));
        let at_risk = running.filter_map(uncharged).sum();
        let startup =
            if has_processes && study.width().is_none() { study.startup_epochs() } else { 0.0 };
        let spent: f64 = trials().map(|it| spent(view, it, startup)).sum();
        let training = view.length.mean + startup;
        let trainings = match spec.reinvests() {
            true => f64::from(spec.budget.search_trials().unwrap_or(0)),
            // Without pruning, a trial that fails would have failed at the same epoch.
            false => {
                let failed = view.trials.iter().filter(|it| it.state == State::Failed);
                let saved: f64 =
                    failed.map(|it| (1.0 - f64::from(it.mark + 1) / training).max(0.0)).sum();
                study.search_end() as f64 - saved
            }
        };
        let budget = trainings * training;
        let reserve = f64::from(view.length.epochs).min(2.0 * view.length.mean) + startup;
        let mut limit = budget.min(OVERDRAFT * budget - reserve);
        if !spec.reinvests() {
            let unstarted = study.search_end().saturating_sub(study.trials.len() as u64) as f64;
            let first = super::Auto::of(spec.search.policy).map_or(1, |auto| auto.min_epochs);
            limit -= unstarted * (f64::from(first) + startup);
            if repeated_share + startup == 0.0 {
                limit = f64::INFINITY;
            }
        }
        let slots = study.width().map_or(view.running() + 1, |width| width as usize) as f64;
        let stretch = (FINAL_STRETCH * slots * training)
            .min(FINAL_SHARE_MAX * (limit - study.legs.reopened_after as f64));
        let is_first = trials().next().is_none();
        Self {
            spent,
            budget,
            limit,
            repeated_share,
            worst_share,
            at_risk,
            startup,
            owes_a_start: is_first || !spec.reinvests(),
            is_in_final_stretch: spec.reinvests()
                && view.length.is_known
                && !is_first
                && limit - spent < stretch
                && view.trials.iter().any(|it| it.state == State::Paused || it.epoch > 0),
        }
    }

    /// The epochs that it is expected to cost to start a leg of a trial that has trained this many.
    pub(super) fn start_cost(&self, epochs: u32) -> f64 {
        match epochs {
            0 => self.startup,
            _ => self.repeated_share * (f64::from(epochs) + self.startup),
        }
    }

    /// For a leg that starts at the mark `from`.
    pub(super) fn affords(&self, leg: &Leg, from: u32) -> bool {
        let spent = self.spent + f64::from(leg.epochs);
        let at_risk = self.at_risk + (self.worst_share - self.repeated_share) * f64::from(from);
        spent <= self.limit && (at_risk == 0.0 || spent + at_risk <= OVERDRAFT * self.budget)
    }

    pub(super) fn affords_winner(&self, leg: &Leg) -> bool {
        self.spent + f64::from(leg.epochs) <= (OVERDRAFT * self.budget).max(self.limit)
    }
}

/// The legs of a trial whose results count.
fn seen_legs(legs: &TrialLegs, seen: Seen) -> &[Leg] {
    let is_running = matches!(seen.state, State::Running(_));
    &legs.legs[..legs.legs.len() - usize::from(is_running)]
}

fn spent(view: &View, (trial, legs, seen): (&Trial, &TrialLegs, Seen), startup: f64) -> f64 {
    let done = seen_legs(legs, seen);
    let restart = |leg: &Leg| {
        let again =
            legs.restarts.get(&leg.from).map(|it| f64::from(view.mark(trial, *it)) + startup);
        again.unwrap_or(0.0) + if leg.from == 0 { startup } else { 0.0 }
    };
    let trained = match legs.legs.get(done.len()) {
        Some(running) => (view.mark(trial, running.from) + running.epochs).max(seen.mark),
        None => seen.mark + u32::from(seen.state == State::Failed),
    };
    f64::from(trained) + done.iter().map(restart).sum::<f64>()
}

/// The share of their epochs that promoted trials have repeated, once one has a result.
fn repeated_share<'a>(trials: impl Iterator<Item = (&'a TrialLegs, Seen)>) -> Option<f64> {
    let (mut repeated, mut resumed) = (0.0, 0.0);
    for (legs, seen) in trials {
        for leg in seen_legs(legs, seen).iter().filter(|leg| leg.from > 0) {
            repeated += legs.restarts.get(&leg.from).map_or(0.0, |epochs| f64::from(*epochs));
            resumed += f64::from(leg.from);
        }
    }
    (resumed > 0.0).then(|| f64::min(repeated / resumed, 1.0))
}
