//! Aligns a restarted program with the epochs that are already recorded.

use super::TrialProcess;
use super::events::Event;
use crate::checkpoint::{Checkpoint, Counter};
use crate::{Error, Job};
use wallaby_core::compat::Rule;
use wallaby_core::unit::Metrics;

pub(super) const ADVICE: &str = "to resume, it must save in $WALLABY_FOLDER before each report and load from \
                      there, with model.resumes = true";

const MAY_BE_MISSING: &str =
    "a report may be missing after a restart; budget.progress keeps the later ones in their place";

/// The metrics that may count a program's progress, in order of preference.
const COUNTERS: [&str; 3] = ["global_step", "step", "epoch"];

fn objective(job: &Job<'_>, report: &Metrics) -> Option<f64> {
    report.get(job.hosting.metrics.first()?).copied()
}

fn differs(job: &Job<'_>, report: &Metrics, before: &Checkpoint) -> bool {
    job.hosting.metrics.iter().any(|metric| report.get(metric) != before.metrics.get(metric))
}

/// How far a process is in repeating what is recorded.
#[derive(Debug, Default)]
pub(super) struct Restart {
    /// It has got the files of its checkpoint.
    is_restored: bool,
    has_reported: bool,
    /// The counter by which it is lined up, and its value in the last skipped report.
    skipping: Option<(Counter, Option<f64>)>,
    /// The last skipped report has other values than were recorded.
    is_other_run: bool,
    /// The trial's reports, without the repeated ones.
    pub(super) evaluations: u32,
}

impl Restart {
    pub(super) fn new(before: &Checkpoint, is_restored: bool) -> Self {
        Self {
            is_restored,
            evaluations: before.evaluations.unwrap_or(before.reports),
            ..Self::default()
        }
    }
}

impl TrialProcess {
    /// The next event that is beyond `before`; `repeated` counts the skipped epochs.
    pub(super) fn next_new_event(
        &mut self,
        job: &Job<'_>,
        before: &Checkpoint,
        epochs: u32,
        repeated: &mut u32,
    ) -> Result<Event, Error> {
        loop {
            let report = match self.next_event(job)? {
                Event::Report(report) => report,
                Event::Exit => return self.check_exit(job, before).map(|()| Event::Exit),
                save => return Ok(save),
            };
            if self.marks.is_some() {
                if let Some(event) = self.place(job, report, epochs, repeated)? {
                    return Ok(event);
                }
            } else if self.is_repeat(job, before, &report)? {
                self.restart.is_other_run = differs(job, &report, before);
                *repeated += 1;
            } else if self.notice.is_none() && !self.process.has_got_sigterm()
                || self.counts_after_notice(before, &report)
            {
                if std::mem::take(&mut self.restart.is_other_run) {
                    self.reports.warn(format!(
                        "after a restart the program reported other values for its recorded epochs, so the \
                         trial mixes two runs; {ADVICE}"
                    ));
                }
                self.restart.evaluations += 1;
                return Ok(Event::Report(report));
            }
            self.history.running = Default::default();
        }
    }

    fn check_exit(&mut self, job: &Job<'_>, before: &Checkpoint) -> Result<(), Error> {
        let is_behind = match &self.marks {
            Some(marks) => marks.is_behind(self.restart.is_restored),
            None => self.restart.is_other_run || self.epoch < before.reports,
        };
        if is_behind {
            return Err(Error::Failed(format!(
                "after a restart the program exited without reproducing its recorded epochs; {ADVICE}"
            )));
        }
        self.check_silent_exit(job, before)
    }

    fn is_repeat(
        &mut self,
        job: &Job<'_>,
        before: &Checkpoint,
        report: &Metrics,
    ) -> Result<bool, Error> {
        if !std::mem::replace(&mut self.restart.has_reported, true) {
            self.line_up(job, before, report)?;
        }
        // Only the second report shows that the first one came too late.
        if before.reports == 1
            && self.origin.may_be_ahead
            && self.notice.is_none()
            && self.intervals_since(before, report).is_some_and(|it| it > 0.0 && it < 0.55)
        {
            self.reports.warn(MAY_BE_MISSING.to_owned());
        }
        if let Some((counter, last)) = self.restart.skipping.take()
            && let Some(step) =
                self.step(&counter.name, report).filter(|step| *step <= counter.last)
        {
            if last < Some(step) {
                self.restart.skipping = Some((counter, Some(step)));
                return Ok(true);
            }
            self.reports.warn(format!("after a restart {} did not rise, so a report that was skipped as a repeat may have been new", counter.name));
        }
        let is_repeat = self.epoch < before.reports;
        self.epoch += u32::from(is_repeat);
        Ok(is_repeat)
    }

    /// Finds out from its first report where a process has resumed.
    fn line_up(
        &mut self,
        job: &Job<'_>,
        before: &Checkpoint,
        report: &Metrics,
    ) -> Result<(), Error> {
        let is_numbered = self.reports.whole_number().zip(before.first_number).is_some();
        let has_skipped = match before.reports {
            0 => self.reports.whole_number() >= Some(2),
            _ => self.intervals_since(before, report).is_some_and(|it| it >= 1.9),
        };
        if has_skipped && self.origin.may_be_ahead {
            // The gap may be the program's own schedule, and then it comes again.
            if !job.has(|it| it.is_redone) {
                return Err(self.origin.missed_report());
            }
            self.reports.warn(MAY_BE_MISSING.to_owned());
        }
        if before.reports == 0 {
            return Ok(());
        }
        if let Some(counter) = self.counter(job, before, report) {
            (self.restart.skipping, self.epoch) = (Some((counter.clone(), None)), before.reports);
            return Ok(());
        }
        if job.resumes_latest()
            && !is_numbered
            && job.donor().is_none()
            && !job.has(|it| it.is_extended)
        {
            self.reports.warn("the program resumed from its own position, and its reports have no `step` or `epoch`, so a \
                repeated or missing one goes unnoticed; report either".to_owned());
        }
        self.align(job, before)
    }

    /// How far a report is beyond the last epoch, in mean intervals between epochs.
    fn intervals_since(&self, before: &Checkpoint, report: &Metrics) -> Option<f64> {
        let (counter, step) =
            before.counters.iter().find_map(|it| Some((it, self.step(&it.name, report)?)))?;
        let interval = match before.reports {
            1 => counter.last,
            reports => (counter.last - counter.first.0) / f64::from(reports - 1),
        };
        (interval > 0.0).then(|| (step - counter.last) / interval)
    }

    /// After SIGTERM, a program may evaluate in the middle of an epoch, which must not end that epoch.
    fn counts_after_notice(&mut self, before: &Checkpoint, report: &Metrics) -> bool {
        let has_steps = before.counters.first().is_some_and(|it| it.name != "epoch");
        match self.intervals_since(before, report) {
            Some(intervals) if has_steps || intervals < 1.0 => intervals >= 1.0,
            _ if !self.reports.uses_channel() && self.reports.number.is_none() => false,
            _ => {
                self.reports.warn("a report after SIGTERM counts as an epoch; if the program evaluates when it is stopped, \
                    set budget.progress".to_owned());
                true
            }
        }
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

    /// Uses the program's own epoch numbers to find where it has really resumed.
    fn align(&mut self, job: &Job<'_>, before: &Checkpoint) -> Result<(), Error> {
        let numbers = self.reports.whole_number().zip(before.first_number);
        let Some(done) = numbers.and_then(|(number, first)| number.checked_sub(first)) else {
            return Ok(());
        };
        if done > before.reports && self.origin.may_be_ahead {
            return Err(self.origin.missed_report());
        }
        if done > before.reports {
            return Err(Error::Failed(format!(
                "after a restart the program continued after epoch {done}, but only {} were recorded; {ADVICE}",
                before.reports
            )));
        }
        if done < self.epoch && !job.resumes_latest() {
            self.reports
                .warn(format!("the program resumed before its last recorded epoch; {ADVICE}"));
        }
        self.epoch = done;
        Ok(())
    }
}
