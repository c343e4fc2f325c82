//! The steps between the rows of a time series. Windows are consecutive rows, however far apart in
//! time, so irregular steps are reported.

use crate::cell::as_iso;
use crate::diagnostic::{counted, with_thousands_separators};
use crate::inference::scan::RowMetadata;

/// A step this many times the median is a gap. Months differ by less.
const GAP: f64 = 1.5;

/// The threshold if long steps are frequent. Weekends and most holidays stay below it.
const IRREGULAR_GAP: f64 = 5.0;

pub(crate) struct TimeSteps {
    /// The start and end of each step, shortest step first.
    steps: Vec<[f64; 2]>,
    /// The number of rows with the same time as the previous row.
    repeated: usize,
    rows: usize,
}

fn length([from, to]: &[f64; 2]) -> f64 {
    to - from
}

impl TimeSteps {
    /// `None` without a time column.
    pub(crate) fn from_rows(row_metadata: &RowMetadata) -> Option<Self> {
        let series = (!row_metadata.times.is_empty()).then(|| row_metadata.series())?;
        let pairs = series.iter().flat_map(|rows| rows.windows(2));
        let mut steps: Vec<_> =
            pairs.map(|rows| [0, 1].map(|at| row_metadata.times[rows[at] as usize])).collect();
        let repeated = steps.extract_if(.., |step| length(step) == 0.0).count();
        steps.sort_unstable_by(|a, b| length(a).total_cmp(&length(b)));
        Some(Self { steps, repeated, rows: row_metadata.rows })
    }

    pub(crate) fn median(&self) -> Option<f64> {
        self.steps.get(self.steps.len() / 2).map(length)
    }

    /// When predicting, `trained` is the median step of the training rows.
    pub(crate) fn warnings(
        &self,
        name: &str,
        has_dates: bool,
        trained: Option<f64>,
    ) -> Vec<String> {
        let repeated = (self.repeated > 0).then(|| {
            format!(
                "in {} of {} rows column {name} repeats the previous row's value; if the file \
                 holds several series, set data.group to the column that identifies them",
                with_thousands_separators(self.repeated as u64),
                with_thousands_separators(self.rows as u64)
            )
        });
        let other_step = self.median().zip(trained).filter(|(a, b)| a.max(*b) > GAP * a.min(*b));
        let other_step = other_step.map(|(own, trained)| {
            let unit = if has_dates { " s" } else { "" };
            format!(
                "column {name} has a median step of {own}{unit}, and training had {trained}{unit}"
            )
        });
        other_step.or_else(|| self.gaps(name, has_dates)).into_iter().chain(repeated).collect()
    }

    fn gaps(&self, name: &str, has_dates: bool) -> Option<String> {
        let median = self.median()?;
        let longer =
            |factor: f64| self.steps.iter().filter(|step| length(step) > factor * median).count();
        let factor = if 10 * longer(GAP) > self.steps.len() { IRREGULAR_GAP } else { GAP };
        let [from, to] =
            self.steps.last()?.map(|time| if has_dates { as_iso(time) } else { time.to_string() });
        (longer(factor) > 0).then(|| {
            format!(
                "column {name} has {} of over {factor} median steps, the longest from {from} to {to}; windows \
                 span gaps unless a data.group column separates the stretches",
                counted(longer(factor) as u64, "gap", "gaps")
            )
        })
    }
}
