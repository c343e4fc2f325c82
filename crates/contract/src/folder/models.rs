//! Which reports have a model of their own among the kept files. Only those rank a trial that saves models.
//!
//! A save holds the model of a report if the program has not trained between the two. Where its optimizer's steps
//! are observed, they decide. Otherwise the times do, and a save that they leave in doubt belongs to no report.

use super::listing::flush_time;
use super::model_files::{is_best, models};
use super::{CLOCK_TICK, Listing};
use std::time::{Duration, SystemTime};

/// A save is with its report if it is within this, or within a tenth of the time between reports.
const DELAY_MAX: Duration = Duration::from_millis(250);

/// A program may have run on for so long when its print is read.
const READ_DELAY: Duration = Duration::from_millis(20);

/// Evaluations take equally long if they differ by less than this share.
const EVALUATION_TOLERANCE: f64 = 0.2;

/// What is known about the moment of a report.
#[derive(Debug, Clone, Default)]
pub struct CapturedReport {
    /// The times of the report before it, and of its own.
    pub interval: Option<[SystemTime; 2]>,
    /// It was made after this, however late a busy machine has read it.
    pub not_before: Option<SystemTime>,
    /// From when to when Wallaby has last kept the program from running.
    pub hold: Option<[SystemTime; 2]>,
    /// When the program's optimizers have taken a step since the report before.
    pub steps: Vec<SystemTime>,
    /// It has not waited for the capture.
    pub is_printed: bool,
    /// The files may be incomplete, or saved on SIGTERM.
    pub is_doubtful: bool,
    /// The files may be those of a later report.
    pub is_overtaken: bool,
}

impl CapturedReport {
    /// For how long the program has run between two moments.
    fn running(&self, from: SystemTime, to: SystemTime) -> Duration {
        let span = |from, to: SystemTime| to.duration_since(from).unwrap_or_default();
        let held = self.hold.map(|[start, end]| span(start.max(from), end.min(to)));
        span(from, to) - held.unwrap_or_default()
    }
}

/// Whose model a new save holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Owner {
    Report,
    Previous,
    /// The report's, if an evaluation of this duration lies between them.
    Unknown(Duration),
    /// That of one of several reports that were read at once, of which this is the last.
    Backlog,
    /// Training lies on both sides of it.
    Neither,
}

/// The newest model with "best" in its name, as of the last report.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum BestModel {
    #[default]
    Absent,
    /// It has first appeared with the last report, and may have been kept in memory since an earlier one.
    First,
    Paired,
    Unpaired,
}

/// Follows the models that one process saves. While it has none, its other saves stand in for them.
#[derive(Debug, Default)]
pub struct ModelSaves {
    /// The saves that belong to earlier reports.
    seen: Listing,
    /// The models at the last capture, whichever report they belong to.
    captured: Listing,
    reports: u32,
    /// How many of those an earlier process has made.
    inherited: u32,
    /// How many of the last reports have each come with a new save.
    streak: u32,
    /// No save was made for the last report by its capture.
    is_waiting: bool,
    /// The time from a doubtful save to the first report.
    first_lead: Option<Duration>,
    /// The second save was as long before its report, so the program evaluates after it has saved.
    evaluates: bool,
    /// The last report has a doubtful save, which is its own if the program exits now.
    may_be_final: bool,
    has_paired: bool,
    /// A report has come without a new model, although there was an earlier one.
    has_skipped: bool,
    was_overtaken: bool,
    best: BestModel,
    is_scored: bool,
    /// The last report has no model.
    pub lacks_model: bool,
    /// The new model belongs to the report before the last.
    pub is_late: bool,
    /// It has saved a model after its first report. One from before may be an input of the training.
    pub saves_models: bool,
}

impl ModelSaves {
    /// For a process that starts with the files of so many reports.
    pub fn new(files: &Listing, reports: u32) -> Self {
        let mut saves = Self { inherited: reports, ..Self::default() };
        saves.seen = saves.capture(files);
        let best = if saves.has_best() { BestModel::Paired } else { BestModel::Absent };
        Self { reports, best, ..saves }
    }

    pub fn add_report(&mut self, files: &Listing, report: &CapturedReport) {
        let now = self.capture(files);
        let new = Listing(now.since(&self.seen).map(|(path, it)| (path.clone(), *it)).collect());
        self.streak = if new.0.is_empty() { 0 } else { self.streak + 1 };
        let owner = self.owner(&new, report);
        self.is_late = owner == Owner::Previous && !self.captured.0.is_empty();
        self.is_waiting = owner != Owner::Report;
        self.is_scored = !(self.is_waiting || report.is_doubtful || report.is_overtaken);
        // If a later report replaces the best model, that report ranks the trial.
        let is_doubtful = report.is_overtaken || self.reports == 0 && report.is_doubtful;
        let is_best_so_far = owner == Owner::Backlog && self.has_best();
        self.lacks_model = self.is_waiting && !is_best_so_far
            || self.captured.0.is_empty()
            || is_doubtful && !self.has_best();
        self.has_paired |= self.reports > 0 && !self.lacks_model || self.is_late;
        self.has_skipped |= new.0.is_empty() && !self.captured.0.is_empty();
        self.was_overtaken = report.is_overtaken;
        self.may_be_final = match owner {
            Owner::Unknown(_) => !self.has_paired,
            Owner::Backlog => !self.has_paired || !self.has_skipped,
            _ => false,
        };
        self.first_lead = match owner {
            Owner::Unknown(lead) if self.reports == self.inherited => Some(lead),
            _ => None,
        };
        let has_new_best = new.0.keys().any(|path| is_best(path));
        self.best = match self.best {
            BestModel::First if !has_new_best => BestModel::Paired,
            known if !has_new_best => known,
            _ if self.lacks_model && !self.is_late => BestModel::Unpaired,
            BestModel::Absent if !self.is_late && !report.is_overtaken => BestModel::First,
            _ => BestModel::Paired,
        };
        self.reports += 1;
        if !report.is_overtaken {
            self.seen = now;
        }
    }

    fn owner(&mut self, new: &Listing, report: &CapturedReport) -> Owner {
        let times = || new.0.values().map(|it| it.modified);
        let Some((oldest, newest)) = times().min().zip(times().max()) else {
            return Owner::Neither;
        };
        let Some([previous, now]) = report.interval else { return Owner::Report };
        if self.was_overtaken && newest < previous {
            return Owner::Backlog;
        }
        let trains = |from, to| report.steps.iter().any(|it| from < *it && *it < to);
        if trains(previous, now) {
            let read = now - if report.is_printed { READ_DELAY } else { Duration::ZERO };
            return match () {
                () if !trains(previous, oldest + CLOCK_TICK) && self.is_waiting => Owner::Previous,
                () if !trains(previous, newest + CLOCK_TICK) => Owner::Neither,
                () if trains(newest + CLOCK_TICK, read) || trains(now, oldest) => Owner::Neither,
                () => Owner::Report,
            };
        }
        let length = report.running(previous, now);
        let flush = flush_time(new.0.values().map(|it| it.bytes).max().unwrap_or(0));
        let delay = DELAY_MAX.max(length / 10) + flush;
        let (lag, lead) = (report.running(previous, oldest), report.running(newest, now));
        let is_usual = |it: Duration| it.abs_diff(lead) < lead.mul_f64(EVALUATION_TOLERANCE);
        self.evaluates |= lag > length / 10 && self.first_lead.is_some_and(is_usual);
        let earlier = self.reports - self.inherited;
        if self.evaluates && self.streak > earlier {
            return Owner::Report;
        }
        let earliest = report.not_before.unwrap_or(now);
        let is_early = lag < (length / 10).max(DELAY_MAX.min(length / 4));
        if self.is_waiting && is_early && report.running(oldest, earliest) > delay {
            return Owner::Previous;
        }
        // Only the first report came without a save, so each may belong to the report before.
        let may_lag = self.is_waiting && self.streak == earlier;
        let is_with_report = match may_lag {
            true => lead <= 2 * READ_DELAY + CLOCK_TICK + flush,
            false => report.running(newest, earliest) <= delay,
        };
        if is_with_report { Owner::Report } else { Owner::Unknown(lead) }
    }

    /// Adds the files from after the last report. Returns whether they give it the model that it has lacked.
    pub fn add_later(&mut self, files: &Listing, has_exited: bool) -> bool {
        let now = self.capture(files);
        let is_new = now.since(&self.seen).next().is_some();
        let is_only_result = has_exited && (self.reports == 1 || self.may_be_final);
        let has_own = is_new || is_only_result && !now.0.is_empty();
        let completes = self.lacks_model && has_own && !self.captured.0.is_empty();
        (self.seen, self.is_late) = (now, false);
        self.is_scored |= is_new;
        self.lacks_model &= !completes;
        completes
    }

    /// Whether the files at the exit may replace those of the last report: they have all that it was scored with.
    pub fn may_complete(&self, files: &Listing) -> bool {
        self.reports > self.inherited
            && (!self.is_scored || self.seen.since(files).next().is_none())
    }

    /// Whether there are saves, and they are not known to hold the model of the last report.
    pub fn is_unscored(&self) -> bool {
        !(self.is_scored || self.is_late || self.seen.0.is_empty())
    }

    /// Returns the models, or else the other saves.
    fn capture(&mut self, files: &Listing) -> Listing {
        let now = models(files);
        self.saves_models |= self.reports > 0 && now.since(&self.captured).next().is_some();
        if self.captured.0.is_empty() && !now.0.is_empty() {
            (self.streak, self.first_lead, self.is_waiting) = (0, None, self.reports > 0);
        }
        self.captured.clone_from(&now);
        if now.0.is_empty() { files.clone().saves() } else { now }
    }

    fn has_best(&self) -> bool {
        self.captured.0.keys().any(|path| is_best(path))
    }

    /// At the exit: whether no earlier report has got the best model, which is then that of the best report. The
    /// program may have kept it in memory.
    pub fn has_final_best(&self) -> bool {
        self.reports > 1 && self.best != BestModel::Paired && self.has_best()
    }
}

#[cfg(test)]
#[path = "models_tests.rs"]
mod tests;
