//! The printed values of one metric: which of them are epochs, and when that is ambiguous.

use crate::line::{split_of, words};
use crate::{Options, SourceKind};

#[derive(Debug, Clone)]
pub(super) struct PrintedValue {
    pub(super) value: f64,
    pub(super) kind: SourceKind,
    /// Words that qualify the name, such as `train`.
    pub(super) label: Vec<String>,
    pub(super) epoch: Option<f64>,
    /// Whether it has a step counter, so that several in one epoch are deliberate.
    pub(super) has_step: bool,
    pub(super) batch: Option<f64>,
    /// Whether it is more than a name and a number side by side in a sentence.
    pub(super) is_explicit: bool,
    /// The name that would select it.
    pub(super) name: String,
    pub(super) line: String,
}

pub(super) enum Verdict {
    /// This reading is a result; for bars and batches it is the last of the epoch before.
    Counts(PrintedValue),
    Deferred,
    Ignored(&'static str),
}

#[derive(Debug, Default)]
pub(super) struct Series {
    last: Option<PrintedValue>,
    values: Vec<f64>,
    /// The newest reading that counts only if no better one follows in its epoch.
    deferred: Option<PrintedValue>,
    /// The error if per-batch lines are ever needed: they are of several splits.
    conflict: Option<String>,
}

impl PrintedValue {
    fn split(&self) -> Option<&'static str> {
        self.label.iter().flat_map(|qualifier| words(qualifier)).find_map(split_of)
    }

    fn has_same_label(&self, other: &Self) -> bool {
        let plain = |reading: &Self| {
            reading
                .label
                .iter()
                .map(|word| split_of(word).unwrap_or(word).to_owned())
                .collect::<Vec<_>>()
        };
        plain(self) == plain(other)
    }
}

impl Series {
    pub(super) fn is_empty(&self) -> bool {
        self.last.is_none() && self.deferred.is_none()
    }

    pub(super) fn add(
        &mut self,
        metric: &str,
        new: PrintedValue,
        options: &Options,
    ) -> Result<Verdict, String> {
        if self.last.iter().chain(&self.deferred).any(|old| old.kind > new.kind) {
            return Ok(Verdict::Ignored(match new.kind {
                SourceKind::Best => "repeats the best value",
                _ => "per-batch value or progress bar",
            }));
        }
        if new.kind != SourceKind::Plain {
            return self.defer(metric, new, options);
        }
        if let Some(last) = &self.last
            && let Some(reason) = self.reason_to_ignore(metric, last, &new, options)?
        {
            return Ok(Verdict::Ignored(reason));
        }
        self.deferred = None;
        Ok(self.count(new))
    }

    fn count(&mut self, reading: PrintedValue) -> Verdict {
        self.values.push(reading.value);
        Verdict::Counts(self.last.insert(reading).clone())
    }

    fn defer(
        &mut self,
        metric: &str,
        new: PrintedValue,
        options: &Options,
    ) -> Result<Verdict, String> {
        let Some(old) = self.deferred.replace(new.clone()).filter(|old| old.kind == new.kind)
        else {
            return Ok(Verdict::Deferred);
        };
        if new.kind == SourceKind::Batch && old.split() != new.split() {
            self.conflict.get_or_insert_with(|| ambiguous(metric, &old, &new));
        }
        let has_wrapped = new.batch.is_some() && new.batch <= old.batch;
        let is_later = if old.epoch.is_some() { new.epoch > old.epoch } else { has_wrapped };
        let ends_epoch = is_later && new.kind != SourceKind::Best && self.conflict.is_none();
        match ends_epoch && !options.single_epoch {
            true if options.resumes => Err(format!(
                "{metric:?} appears only in progress bars or per-batch lines, such as {:?}, so checkpoints \
                 cannot be matched to epochs; with model.resumes, print it once per epoch or call `wallaby.report`",
                old.line
            )),
            true => Ok(self.count(old)),
            false => Ok(Verdict::Deferred),
        }
    }

    fn reason_to_ignore(
        &self,
        metric: &str,
        last: &PrintedValue,
        new: &PrintedValue,
        options: &Options,
    ) -> Result<Option<&'static str>, String> {
        let is_echo = || self.values.iter().any(|old| is_rounding(*old, new.value));
        let is_other_split = new.split().is_some() && new.split() != last.split();
        if !is_other_split
            && last.is_explicit
            && !new.is_explicit
            && (is_echo() || !last.has_same_label(new))
        {
            return Ok(Some("mentioned in a sentence"));
        }
        if !last.has_same_label(new) {
            return if !is_other_split && is_echo() {
                Ok(Some("repeats an earlier value"))
            } else {
                Err(ambiguous(metric, last, new))
            };
        }
        if options.single_epoch {
            return Ok(None);
        }
        match (last.epoch, new.epoch) {
            (Some(_), None) => Ok(Some("has no epoch number, unlike the lines before")),
            _ if last.kind != SourceKind::Plain => Err(ambiguous(metric, last, new)),
            (Some(old), Some(epoch)) if old == epoch && is_echo() => {
                Ok(Some("repeats an earlier value"))
            }
            (Some(old), Some(epoch)) if old == epoch && !new.has_step => Err(format!(
                "{metric:?} is printed more than once in epoch {epoch}, and each value would count as an \
                 epoch:\n  {}\n  {}\nselect one line per epoch with objective.pattern, or set \
                 budget.epochs = 1 to use only the last value",
                last.line, new.line
            )),
            _ => Ok(None),
        }
    }

    /// At the exit, what is still deferred counts.
    pub(super) fn finish(&self) -> Option<Result<PrintedValue, String>> {
        self.deferred.clone().map(|reading| self.conflict.clone().map_or(Ok(reading), Err))
    }
}

/// Whether two values are the same one, printed with different precision.
fn is_rounding(a: f64, b: f64) -> bool {
    let rounds_to = |exact: f64, short: f64| {
        (3..10).any(|digits| format!("{exact:.digits$}").parse() == Ok(short))
    };
    a == b || (a - b).abs() < 1e-3 && (rounds_to(a, b) || rounds_to(b, a))
}

pub(super) fn ambiguous(metric: &str, first: &PrintedValue, second: &PrintedValue) -> String {
    let names = [first, second]
        .map(|reading| &reading.name)
        .into_iter()
        .filter(|name| first.name != second.name && *name != metric);
    let choices: String = names.map(|name| format!("metric = {name:?}, or ")).collect();
    let lines = if first.line == second.line {
        first.line.clone()
    } else {
        format!("{}\n  {}", first.line, second.line)
    };
    format!(
        "objective.metric = {metric:?} is ambiguous; it matches different values in:\n  {lines}\nset {choices}\
         objective.pattern to a regular expression with a group around the number"
    )
}
