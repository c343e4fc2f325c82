//! Aligns a restarted program with the epochs that are already recorded.

use super::TrialProcess;
use crate::checkpoint::Checkpoint;
use crate::{Error, Job};
use wallaby_core::unit::Metrics;

const ADVICE: &str = "to resume, it must save in $WALLABY_FOLDER before each report and load from \
                      there, with model.resumes = true";

impl TrialProcess {
    /// The first report after those of `before`; `repeated` counts the skipped ones.
    pub(super) fn next_new_report(
        &mut self,
        job: &Job<'_>,
        before: &Checkpoint,
        repeated: &mut u32,
    ) -> Result<Option<Metrics>, Error> {
        let mut report = self.next_report(job)?;
        if std::mem::take(&mut self.is_new) && before.reports > 0 && report.is_some() {
            self.align(before)?;
        }
        let mut differs = false;
        while self.epoch < before.reports
            && let Some(metrics) = &report
        {
            differs = job
                .hosting
                .metrics
                .iter()
                .any(|metric| metrics.get(metric) != before.metrics.get(metric));
            (self.epoch, *repeated) = (self.epoch + 1, *repeated + 1);
            self.history.running = Default::default();
            report = self.next_report(job)?;
        }
        if report.is_none() && (differs || self.epoch < before.reports) {
            return Err(Error::Failed(format!(
                "after a restart the program exited without reproducing its recorded epochs; {ADVICE}"
            )));
        }
        if differs {
            self.reports.warn(format!(
                "after a restart the program reported other values for its recorded epochs, so the \
                 trial mixes two runs; {ADVICE}"
            ));
        }
        Ok(report)
    }

    /// Uses the program's own epoch numbers to find where it has really resumed.
    fn align(&mut self, before: &Checkpoint) -> Result<(), Error> {
        let numbers = self.reports.number.zip(before.first_number);
        let Some(done) = numbers.and_then(|(number, first)| number.checked_sub(first)) else {
            return Ok(());
        };
        if done > before.reports {
            return Err(Error::Failed(format!(
                "after a restart the program continued after epoch {done}, but only {} were recorded; {ADVICE}",
                before.reports
            )));
        }
        if done < self.epoch {
            self.reports
                .warn(format!("the program resumed before its last recorded epoch; {ADVICE}"));
        }
        self.epoch = done;
        Ok(())
    }
}
