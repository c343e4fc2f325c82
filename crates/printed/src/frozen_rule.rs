//! The rule of studies that were stored by 0.3 or earlier: of several similar lines, the last wins.
//! It is frozen, so that the trials of one study stay comparable. New studies use `single_source`.

mod series;

use super::headings::Headings;
use super::line::{Pair, ParsedLine, cells, split_after_bar, split_of, words};
use super::{
    Findings, Options, Pattern, Reader, SourceKind, missing_hint, number, quoted, unreadable,
};
use crate::Metrics;
use series::{PrintedValue, Series, Verdict, ambiguous};

/// A metric that the study needs.
#[derive(Debug)]
struct TrackedMetric {
    name: String,
    pattern: Option<Pattern>,
    series: Series,
    /// The last line that contains its name.
    mention: Option<String>,
}

#[derive(Debug)]
pub(crate) struct MetricReader {
    options: Options,
    tracked: Vec<TrackedMetric>,
    /// The last table header that contains a tracked metric.
    header: Vec<String>,
    headings: Headings,
    findings: Findings,
}

impl MetricReader {
    pub(crate) fn new(options: Options) -> Result<Self, String> {
        let patterns = options
            .patterns
            .iter()
            .map(|pattern| Pattern::new(pattern))
            .collect::<Result<Vec<_>, _>>()?;
        let tracked = options.metrics.iter().enumerate().map(|(at, name)| {
            let pattern = patterns
                .iter()
                .find(|pattern| pattern.has_group(name))
                .or(patterns.get(at))
                .cloned();
            TrackedMetric { name: name.clone(), pattern, series: Series::default(), mention: None }
        });
        let tracked = tracked.collect();
        let findings = Findings::new(&options);
        Ok(Self { options, tracked, header: Vec::new(), headings: Headings::default(), findings })
    }

    fn read(&mut self, text: &str) -> Result<(), String> {
        if let Some((bar, rest)) = split_after_bar(text) {
            self.read_part(&format!("{bar}\r"))?;
            return self.read_part(rest);
        }
        self.read_part(text)
    }

    fn read_part(&mut self, text: &str) -> Result<(), String> {
        let row = self.as_named_row(text.trim());
        let mut line = ParsedLine::parse(row.as_deref().unwrap_or(text.trim()));
        line.text = text.trim();
        line.is_bar |= text.ends_with('\r');
        // `Val: [3/10]` counts epochs if the study has ten.
        line.position
            .take_if(|(_, total)| !line.is_batch && *total == f64::from(self.options.epochs));
        line.is_batch |= line.position.is_some();
        if self.headings.apply(&mut line) && !self.options.single_epoch && self.has_found_all() {
            self.findings.note("ignored (repeats the best value)".to_owned(), line.text);
            return Ok(());
        }
        let mut values = Metrics::new();
        let mut is_result = !line.is_bar && !line.is_batch;
        for at in 0..self.tracked.len() {
            let tracked = &mut self.tracked[at];
            let Some(reading) = tracked.find(&line, self.options.ignore_case)? else { continue };
            let is_plain = reading.kind == SourceKind::Plain;
            is_result = false;
            match tracked.series.add(&tracked.name, reading, &self.options)? {
                Verdict::Counts(reading) => {
                    is_result = is_plain;
                    values.extend([self.accept(at, &reading)]);
                }
                Verdict::Ignored(reason) if is_plain => {
                    self.findings.note(format!("ignored ({reason})"), line.text)
                }
                Verdict::Ignored(_) | Verdict::Deferred => {}
            }
        }
        if is_result {
            let others = line.pairs.iter().filter(|pair| self.is_other_metric(pair));
            let others =
                others.filter_map(|pair| Some((pair.full_name(), pair.value.clone().ok()?)));
            values.extend(others.filter(|(name, _)| !self.options.metrics.contains(name)));
        }
        self.findings.epochs.add(values);
        Ok(())
    }

    fn is_other_metric(&self, pair: &Pair<'_>) -> bool {
        let is_tracked = self
            .tracked
            .iter()
            .any(|metric| pair.matches(&metric.name, self.options.ignore_case).is_some());
        // `train.py:12:` is a source location in a warning.
        let is_name = pair.key.starts_with(char::is_alphabetic) && !pair.key.ends_with(".py");
        pair.is_explicit
            && is_name
            && !is_tracked
            && !["epoch", "trial", "rank"].contains(&&*pair.key.to_lowercase())
    }

    fn accept(&mut self, at: usize, reading: &PrintedValue) -> (String, f64) {
        let name = self.tracked[at].name.clone();
        self.findings.accept(&name, reading.value, reading.kind, reading.epoch, &reading.line);
        (name, reading.value)
    }

    /// Rewrites a row of a table as `name: value` pairs, and remembers headers.
    fn as_named_row(&mut self, text: &str) -> Option<String> {
        // Ultralytics prints its header as the label of a progress bar.
        let row = cells(text.split("%|").next().unwrap_or(text));
        let numbers = row.iter().filter(|cell| number::float(cell).is_some()).count();
        let is_tracked =
            |cell: &&str| self.tracked.iter().any(|metric| metric.name.eq_ignore_ascii_case(cell));
        if numbers == 0 && row.len() > 1 && row.iter().any(is_tracked) {
            self.header = row.iter().map(|cell| (*cell).to_owned()).collect();
        }
        let pairs = self.header.iter().zip(&row).map(|(name, cell)| format!("{name}: {cell}; "));
        (row.len() == self.header.len() && 2 * numbers > row.len()).then(|| pairs.collect())
    }
}

impl Reader for MetricReader {
    fn add_line(&mut self, text: &str) {
        if self.findings.error.is_none() {
            self.findings.error = self.read(text).err();
        }
    }

    fn finish(&mut self) {
        let values = (0..self.tracked.len()).filter_map(|at| {
            let reading = self.tracked[at].series.finish()?;
            let reading = reading.map_err(|error| self.findings.error.get_or_insert(error)).ok()?;
            Some(self.accept(at, &reading))
        });
        let values = values.collect();
        self.findings.epochs.add(values);
    }

    fn has_found_all(&self) -> bool {
        self.tracked.iter().all(|tracked| !tracked.series.is_empty())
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
            .map(|tracked| missing_hint(tracked.pattern.is_some(), tracked.mention.as_deref()))
            .unwrap_or_default()
    }
}

impl TrackedMetric {
    fn find(
        &mut self,
        line: &ParsedLine<'_>,
        ignore_case: bool,
    ) -> Result<Option<PrintedValue>, String> {
        let name = self.name.as_str();
        let reading = |value: Result<f64, String>| match value {
            Ok(value) => Ok(PrintedValue {
                value,
                kind: if line.is_bar { SourceKind::Bar } else { SourceKind::Plain },
                label: Vec::new(),
                epoch: line.epoch,
                has_step: line.is_batch,
                batch: line.position.map(|(batch, _)| batch),
                is_explicit: true,
                name: name.to_owned(),
                line: quoted(line.text),
            }),
            Err(token) => Err(unreadable(name, &token, line.text)),
        };
        if let Some(pattern) = &self.pattern {
            // The user has chosen these lines, so each one counts.
            let epoch = line.epoch.filter(|_| line.is_bar);
            return pattern
                .find(name, line.text)
                .map(|value| Ok(PrintedValue { epoch, ..reading(value)? }))
                .transpose();
        }
        let mut found: Vec<_> = line
            .pairs
            .iter()
            .filter_map(|pair| Some((pair, pair.matches(name, ignore_case)?)))
            .collect();
        let has_literal = found.iter().any(|(_, (is_literal, _))| *is_literal);
        found.retain(|(pair, (is_literal, _))| {
            *is_literal == has_literal && (pair.value.is_ok() || !line.is_bar)
        });
        let mut best: Option<PrintedValue> = None;
        for (pair, (_, label)) in found {
            if label.iter().any(|word| word.starts_with("std")) {
                continue;
            }
            let average = pair.average.filter(|_| line.position.is_some());
            let kind = kind_of(name, &label, line);
            let is_explicit = pair.is_explicit;
            let new = PrintedValue {
                kind,
                label,
                is_explicit,
                name: pair.full_name(),
                ..reading(average.map_or(pair.value.clone(), Ok))?
            };
            match &best {
                Some(old) if old.kind == SourceKind::Plain && kind == SourceKind::Plain => {
                    return Err(ambiguous(name, old, &new));
                }
                Some(old) if old.kind >= kind => {}
                _ => best = Some(new),
            }
        }
        if self.series.is_empty() && line.text.to_lowercase().contains(&name.to_lowercase()) {
            self.mention = Some(quoted(line.text));
        }
        Ok(best)
    }
}

fn kind_of(name: &str, label: &[String], line: &ParsedLine<'_>) -> SourceKind {
    let mut all = words(name).chain(label.iter().map(String::as_str));
    let is_evaluation = all.any(|word| split_of(word).is_some_and(|split| split != "train"));
    let has = |words: &[&str]| label.iter().any(|word| words.contains(&word.as_str()));
    if has(&["best", "max", "min", "lowest", "highest", "previous"]) {
        SourceKind::Best
    } else if line.is_bar {
        SourceKind::Bar
    } else if line.is_batch && (!is_evaluation || line.is_evaluation_batch()) || has(&["batch"]) {
        SourceKind::Batch
    } else {
        SourceKind::Plain
    }
}

#[cfg(test)]
#[path = "frozen_rule_tests.rs"]
mod tests;
