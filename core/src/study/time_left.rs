//! How long the rest of a study will take. For reports only; no decision depends on it.
//!
//! With many trials to go, the time follows from the pace so far and the expected work. With few, it depends
//! on which of them train to their end, and on how slow those are. A few possible futures are then drawn and
//! scheduled on the slots. Their median is the estimate, and their spread is its range.

mod forecast;

use super::Study;
use forecast::Forecast;

/// Before this share of the work is done, the time left is not estimated.
const ESTIMATED_FROM: f64 = 0.1;

/// An estimate has no range if its futures are within this factor of it.
const CLOSE: f64 = 1.5;

/// The estimated time until a study ends.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct TimeLeft {
    pub seconds: f64,
    /// The shortest and the longest that it is likely to be, if the estimate is uncertain.
    pub range: Option<[f64; 2]>,
}

/// The point from which a study's pace is measured; by default its start.
#[derive(Debug, Clone, Copy, Default)]
pub struct Baseline {
    units: f64,
    active_millis: u64,
    compute_millis: u64,
}

impl Study {
    /// The present, to measure the pace from.
    pub fn baseline(&self) -> Baseline {
        let Self { active_millis, compute_millis, .. } = *self;
        Baseline { units: self.progress_units().0, active_millis, compute_millis }
    }

    /// How long it will still run, at its pace since `start`. `None` until a tenth of it is done, and
    /// while neither the length of a training nor a time budget is known.
    pub fn estimate_time_left(&self, start: Baseline) -> Option<TimeLeft> {
        let (done, total) = self.progress_units();
        if done < ESTIMATED_FROM * total || done <= start.units {
            return None;
        }
        if self.training_length().is_none() && done < total {
            let seconds = self.time_left()?.0 / 1000.0;
            return Some(TimeLeft { seconds, range: None });
        }
        let millis = self.active_millis.saturating_sub(start.active_millis) as f64;
        let compute = self.compute_millis.saturating_sub(start.compute_millis) as f64;
        let [low, middle, high] = match Forecast::of(self).filter(|_| compute > 0.0) {
            Some(forecast) => forecast.millis(compute / millis.max(1.0)),
            None => {
                let at_this_pace = millis * (total - done) / (done - start.units);
                // Slots fall idle while the winner trains to its end.
                let (winner, others) =
                    (self.winner_millis_left(), (1.0 - millis / compute).max(0.0));
                [(at_this_pace + others * winner / 2.0).max(winner); 3]
            }
        }
        .map(|it| it.min(self.time_left().map_or(f64::INFINITY, |(limit, _)| limit)) / 1000.0);
        let is_close = middle <= CLOSE * low && high <= CLOSE * middle;
        Some(TimeLeft { seconds: middle, range: (!is_close).then_some([low, high]) })
    }

    fn winner_millis_left(&self) -> f64 {
        // The first epoch of a process includes its start.
        let length = self.training_length().filter(|it| self.epochs_trained() >= u64::from(*it));
        let Some(length) = length.filter(|_| self.creation.spec.search.patience.is_none()) else {
            return 0.0;
        };
        let left = self.active().map(|trial| length.saturating_sub(trial.last_epoch().0)).min();
        f64::from(left.unwrap_or(0)) * self.compute_millis as f64 / self.epochs_trained() as f64
    }
}
