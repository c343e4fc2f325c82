//! The state machine of one process of a trial. It takes one [`Event`] at a time, and answers with
//! one [`Action`]. How reports become epochs depends on the trial's length: see [`declared`],
//! [`marks`] and [`open`].

mod declared;
mod ending;
mod marks;
mod open;
mod origin;
mod points;

use crate::folder::Listing;
use crate::{Action, Event, Fault, Files, Header, Occasion, Outcome, Readings, Report, Source};
use crate::{Start, Terms, Unit};
use std::collections::BTreeSet;
use std::time::Duration;
use wallaby_core::curve::Point;
use wallaby_core::program::ProgramOutput;
use wallaby_core::unit::Metrics;

const ADVICE: &str = "to resume, it must save in $WALLABY_FOLDER before each report and load from \
                      there, and model.resumes must not be false";

/// Ranks that have waited this long for a policy may have timed out in a collective.
const HOLD_MIN: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
enum State {
    #[default]
    Running,
    /// The files of this result are being captured.
    Capturing(Box<Outcome>),
    /// The last epoch is reported, and the program may still save and return.
    Closing {
        /// `None` if an earlier process has reported it.
        epoch: Option<Box<Outcome>>,
        has_extra_report: bool,
    },
    /// The last epoch has been recorded, and this failure has not.
    Failed(Fault),
}

/// What a report amounts to.
#[derive(Debug)]
enum Placement {
    /// Nothing: it is recorded already, or has no place.
    Skipped,
    /// It repeats the last epoch, whose checkpoint may lack the save that follows.
    LastAgain(Source),
    /// A point of the curve.
    Between(Report),
    Epoch(Report),
    /// The program has resumed after reports that it never made.
    AfterGap,
}

/// The checkpoint that a process has stored last, or has started from.
#[derive(Debug, Default)]
struct Stored {
    listing: Listing,
    /// It was taken at a report, and long enough after the save that the next one changes the listing.
    is_settled_report: bool,
    /// This process has written it.
    is_own: bool,
}

#[derive(Debug)]
pub struct Contract {
    terms: Terms,
    unit: Unit,
    state: State,
    /// The trial was one epoch long when the process started.
    is_single: bool,
    /// Epochs that this process has done, or has resumed after.
    epoch: u32,
    /// The trial's reports, without the repeated ones.
    evaluations: u32,
    origin: origin::Origin,
    restart: declared::Restart,
    marks: Option<marks::Marks>,
    open: open::Open,
    stored: Stored,
    /// It has waited for a policy in a way that may kill it, and has not reported since.
    was_held: bool,
    /// What the next result says besides its checkpoint.
    output: ProgramOutput,
    points: points::Points,
    warnings: BTreeSet<String>,
}

impl Contract {
    /// For a process that starts with `folder`.
    pub fn new(terms: Terms, unit: Unit, start: &Start, folder: Listing) -> Self {
        let before = &unit.before;
        let origin = origin::Origin::new(&terms, &unit, start, &folder);
        let listing = if start.has_unstored_save { Listing::default() } else { folder };
        let is_closing = before.reports >= unit.epochs && !terms.is_single(unit.epochs);
        Self {
            state: match is_closing {
                true => State::Closing { epoch: None, has_extra_report: false },
                false => State::Running,
            },
            is_single: terms.is_single(unit.epochs),
            epoch: if start.is_restored { before.reports } else { 0 },
            evaluations: before.evaluations.unwrap_or(before.reports),
            restart: Default::default(),
            marks: terms.progress.as_ref().map(|axis| marks::Marks::new(axis, before)),
            open: open::Open::new(before),
            stored: Stored { is_settled_report: listing.0.is_empty(), listing, is_own: false },
            was_held: false,
            output: ProgramOutput::default(),
            points: points::Points::new(!start.is_resumed(&unit)),
            warnings: start.warning.clone().into_iter().collect(),
            origin,
            terms,
            unit,
        }
    }

    /// The process continues with another unit, after it has been held for a while.
    pub fn continue_with(&mut self, unit: Unit, held: Duration, has_ranks: bool, has_died: bool) {
        self.unit = unit;
        self.was_held |= has_died || has_ranks && held >= HOLD_MIN;
    }

    pub fn terms(&self) -> &Terms {
        &self.terms
    }

    pub fn unit(&self) -> &Unit {
        &self.unit
    }

    pub fn handle(&mut self, event: Event) -> Action {
        let action = match event {
            Event::Reported(report) => self.reported(report),
            Event::Saved(occasion, readings) => Ok(self.saved(occasion, &readings)),
            Event::Captured { is_exact } => Ok(self.captured(is_exact)),
            Event::Exited(ending, readings) => self.exited(ending, readings),
        };
        action.unwrap_or_else(Action::Fail)
    }

    /// A checkpoint with these files has been stored. It `is_settled` if any later write will change
    /// the listing.
    pub fn note_stored(&mut self, header: &Header, listing: &Listing, is_settled: bool) {
        let is_at_report = header.occasion.is_none_or(|it| it == Occasion::Report);
        self.stored = Stored {
            listing: listing.clone(),
            is_settled_report: is_settled && is_at_report,
            is_own: !std::mem::take(&mut self.origin.is_recovering),
        };
        self.origin.is_leftover = false;
    }

    /// Whether a snapshot at a report would store nothing new.
    pub fn has_stored(&self, listing: &Listing) -> bool {
        self.stored.is_settled_report && self.stored.listing == *listing
    }

    /// What the result of a snapshot says besides its checkpoint.
    pub fn take_output(&mut self) -> ProgramOutput {
        std::mem::take(&mut self.output)
    }

    /// The new points of the curve.
    pub fn take_points(&mut self) -> Vec<Point> {
        self.points.take()
    }

    pub fn take_warnings(&mut self) -> BTreeSet<String> {
        std::mem::take(&mut self.warnings)
    }

    fn warn(&mut self, warning: impl Into<String>) {
        self.warnings.insert(warning.into());
    }

    fn is_open(&self) -> bool {
        self.terms.is_open(self.unit.epochs)
    }

    /// See [`Terms::may_run_ahead`].
    pub fn may_run_ahead(&self) -> bool {
        self.terms.may_run_ahead(self.unit.epochs)
    }

    fn add_point(&mut self, report: &Report) {
        self.points.add(&self.terms, report);
    }

    fn reported(&mut self, report: Report) -> Result<Action, Fault> {
        self.origin.has_reported |= !report.is_recovered;
        self.origin.is_recovering = report.is_recovered;
        if self.is_single {
            if report.position.is_known() || report.source == Source::Call {
                self.add_point(&report);
            }
            return Ok(Action::Continue);
        }
        if let State::Closing { epoch: Some(_), .. } = self.state {
            return Ok(self.reported_after_last(&report));
        }
        let is_blocking = report.is_blocking;
        let placement = match () {
            () if self.marks.is_some() => self.place_on_axis(report)?,
            () if self.is_open() => self.place_by_position(report)?,
            () => self.place_by_count(report)?,
        };
        Ok(match placement {
            Placement::Skipped => Action::Continue,
            Placement::AfterGap => self.start_over(),
            Placement::LastAgain(source) => {
                let occasion =
                    if source == Source::Call { Occasion::Report } else { Occasion::Change };
                let header = self.snapshot_header(occasion, &Readings::default());
                let output = ProgramOutput { completes_epoch: Some(true), ..self.take_output() };
                self.capture(header, output)
            }
            Placement::Between(report) => {
                self.add_point(&report);
                match is_blocking && self.marks.is_some() {
                    true => self.saved(Occasion::Report, &Readings::default()),
                    false => Action::Continue,
                }
            }
            Placement::Epoch(report) if matches!(self.state, State::Closing { .. }) => {
                self.reported_after_last(&report)
            }
            Placement::Epoch(report) => self.end_epoch(report)?,
        })
    }

    fn end_epoch(&mut self, report: Report) -> Result<Action, Fault> {
        let before = &self.unit.before;
        let first_number = report.whole_number().and_then(|it| it.checked_sub(before.reports));
        let first_number = first_number.filter(|number| {
            *number <= 1 && (before.reports == 0 || before.first_number == Some(*number))
        });
        self.epoch += 1;
        let mut header = Header {
            reports: self.epoch,
            first_number,
            counters: self.counters(&report),
            metrics: self.finite(report.metrics.clone())?,
            is_unannounced: report.source != Source::Call && self.terms.resumes_latest(),
            trail: self.trail_with(&report),
            ..Header::default()
        };
        header.evaluations = self.evaluations(&header, 0);
        self.was_held = false;
        self.observe_restart();
        let output = ProgramOutput {
            reported: Some(header.metrics.clone()),
            position: Some(report.position).filter(|position| position.is_known()),
            source_line: report.line,
            ..self.take_output()
        };
        Ok(self.capture(header, output))
    }

    fn capture(&mut self, header: Header, output: ProgramOutput) -> Action {
        let outcome = Outcome { header, files: Files::Captured, output, fault: None };
        self.state = State::Capturing(outcome.into());
        Action::Capture
    }

    fn captured(&mut self, is_exact: bool) -> Action {
        let State::Capturing(mut outcome) = std::mem::take(&mut self.state) else {
            unreachable!("files are captured only on request");
        };
        outcome.header.is_inexact = !is_exact;
        // Such a trial resumes from its newest save anyway, and files that are handed out get a note.
        if !is_exact && !self.may_run_ahead() {
            self.warn(
                "the program was past an epoch when its metric was read, so the kept files may be \
                 incomplete or from a later one; `wallaby.report` waits until they are captured",
            );
        }
        if outcome.header.reports < self.unit.epochs {
            return Action::Store(outcome);
        }
        self.state = State::Closing { epoch: Some(outcome), has_extra_report: false };
        Action::Hold
    }

    fn saved(&mut self, occasion: Occasion, readings: &Readings) -> Action {
        if matches!(self.state, State::Closing { epoch: Some(_), .. }) {
            return Action::Continue;
        }
        if occasion == Occasion::Request && !self.terms.resumes() {
            self.warn("wallaby.checkpoint() stores nothing: it needs model.resumes");
        }
        // `WALLABY_EPOCH` would not fit the files of a program that is still catching up.
        let before = &self.unit.before;
        let is_behind = !self.terms.resumes_latest()
            && !self.stored.is_own
            && (before.is_inexact || self.epoch < before.reports);
        if !self.terms.takes_snapshots() || is_behind {
            return Action::Continue;
        }
        self.origin.is_recovering = false;
        Action::Snapshot(self.snapshot_header(occasion, readings).into())
    }

    fn snapshot_header(&self, occasion: Occasion, readings: &Readings) -> Header {
        let mut last = readings.last.clone();
        last.retain(|_, value| value.is_finite());
        let is_result = self.is_single && self.missing(&last).is_none();
        let pending = if is_result { Some(last) } else { self.tail().map(|it| it.metrics.clone()) };
        let mut header = Header {
            occasion: Some(occasion),
            pending: pending.unwrap_or_default(),
            is_inexact: false,
            ..self.unit.before.clone()
        };
        header.evaluations = self.evaluations(&header, readings.calls);
        if self.unit.is_clone {
            header.counters.clear();
        }
        header.ahead.take_if(|it| it.reports.is_empty() || self.unit.is_clone);
        header
    }

    /// The report that has ended no epoch yet, and ends the last one if the program exits now.
    fn tail(&self) -> Option<&Report> {
        self.marks.as_ref().map_or(self.open.tail.as_ref(), |marks| marks.tail.as_ref())
    }

    /// The [`Header::evaluations`] of the checkpoint that is taken now.
    fn evaluations(&self, header: &Header, calls: u32) -> Option<u32> {
        let counts = self.terms.resumes() && !self.terms.resumes_latest();
        let count = self.evaluations + calls;
        let is_own_count = count != header.reports && (count > 0 || self.marks.is_some());
        (counts && is_own_count).then_some(count)
    }

    fn missing(&self, metrics: &Metrics) -> Option<&String> {
        self.terms.metrics.iter().find(|name| !metrics.contains_key(*name))
    }

    /// Drops NaN and infinity, which fail the trial only in a metric that the study needs.
    fn finite(&self, mut metrics: Metrics) -> Result<Metrics, Fault> {
        for (name, value) in metrics.extract_if(.., |_, value| !value.is_finite()) {
            if self.terms.metrics.contains(&name) {
                return Err(Fault::Diverged(format!("{name} is {value}")));
            }
        }
        Ok(metrics)
    }
}
