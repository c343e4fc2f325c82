//! A trial of `budget.epochs` reports: each report is the next epoch. A restarted program is lined up
//! with the epochs that are recorded.

use super::{ADVICE, Contract, Placement};
use crate::header::Counter;
use crate::{Fault, Report, Source};

const MAY_BE_MISSING: &str =
    "a report may be missing after a restart; budget.progress keeps the later ones in their place";

pub(super) const AFTER_NOTICE: &str = "a report after SIGTERM counts as an epoch; if the program evaluates when it \
    is stopped, set budget.progress";

/// The metrics that may count a program's progress, in order of preference.
const COUNTERS: [&str; 3] = ["global_step", "step", "epoch"];

/// How far a process is in repeating what is recorded.
#[derive(Debug, Default)]
pub(super) struct Restart {
    is_lined_up: bool,
    /// The counter by which it is lined up, and its value in the last skipped report.
    skipping: Option<(Counter, Option<f64>)>,
    /// The last skipped report has other values than were recorded.
    is_other_run: bool,
}

fn step(name: &str, report: &Report) -> Option<f64> {
    match name {
        "epoch" => report.number.filter(|epoch| epoch.is_finite()),
        _ => report.metrics.get(name).copied().filter(|step| step.fract() == 0.0),
    }
}

impl Contract {
    pub(super) fn place_by_count(&mut self, report: Report) -> Result<Placement, Fault> {
        if self.is_repeat(&report)? {
            self.restart.is_other_run =
                self.terms.differ(&report.metrics, &self.unit.before.metrics);
            self.count_repeat();
            return Ok(Placement::Skipped);
        }
        if report.follows_notice && !self.counts_after_notice(&report) {
            return Ok(Placement::Skipped);
        }
        if std::mem::take(&mut self.restart.is_other_run) {
            self.warn(format!(
                "after a restart the program reported other values for its recorded epochs, so the \
                 trial mixes two runs; {ADVICE}"
            ));
        }
        self.evaluations += 1;
        Ok(Placement::Epoch(report))
    }

    /// Fails if the program exits before it has reached what is recorded.
    pub(super) fn check_caught_up(&self) -> Result<(), Fault> {
        let before = &self.unit.before;
        let is_behind = match &self.marks {
            Some(marks) => marks.is_behind(self.origin.is_restored),
            None if self.is_open() => false,
            // A function without a declared length may have been paused at its last report.
            None if self.terms.is_dynamic => self.epoch < before.reports,
            None => self.restart.is_other_run || self.epoch < before.reports,
        };
        // After a failure that followed the last epoch, there is nothing left to line up.
        if is_behind && before.reports < self.unit.epochs {
            return Err(Fault::Failed(format!(
                "after a restart the program exited without reproducing its recorded epochs; {ADVICE}"
            )));
        }
        Ok(())
    }

    fn is_repeat(&mut self, report: &Report) -> Result<bool, Fault> {
        if !std::mem::replace(&mut self.restart.is_lined_up, true) {
            self.line_up(report)?;
        }
        // Only the second report shows that the first one came too late.
        if self.unit.before.reports == 1
            && self.origin.may_be_ahead
            && !report.follows_notice
            && self.intervals_since(report).is_some_and(|it| it > 0.0 && it < 0.55)
        {
            self.warn(MAY_BE_MISSING);
        }
        if let Some((counter, last)) = self.restart.skipping.take()
            && let Some(step) = step(&counter.name, report).filter(|step| *step <= counter.last)
        {
            if last < Some(step) {
                self.restart.skipping = Some((counter, Some(step)));
                return Ok(true);
            }
            self.warn(format!("after a restart {} did not rise, so a report that was skipped as a repeat may have been new", counter.name));
        }
        let is_repeat = self.epoch < self.unit.before.reports;
        self.epoch += u32::from(is_repeat);
        Ok(is_repeat)
    }

    /// Finds out from its first report where a process has resumed.
    fn line_up(&mut self, report: &Report) -> Result<(), Fault> {
        let reports = self.unit.before.reports;
        let is_numbered = report.whole_number().zip(self.unit.before.first_number).is_some();
        let has_skipped = match reports {
            0 => report.whole_number() >= Some(2),
            _ => self.intervals_since(report).is_some_and(|it| it >= super::origin::GAP_INTERVALS),
        };
        if has_skipped && self.origin.may_be_ahead {
            // The gap may be the program's own schedule, and then it comes again.
            if !self.unit.is_redone {
                return Err(self.origin.missed_report());
            }
            self.warn(MAY_BE_MISSING);
        }
        if reports == 0 {
            return Ok(());
        }
        if let Some(counter) = self.counter(report) {
            (self.restart.skipping, self.epoch) = (Some((counter, None)), reports);
            return Ok(());
        }
        if self.terms.resumes_latest() && !is_numbered && self.unit.is_own() {
            let first = self.unit.before.trail.first().map(|it| it.objective);
            let is_replay = first.is_some() && first == self.terms.objective(&report.metrics);
            if !self.origin.may_have_loaded() || is_replay {
                self.epoch = 0;
                return Ok(());
            }
            self.warn("the program resumed from its own position, and its reports have no `step` or `epoch`, so a \
                repeated or missing one goes unnoticed; report either");
        }
        self.align(report)
    }

    /// How far a report is beyond the last epoch, in mean intervals between epochs.
    pub(super) fn intervals_since(&self, report: &Report) -> Option<f64> {
        let before = &self.unit.before;
        let (counter, step) =
            before.counters.iter().find_map(|it| Some((it, step(&it.name, report)?)))?;
        let interval = match before.reports {
            1 => counter.last,
            reports => (counter.last - counter.first.0) / f64::from(reports - 1),
        };
        (interval > 0.0).then(|| (step - counter.last) / interval)
    }

    /// After SIGTERM, a program may evaluate in the middle of an epoch, which must not end that epoch.
    pub(super) fn counts_after_notice(&mut self, report: &Report) -> bool {
        let has_steps = self.unit.before.counters.first().is_some_and(|it| it.name != "epoch");
        match self.intervals_since(report) {
            Some(intervals) if has_steps || intervals < 1.0 => intervals >= 1.0,
            _ if report.source != Source::Call && report.number.is_none() => false,
            _ => {
                self.warn(AFTER_NOTICE);
                true
            }
        }
    }

    /// The counters that this report and all before it have raised.
    pub(super) fn counters(&self, report: &Report) -> Vec<Counter> {
        let before = &self.unit.before;
        let raised = |name: &str| {
            let last = step(name, report)?;
            let first = match before.reports {
                0 => (last, self.terms.objective(&report.metrics)?),
                _ => before.counters.iter().find(|it| it.name == name && it.last < last)?.first,
            };
            Some(Counter { name: name.to_owned(), first, last })
        };
        COUNTERS.into_iter().filter_map(raised).collect()
    }

    /// The counter to line up a restarted program by, whose first report is `report`.
    fn counter(&mut self, report: &Report) -> Option<Counter> {
        let before = &self.unit.before;
        // A clone may count in other steps than its donor, as with another batch size.
        let mut counters = before.counters.iter().filter(|_| !self.unit.is_clone);
        let (counter, step) =
            counters.find_map(|it| Some((it.clone(), step(&it.name, report)?)))?;
        let is_ahead = step > counter.last;
        let is_finer = counter.name != "epoch"
            && (is_ahead || !self.terms.differ(&report.metrics, &before.metrics));
        // Whole epoch numbers also show a gap. A single one may be that of several reports, though.
        if let Some((number, first)) = report.whole_number().zip(before.first_number)
            && !(before.reports == 1 && number == first && is_finer)
        {
            return None;
        }
        let is_restored = self.epoch == before.reports;
        // A folder that is as the program has left it has every save.
        let has_all_saves = self.terms.resumes_latest();
        let may_have_loaded =
            is_restored && (self.origin.may_have_loaded() || before.reports == 1 && !has_all_saves);
        let (first_step, first_value) = counter.first;
        let interval = (counter.last - first_step) / f64::from((before.reports - 1).max(1));
        let starts_over = step <= first_step + interval / 2.0;
        let is_replay =
            step == first_step && self.terms.objective(&report.metrics) == Some(first_value);
        // The program may have loaded its model, and only not its counter.
        if may_have_loaded && starts_over && !is_replay {
            self.warn(format!("after a restart the program reported its first {} again with other values, which count \
                 as new epochs; if it has resumed, restore that counter too, and otherwise: {ADVICE}", counter.name));
            return None;
        }
        (is_restored || !is_ahead).then_some(counter)
    }

    /// Uses the program's own epoch numbers to find where it has really resumed.
    fn align(&mut self, report: &Report) -> Result<(), Fault> {
        let reports = self.unit.before.reports;
        let numbers = report.whole_number().zip(self.unit.before.first_number);
        let Some(done) = numbers.and_then(|(number, first)| number.checked_sub(first)) else {
            return Ok(());
        };
        if done > reports && self.origin.may_be_ahead {
            return Err(self.origin.missed_report());
        }
        if done > reports {
            return Err(Fault::Failed(format!(
                "after a restart the program continued after epoch {done}, but only {reports} were recorded; {ADVICE}"
            )));
        }
        if done < self.epoch && !self.terms.resumes_latest() {
            self.warn(format!("the program resumed before its last recorded epoch; {ADVICE}"));
        }
        self.epoch = done;
        Ok(())
    }
}
