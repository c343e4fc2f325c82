//! Estimates a study's progress and remaining time. Uses only this process's throughput, since an
//! earlier process may have had other slots.

use wallaby_core::study::Study;

/// Measures throughput from its first update.
#[derive(Debug, Default)]
pub(crate) struct ProgressEstimator {
    /// Work done and running time at the first update.
    start: Option<(f64, u64)>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(crate) struct ProgressEstimate {
    /// The fraction done, from 0 to 1.
    pub(crate) done: f64,
    /// `None` until a tenth of the study is done.
    pub(crate) seconds_left: Option<f64>,
}

impl ProgressEstimator {
    /// The current estimate. The first call sets the baseline.
    pub(crate) fn update(&mut self, study: &Study) -> ProgressEstimate {
        let (done, total) = study.progress_units();
        let start = *self.start.get_or_insert((done, study.active_millis));
        let seconds_left = study.seconds_left(start).map(f64::ceil);
        ProgressEstimate { done: done / total.max(1.0), seconds_left }
    }
}
