//! A common scale for programs whose reports stand for different amounts of training, as when they evaluate every
//! so many steps and the batch size is searched.
//!
//! A *mark* is what one trial, the reference, trains between two reports. Rungs, lengths and the budget count marks.
//! Without an axis, each report is a mark.

use super::Study;
use super::view::{CURVE_EPOCHS_MIN, Seen};
use crate::ids::Epoch;
use crate::trial::Trial;

/// Counters within this share of each other, or of a mark, are equal. Intervals are rounded to whole batches.
const TOLERANCE: f64 = 0.1;

/// Marks on the programs' own counter.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Axis {
    /// The counter at the first mark.
    first: f64,
    interval: f64,
}

/// The epoch or step that a program has printed with one of its reports.
pub(crate) fn counter(trial: &Trial, report: u32) -> Option<f64> {
    let position = trial.curve.position_of(Epoch(report));
    position.epoch.or(position.step)
}

impl Axis {
    /// `None` while the counters agree. A stated length says that the reports are the epochs.
    pub(super) fn of(study: &Study, trials: &[Seen]) -> Option<Self> {
        let spec = &study.creation.spec;
        if spec.epochs().is_some() || !spec.workload().keeps_slots() {
            return None;
        }
        let trials = || study.trials.iter().zip(trials);
        let (reference, reports, axis) = trials()
            .find_map(|(trial, seen)| Some((trial, seen.epoch, Self::from(trial, seen.epoch)?)))?;
        let differs = |(trial, seen): (&Trial, &Seen)| {
            let at = seen.epoch.min(reports);
            let both = counter(trial, at).zip(counter(reference, at));
            both.is_some_and(|(a, b)| a.min(b) < (1.0 - TOLERANCE) * a.max(b))
        };
        trials().any(differs).then_some(axis)
    }

    /// The pace of a trial's first reports.
    fn from(trial: &Trial, reports: u32) -> Option<Self> {
        let first = counter(trial, 1)?;
        (CURVE_EPOCHS_MIN..=reports).find_map(|report| {
            let interval = (counter(trial, report)? - first) / f64::from(report - 1);
            (interval > 0.0).then_some(Self { first, interval })
        })
    }

    /// The counter from which a report has reached a mark.
    pub(crate) fn threshold(self, mark: u32) -> f64 {
        self.first + (f64::from(mark) - 1.0 - TOLERANCE) * self.interval
    }

    /// The last mark that a report has reached.
    pub(crate) fn mark(self, trial: &Trial, report: u32) -> u32 {
        let Some(counter) = (1..=report).rev().find_map(|it| counter(trial, it)) else {
            return report;
        };
        let near = (self.place(counter) + TOLERANCE) as u32;
        // Rounding must not disagree with the threshold at which the trial has paused.
        near.saturating_add(u32::from(counter >= self.threshold(near.saturating_add(1))))
    }

    fn place(self, counter: f64) -> f64 {
        (counter - self.first) / self.interval + 1.0
    }

    /// A trial's costs at a mark, interpolated between two of its first `reports`. `None` if they all are later.
    pub(super) fn costs(
        self,
        study: &Study,
        (trial, reports): (&Trial, u32),
        mark: u32,
    ) -> Option<Costs> {
        let after = (1..=reports).find(|it| self.mark(trial, *it) >= mark)?;
        let place = |report| counter(trial, report).map_or(report.into(), |it| self.place(it));
        let overshoot = place(after) - f64::from(mark);
        if overshoot <= TOLERANCE {
            return Some(Costs::at(study, trial, after));
        }
        let before = Some(after - 1).filter(|it| *it > 0)?;
        let (earlier, later) = (Costs::at(study, trial, before), study.cost_at(trial, after));
        let share = overshoot / (place(after) - place(before)).max(overshoot);
        let latest = share * earlier.latest + (1.0 - share) * later;
        let latest = if latest.is_nan() { f64::INFINITY } else { latest };
        Some(Costs { latest, best: earlier.best.min(latest) })
    }
}

/// A trial's cost at some point of its training, and its lowest up to there.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Costs {
    pub(crate) latest: f64,
    pub(crate) best: f64,
}

impl Costs {
    pub(crate) fn at(study: &Study, trial: &Trial, epoch: u32) -> Self {
        Self { latest: study.cost_at(trial, epoch), best: study.best_cost(trial, epoch) }
    }
}
