//! Thins out the reports that end no epoch, so that a program that prints each step does not fill
//! the journal.

use crate::{Report, Terms};
use wallaby_core::curve::Point;

/// Every report is a point up to here. Then only every second is, and that distance doubles with each
/// [`POINTS_PER_DOUBLING`]. A point has the best of the reports that it stands for.
const DENSE_POINTS: u32 = 500;
const POINTS_PER_DOUBLING: u32 = 100;
/// A point has this many metrics besides those that the study needs.
const OTHER_METRICS_MAX: usize = 16;

#[derive(Debug, Default)]
pub(super) struct Points {
    is_fresh_start: bool,
    count: u32,
    /// The best report since the last point, with its objective, and how many there were.
    best: Option<(f64, Point)>,
    gathered: u32,
    ready: Vec<Point>,
}

impl Points {
    pub(super) fn new(is_fresh_start: bool) -> Self {
        Self { is_fresh_start, ..Self::default() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.count == 0
    }

    pub(super) fn add(&mut self, terms: &Terms, report: &Report) {
        let Some(value) = terms.objective(&report.metrics).filter(|it| it.is_finite()) else {
            return;
        };
        let mut others = 0;
        let mut metrics = report.metrics.clone();
        metrics.retain(|name, value| {
            let is_needed = terms.metrics.contains(name);
            others += usize::from(!is_needed);
            value.is_finite() && (is_needed || others <= OTHER_METRICS_MAX)
        });
        let is_restart = self.count == 0 && (self.is_fresh_start || report.position.is_known());
        if self.best.as_ref().is_none_or(|(best, _)| !terms.direction.better(*best, value)) {
            self.best = Some((value, Point { position: report.position, metrics, is_restart }));
        }
        self.gathered += 1;
        let doublings =
            self.count.checked_sub(DENSE_POINTS).map_or(0, |it| it / POINTS_PER_DOUBLING + 1);
        if self.gathered >= 1 << doublings.min(31) {
            self.flush();
        }
    }

    /// Makes a point of the reports that have been gathered.
    pub(super) fn flush(&mut self) {
        if let Some((_, point)) = self.best.take() {
            (self.count, self.gathered) = (self.count + 1, 0);
            self.ready.push(point);
        }
    }

    pub(super) fn take(&mut self) -> Vec<Point> {
        std::mem::take(&mut self.ready)
    }
}
