//! Aligns a restarted program with the epochs that are already recorded.

use super::TrialProcess;
use crate::checkpoint::Checkpoint;
use crate::{Error, Job};
use wallaby_core::compat::Rule;
use wallaby_core::unit::Metrics;

const ADVICE: &str = "to resume, it must save in $WALLABY_FOLDER before each report and load from \
                      there, with model.resumes = true";

/// The metrics that may count a program's progress, in order of preference.
const COUNTERS: [&str; 3] = ["global_step", "step", "epoch"];

/// The counters that this report and all before it have raised.
pub(super) fn counters(job: &Job<'_>, before: &Checkpoint, report: &Metrics) -> Vec<String> {
    let has_risen = |name: &String| {
        let value = report.get(name).filter(|value| value.is_finite());
        value > before.metrics.get(name) && (before.reports == 0 || before.counters.contains(name))
    };
    let names = COUNTERS.into_iter().filter(|_| job.hosting.follows(Rule::ExactResume));
    names.map(str::to_owned).filter(has_risen).collect()
}

fn differs(job: &Job<'_>, report: &Metrics, before: &Checkpoint) -> bool {
    job.hosting.metrics.iter().any(|metric| report.get(metric) != before.metrics.get(metric))
}

impl TrialProcess {
    /// The first report after those of `before`; `repeated` counts the skipped ones.
    pub(super) fn next_new_report(
        &mut self,
        job: &Job<'_>,
        before: &Checkpoint,
        repeated: &mut u32,
    ) -> Result<Option<Metrics>, Error> {
        let mut report = self.next_report(job)?;
        let mut is_other_run = false;
        if std::mem::take(&mut self.is_new)
            && before.reports > 0
            && let Some(first) = &report
        {
            match self.counter(job, before, first) {
                Some(counter) => {
                    (report, is_other_run) =
                        self.skip_steps(job, before, counter, report, repeated)?
                }
                None => self.align(before)?,
            }
        }
        while self.epoch < before.reports
            && let Some(metrics) = &report
        {
            is_other_run = differs(job, metrics, before);
            (self.epoch, *repeated) = (self.epoch + 1, *repeated + 1);
            self.history.running = Default::default();
            report = self.next_report(job)?;
        }
        if report.is_none() && (is_other_run || self.epoch < before.reports) {
            return Err(Error::Failed(format!(
                "after a restart the program exited without reproducing its recorded epochs; {ADVICE}"
            )));
        }
        if is_other_run {
            self.reports.warn(format!(
                "after a restart the program reported other values for its recorded epochs, so the \
                 trial mixes two runs; {ADVICE}"
            ));
        }
        Ok(report)
    }

    /// The counter to line up a restarted program by, whose first report is `first`.
    fn counter<'a>(
        &mut self,
        job: &Job<'_>,
        before: &'a Checkpoint,
        first: &Metrics,
    ) -> Option<&'a str> {
        // A clone may count in other steps than its donor, as with another batch size.
        let name = before
            .counters
            .iter()
            .find(|name| first.contains_key(*name))
            .filter(|_| job.donor().is_none())?;
        let (step, recorded) = (first[name], *before.metrics.get(name)?);
        // Whole epoch numbers also show a gap. A single one may be that of several reports, though.
        let is_first_epoch =
            before.reports == 1 && name != "epoch" && self.reports.number == before.first_number;
        if self.reports.number.and(before.first_number).is_some() && !is_first_epoch {
            return None;
        }
        let is_restored = self.epoch == before.reports;
        if before.reports == 1 && step == recorded && differs(job, first, before) {
            // One value does not show that the counter rises at all.
            if is_restored && !is_first_epoch {
                self.reports.warn(format!(
                    "after a restart the program reported the same {name} with other values, which \
                     count as a new epoch; {ADVICE}"
                ));
            }
            return None;
        }
        (is_restored || step <= recorded).then_some(name)
    }

    /// The first report beyond the recorded step, and whether the one before it has other values than
    /// were recorded.
    fn skip_steps(
        &mut self,
        job: &Job<'_>,
        before: &Checkpoint,
        counter: &str,
        mut report: Option<Metrics>,
        repeated: &mut u32,
    ) -> Result<(Option<Metrics>, bool), Error> {
        let (mut last, mut is_other_run) = (None, false);
        while let Some(metrics) = &report
            && let Some(step) = metrics.get(counter).copied()
            && step <= before.metrics[counter]
            && last.replace(step) < Some(step)
        {
            is_other_run = differs(job, metrics, before);
            *repeated += 1;
            self.history.running = Default::default();
            report = self.next_report(job)?;
        }
        self.epoch = before.reports;
        Ok((report, is_other_run))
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
