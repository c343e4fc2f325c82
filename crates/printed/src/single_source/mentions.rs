//! Finds every number on one line that could be a metric, given its name. It never chooses among
//! them.

use super::context::Line;
use super::tokens::{Class, Token, counter_class, is_one_of};
use super::wording::{Doubt, Wording, expression};
use crate::line::{Pair, split_of, words};
use crate::{SourceKind, number};
use std::ops::Range;

/// Words in front of a name whose value should repeat an earlier one.
const BEST_WORDS: [&str; 8] =
    ["best", "max", "min", "lowest", "highest", "previous", "saving", "saved"];

/// Words after a name that go on describing it, as in `accuracy on the test set: 0.9`.
const LINKS: [&str; 13] = [
    "mean", "with", "from", "on", "of", "for", "at", "after", "in", "over", "score", "value", "was",
];

/// Words between two numbers that do not name the second, as in `0.5, now 0.8`.
const JOINING_WORDS: [&str; 12] =
    ["avg", "average", "mean", "and", "or", "vs", "to", "now", "then", "of", "out", "correct"];

#[derive(Debug, Clone)]
pub(super) struct Mention {
    /// The error holds a token that is only partly a number.
    pub(super) value: Result<f64, String>,
    pub(super) span: Range<usize>,
    pub(super) kind: SourceKind,
    /// Words that qualify the name, such as `train`.
    pub(super) label: Vec<String>,
    /// A longer name that may select it.
    pub(super) name: Option<String>,
}

pub(super) fn find(metric: &str, line: &Line<'_>) -> Vec<Mention> {
    let mut found = Vec::new();
    let mut pairs = Vec::new();
    for pair in &line.parsed.pairs {
        pairs.extend(pair.matches(metric).map(|(_, label)| (pair, label)));
    }
    for (pair, label) in &pairs {
        if !label.iter().any(|word| word.starts_with("std")) {
            found.extend(of_pair(metric, pair, label.clone(), line));
        }
    }
    if found.is_empty() {
        for cell in line.cells.iter().filter(|cell| cell.title.eq_ignore_ascii_case(metric)) {
            let label = line.split.map(str::to_owned).into_iter().collect();
            found.extend(at(cell.span.clone(), metric, label, line));
        }
    }
    for mention in described(metric, line) {
        if pairs.iter().all(|(pair, _)| !pair.span.contains(&mention.span.start))
            && found.iter().all(|other| other.span.start != mention.span.start)
        {
            found.push(mention);
        }
    }
    for mention in &mut found {
        if let Some(expression) = expression(line.parsed.text, &mention.span) {
            mention.value = Err(expression.to_owned());
        }
    }
    if let [only] = found.as_slice() {
        found.extend(alternatives(metric, only, line));
    }
    found.retain(|mention| mention.value.is_ok() || mention.kind != SourceKind::Bar);
    found
}

/// The other numbers of the line, if it is in doubt which one belongs to the name.
fn alternatives(metric: &str, mention: &Mention, line: &Line<'_>) -> Vec<Mention> {
    let wording = Wording { metric, line, span: mention.span.clone() };
    let is_in_doubt = mention.kind == SourceKind::Plain
        && mention.value.is_ok()
        && match wording.doubt(&[]) {
            Some(Doubt::Link(_) | Doubt::Trailer(_)) => true,
            // The confidence level in `AUC 95% CI 0.8-0.9`.
            Some(Doubt::Unit(_)) => line.parsed.text[mention.span.clone()].ends_with('%'),
            Some(Doubt::Qualifier(_) | Doubt::Suffix(_) | Doubt::Preamble(_)) | None => false,
        };
    let tokens = if is_in_doubt { wording.alternatives() } else { Vec::new() };
    let of_token = |token: &Token<'_>| at(token.span.clone(), metric, mention.label.clone(), line);
    tokens.into_iter().filter_map(of_token).filter(|other| other.value.is_ok()).collect()
}

/// The number that starts at `span`, and may end with it.
fn at(span: Range<usize>, metric: &str, label: Vec<String>, line: &Line<'_>) -> Option<Mention> {
    let (value, length) = number::read(&line.parsed.text[span.clone()])?;
    let kind = kind_of(metric, &label, line);
    Some(Mention { value, span: span.start..span.start + length, kind, label, name: None })
}

fn of_pair(metric: &str, pair: &Pair<'_>, label: Vec<String>, line: &Line<'_>) -> Vec<Mention> {
    let text = line.parsed.text;
    let is_inside = |token: &Token<'_>| {
        token.class != Class::Word
            && token.class != Class::Suffix
            && token.span.end > pair.span.start
    };
    let Some(first) = line.tokens.iter().position(is_inside) else { return Vec::new() };
    let start = line.tokens[first].span.start.clamp(pair.span.start, pair.span.end);
    let kind = kind_of(metric, &label, line);
    let name = Some(pair.full_name());
    let mut mention =
        Mention { value: pair.value.clone(), span: start..pair.span.end, kind, label, name };
    let of_token = |token: &Token<'_>| at(token.span.clone(), metric, mention.label.clone(), line);
    if pair.average.is_some() && line.parsed.position.is_some() {
        return line.tokens.get(first + 1).and_then(of_token).into_iter().collect();
    }
    // `0.1/0.9` and `train/test accuracy: 80/90` are two values, whereas `93/100` is one.
    let last_words = || pair.before.rsplit(' ').take(2);
    let is_two = text[line.tokens[first].span.end..].trim_start().starts_with('/')
        && (pair.value.is_err()
            || last_words().any(|word| {
                word.contains('/')
                    && word != pair.key
                    && words(word).all(|part| split_of(part).is_some())
            }))
        && line.tokens.get(first + 1).is_some_and(Token::is_value);
    if is_two && let Some(single) = of_token(&line.tokens[first]) {
        mention = single;
    }
    let mut others = Vec::new();
    if mention.value.is_ok() {
        let is_list = is_two || last_words().any(|word| word == "and");
        others = unnamed_after(metric, &mention, is_list, line);
        if !pair.is_explicit {
            others.extend(other_readings_of_spaced_pair(first, line));
        }
    }
    others.retain(|token| {
        line.parsed
            .pairs
            .iter()
            .all(|pair| pair.span.start != token.span.start || pair.matches(metric).is_none())
    });
    let others: Vec<_> = others
        .iter()
        .filter_map(|token| at(token.span.clone(), metric, mention.label.clone(), line))
        .collect();
    std::iter::once(mention).chain(others).collect()
}

/// The numbers that follow a value without a name of their own, but for those that are known to be
/// something else: a count, a time, a deviation, or the same value as a percentage.
fn unnamed_after<'a>(
    metric: &str,
    mention: &Mention,
    is_list: bool,
    line: &'a Line<'_>,
) -> Vec<&'a Token<'a>> {
    let text = line.parsed.text;
    let is_integer = number::digits(&text[mention.span.clone()]) == mention.span.len();
    // In `loss 0.1, val 0.5` both are losses; CatBoost's `learn` names a split itself.
    let names_split = words(metric).any(|word| split_of(word).is_some() || word == "learn");
    let mut found = Vec::new();
    let mut end = mention.span.end;
    let mut is_joined = false;
    for (index, token) in line.tokens.iter().enumerate() {
        if token.span.start < end {
            continue;
        }
        if token.is_one_of(&JOINING_WORDS) || !names_split && split_of(token.text).is_some() {
            is_joined = true;
            continue;
        }
        let gap = &text[end..token.span.start];
        let is_bar =
            text[token.span.clone()].ends_with('%') && text[token.span.end..].starts_with('|');
        if !token.is_value()
            || is_bar
            || gap.contains(['±', '+'])
            || is_percentage_of(mention, token, gap)
        {
            break;
        }
        let has_word = line.tokens.get(index + 1).is_some_and(|next| next.class == Class::Word);
        let is_count = token.class == Class::Integer
            && !is_list
            && (!is_integer || has_word || is_joined || gap.contains(['(', '[']));
        if !is_count {
            found.push(token);
        } else if !is_integer {
            break;
        }
        end = token.span.end;
    }
    found
}

fn is_percentage_of(mention: &Mention, token: &Token<'_>, gap: &str) -> bool {
    let (Some((Ok(share), _)), Ok(value)) = (number::read(token.text), &mention.value) else {
        return false;
    };
    token.text.ends_with('%') && gap.contains(['(', '=']) && (share - value).abs() <= 0.01
}

/// Where only a space joins name and number, the number may belong to a word after it.
fn other_readings_of_spaced_pair<'a>(first: usize, line: &'a Line<'_>) -> Vec<&'a Token<'a>> {
    let (text, tokens) = (line.parsed.text, &line.tokens);
    let mut found = Vec::new();
    // `accuracy 95% CI: 0.78`
    if !tokens[first].text.contains('.')
        && let Some(next) = tokens[first + 1..].iter().find(|token| token.class != Class::Word)
        && let between = &text[tokens[first].span.end..next.span.start]
        && next.class == Class::Decimal
        && between.contains([':', '='])
        && !between.contains([',', '|', ';', '\t'])
    {
        found.push(next);
    }
    // `0.93 accuracy 0.21 loss`
    let is_named = |token: &Token<'_>| {
        let is_its_pair = |pair: &Pair<'_>| {
            pair.span.contains(&token.span.start) && pair.key.starts_with(char::is_alphabetic)
        };
        line.parsed.pairs.iter().any(is_its_pair)
    };
    if tokens.last().is_some_and(|token| token.class == Class::Word)
        && tokens
            .iter()
            .find(|token| token.class == Class::Decimal)
            .is_some_and(|token| !is_named(token))
    {
        found.extend(tokens[..first].iter().rfind(|token| token.class == Class::Decimal));
    }
    found
}

/// Values that are no pair with the name: a phrase or a mark separates them, or they come first.
fn described(metric: &str, line: &Line<'_>) -> Vec<Mention> {
    let text = line.parsed.text;
    let is_name_part = |character: char| character.is_alphanumeric() || "_-./@".contains(character);
    let mut found = Vec::new();
    for (start, _) in text.to_ascii_lowercase().match_indices(&metric.to_ascii_lowercase()) {
        let end = start + metric.len();
        if text[..start].ends_with(is_name_part) || text[end..].starts_with(is_name_part) {
            continue;
        }
        let is_paired = |pair: &Pair<'_>| pair.before.len() == end;
        if line.parsed.pairs.iter().any(is_paired) {
            continue;
        }
        let Some(token) = value_after_phrase(end, line).or_else(|| value_before(start..end, line))
        else {
            continue;
        };
        let clause = text[..start].rsplit([',', '|', ':', ';']).next().unwrap_or_default();
        let is_qualifier = |word: &&str| {
            split_of(word).is_some() || is_one_of(word, &BEST_WORDS) || is_one_of(word, &["std"])
        };
        let label =
            words(clause).chain(words(&text[end..token.span.start.max(end)])).filter(is_qualifier);
        let label: Vec<_> = label.map(str::to_lowercase).collect();
        let span = token.span.start..text.len();
        if !label.iter().any(|word| word == "std")
            && let Some(mention) =
                at(span, metric, label, line).filter(|mention| mention.value.is_ok())
        {
            for other in unnamed_after(metric, &mention, false, line) {
                found.extend(at(other.span.clone(), metric, mention.label.clone(), line));
            }
            found.push(mention);
        }
    }
    found.sort_by_key(|mention| mention.span.start);
    found
}

fn value_after_phrase<'a>(name_end: usize, line: &'a Line<'_>) -> Option<&'a Token<'a>> {
    let text = line.parsed.text;
    let rest = text[name_end..].trim_start();
    let mut following = line.tokens.iter().filter(|token| token.span.start >= name_end);
    let first = following.clone().next()?;
    let gap = &text[name_end..first.span.start];
    if first.class == Class::Decimal && !gap.contains([',', ';']) {
        return Some(first);
    }
    let is_qualifier = split_of(first.text).is_some() || counter_class(first.text).is_some();
    let is_link =
        (first.is_one_of(&LINKS) || is_qualifier) && gap.trim_start_matches(':').trim().is_empty();
    if !is_link && !rest.starts_with(['(', '[']) {
        return None;
    }
    let value = following.find(|token| {
        let front = text[..token.span.start].trim_end();
        let is_decimal = token.class == Class::Decimal || text[token.span.end..].starts_with(" %");
        is_decimal
            && ([":", "=", ")", " is", " was", " of"].iter().any(|end| front.ends_with(end))
                || is_qualifier && front.len() == first.span.end)
    })?;
    // The phrase must not run into the next field.
    let phrase = &text[name_end..value.span.start];
    let is_one_field = !phrase.contains([',', '|', ';', '\t'])
        && phrase.matches(':').count() <= 1
        && line.tokens.iter().all(|token| {
            token.class != Class::Decimal
                || !(name_end..value.span.start).contains(&token.span.start)
        });
    is_one_field.then_some(value)
}

/// The number in `reached 93.5% test accuracy`.
fn value_before<'a>(name: Range<usize>, line: &'a Line<'_>) -> Option<&'a Token<'a>> {
    let text = line.parsed.text;
    let mut before = line.tokens.iter().rev().skip_while(|token| token.span.end > name.start);
    let token = before.find(|token| split_of(token.text).is_none())?;
    let is_named = |pair: &Pair<'_>| pair.is_explicit && pair.span.contains(&token.span.start);
    let is_adjacent = text[token.span.end..name.start]
        .chars()
        .all(|character| character == ' ' || character.is_alphabetic());
    let ends_clause = !text[name.end..].trim_start().starts_with([':', '=']);
    (token.class == Class::Decimal
        && is_adjacent
        && ends_clause
        && !line.parsed.pairs.iter().any(is_named))
    .then_some(token)
}

fn kind_of(metric: &str, label: &[String], line: &Line<'_>) -> SourceKind {
    let mut all = words(metric).chain(label.iter().map(String::as_str));
    let is_evaluation = all.any(|word| split_of(word).is_some_and(|split| split != "train"));
    let has = |known: &[&str]| label.iter().any(|word| is_one_of(word, known));
    let parsed = &line.parsed;
    if has(&BEST_WORDS) {
        SourceKind::Best
    } else if parsed.is_bar {
        SourceKind::Bar
    } else if parsed.is_batch && (!is_evaluation || parsed.is_evaluation_batch()) || has(&["batch"])
    {
        SourceKind::Batch
    } else {
        SourceKind::Plain
    }
}
