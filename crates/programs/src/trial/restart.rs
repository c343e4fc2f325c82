//! Aligns a restarted program with the epochs that are already recorded.

use super::TrialProcess;
use crate::checkpoint::{Checkpoint, Counter};
use crate::{Error, Job};
use wallaby_core::compat::Rule;
use wallaby_core::unit::Metrics;

const ADVICE: &str = "to resume, it must save in $WALLABY_FOLDER before each report and load from \
                      there, with model.resumes = true";

/// The metrics that may count a program's progress, in order of preference.
const COUNTERS: [&str; 3] = ["global_step", "step", "epoch"];

fn objective(job: &Job<'_>, report: &Metrics) -> Option<f64> {
    report.get(job.hosting.metrics.first()?).copied()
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

    /// The value of a counter in the report that was taken last.
    fn step(&self, name: &str, report: &Metrics) -> Option<f64> {
        match name {
            "epoch" => self.reports.number.filter(|epoch| epoch.is_finite()),
            _ => report.get(name).copied().filter(|step| step.fract() == 0.0),
        }
    }

    /// The counters that this report and all before it have raised.
    pub(super) fn counters(
        &self,
        job: &Job<'_>,
        before: &Checkpoint,
        report: &Metrics,
    ) -> Vec<Counter> {
        let raised = |name: &str| {
            let last = self.step(name, report)?;
            let first = match before.reports {
                0 => (last, objective(job, report)?),
                _ => before.counters.iter().find(|it| it.name == name && it.last < last)?.first,
            };
            Some(Counter { name: name.to_owned(), first, last })
        };
        let names = COUNTERS.into_iter().filter(|_| job.hosting.follows(Rule::ExactResume));
        names.filter_map(raised).collect()
    }

    /// The counter to line up a restarted program by, whose first report is `report`.
    fn counter<'a>(
        &mut self,
        job: &Job<'_>,
        before: &'a Checkpoint,
        report: &Metrics,
    ) -> Option<&'a Counter> {
        // A clone may count in other steps than its donor, as with another batch size.
        let mut counters = before.counters.iter().filter(|_| job.donor().is_none());
        let (counter, step) = counters.find_map(|it| Some((it, self.step(&it.name, report)?)))?;
        let is_ahead = step > counter.last;
        let is_finer = counter.name != "epoch" && (is_ahead || !differs(job, report, before));
        // Whole epoch numbers also show a gap. A single one may be that of several reports, though.
        if let Some((number, first)) = self.reports.whole_number().zip(before.first_number)
            && !(before.reports == 1 && number == first && is_finer)
        {
            return None;
        }
        let is_restored = self.epoch == before.reports;
        let may_have_loaded =
            is_restored && (!self.history.saves.is_empty() || before.reports == 1);
        let (first_step, first_value) = counter.first;
        let interval = (counter.last - first_step) / f64::from((before.reports - 1).max(1));
        let starts_over = step <= first_step + interval / 2.0;
        let is_replay = step == first_step && objective(job, report) == Some(first_value);
        // The program may have loaded its model, and only not its counter.
        if may_have_loaded && starts_over && !is_replay {
            self.reports.warn(format!("after a restart the program reported its first {} again with other values, which count \
                 as new epochs; if it has resumed, restore that counter too, and otherwise: {ADVICE}", counter.name));
            return None;
        }
        (is_restored || !is_ahead).then_some(counter)
    }

    /// The first report beyond the recorded step, and whether the one before it has other values than
    /// were recorded.
    fn skip_steps(
        &mut self,
        job: &Job<'_>,
        before: &Checkpoint,
        counter: &Counter,
        mut report: Option<Metrics>,
        repeated: &mut u32,
    ) -> Result<(Option<Metrics>, bool), Error> {
        let (mut last, mut is_other_run) = (None, false);
        while let Some(metrics) = &report
            && let Some(step) = self.step(&counter.name, metrics)
            && step <= counter.last
        {
            if last.replace(step) >= Some(step) {
                self.reports.warn(format!("after a restart {} did not rise, so a report that was skipped as a repeat may have been new", counter.name));
                break;
            }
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
        let numbers = self.reports.whole_number().zip(before.first_number);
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
