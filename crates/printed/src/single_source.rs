//! The rule for printed metrics: a metric has one source, or the study stops and asks.
//!
//! Each line gets its [`context`]. [`mentions`], or a user's pattern in [`selector`], finds the numbers
//! that could be the metric. [`series`] groups them, and [`source`] decides whether one series stands
//! alone. [`wording`] doubts all but the known ways to print a value, and [`unread`] keeps the other
//! numbers beside the name. If there is a choice, [`advice`] shows them all, with the patterns that [`search`] has tried.

mod advice;
mod context;
mod history;
mod mentions;
mod search;
mod selector;
mod series;
mod source;
mod table;
mod template;
mod tokens;
mod unread;
mod wording;

use super::line::{split_after_bar, split_of};
use super::{Findings, Options, SourceKind, missing_hint, number, quoted, unreadable};
use crate::Metrics;
use advice::Advice;
use context::{Context, Line};
use history::History;
use mentions::Mention;
use selector::{Selector, Takes};
use series::{Reading, Series};
use source::{Harmless, Source};
use tokens::is_one_of;
use unread::Unread;
use wording::{Doubt, Wording};

const NOT_METRICS: [&str; 3] = ["epoch", "trial", "rank"];

/// A metric that the study needs.
#[derive(Debug)]
struct TrackedMetric {
    name: String,
    selector: Option<Selector>,
    source: Source,
    /// The last line that contains its name, while it has no value.
    mention: Option<String>,
    /// Numbers beside its name on lines that gave no value.
    rivals: Unread,
    /// Numbers on lines like `mention`.
    suggestions: Unread,
    /// How many of its values have counted.
    accepted: usize,
    has_warned_of_wording: bool,
}

/// Turns printed lines into epochs. A metric must come from one series of lines.
#[derive(Debug)]
pub struct MetricReader {
    options: Options,
    tracked: Vec<TrackedMetric>,
    context: Context,
    line_count: usize,
    /// `None` in a replay, which gives no advice.
    history: Option<History>,
    findings: Findings,
}

/// The values that the recorded output gives under another setting; `None` if it is ambiguous.
fn replay(
    history: &History,
    metric: &str,
    pattern: Option<&str>,
    options: &Options,
) -> Option<Vec<f64>> {
    let patterns = pattern.map(str::to_owned).into_iter().collect();
    let options =
        Options { metrics: vec![metric.to_owned()], patterns, trace: None, ..options.clone() };
    let mut reader = MetricReader { history: None, ..MetricReader::new(options).ok()? };
    for entry in &history.entries {
        reader.add_line(&entry.raw);
    }
    reader.finish();
    let Findings { epochs, error, .. } = &reader.findings;
    let all = epochs.ready.iter().chain([&epochs.current]);
    error.is_none().then(|| all.filter_map(|metrics| metrics.get(metric).copied()).collect())
}

impl MetricReader {
    /// Fails for an invalid pattern.
    pub fn new(options: Options) -> Result<Self, String> {
        let mut tracked = Vec::new();
        for name in &options.metrics {
            let place = selector::place_of(name, &options.metrics, &options.patterns);
            let selector =
                place.map(|at| Selector::new(&options.patterns[at], name)).transpose()?;
            tracked.push(TrackedMetric {
                name: name.clone(),
                selector,
                source: Source::default(),
                mention: None,
                rivals: Unread::default(),
                suggestions: Unread::default(),
                accepted: 0,
                has_warned_of_wording: false,
            });
        }
        let findings = Findings::new(&options);
        let history = Some(History::default());
        Ok(Self { options, tracked, context: Context::default(), line_count: 0, history, findings })
    }

    fn read(&mut self, raw: &str) -> Result<(), String> {
        if raw.trim().is_empty() {
            return Ok(());
        }
        self.line_count += 1;
        let line = self.context.read(self.line_count, raw, &self.options);
        if let Some(history) = &mut self.history {
            history.push(raw, &line);
        }
        let mut values = Metrics::new();
        let mut has_metric = false;
        let mut is_result = false;
        for at in 0..self.tracked.len() {
            let readings = self.tracked[at].readings(&line, &self.options);
            let readings = readings.map_err(|error| error + &self.suggestions(at))?;
            let tracked = &mut self.tracked[at];
            if readings.is_empty() {
                continue;
            }
            has_metric = true;
            let is_plain = readings.iter().any(|reading| reading.kind == SourceKind::Plain);
            let counted = tracked.add(readings, &self.options);
            let ignored = tracked
                .source
                .reason_to_ignore(line.number, &self.options)
                .filter(|_| counted.is_none());
            is_result |= is_plain && ignored.is_none();
            self.check(at)?;
            if let Some(reading) = counted {
                values.extend([self.accept(at, &reading)?]);
                // A program that is stopped never finishes, and two epochs show all its lines.
                if self.tracked[at].accepted == 2 {
                    self.check_unread(at, reading.value.line_number)?;
                }
            } else if let Some(reason) = ignored.filter(|_| is_plain) {
                let reason = match reason {
                    Harmless::Closing => "comes after the epochs",
                    Harmless::Echo | Harmless::Outranked => "repeats an earlier value",
                };
                self.findings.note(format!("ignored ({reason})"), line.parsed.text);
            }
        }
        if !has_metric {
            self.context.take_heading(&line, &self.options);
        }
        if is_result || !has_metric && !line.parsed.is_bar && !line.parsed.is_batch {
            values.extend(other_metrics(&line, &self.options.metrics));
        }
        self.findings.epochs.add(values);
        Ok(())
    }

    fn advice(&self, at: usize) -> Option<Advice<'_>> {
        Some(Advice {
            metric: &self.tracked[at].name,
            history: self.history.as_ref()?,
            options: &self.options,
        })
    }

    fn check(&self, at: usize) -> Result<(), String> {
        match self.tracked[at].source.candidates(&self.options) {
            Some(candidates) => {
                Err(self.advice(at).map(|advice| advice.ambiguity(&candidates)).unwrap_or_default())
            }
            None => Ok(()),
        }
    }

    /// Numbers up to `line_number` that were not read and repeat no value give a warning, or an error
    /// if the source is in doubt itself.
    fn check_unread(&mut self, at: usize, line_number: usize) -> Result<(), String> {
        let TrackedMetric { source, rivals, .. } = &self.tracked[at];
        let (Some(main), Some(advice)) = (source.main_series(), self.advice(at)) else {
            return Ok(());
        };
        let differs = |series: &&Series| {
            let value = series.values.iter().rfind(|value| value.line_number <= line_number);
            value.is_some_and(|value| !value.number.is_infinite() && !source.has_had(value))
        };
        let rivals: Vec<_> = rivals.series.iter().filter(differs).collect();
        let Some(last) = rivals.last() else { return Ok(()) };
        if main.last.doubt_in_series().is_some() {
            return Err(advice.ambiguity(&[&[main], rivals.as_slice()].concat()));
        }
        let warning = advice.unread(main, last);
        self.findings.warnings.insert(warning);
        Ok(())
    }

    fn check_wording(&mut self, at: usize, doubt: Option<Doubt>) {
        let tracked = &self.tracked[at];
        if !tracked.has_warned_of_wording
            && let Some(doubt) = doubt
            && let Some((series, advice)) = tracked.source.main_series().zip(self.advice(at))
        {
            let warning = advice.doubtful(series, &doubt);
            self.findings.warnings.insert(warning);
            self.tracked[at].has_warned_of_wording = true;
        }
    }

    fn suggestions(&self, at: usize) -> String {
        let all: Vec<_> = self.tracked[at].suggestions.series.iter().collect();
        self.advice(at).map(|advice| advice.suggestions(&all)).unwrap_or_default()
    }

    fn accept(&mut self, at: usize, reading: &Reading) -> Result<(String, f64), String> {
        self.check_wording(at, reading.doubt_in_series().cloned());
        self.tracked[at].accepted += 1;
        let name = &self.tracked[at].name;
        let Options { resumes, single_epoch, is_open, .. } = self.options;
        if reading.is_provisional() && resumes && !single_epoch && !is_open {
            return Err(format!(
                "{name:?} appears only in progress bars or per-batch lines, such as {:?}, so checkpoints \
                 cannot be matched to epochs; with model.resumes, print it once per epoch or call `wallaby.report`",
                reading.text
            ));
        }
        let value = reading.value.number;
        if at == 0 {
            let may_be_folds =
                self.tracked[at].source.main_series().is_some_and(Series::may_be_folds);
            self.findings.epochs.counters = reading.progress.counters(may_be_folds);
        }
        self.findings.accept(name, value, reading.kind, reading.progress.own_epoch, &reading.text);
        Ok((name.clone(), value))
    }

    fn conclude(&mut self) -> Result<(), String> {
        let mut values = Metrics::new();
        for at in 0..self.tracked.len() {
            let last = self.tracked[at].source.finish(&self.options);
            self.check(at)?;
            if let Some(reading) = last {
                values.extend([self.accept(at, &reading)?]);
            }
            self.check_unread(at, self.line_count)?;
            let series = self.tracked[at].source.main_series();
            self.check_wording(at, series.and_then(Series::doubt_of_lone_value).cloned());
            self.findings.warnings.extend(self.doubt(at));
        }
        self.findings.epochs.add(values);
        Ok(())
    }

    /// A warning for what was taken on trust.
    fn doubt(&self, at: usize) -> Option<String> {
        let TrackedMetric { name, source, .. } = &self.tracked[at];
        if let Some(line) = &self.tracked[at].rivals.blank {
            return Some(self.advice(at)?.blank(line));
        }
        if source.has_closing_evaluation(&self.options) {
            return Some(format!(
                "{name:?} was printed again after its last epoch, with another value, which does not \
                 count; to rank by that one, set budget.epochs = 1 and choose its line"
            ));
        }
        if source.has_contradicting_evaluation() {
            return Some(format!(
                "{name:?} was read from a line that names no split, and not from an evaluation's progress \
                 bar or batches with other values; set objective.pattern to choose"
            ));
        }
        let series = source
            .main_series()
            .filter(|series| series.may_be_folds() && self.options.single_epoch)?;
        Some(self.advice(at)?.unnumbered(series))
    }

    /// The program continues an earlier process, whose last value had these counters. Call it before any line.
    pub fn resume(&mut self, last: crate::Counters) {
        self.context.resume(last);
    }

    pub fn add_line(&mut self, text: &str) {
        if self.findings.error.is_some() {
            return;
        }
        let result = match split_after_bar(text) {
            Some((bar, rest)) => self.read(&format!("{bar}\r")).and_then(|()| self.read(rest)),
            None => self.read(text),
        };
        self.findings.error = result.err();
    }

    /// The program has exited successfully.
    pub fn finish(&mut self) {
        if let Some(history) = &mut self.history {
            history.is_complete = true;
        }
        if self.findings.error.is_none() {
            self.findings.error = self.conclude().err();
        }
    }

    pub fn findings(&self) -> &Findings {
        &self.findings
    }

    pub fn findings_mut(&mut self) -> &mut Findings {
        &mut self.findings
    }

    /// The end of the message for a metric that was never found.
    pub fn hint(&self, metric: &str) -> String {
        let Some(at) = self.tracked.iter().position(|tracked| tracked.name == metric) else {
            return String::new();
        };
        let TrackedMetric { selector, mention, .. } = &self.tracked[at];
        missing_hint(selector.is_some(), mention.as_deref()) + &self.suggestions(at)
    }
}

impl TrackedMetric {
    fn add(&mut self, readings: Vec<Reading>, options: &Options) -> Option<Reading> {
        if self.selector.as_ref().is_some_and(|selector| selector.takes == Takes::Last) {
            self.source = Source::default();
            return self
                .source
                .add(readings, &Options { single_epoch: true, ..Options::default() });
        }
        self.source.add(readings, options)
    }

    fn readings(&mut self, line: &Line<'_>, options: &Options) -> Result<Vec<Reading>, String> {
        let text = line.parsed.text;
        let mentions = match &mut self.selector {
            Some(selector) => selected(selector, line).into_iter().collect(),
            None => mentions::find(&self.name, line),
        };
        if self.source.is_empty() && text.to_lowercase().contains(&self.name.to_lowercase()) {
            self.mention = Some(quoted(text));
        }
        if self.selector.is_none() {
            self.note_unread(&mentions, line);
        }
        let mut readings: Vec<Reading> = Vec::new();
        for mention in mentions {
            let number =
                mention.value.clone().map_err(|token| unreadable(&self.name, &token, text))?;
            let occurrence = readings.iter().filter(|other| other.label == mention.label).count();
            let mut reading = Reading::new(mention, number, occurrence, line);
            if line.is_best_iteration && !options.single_epoch && !self.source.is_empty() {
                reading.kind = SourceKind::Best;
            }
            reading.concludes = line.is_best_iteration;
            if let Some(selector) = &self.selector {
                // The user has chosen these lines, so only known labels still tell them apart.
                reading.indices.retain(|index| index.is_label);
                reading.may_repeat = line.parsed.is_batch;
                reading.is_confirmed = selector.takes == Takes::All;
                if !options.single_epoch || selector.has_steps() {
                    reading.heading.text.clear();
                }
            } else if !reading.is_provisional() {
                let wording = Wording { metric: &self.name, line, span: reading.span.clone() };
                reading.doubt = wording.doubt(&options.searched_words);
                self.check_unit(&reading)?;
            }
            readings.push(reading);
        }
        Ok(readings)
    }

    fn note_unread(&mut self, mentions: &[Mention], line: &Line<'_>) {
        if mentions.is_empty() {
            self.rivals.add_rivals(&self.name, line);
            if let Some(series) = self.source.main_series() {
                self.rivals.note_blank(&self.name, &series.last, line);
            }
        } else {
            self.rivals.note_value();
        }
        let is_unreadable = mentions.iter().any(|mention| mention.value.is_err());
        if is_unreadable || self.source.is_empty() && mentions.is_empty() {
            self.suggestions.add_suggestions(&self.name, line);
        }
    }

    fn check_unit(&self, new: &Reading) -> Result<(), String> {
        if let Some(Series { last, .. }) = self.source.main_series()
            && let (Some(Doubt::Unit(old)), Some(Doubt::Unit(unit))) = (&last.doubt, &new.doubt)
            && old != unit
            && last.form.front == new.form.front
        {
            return Err(format!(
                "{:?} changes its unit from {old:?} to {unit:?} in:\n  {}\nprint it in one unit",
                self.name, new.text
            ));
        }
        Ok(())
    }
}

fn selected(selector: &mut Selector, line: &Line<'_>) -> Option<Mention> {
    let (group, value) = selector.select(line.parsed.text)?;
    let length =
        number::read(&line.parsed.text[group.clone()]).map_or(group.len(), |(_, length)| length);
    let pair = line.parsed.pairs.iter().find(|pair| pair.span.contains(&group.start));
    let split = pair.and_then(|pair| pair.split).and_then(split_of).or(line.split);
    Some(Mention {
        value,
        span: group.start..group.start + length,
        kind: if line.parsed.is_bar { SourceKind::Bar } else { SourceKind::Plain },
        label: split.map(str::to_owned).into_iter().collect(),
        name: None,
    })
}

/// The named values on a line that the study does not need, but records.
fn other_metrics(line: &Line<'_>, tracked: &[String]) -> Metrics {
    let mut values = Metrics::new();
    for pair in line.parsed.pairs.iter().filter(|_| line.cells.is_empty()) {
        // `train.py:12:` is a source location in a warning.
        let is_name = pair.key.starts_with(char::is_alphabetic) && !pair.key.ends_with(".py");
        let is_tracked = tracked.iter().any(|name| pair.matches(name).is_some());
        if let Ok(value) = pair.value
            && pair.is_explicit
            && is_name
            && !is_tracked
            && !is_one_of(pair.key, &NOT_METRICS)
        {
            values.insert(pair.full_name(), value);
        }
    }
    for cell in &line.cells {
        if let Some((Ok(value), _)) = number::read(&line.parsed.text[cell.span.clone()])
            && cell.title.starts_with(char::is_alphabetic)
            && !is_one_of(&cell.title, &NOT_METRICS)
        {
            values.insert(cell.title.clone(), value);
        }
    }
    values.retain(|name, _| !tracked.iter().any(|metric| metric.eq_ignore_ascii_case(name)));
    values
}

#[cfg(test)]
#[path = "single_source_tests.rs"]
mod tests;

#[cfg(test)]
#[path = "single_source_wording_tests.rs"]
mod wording_tests;
