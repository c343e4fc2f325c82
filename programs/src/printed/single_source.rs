//! The rule for printed metrics: a metric has one source, or the study stops and asks.
//!
//! Each line gets its [`context`]. [`mentions`], or a user's pattern in [`selector`], finds the numbers
//! that could be the metric. [`series`] groups them, and [`source`] decides whether one series stands
//! alone. If not, [`advice`] shows them all, with the patterns that [`search`] has tried.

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

use super::line::{split_after_bar, split_of};
use super::{Findings, Options, Reader, SourceKind, missing_hint, number, quoted, unreadable};
use advice::Advice;
use context::{Context, Line};
use history::History;
use mentions::Mention;
use selector::{Selector, Takes};
use series::Reading;
use source::{Harmless, Source};
use tokens::is_one_of;
use wallaby_core::unit::Metrics;

const NOT_METRICS: [&str; 3] = ["epoch", "trial", "rank"];

/// A metric that the study needs.
#[derive(Debug)]
struct TrackedMetric {
    name: String,
    selector: Option<Selector>,
    source: Source,
    /// The last line that contains its name, while it has no value.
    mention: Option<String>,
}

#[derive(Debug)]
pub(crate) struct MetricReader {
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
    pub(crate) fn new(options: Options) -> Result<Self, String> {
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
            let tracked = &mut self.tracked[at];
            let readings = tracked.readings(&line, &self.options)?;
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

    fn accept(&mut self, at: usize, reading: &Reading) -> Result<(String, f64), String> {
        let name = &self.tracked[at].name;
        if reading.is_provisional() && self.options.resumes && !self.options.single_epoch {
            return Err(format!(
                "{name:?} appears only in progress bars or per-batch lines, such as {:?}, so checkpoints \
                 cannot be matched to epochs; with model.resumes, print it once per epoch or call `wallaby.report`",
                reading.text
            ));
        }
        let value = reading.value.number;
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
            self.findings.warnings.extend(self.doubt(at));
        }
        self.findings.epochs.add(values);
        Ok(())
    }

    /// A warning for what was taken on trust.
    fn doubt(&self, at: usize) -> Option<String> {
        let TrackedMetric { name, source, .. } = &self.tracked[at];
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
}

impl Reader for MetricReader {
    fn add_line(&mut self, text: &str) {
        if self.findings.error.is_some() {
            return;
        }
        let result = match split_after_bar(text) {
            Some((bar, rest)) => self.read(&format!("{bar}\r")).and_then(|()| self.read(rest)),
            None => self.read(text),
        };
        self.findings.error = result.err();
    }

    fn finish(&mut self) {
        if self.findings.error.is_none() {
            self.findings.error = self.conclude().err();
        }
    }

    fn has_found_all(&self) -> bool {
        self.tracked.iter().all(|tracked| !tracked.source.is_empty())
    }

    fn findings(&self) -> &Findings {
        &self.findings
    }

    fn findings_mut(&mut self) -> &mut Findings {
        &mut self.findings
    }

    fn hint(&self, metric: &str) -> String {
        let tracked = self.tracked.iter().find(|tracked| tracked.name == metric);
        tracked
            .map(|tracked| missing_hint(tracked.selector.is_some(), tracked.mention.as_deref()))
            .unwrap_or_default()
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
            }
            readings.push(reading);
        }
        Ok(readings)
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
        let is_tracked = tracked.iter().any(|name| pair.matches(name, true).is_some());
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
