//! A trial of open length: each new report is an epoch, and the program's own counters say which
//! reports are new. A save is given up only for a report that a plain run would not have lost.

use super::declared::AFTER_NOTICE;
use super::origin::{GAP, GAP_INTERVALS, Gap};
use super::{Contract, Placement};
use crate::header::Recorded;
use crate::{DENSE_EPOCHS, Fault, Header, Report, Source};
use std::cmp::Ordering;
use wallaby_core::curve::Position;

/// A header remembers this many of the trial's first epochs, and of its latest.
const TRAIL_FIRST: usize = 32;
const TRAIL_LATEST: usize = 96;

/// After [`DENSE_EPOCHS`], an epoch has the best of two reports, and that number doubles with every so
/// many epochs. A program that prints each step is thereby not slowed down for long.
const EPOCHS_PER_DOUBLING: u32 = 200;

const UNNUMBERED: &str = "the program gives several values without a rising epoch or step, which may be folds or \
    splits, so its last value ranks it; if they are epochs, number them or set budget.epochs";
const MAY_BE_FOLDS: &str = "the program numbers its values only up to ten, and they may be folds, so its last \
    value ranks it; if they are a learning curve, call the counter `epoch` or set budget.epochs";
const STARTS_OVER: &str = "the program's epoch or step starts over within a trial, as with folds, so its last \
    value ranks it; report or return the mean last";

/// The callbacks number a trial's trainings with this metric, from the second on.
const TRAINING: &str = "training";

fn is_later(training: f64) -> bool {
    training >= 2.0 && training.fract() == 0.0
}

#[derive(Debug, Default)]
pub(super) struct Open {
    /// Set while a restarted process may repeat what is recorded.
    catching_up: Option<CatchUp>,
    /// The last report of this process.
    previous: Option<(Position, f64)>,
    /// The last new report may be a fold.
    may_be_fold: bool,
    is_no_curve: bool,
    /// The best of the reports that have ended no epoch yet, and their number.
    pub(super) tail: Option<Report>,
    gathered: u32,
}

#[derive(Debug, Default)]
struct CatchUp {
    /// How many reports the process has repeated.
    repeats: u32,
    /// The last of them that could be compared had the recorded value.
    is_same_run: bool,
}

impl Open {
    pub(super) fn new(before: &Header) -> Self {
        let is_pending = !before.pending.is_empty() && !before.trail.is_empty();
        Self {
            catching_up: (!before.trail.is_empty()).then(CatchUp::default),
            tail: is_pending
                .then(|| Report { metrics: before.pending.clone(), ..Report::default() }),
            ..Self::default()
        }
    }
}

impl Contract {
    pub(super) fn place_by_position(&mut self, mut report: Report) -> Result<Placement, Fault> {
        report.metrics = self.finite(report.metrics)?;
        let value = self.terms.objective(&report.metrics).unwrap_or_default();
        let trail = &self.unit.before.trail;
        let is_it = |it: &Recorded| it.position == report.position && it.objective == value;
        let is_last = trail.last().is_some_and(is_it);
        let is_recorded = trail.iter().any(is_it);
        // The recorded counters may be those of an earlier training, so only its value shows a repeat.
        let is_later_training = report.metrics.get(TRAINING).is_some_and(|it| is_later(*it));
        if is_later_training {
            // A constant of this name is the user's own metric.
            let before = &self.unit.before;
            if before.reports > 0 && before.metrics.get(TRAINING) != report.metrics.get(TRAINING) {
                self.rank_by_last(STARTS_OVER);
            }
            self.open.catching_up.take_if(|_| !is_recorded);
        }
        if report.is_recovered {
            if let Some(last) = self.unit.before.trail.last().filter(|_| report.is_carried) {
                self.check_order(&report, last.position);
                self.open.may_be_fold = report.may_be_fold;
            } else if is_recorded || self.was_skipped(&report) && !is_later_training {
                return Ok(Placement::Skipped);
            } else if self.gap_before(report.position).is_some() {
                self.warn(GAP);
            }
            self.open.catching_up = Some(CatchUp::default());
            return Ok(self.gather(report, value));
        }
        let previous = self.open.previous.replace((report.position, value));
        if self.repeats_recorded(&report, value, previous.map(|it| it.0)) {
            self.count_repeat();
            let has_files = self.terms.takes_snapshots() && self.terms.resumes_latest();
            return Ok(if is_last && has_files {
                Placement::LastAgain(report.source)
            } else {
                Placement::Skipped
            });
        }
        let gap =
            self.gap_before(report.position).filter(|_| previous.is_none() && !is_later_training);
        if gap.is_some_and(|gap| self.judge_gap(gap)) {
            return Ok(Placement::AfterGap);
        }
        // A logger may write a row twice.
        let is_echo = report.source == Source::File && previous == Some((report.position, value));
        if is_echo && report.position.is_known()
            || report.follows_notice && !self.terms.never_prunes && self.is_within_epoch(&report)
        {
            return Ok(Placement::Skipped);
        }
        let is_further_value = !report.position.is_known() && self.unit.before.reports > 0;
        if let Some(earlier) = previous.map(|it| it.0).or(is_further_value.then(Position::default))
        {
            self.check_order(&report, earlier);
        }
        self.open.may_be_fold = report.may_be_fold;
        Ok(self.gather(report, value))
    }

    /// Whether a report after SIGTERM is an evaluation in the middle of an epoch. A printed counter is no
    /// metric, so only the trail has it.
    fn is_within_epoch(&mut self, report: &Report) -> bool {
        if !report.position.is_known() || self.intervals_since(report).is_some() {
            return !self.counts_after_notice(report);
        }
        let steps: Vec<f64> =
            self.unit.before.trail.iter().filter_map(|it| it.position.step).collect();
        let shortest = steps.windows(2).map(|it| it[1] - it[0]).reduce(f64::min);
        let interval = shortest.or(steps.first().copied()).filter(|it| *it > 0.0);
        let Some(((step, last), interval)) = report.position.step.zip(steps.last()).zip(interval)
        else {
            self.warn(AFTER_NOTICE);
            return false;
        };
        step - last < interval
    }

    /// The gap between the last recorded report and this position, if there is one.
    fn gap_before(&self, position: Position) -> Option<Gap> {
        let trail = &self.unit.before.trail;
        let Some(last) = trail.last() else {
            // A first epoch has the number 0 or 1.
            let intervals = position.epoch.filter(|it| *it == 2.0 || *it == 3.0)?;
            return Some(Gap { intervals, breaks_schedule: false });
        };
        let gap = |counter: fn(Position) -> Option<f64>, least: f64| {
            let last = counter(last.position)?;
            let pairs = trail.windows(2).filter(|it| it[0].epoch + 1 == it[1].epoch);
            let mut lengths =
                pairs.filter_map(|it| Some(counter(it[1].position)? - counter(it[0].position)?));
            // A single report at step 0 says nothing about the interval. Epochs that start at 0 count in ones.
            let longest = lengths.clone().reduce(f64::max).unwrap_or(last.max(least));
            Some(Gap {
                intervals: if longest > 0.0 { (counter(position)? - last) / longest } else { 0.0 },
                breaks_schedule: lengths.all(|it| it * GAP_INTERVALS >= longest),
            })
        };
        gap(|it| it.step, 0.0)
            .or(gap(|it| it.epoch, 1.0))
            .filter(|it| it.intervals >= GAP_INTERVALS)
    }

    /// Whether the process that made this report would have taken it for a repeat, whatever its value.
    fn was_skipped(&self, report: &Report) -> bool {
        let trail = &self.unit.before.trail;
        let order = trail.last().and_then(|last| report.position.compare(&last.position));
        match self.terms.never_prunes {
            true => {
                order == Some(Ordering::Less)
                    && trail.iter().all(|it| it.position != report.position)
            }
            false => order.is_some_and(Ordering::is_le),
        }
    }

    /// Whether a restarted program is still repeating itself. Other values at a recorded position are
    /// new, as they are in its own log, unless a policy needs the epochs to stay in their place.
    fn repeats_recorded(
        &mut self,
        report: &Report,
        value: f64,
        previous: Option<Position>,
    ) -> bool {
        let Some(CatchUp { repeats, is_same_run }) = self.open.catching_up.take() else {
            return false;
        };
        let Header { trail, reports, .. } = &self.unit.before;
        let (Some(first), Some(last)) = (trail.first(), trail.last()) else { return false };
        let order = report.position.compare(&last.position);
        let rises = previous.is_none_or(|it| report.position.compare(&it) != Some(Ordering::Equal));
        let is_numbered =
            order.is_some() && rises && (trail.len() == 1 || first.position != last.position);
        let is_counterpart = |it: &&Recorded| match is_numbered {
            true => it.position.compare(&report.position) == Some(Ordering::Equal),
            false => it.epoch == repeats + 1,
        };
        let known: Vec<f64> = trail.iter().filter(is_counterpart).map(|it| it.objective).collect();
        let is_within =
            if is_numbered { order != Some(Ordering::Greater) } else { repeats < *reports };
        let is_same = match known.is_empty() {
            true => is_within && (is_same_run || repeats == 0),
            false => known.contains(&value),
        };
        // Without a counter, only a program that has read no save is known to start over.
        let is_behind = is_within && (is_numbered || !self.origin.may_have_loaded());
        if previous.is_none() {
            let is_at_start = report.position.compare(&first.position).is_some_and(Ordering::is_le);
            self.origin.has_started_over =
                if is_numbered { is_at_start } else { is_same || is_behind };
        }
        if !is_same && is_behind {
            self.warn(match self.terms.never_prunes {
                true => "after a restart the program reported other values for recorded epochs, so its curve has both",
                false => "after a restart the program reported other values for recorded epochs; the earlier ones count, \
                          so the trial mixes two runs",
            });
        } else if !is_same && !is_numbered && repeats == 0 && self.unit.is_own() {
            self.warn("the program's reports have no `step` or `epoch`, so one that it repeats after a restart \
                counts again, and one that it skips goes unnoticed; report either");
        }
        let is_repeat = is_same || is_behind && !self.terms.never_prunes;
        if is_repeat {
            self.open.catching_up = Some(CatchUp { repeats: repeats + 1, is_same_run: is_same });
        }
        is_repeat
    }

    /// Reports are a curve if their counter rises. A call of `wallaby.report` is an epoch by definition.
    fn check_order(&mut self, report: &Report, earlier: Position) {
        match report.position.compare(&earlier) {
            Some(Ordering::Greater) => {}
            Some(Ordering::Less) => self.rank_by_last(STARTS_OVER),
            _ if report.source == Source::Call => {}
            // Parallel environments end several episodes at one step.
            Some(Ordering::Equal)
                if self.terms.metrics.iter().any(|it| it.to_lowercase().contains("episod")) => {}
            _ => self.rank_by_last(UNNUMBERED),
        }
    }

    /// Only the exit shows that a small counter has stayed small.
    pub(super) fn check_curve(&mut self) {
        if self.open.may_be_fold && !self.open.is_no_curve && self.unit.before.reports > 1 {
            self.rank_by_last(MAY_BE_FOLDS);
        }
    }

    fn rank_by_last(&mut self, warning: &str) {
        (self.open.is_no_curve, self.output.ranks_last) = (true, Some(true));
        self.warn(warning);
    }

    /// Ends an epoch with every report at first, and later with the best of several.
    fn gather(&mut self, report: Report, value: f64) -> Placement {
        self.epoch = self.unit.before.reports;
        self.evaluations += 1;
        self.open.gathered += 1;
        let is_better = |tail: &Report| {
            let objective = self.terms.objective(&tail.metrics).unwrap_or(value);
            !self.open.is_no_curve && self.terms.direction.better(objective, value)
        };
        let earlier = self.open.tail.take().filter(is_better);
        let beyond = self.epoch.checked_sub(DENSE_EPOCHS as u32);
        let doublings = beyond.map_or(0, |it| it / EPOCHS_PER_DOUBLING + 1);
        if self.open.gathered < 1 << doublings.min(31) {
            self.open.tail = earlier.or(Some(report));
            return Placement::Skipped;
        }
        self.open.gathered = 0;
        self.output.is_unscored = earlier.as_ref().map(|_| true);
        Placement::Epoch(earlier.unwrap_or(report))
    }

    /// The [`Header::trail`] of the epoch that `report` ends.
    pub(super) fn trail_with(&self, report: &Report) -> Vec<Recorded> {
        let mut trail = self.unit.before.trail.clone();
        // With a declared length and no counter, the first value shows whether a program has started over.
        let is_first =
            trail.is_empty() && !report.position.is_known() && self.terms.resumes_latest();
        let objective =
            self.terms.objective(&report.metrics).filter(|_| self.is_open() || is_first);
        let Some(objective) = objective else { return trail };
        if trail.len() == TRAIL_FIRST + TRAIL_LATEST {
            trail.remove(TRAIL_FIRST);
        }
        trail.push(Recorded { epoch: self.epoch, position: report.position, objective });
        trail
    }
}
