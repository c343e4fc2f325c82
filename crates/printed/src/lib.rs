//! Reads metrics from what a command prints. `docs/metrics.md` states the rules.
//!
//! A [`MetricReader`] is a function of the lines alone, with no file, clock or process. It gets no
//! further cases: `objective.pattern` is the answer to a format that it does not read.

mod epochs;
mod headings;
mod line;
mod number;
mod pattern;
mod single_source;

pub use epochs::{Counters, Epochs, unpaired};
pub use line::without_escapes;
pub use pattern::Pattern;
pub use single_source::MetricReader;

use std::collections::{BTreeMap, BTreeSet};

type Metrics = BTreeMap<String, f64>;

/// Lines are quoted up to this many characters.
pub const QUOTED_MAX: usize = 240;

#[derive(Debug, Clone, Default)]
pub struct Options {
    pub metrics: Vec<String>,
    pub patterns: Vec<String>,
    pub epochs: u32,
    pub single_epoch: bool,
    pub resumes: bool,
    /// The number of epochs is not declared, so a restart need not be lined up with them.
    pub is_open: bool,
    /// Text that differs between trials, which a suggested pattern must not rely on.
    pub searched_words: Vec<String>,
    pub trace: Option<fn(&str)>,
}

/// The epoch that a line states, which may be fractional.
pub fn epoch_in(line: &str) -> Option<f64> {
    line::ParsedLine::parse(line).epoch
}

/// How far a value can be trusted to be an epoch's result, in ascending order; only the best kind
/// seen so far counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum SourceKind {
    /// `best loss: 0.2` repeats an earlier epoch.
    Best,
    Bar,
    Batch,
    Plain,
}

/// What a [`MetricReader`] has found so far.
#[derive(Debug)]
pub struct Findings {
    pub epochs: Epochs,
    pub warnings: BTreeSet<String>,
    /// The first ambiguity; nothing is read after it.
    pub error: Option<String>,
    /// It reads progress bars or per-batch lines, so an epoch is only recognised once the next one
    /// starts.
    pub lags: bool,
    objective: Option<String>,
    trace: Option<fn(&str)>,
    notes: Vec<String>,
}

impl Findings {
    fn new(options: &Options) -> Self {
        Self {
            epochs: Epochs::new(options),
            warnings: BTreeSet::new(),
            error: None,
            lags: false,
            objective: options.metrics.first().cloned(),
            trace: options.trace,
            notes: Vec::new(),
        }
    }

    /// Records where a value comes from, before it is added to `epochs`.
    fn accept(&mut self, name: &str, value: f64, kind: SourceKind, epoch: Option<f64>, line: &str) {
        let source = match kind {
            SourceKind::Bar => Some("progress bars, which round it and may show one batch"),
            SourceKind::Batch => Some("the last per-batch line of each epoch"),
            SourceKind::Best | SourceKind::Plain => None,
        };
        if let Some(source) = source {
            self.lags = true;
            self.warnings.insert(format!(
                "{name:?} was read from {source}; print it once per epoch, or call `wallaby.report`"
            ));
        }
        self.epochs.number = epoch;
        if self.objective.as_deref() == Some(name) {
            self.epochs.line = Some(quoted(line));
        }
        self.note(format!("{name} = {value}"), line);
    }

    fn note(&mut self, meaning: String, line: &str) {
        if self.trace.is_some() {
            self.notes.push(format!("{meaning}  <-  {}", quoted(line)));
        }
    }

    pub fn flush_trace(&mut self) {
        if let Some(trace) = self.trace {
            for line in self.notes.drain(..) {
                trace(&line);
            }
        }
    }
}

fn quoted(text: &str) -> String {
    text.chars().take(QUOTED_MAX).collect()
}

fn unreadable(metric: &str, token: &str, line: &str) -> String {
    format!(
        "{token:?} cannot be fully parsed as the value of {metric:?} in:\n  {}\nprint a plain number, \
         or set objective.pattern so that its group covers exactly the number",
        quoted(line)
    )
}

/// `mention` is the last line that contains the metric's name.
fn missing_hint(has_pattern: bool, mention: Option<&str>) -> String {
    match mention {
        _ if has_pattern => "; objective.pattern matched no line".to_owned(),
        Some(line) => {
            format!("; the name appears in {line:?}: use the full name, or set objective.pattern")
        }
        None => String::new(),
    }
}
