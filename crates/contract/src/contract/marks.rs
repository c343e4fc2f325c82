//! `budget.progress`: epochs are marks on the program's own counter. An epoch has the first report at
//! or beyond its mark, and a value of the counter counts once.

use super::{ADVICE, Contract, Placement};
use crate::{Fault, Header, Report};
use wallaby_core::program::ProgressAxis;
use wallaby_core::unit::Metrics;

/// Allows for a fraction that was printed with a few digits, relative to the interval of reports.
const ROUNDING: f64 = 1e-3;
/// A counter that starts at 0 is recognised if reports are at least this far apart.
const ZERO_BASED_GAP_MIN: f64 = 3.0;
/// A report that is this share of an epoch beyond its mark is said.
const OVERSHOOT_MAX: f64 = 0.5;

#[derive(Debug)]
pub(super) struct Marks {
    axis: ProgressAxis,
    /// The trial's furthest report.
    furthest: Option<(f64, Metrics)>,
    /// The furthest that this process has reported.
    own: Option<f64>,
    /// The last report, if it has reached no mark. It ends the trial if the program exits.
    pub(super) tail: Option<Report>,
}

impl Marks {
    pub(super) fn new(axis: &ProgressAxis, before: &Header) -> Self {
        let tail = Some(before.pending.clone()).filter(|it| !it.is_empty());
        let last = tail.as_ref().unwrap_or(&before.metrics);
        let furthest = last.get(&axis.name).map(|progress| (*progress, last.clone()));
        let tail = tail.map(|metrics| Report { metrics, ..Report::default() });
        Self { axis: axis.clone(), furthest, own: None, tail }
    }

    fn progress(&self) -> Option<f64> {
        self.furthest.as_ref().map(|(progress, _)| *progress)
    }

    fn progress_of(&self, report: &Report) -> Option<f64> {
        let name = &self.axis.name;
        let printed = report.line.as_deref().and_then(|line| number_after(name, line));
        let number = report.number.filter(|_| name == "epoch").or(printed);
        number.or(report.metrics.get(name).copied()).filter(|progress| progress.is_finite())
    }

    /// Whether a report shows more training than all before it.
    pub(super) fn is_further(&self, report: &Report) -> bool {
        self.progress_of(report) > self.progress()
    }

    /// Whether this process has yet to reach what is recorded.
    pub(super) fn is_behind(&self, is_restored: bool) -> bool {
        self.own < self.progress() && (self.own.is_some() || !is_restored)
    }

    /// How many marks a new report has reached. Steps 49, 99 and so on count from 0.
    fn reached(&self, progress: f64) -> u32 {
        let gap = progress - self.progress().unwrap_or(-1.0);
        let is_zero_based =
            progress.fract() == 0.0 && gap >= ZERO_BASED_GAP_MIN && (progress + 1.0) % gap == 0.0;
        let slack = if is_zero_based && self.axis.every >= ZERO_BASED_GAP_MIN { 1.0 } else { 0.0 };
        ((progress + slack + ROUNDING * gap.min(self.axis.every).min(1.0)) / self.axis.every) as u32
    }
}

/// The number that follows a word on a printed line: 1000 in `Step 1,000/3,000`.
fn number_after(name: &str, line: &str) -> Option<f64> {
    // A long line is quoted only up to some point, which may be within a number.
    let line = if line.chars().count() < wallaby_printed::QUOTED_MAX {
        line
    } else {
        line.rsplit_once(' ')?.0
    };
    let (name, line) = (name.to_lowercase(), line.to_lowercase());
    line.match_indices(&name).find_map(|(at, _)| {
        let is_word = !line[..at].ends_with(|it: char| it.is_alphanumeric() || "_/".contains(it));
        let rest = line[at + name.len()..].trim_start_matches([' ', ':', '=', '[', '"', '\'']);
        let word = rest
            .split(|it: char| !it.is_alphanumeric() && !".,+".contains(it))
            .next()?
            .trim_end_matches([',', '.']);
        let is_grouped = word.split(',').skip(1).all(|group| group.len() == 3);
        word.replace(',', "").parse().ok().filter(|_| is_word && is_grouped)
    })
}

impl Contract {
    pub(super) fn place_on_axis(&mut self, mut report: Report) -> Result<Placement, Fault> {
        let marks = self.marks.as_mut().expect("the trial has an axis");
        let ProgressAxis { name, every } = marks.axis.clone();
        let Some(progress) = marks.progress_of(&report) else {
            if marks.own.is_some() {
                self.warn(format!(
                    "a report without {name:?}, which budget.progress names, was ignored"
                ));
                return Ok(Placement::Skipped);
            }
            let found = report.metrics.into_keys().take(20).collect::<Vec<_>>().join(", ");
            return Err(Fault::Misread(format!(
                "budget.progress names {name:?}, and a report has only: {found}; report it together with the objective"
            )));
        };
        let differs = marks
            .furthest
            .as_ref()
            .is_some_and(|(_, then)| self.terms.differ(then, &report.metrics));
        if marks.own >= Some(progress) {
            if differs {
                self.warn(format!("{name} did not rise between two reports, so the later one was ignored; it must count through the whole trial"));
            }
            return Ok(Placement::Skipped);
        }
        let (previous, furthest) = (marks.own.replace(progress), marks.progress());
        if furthest >= Some(progress) {
            let mark = |progress: f64| (progress / every) as u32;
            if previous.map_or(progress % every == 0.0, |it| mark(it) < mark(progress)) {
                self.count_repeat();
            }
            if differs && furthest == Some(progress) {
                self.warn(format!("after a restart the program reported other values at the same {name}, so the trial mixes two runs; {ADVICE}"));
            }
            return Ok(Placement::Skipped);
        }
        if name == "epoch" && progress == 0.0 {
            self.warn("the report of epoch 0 is not recorded: budget.progress counts finished epochs, from 1");
        }
        report.metrics.insert(name, progress);
        report.metrics = self.finite(report.metrics)?;
        self.evaluations += 1;
        self.advance(report, progress, previous.is_none())
    }

    /// Places a report that is beyond all before it.
    fn advance(
        &mut self,
        report: Report,
        progress: f64,
        is_first: bool,
    ) -> Result<Placement, Fault> {
        let marks = self.marks.as_mut().expect("the trial has an axis");
        let recorded = self.unit.before.reports;
        let reached = marks.reached(progress).min(self.unit.epochs);
        marks.furthest = Some((progress, report.metrics.clone()));
        if reached <= recorded && recorded < self.unit.epochs {
            marks.tail = Some(report.clone());
            return Ok(Placement::Between(report));
        }
        (marks.tail, self.epoch) = (None, reached.saturating_sub(1));
        let ProgressAxis { name, every } = marks.axis.clone();
        if progress - marks.axis.mark(recorded + 1) > OVERSHOOT_MAX * every {
            if is_first && self.origin.may_be_ahead && !self.unit.is_redone {
                return Err(self.origin.missed_report());
            }
            self.warn(format!("the program did not report near each multiple of {name} {every}, so a later report stands for it and trials \
                may be compared at unequal progress; report there, or raise budget.progress.every"));
        }
        Ok(Placement::Epoch(report))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_printed_counter_is_read_whole_or_not_at_all() {
        for line in [
            "step: 1000/3000, loss: 1",
            "3ms/step 5 [Step 1,000] loss 1",
            "max_step=5 {'step': 1e3, 'loss': 1}",
        ] {
            assert_eq!(number_after("step", line), Some(1000.0), "{line}");
        }
        for line in ["step 1k", "step 1,5", "steps 7", &format!("{:>240}", "step 10")] {
            assert_eq!(number_after("step", line), None, "{line}");
        }
    }

    #[test]
    fn a_mark_allows_for_rounding_and_counting_from_zero_and_nothing_else() {
        for (every, previous, progress, reached) in [
            (500.0, 400.0, 500.0, 1),
            (500.0, 498.0, 499.0, 0),
            (500.0, 449.0, 499.0, 1),
            (500.0, 666.0, 999.0, 1),
            (0.1, 0.2, 0.3, 3),
            (1.0, 1.96, 2.96, 2),
            (1.0, 4.0, 9.0, 9),
            (1e9, 1e9, 3.5e9, 3),
        ] {
            let metrics = [("step".to_owned(), previous)].into();
            let marks = Marks::new(
                &ProgressAxis { name: "step".to_owned(), every },
                &Header { metrics, ..Header::default() },
            );
            assert_eq!(marks.reached(progress), reached, "{progress}");
        }
    }
}
