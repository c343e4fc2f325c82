//! The numbers that stand beside a metric's name, but were not read as its value. They are rivals
//! of a source, and suggestions where there is none.

use super::context::Line;
use super::mentions::Mention;
use super::series::{Reading, Series};
use super::tokens::{Class, Token, has_label_word, is_one_of, tokenize, unit_after};
use super::wording::{RELATING_WORDS, expression};
use crate::line::{Pair, split_of, words};
use crate::{SourceKind, number, quoted};
use std::ops::Range;

/// Of more series, the first and the last half of this many are kept.
const SERIES_MAX: usize = 12;

/// Words after a name that are known to make it another quantity.
const OTHER_QUANTITIES: [&str; 6] = ["std", "stdev", "weight", "scale", "scaler", "time"];

#[derive(Debug, Default)]
pub(super) struct Unread {
    pub(super) series: Vec<Series>,
    /// The line before had the name and no number.
    follows_name: bool,
    /// The line before gave a value.
    follows_value: bool,
    /// A line like the source's, but without a number, if no value has come since.
    pub(super) blank: Option<String>,
}

impl Unread {
    pub(super) fn note_value(&mut self) {
        (self.follows_name, self.follows_value, self.blank) = (false, true, None);
    }

    /// Notes a line that gave no value, if it starts like `last`.
    pub(super) fn note_blank(&mut self, metric: &str, last: &Reading, line: &Line<'_>) {
        let Some(name) = place_of_name(metric, line) else { return };
        let front = line.tokens.iter().take_while(|token| token.span.end <= name.end);
        let front = front.filter(|token| token.class == Class::Word).map(|token| token.text);
        let rest = line.parsed.text[name.end..].trim_start_matches([' ', '"', '\'']);
        if rest.starts_with([':', '=']) && !line.parsed.is_bar && front.eq(&last.form.front) {
            self.blank = Some(quoted(line.parsed.text));
        }
    }

    /// Takes the numbers that nothing accounts for, from a line that gave no value.
    pub(super) fn add_rivals(&mut self, metric: &str, line: &Line<'_>) {
        let text = line.parsed.text;
        let name = place_of_name(metric, line);
        let has_words = line.tokens.iter().any(|token| token.class == Class::Word);
        let is_related = line.tokens.first().is_some_and(|first| first.is_one_of(&RELATING_WORDS));
        let is_continued = std::mem::take(&mut self.follows_value) && is_related
            || self.follows_name && !has_words && line.cells.is_empty();
        self.follows_name = name.is_some() && !line.tokens.iter().any(Token::is_value);
        let Some(name) = name.or(is_continued.then_some(0..0)).filter(|_| !line.parsed.is_batch)
        else {
            return;
        };
        if words(&text[name.end..]).next().is_some_and(|next| is_one_of(next, &OTHER_QUANTITIES))
            || words(&text[..name.start]).any(|word| word.to_lowercase().starts_with("std"))
        {
            return;
        }
        let mut numbers = numbers(line);
        let first = numbers.iter().map(|(span, _)| span.start).find(|start| *start >= name.end);
        numbers.retain(|(span, _)| {
            let is_first =
                Some(span.start) == first && !text[name.end..span.start].contains([',', ';', '\t']);
            let is_named = line
                .parsed
                .pairs
                .iter()
                .any(|pair| pair.span.contains(&span.start) && pair.is_explicit);
            let is_reached = text[..span.start].ends_with(" to ");
            let is_count = number::digits(&text[span.clone()]) == span.len()
                && !(is_first && (is_reached || words(&text[span.end..]).next().is_none()));
            (is_first || !is_named) && !is_count
        });
        self.add(numbers, line);
    }

    /// Takes the numbers of a line that has the words of the name, even within other names. Those
    /// of unrelated names are left out, unless there is nothing else.
    pub(super) fn add_suggestions(&mut self, metric: &str, line: &Line<'_>) {
        let metric = metric.to_lowercase();
        let has =
            |text: &str, part: &str| words(&text.to_lowercase()).any(|word| word.starts_with(part));
        let has_name = words(&metric).all(|part| has(line.parsed.text, part));
        let mut numbers = if has_name || self.follows_name { numbers(line) } else { Vec::new() };
        self.follows_name = has_name && numbers.is_empty();
        let is_related = |pair: &Pair<'_>| words(&metric).any(|part| has(pair.key, part));
        let is_unrelated = |span: &Range<usize>| {
            line.parsed.pairs.iter().any(|pair| {
                pair.is_explicit
                    && pair.span.contains(&span.start)
                    && pair.key.starts_with(char::is_alphabetic)
                    && !is_related(pair)
            })
        };
        if let Some(related) = line.parsed.pairs.iter().find(|pair| is_related(pair)) {
            numbers.retain(|(span, _)| span.start >= related.span.start && !is_unrelated(span));
        } else if !numbers.iter().all(|(span, _)| is_unrelated(span)) {
            numbers.retain(|(span, _)| !is_unrelated(span));
        }
        self.add(numbers, line);
    }

    fn add(&mut self, numbers: Vec<(Range<usize>, f64)>, line: &Line<'_>) {
        for (span, number) in numbers.into_iter().filter(|_| !line.parsed.is_bar) {
            let (kind, label) = (SourceKind::Plain, Vec::new());
            let mention = Mention { value: Ok(number), span, kind, label, name: None };
            let mut reading = Reading::new(mention, number, 0, line);
            reading.may_repeat = line.parsed.is_batch;
            match self.series.iter_mut().position(|series| series.fit(&reading).is_some()) {
                Some(at) => self.series[at].push(reading),
                None => self.series.push(Series::new(reading)),
            }
            if self.series.len() > SERIES_MAX {
                self.series.remove(SERIES_MAX / 2);
            }
        }
    }
}

/// The name in any spelling: `val_loss` is also `Validation loss`, but not `aux_val_loss`.
fn place_of_name(metric: &str, line: &Line<'_>) -> Option<Range<usize>> {
    let text = line.parsed.text;
    let name = tokenize(metric);
    let is_same = |(own, other): (&Token<'_>, &Token<'_>)| {
        own.text.eq_ignore_ascii_case(other.text)
            || other.text.strip_suffix('s').is_some_and(|stem| stem.eq_ignore_ascii_case(own.text))
            || [own, other].iter().all(|word| word.is_one_of(&["acc", "accuracy"]))
            || [own, other].iter().all(|word| word.is_one_of(&["ppl", "perplexity"]))
            || split_of(own.text).is_some() && split_of(own.text) == split_of(other.text)
    };
    let is_name_part = |character: char| character.is_alphanumeric() || "_-/@".contains(character);
    let windows = line.tokens.windows(name.len().max(1));
    windows
        .filter(|window| !name.is_empty() && name.iter().zip(*window).all(is_same))
        .map(|window| window[0].span.start..window[window.len() - 1].span.end)
        .find(|span| {
            !text[..span.start].ends_with(is_name_part)
                && !text[span.end..].starts_with(is_name_part)
        })
}

/// The whole numbers of a line, but for counters, labels and times of day. A part of `0,75`,
/// `1m 12s` or `2 x 10^3` is none.
fn numbers(line: &Line<'_>) -> Vec<(Range<usize>, f64)> {
    let (text, tokens) = (line.parsed.text, &line.tokens);
    let mut found = Vec::new();
    let mut next_start = 0;
    for (at, token) in tokens.iter().enumerate() {
        let start = token.span.start;
        if start < next_start || has_label_word(tokens, at) {
            continue;
        }
        if let Some(expression) = expression(text, &token.span).filter(|_| token.is_value()) {
            next_start = start + expression.len();
            continue;
        }
        let whole = number::read(&text[start..]);
        let read = match (token.class, whole) {
            (Class::Integer | Class::Decimal, Some((Ok(value), length))) => Some((value, length)),
            (Class::Decimal, _) => {
                number::read(token.text).and_then(|(value, length)| Some((value.ok()?, length)))
            }
            (Class::Measure, _) => number::float(token.text)
                .map(|(value, rest)| (value, token.text.len() - rest.len()))
                .filter(|(_, length)| unit_after(text, start + length).is_some())
                .filter(|_| tokens.get(at + 1).is_none_or(|next| next.class != Class::Measure)),
            (Class::Integer, _) => None,
            _ => continue,
        };
        match read {
            Some((value, length)) => {
                found.push((start..start + length, value));
                next_start = start + length;
            }
            None => next_start = token.span.end + 2,
        }
    }
    found
}
