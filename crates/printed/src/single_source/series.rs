//! A series is the lines that are equal but for their numbers, in the same context. This file says
//! whether a reading continues one.

use super::context::{Heading, Line, Progress, REMARKS};
use super::mentions::Mention;
use super::tokens::{Class, has_label_word};
use super::wording::Doubt;
use crate::line::{split_of, words};
use crate::{SourceKind, number, quoted};
use std::cmp::Ordering;
use std::ops::Range;

/// A printed number.
#[derive(Debug, Clone, Copy)]
pub(super) struct Value {
    pub(super) number: f64,
    /// Half a unit of its last printed digit.
    pub(super) rounding: f64,
    pub(super) line_number: usize,
}

impl Value {
    /// Whether both can be the same number, printed with different precision.
    pub(super) fn agrees_with(&self, other: &Self) -> bool {
        self.number == other.number
            || self.number.is_nan() && other.number.is_nan()
            || self.rounding != other.rounding
                && (self.number - other.number).abs() <= self.rounding.max(other.rounding)
    }
}

/// A line without its numbers, and the place of the value in it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Form {
    pub(super) front: Vec<String>,
    /// The numbers between the last word of `front` and the value.
    pub(super) offset: usize,
    pub(super) back: Vec<String>,
}

/// An integer on the line that may tell rows apart.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Index {
    pub(super) text: String,
    /// It is known to, as in `fold 2`.
    pub(super) is_label: bool,
}

/// A number that could be the metric, with all that identifies its series.
#[derive(Debug, Clone)]
pub(super) struct Reading {
    pub(super) value: Value,
    pub(super) kind: SourceKind,
    pub(super) span: Range<usize>,
    pub(super) text: String,
    pub(super) label: Vec<String>,
    pub(super) name: Option<String>,
    pub(super) split: Option<&'static str>,
    pub(super) form: Form,
    pub(super) indices: Vec<Index>,
    pub(super) heading: Heading,
    pub(super) progress: Progress,
    batch: Option<f64>,
    /// Another value within the same epoch is deliberate.
    pub(super) may_repeat: bool,
    /// It is the announced result of the series before it.
    pub(super) concludes: bool,
    /// The user has said that all lines of the pattern are one series.
    pub(super) is_confirmed: bool,
    pub(super) doubt: Option<Doubt>,
}

/// Fewer than two decimals are taken as exact.
fn rounding(text: &str) -> f64 {
    let Some((_, fraction)) = text.split_once('.') else { return 0.0 };
    let digits = number::digits(fraction);
    let decimals = digits + if text.ends_with('%') { 2 } else { 0 };
    if decimals < 2 || fraction[digits..].starts_with(['e', 'E']) {
        return 0.0;
    }
    0.5 * 0.1_f64.powi(decimals.min(300) as i32)
}

impl Reading {
    /// `occurrence` counts the mentions of the same label before it on the line.
    pub(super) fn new(mention: Mention, number: f64, occurrence: usize, line: &Line<'_>) -> Self {
        let Mention { span, kind, label, name, .. } = mention;
        let (mut form, indices) = describe(line, &span);
        if matches!(kind, SourceKind::Bar | SourceKind::Batch) {
            // Bars gain and lose fields as they run.
            form.front.truncate(1);
            form.front.extend(label.iter().cloned());
            (form.offset, form.back) = (occurrence, Vec::new());
        }
        let text = line.parsed.text;
        let split = label.iter().flat_map(|word| words(word)).find_map(split_of);
        Self {
            value: Value {
                number,
                rounding: rounding(&text[span.clone()]),
                line_number: line.number,
            },
            kind,
            span,
            text: quoted(text),
            label,
            name,
            split,
            form,
            indices,
            heading: line.heading.clone(),
            progress: line.progress,
            batch: line.parsed.position.map(|(batch, _)| batch),
            may_repeat: false,
            concludes: false,
            is_confirmed: false,
            doubt: None,
        }
    }

    /// Whether later lines of its epoch replace it.
    pub(super) fn is_provisional(&self) -> bool {
        matches!(self.kind, SourceKind::Bar | SourceKind::Batch)
    }

    /// The doubt that remains even if the line is one of a series.
    pub(super) fn doubt_in_series(&self) -> Option<&Doubt> {
        self.doubt.as_ref().filter(|doubt| !matches!(doubt, Doubt::Preamble(_)))
    }

    pub(super) fn labels(&self) -> impl Iterator<Item = &Index> {
        self.indices.iter().filter(|index| index.is_label)
    }
}

fn describe(line: &Line<'_>, span: &Range<usize>) -> (Form, Vec<Index>) {
    let mut form = Form::default();
    let mut indices = Vec::new();
    for (at, token) in line.tokens.iter().enumerate() {
        let is_front = token.span.end <= span.start;
        if !is_front && token.span.start < span.end {
            continue;
        }
        if token.class == Class::Word && is_front {
            form.front.push(token.text.to_owned());
            form.offset = 0;
        } else if token.class == Class::Word && !token.is_one_of(&REMARKS) {
            form.back.push(token.text.to_owned());
        } else if is_front && token.is_value() {
            form.offset += 1;
        }
        let is_label = has_label_word(&line.tokens, at);

        let may_label =
            token.class == Class::Integer || token.class == Class::Suffix && token.text.len() <= 3;
        let is_assigned =
            token.class == Class::Suffix || line.parsed.text[..token.span.start].ends_with('=');
        if is_label || may_label && (is_front || is_assigned) {
            indices.push(Index { text: token.text.to_owned(), is_label });
        }
    }
    (form, indices)
}

/// How well a reading continues a series, in ascending order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fit {
    /// The counter has advanced, and words after the value have come or gone.
    Reworded,
    /// The counter has advanced, and other integers differ.
    Advanced,
    Exact,
}

#[derive(Debug)]
pub(super) struct Series {
    pub(super) last: Reading,
    /// For bars and per-batch lines, the newest of each epoch.
    pub(super) values: Vec<Value>,
    pub(super) first_line_number: usize,
    /// It has different values with no epoch or step number between them.
    pub(super) is_unnumbered: bool,
    /// The counter has started over in lines of its form.
    is_closed: bool,
}

impl Series {
    pub(super) fn new(first: Reading) -> Self {
        Self {
            values: vec![first.value],
            first_line_number: first.value.line_number,
            last: first,
            is_unnumbered: false,
            is_closed: false,
        }
    }

    /// `None` unless the reading is known to be this series' next value.
    pub(super) fn fit(&mut self, new: &Reading) -> Option<Fit> {
        let last = &self.last;
        if new.is_confirmed && new.kind == last.kind {
            return Some(Fit::Exact);
        }
        if self.is_closed
            || last.value.line_number == new.value.line_number
            || (last.kind, last.split, last.form.offset) != (new.kind, new.split, new.form.offset)
            || last.form.front != new.form.front
            || !last.labels().eq(new.labels())
            || last.heading.contradicts(&new.heading)
        {
            return None;
        }
        let is_same_form = last.form == new.form;
        if new.is_provisional() {
            let epochs = new.progress.own_epoch.zip(last.progress.own_epoch);
            self.is_closed = epochs.is_some_and(|(new, last)| new < last);
            return (!self.is_closed).then_some(Fit::Exact);
        }
        let is_same_row = is_same_form && last.indices == new.indices;
        match new.progress.since(&last.progress) {
            _ if new.concludes && is_same_form => Some(Fit::Exact),
            Some(Ordering::Greater) if is_same_row => Some(Fit::Exact),
            Some(Ordering::Greater) if is_same_form => Some(Fit::Advanced),
            Some(Ordering::Greater) => {
                let includes = |a: &Form, b: &Form| b.back.iter().all(|word| a.back.contains(word));
                let is_extended =
                    includes(&new.form, &last.form) || includes(&last.form, &new.form);
                (new.progress.is_own && is_extended).then_some(Fit::Reworded)
            }
            Some(Ordering::Equal) => {
                // Parallel environments end several episodes at one step.
                let is_episode =
                    new.form.front.iter().any(|it| it.to_lowercase().contains("episod"));
                ((new.may_repeat || is_episode) && is_same_form).then_some(Fit::Advanced)
            }
            Some(Ordering::Less) if new.may_repeat && new.progress.own_epoch.is_none() => {
                Some(Fit::Advanced)
            }
            Some(Ordering::Less) => {
                self.is_closed = is_same_form && new.progress.is_own;
                None
            }
            None => (is_same_row && last.heading == new.heading).then_some(Fit::Exact),
        }
    }

    pub(super) fn push(&mut self, new: Reading) {
        let last = &self.last;
        if new.is_provisional() {
            let has_wrapped = new.batch.is_some() && new.batch <= last.batch;
            let is_next_epoch = match last.progress.own_epoch {
                Some(_) => new.progress.own_epoch > last.progress.own_epoch,
                None => has_wrapped,
            };
            if !is_next_epoch {
                self.values.pop();
            }
        } else if new.progress.since(&last.progress).is_none() && !new.is_confirmed {
            self.is_unnumbered |= !new.value.agrees_with(&last.value);
        }
        self.values.push(new.value);
        self.last = new;
    }

    /// Whether its values may be folds or data sets: they differ, and are unnumbered, or few and
    /// numbered by something other than epochs, such as `Iteration 2`.
    pub(super) fn may_be_folds(&self) -> bool {
        let differ = self.values.iter().any(|value| !value.agrees_with(&self.last.value));
        // Boosting libraries number their rounds as `[3]`.
        let is_trusted =
            self.last.is_confirmed || self.last.concludes || self.last.text.starts_with('[');
        self.is_unnumbered || differ && !is_trusted && self.last.progress.may_count_folds()
    }

    /// A value that is printed once, without a counter, may be a setting or a reference.
    pub(super) fn doubt_of_lone_value(&self) -> Option<&Doubt> {
        self.last.doubt.as_ref().filter(|_| self.values.len() == 1 && !self.last.progress.is_own)
    }

    pub(super) fn contains(&self, value: &Value) -> bool {
        self.values.iter().rev().any(|own| own.agrees_with(value))
    }
}
