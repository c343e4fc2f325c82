//! Estimates a study's progress and remaining time. Uses only this process's throughput, since an
//! earlier process may have had other slots.

use crate::format::text::duration;
use wallaby_core::study::{Baseline, Study, TimeLeft};

/// The time left is estimated again after this much running time.
const RENEWAL_MILLIS: u64 = 500;

/// Measures throughput from its first update.
#[derive(Debug, Default)]
pub(crate) struct ProgressEstimator {
    start: Option<Baseline>,
    /// The last estimate, and the running time at which it was made.
    last: Option<(u64, TimeLeft)>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(crate) struct ProgressEstimate {
    /// The fraction done, from 0 to 1.
    pub(crate) done: f64,
    /// `None` until a tenth of the study is done.
    pub(crate) seconds_left: Option<f64>,
    /// Its likely range, if it is uncertain.
    pub(crate) range: Option<[f64; 2]>,
}

impl ProgressEstimator {
    /// The current estimate. The first call sets the baseline.
    pub(crate) fn update(&mut self, study: &Study) -> ProgressEstimate {
        let (done, total) = study.progress_units();
        let (start, now) =
            (*self.start.get_or_insert_with(|| study.baseline()), study.active_millis);
        let recent = self.last.filter(|(at, _)| now < at + RENEWAL_MILLIS && done < total);
        self.last = recent.or_else(|| Some((now, study.estimate_time_left(start)?)));
        ProgressEstimate {
            done: done / total.max(1.0),
            seconds_left: self.last.map(|(_, left)| left.seconds.ceil()),
            range: self.last.and_then(|(_, left)| left.range).map(|range| range.map(f64::ceil)),
        }
    }
}

impl ProgressEstimate {
    /// `left 3m20s (1m40s to 7m00s)`, so many seconds after the estimate.
    pub(crate) fn left_text(&self, later: f64) -> Option<String> {
        let text = |seconds: f64| duration((seconds - later).max(0.0).ceil());
        let range = self.range.map(|[low, high]| format!(" ({} to {})", text(low), text(high)));
        Some(format!("left {}{}", text(self.seconds_left?), range.unwrap_or_default()))
    }
}
