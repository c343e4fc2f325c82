//! Estimates a study's progress and remaining time. Uses only this process's throughput, since an
//! earlier process may have had other slots.

use wallaby_core::study::Study;

/// Measures throughput from its first update.
#[derive(Debug, Default)]
pub(crate) struct Pace {
    /// Work done and running time at the first update.
    start: Option<(f64, u64)>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(crate) struct Mark {
    /// The fraction done, from 0 to 1.
    pub(crate) done: f64,
    /// `None` until some work has been done.
    pub(crate) seconds_left: Option<f64>,
}

impl Pace {
    /// The current estimate. The first call sets the baseline.
    pub(crate) fn look(&mut self, study: &Study) -> Mark {
        let (done, all) = study.extent();
        let (done_before, millis_before) = *self.start.get_or_insert((done, study.active_millis));
        let millis = study.active_millis.saturating_sub(millis_before) as f64;
        let pace = (done - done_before) / millis.max(1.0);
        let seconds_left = (pace > 0.0).then(|| ((all - done) / pace / 1000.0).ceil());
        Mark { done: done / all.max(1.0), seconds_left }
    }
}
