//! Decides whether one series is the only source of a metric. Every other series is a rival, unless
//! it is known to be harmless.

use super::series::{Reading, Series, Value};
use super::tokens::is_one_of;
use crate::line::{split_of, words};
use crate::{Options, SourceKind};

/// Bounds the memory; more than this many are never one source.
const SERIES_MAX: usize = 64;

/// An ambiguity is reported without waiting for the end of the epoch once it has this many series.
const RIVALS_AWAITED_MAX: usize = 32;

/// Words that introduce a summary, not another class or data set.
const SUMMARY_WORDS: [&str; 10] =
    ["final", "last", "result", "done", "finished", "summary", "total", "overall", "mean", "epoch"];

/// Why another series does not make the source ambiguous.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Harmless {
    /// Bars and per-batch lines lead up to the source, and `best loss` repeats it.
    Outranked,
    Echo,
    /// An evaluation after the last epoch.
    Closing,
}

#[derive(Debug, Default)]
pub(super) struct Source {
    series: Vec<Series>,
    /// The series whose values have been counted as epochs, and how many.
    counted: Option<(usize, usize)>,
    /// Series that have had a value that the counted one has not.
    diverged: Vec<usize>,
    /// How many values the source had when a rival appeared.
    ambiguous_since: Option<usize>,
    has_overflowed: bool,
    is_finished: bool,
}

impl Source {
    pub(super) fn is_empty(&self) -> bool {
        self.series.is_empty()
    }

    /// Adds the readings of one line. Returns the one that completes an epoch, if any.
    pub(super) fn add(&mut self, readings: Vec<Reading>, options: &Options) -> Option<Reading> {
        let before = self.main().map(|main| (main, self.series[main].last.clone()));
        let places: Vec<_> = readings.into_iter().map(|reading| self.place(reading)).collect();
        let main = self.main().filter(|_| !options.single_epoch)?;
        for at in places {
            if !self.series[main].contains(&self.series[at].last.value)
                && !self.diverged.contains(&at)
            {
                self.diverged.push(at);
            }
        }
        let series = &self.series[main];
        let complete = match series.last.kind {
            SourceKind::Plain => series.values.len(),
            SourceKind::Bar | SourceKind::Batch => series.values.len() - 1,
            SourceKind::Best => 0,
        };
        if complete > 0 && !self.rivals(options).is_empty() {
            self.ambiguous_since.get_or_insert(series.values.len());
            self.counted.get_or_insert((main, 0));
        }
        if self.ambiguous_since.is_some() || complete <= self.counted.map_or(0, |(_, count)| count)
        {
            return None;
        }
        self.counted = Some((main, complete));
        if series.last.is_provisional() {
            return before.filter(|(at, _)| *at == main).map(|(_, last)| last);
        }
        Some(series.last.clone())
    }

    fn place(&mut self, reading: Reading) -> usize {
        let mut best = None;
        for (at, series) in self.series.iter_mut().enumerate() {
            if let Some(fit) = series.fit(&reading)
                && best.is_none_or(|(_, best_fit)| fit > best_fit)
            {
                best = Some((at, fit));
            }
        }
        if let Some((at, _)) = best {
            self.series[at].push(reading);
            return at;
        }
        if self.series.len() < SERIES_MAX {
            self.series.push(Series::new(reading));
            return self.series.len() - 1;
        }
        // The first series are kept, and the newest, which is often a total.
        let counted = self.counted.map(|(at, _)| at);
        let replaceable = (0..SERIES_MAX).rev().filter(|at| Some(*at) != counted);
        let at = replaceable.min_by_key(|at| self.series[*at].last.kind).unwrap_or_default();
        self.has_overflowed |= self.series[at].last.kind == SourceKind::Plain;
        self.series[at] = Series::new(reading);
        at
    }

    /// The series that has been counted, or else the first of the most trusted kind.
    fn main(&self) -> Option<usize> {
        let most_trusted =
            || (0..self.series.len()).rev().max_by_key(|at| self.series[*at].last.kind);
        self.counted.map(|(at, _)| at).or_else(most_trusted)
    }

    pub(super) fn main_series(&self) -> Option<&Series> {
        self.main().map(|main| &self.series[main])
    }

    /// Whether any series has had this value, as a fraction or as a percentage.
    pub(super) fn has_had(&self, value: &Value) -> bool {
        let scaled = |factor: f64| Value {
            number: value.number * factor,
            rounding: (value.rounding * factor).max(f64::EPSILON * 100.0),
            ..*value
        };
        let spellings = [*value, scaled(100.0), scaled(0.01)];
        self.series.iter().any(|series| spellings.iter().any(|value| series.contains(value)))
    }

    fn rivals(&self, options: &Options) -> Vec<usize> {
        let Some(main) = self.main() else { return Vec::new() };
        let is_rival = |at: &usize| *at != main && self.harmless(*at, main, options).is_none();
        (0..self.series.len()).filter(is_rival).collect()
    }

    /// Why the series that has a value on this line does not count.
    pub(super) fn reason_to_ignore(
        &self,
        line_number: usize,
        options: &Options,
    ) -> Option<Harmless> {
        let at =
            self.series.iter().position(|series| series.last.value.line_number == line_number)?;
        self.harmless(at, self.main().filter(|main| *main != at)?, options)
    }

    pub(super) fn has_closing_evaluation(&self, options: &Options) -> bool {
        let Some(main) = self.main() else { return false };
        (0..self.series.len())
            .any(|at| at != main && self.harmless(at, main, options) == Some(Harmless::Closing))
    }

    /// Whether an evaluation's bars or batches have a value that the source does not repeat. The source
    /// may then be about training.
    pub(super) fn has_contradicting_evaluation(&self) -> bool {
        let Some(Series { last: source, .. }) = self.main_series() else { return false };
        if source.split.is_some() || source.is_provisional() {
            return false;
        }
        self.series.iter().any(|other| {
            other.last.is_provisional()
                && words(&other.last.text).find_map(split_of).is_some_and(|split| split != "train")
                && !other.last.value.agrees_with(&source.value)
        })
    }

    fn harmless(&self, at: usize, main: usize, options: &Options) -> Option<Harmless> {
        let (other, source) = (&self.series[at], &self.series[main]);
        if other.last.kind < source.last.kind {
            return self.is_outranked(other, source, options).then_some(Harmless::Outranked);
        }
        if other.last.split.is_some() && other.last.split != source.last.split {
            return None;
        }
        let agrees = if options.single_epoch {
            other.last.value.agrees_with(&source.last.value)
        } else {
            !self.diverged.contains(&at)
        };
        if agrees && !are_rows(&other.last, &source.last) {
            return Some(Harmless::Echo);
        }
        let is_closing = !options.single_epoch
            && !self.has_overflowed
            && source.values.len() > 1
            && !source.is_unnumbered
            && other.values.len() == 1
            && other.last.value.line_number > source.last.value.line_number
            && !other.last.progress.is_own
            && other.last.labels().eq(source.last.labels())
            && other.last.label.iter().all(|word| source.last.label.contains(word));
        is_closing.then_some(Harmless::Closing)
    }

    fn is_outranked(&self, other: &Series, source: &Series, options: &Options) -> bool {
        if source.last.split == Some("train")
            && other.last.split.is_some_and(|split| split != "train")
        {
            return false;
        }
        let is_best = other.last.kind == SourceKind::Best;
        if is_best && other.last.split.zip(source.last.split).is_some_and(|(a, b)| a != b) {
            return false;
        }
        if !self.is_finished {
            return true;
        }
        if is_best {
            // A single evaluation after the best value is another quantity, even if they are equal.
            let is_later_evaluation = source.values.len() == 1
                && !source.last.progress.is_own
                && source.first_line_number > other.last.value.line_number;
            // After a restart, the best value may be from an earlier process.
            return options.resumes
                || source.contains(&other.last.value) && !is_later_evaluation
                || !other.last.value.number.is_finite();
        }
        // A line in front of all batches, such as `initial loss`, does not sum them up.
        source.last.value.line_number >= other.first_line_number
    }

    /// The series that could be the metric, once there are several. It waits for two epochs of them,
    /// which show what a pattern can rely on.
    pub(super) fn candidates(&self, options: &Options) -> Option<Vec<&Series>> {
        let main = self.main()?;
        let has_seen_enough = self.is_finished
            || self.ambiguous_since.is_some_and(|count| {
                let further = self.series[main].values.len() - count;
                let all_have_repeated = self.series.iter().all(|series| series.values.len() > 1);
                further > usize::from(!all_have_repeated) || self.series.len() >= RIVALS_AWAITED_MAX
            });
        if !has_seen_enough {
            return None;
        }
        let rivals = self.rivals(options);
        if rivals.is_empty() && self.ambiguous_since.is_none() && !self.has_overflowed {
            return None;
        }
        let is_shown = |at: &usize| {
            rivals.contains(at) || self.series[*at].last.kind >= self.series[main].last.kind
        };
        Some((0..self.series.len()).filter(is_shown).map(|at| &self.series[at]).collect())
    }

    /// The program has exited. Returns the value that has not been counted yet.
    pub(super) fn finish(&mut self, options: &Options) -> Option<Reading> {
        self.is_finished = true;
        let main = self.main()?;
        let mut last = &self.series[main].last;
        if self.counted.is_some_and(|(_, count)| count == self.series[main].values.len()) {
            return None;
        }
        for (at, series) in self.series.iter().enumerate() {
            if options.single_epoch
                && series.last.value.rounding < last.value.rounding
                && self.harmless(at, main, options) == Some(Harmless::Echo)
            {
                last = &series.last;
            }
        }
        Some(last.clone())
    }
}

/// Whether two readings are about different things, so that equal values are a coincidence which
/// later trials will not repeat.
fn are_rows(a: &Reading, b: &Reading) -> bool {
    if a.value.line_number == b.value.line_number {
        return true;
    }
    if a.form == b.form {
        let is_unnumbered = a.progress.since(&b.progress).is_none();
        return !a.labels().eq(b.labels())
            || is_unnumbered && (a.indices != b.indices || a.heading != b.heading);
    }
    let is_known = |word: &String| is_one_of(word, &SUMMARY_WORDS);
    let mut words =
        a.form.front.iter().zip(&b.form.front).chain(a.form.back.iter().zip(&b.form.back));
    (a.form.front.len(), a.form.back.len()) == (b.form.front.len(), b.form.back.len())
        && words.any(|(first, second)| {
            !first.eq_ignore_ascii_case(second) && !is_known(first) && !is_known(second)
        })
}
