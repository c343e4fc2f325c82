//! Judges the words around a value. Only wording that is known to be safe passes: in front of the
//! name, between the name and the value, and after the value.

use super::context::{Line, REMARKS};
use super::tokens::{Class, Token, counter_class, is_one_of, unit_after};
use crate::line::{NEUTRAL, Pair, split_of, words};
use crate::number;
use std::ops::Range;

/// Words that say whose value it is, or when and on what it was measured, without making it another
/// quantity.
const PLAIN_WORDS: &str = "on for in over after from was were has this our my all per score value \
    model network net classifier data dataset images samples examples rows batches epochs overall \
    total macro micro weighted cv cross held out holdout reached achieved got best trial correct";

/// Words that relate the next number to what came before, instead of naming it.
pub(super) const RELATING_WORDS: [&str; 22] = [
    "of", "out", "to", "from", "by", "than", "vs", "versus", "against", "compared", "but", "or",
    "before", "after", "now", "then", "later", "was", "about", "around", "up", "down",
];

/// A logger's name follows its level.
const LOG_LEVELS: [&str; 2] = ["INFO", "DEBUG"];

const SEPARATORS: [char; 11] = [',', ';', '|', '│', '┃', '\t', '}', ']', ')', '*', '，'];

/// What is not known to be safe, with the text that shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Doubt {
    /// In front of the name: `aux loss`.
    Qualifier(String),
    /// Between the name and the value: `accuracy with a deviation of 0.02`.
    Link(String),
    /// After the value: `930 of 1000`.
    Trailer(String),
    Unit(String),
    /// A word after the value that may be its unit, or begin the next name.
    Suffix(String),
    /// Earlier in the clause: `[config] loss: 0.5`. It matters only for a value that is printed once.
    Preamble(String),
}

fn is_known(word: &str, metric: &str) -> bool {
    split_of(word).is_some()
        || counter_class(word).is_some()
        || is_one_of(word, &NEUTRAL)
        || PLAIN_WORDS.split(' ').chain(words(metric)).any(|known| known.eq_ignore_ascii_case(word))
}

fn is_separator(gap: &str) -> bool {
    gap.contains(SEPARATORS) || [" - ", ". ", "  "].iter().any(|mark| gap.contains(mark))
}

/// `2.5 x 10^-3`, if the value at `span` is only its first operand.
pub(super) fn expression<'a>(text: &'a str, span: &Range<usize>) -> Option<&'a str> {
    let operand = text[span.end..].trim_start().strip_prefix(['x', '×', '*', '·', '^'])?;
    let operand = operand.trim_start_matches(['*', ' ']);
    let length = operand.find([' ', ',', ';']).unwrap_or(operand.len());
    (number::digits(operand) > 0).then(|| &text[span.start..text.len() - operand.len() + length])
}

/// The value of `metric` at one place on a line.
pub(super) struct Wording<'a> {
    pub(super) metric: &'a str,
    pub(super) line: &'a Line<'a>,
    pub(super) span: Range<usize>,
}

impl<'a> Wording<'a> {
    /// `searched_words` may qualify the name, as a model's name does.
    pub(super) fn doubt(&self, searched_words: &[String]) -> Option<Doubt> {
        let unit = || unit_after(self.text(), self.span.end).map(|unit| Doubt::Unit(unit.into()));
        let Some(name) = self.name() else { return unit() };
        let is_unknown = |word: &String| {
            // LightGBM's `valid_0's` is a split.
            !words(word.trim_end_matches("_0's")).all(|part| is_known(part, self.metric))
                && !searched_words.iter().any(|searched| searched.eq_ignore_ascii_case(word))
        };
        self.link(&name)
            .map(Doubt::Link)
            .or_else(unit)
            .or_else(|| self.trailer(&name).map(Doubt::Trailer))
            .or_else(|| self.qualifiers(&name).into_iter().find(is_unknown).map(Doubt::Qualifier))
            .or_else(|| self.operator(&name).map(Doubt::Qualifier))
            .or_else(|| self.suffix(&name).map(Doubt::Suffix))
            .or_else(|| self.preamble(&name).into_iter().find(is_unknown).map(Doubt::Preamble))
    }

    /// The numbers that may be meant instead, if the link or the trailer is in doubt.
    pub(super) fn alternatives(&self) -> Vec<&'a Token<'a>> {
        let Some(name) = self.name() else { return Vec::new() };
        let related = self.related_number(self.span.end.max(name.end));
        let is_named = |token: &Token<'_>| {
            token.span.end <= name.start
                && self.pair_of(token).is_some_and(|pair| !is_known(pair.key, self.metric))
        };
        let is_alternative = |token: &&Token<'_>| {
            let may_be_value = token.class == Class::Decimal
                || related.is_some_and(|related| related.span == token.span);
            may_be_value && !self.span.contains(&token.span.start) && !is_named(token)
        };
        self.line.tokens.iter().filter(is_alternative).collect()
    }

    fn text(&self) -> &'a str {
        self.line.parsed.text
    }

    fn pair_of(&self, token: &Token<'_>) -> Option<&'a Pair<'a>> {
        self.line.parsed.pairs.iter().find(|pair| pair.span.contains(&token.span.start))
    }

    fn own_pair(&self) -> Option<(&'a Pair<'a>, Vec<String>)> {
        let mut pairs = self.line.parsed.pairs.iter();
        let pair = pairs.find(|pair| pair.span.contains(&self.span.start))?;
        Some((pair, pair.matches(self.metric)?.1))
    }

    /// Where the name is. A table's row has none.
    fn name(&self) -> Option<Range<usize>> {
        if let Some((pair, _)) = self.own_pair() {
            return Some(pair.before.rfind(pair.key)?..pair.before.len());
        }
        let (text, metric) = (self.text().to_ascii_lowercase(), self.metric.to_ascii_lowercase());
        let start = text[..self.span.start].rfind(&metric).or_else(|| text.find(&metric))?;
        Some(start..start + metric.len())
    }

    fn qualifiers(&self, name: &Range<usize>) -> Vec<String> {
        if let Some((_, label)) = self.own_pair() {
            return label;
        }
        let front = self.text()[..name.start].split(' ').rev().skip(1);
        let is_word = |word: &&str| !word.is_empty() && word.chars().all(char::is_alphabetic);
        front.take_while(is_word).map(str::to_lowercase).collect()
    }

    /// The start of `log(loss)` or `1 - accuracy`.
    fn operator(&self, name: &Range<usize>) -> Option<String> {
        let front = &self.text()[..name.start];
        let before = self.line.tokens.iter().rfind(|token| token.span.end <= name.start)?;
        let gap = &front[before.span.end..];
        let is_call =
            before.class == Class::Word && gap == "(" && !is_known(before.text, self.metric);
        let is_operand = before.class == Class::Integer
            && ["-", "/"].contains(&gap.trim())
            && !front[..before.span.start].contains(char::is_alphanumeric);
        (is_call || is_operand).then(|| front[before.span.start..].trim().to_owned())
    }

    /// The words between the number before the name and the name, but for settings and loggers.
    fn preamble(&self, name: &Range<usize>) -> Vec<String> {
        let text = self.text();
        let front = self.line.tokens.iter().rev().skip_while(|token| token.span.end > name.start);
        let clause: Vec<_> = front.take_while(|token| token.class == Class::Word).collect();
        let is_setting = |token: &Token<'_>| {
            text[..token.span.start].ends_with('=') || text[token.span.end..].starts_with('=')
        };
        let mut found = Vec::new();
        for (at, token) in clause.iter().enumerate() {
            if clause.get(at + 1).is_some_and(|before| before.is_one_of(&LOG_LEVELS)) {
                break;
            }
            if !is_setting(token) && !token.is_one_of(&LOG_LEVELS) {
                found.push(token.text.to_owned());
            }
        }
        // `Namespace(lr=0.1, loss=2)`
        if let Some((call, arguments)) = text[..name.start].rsplit_once('(')
            && call.ends_with(char::is_alphabetic)
            && !arguments.contains(')')
        {
            found.extend(words(call).next_back().map(str::to_owned));
        }
        found
    }

    fn link(&self, name: &Range<usize>) -> Option<String> {
        let phrase = self.text().get(name.end..self.span.start)?;
        if self.own_pair().is_some() {
            return None;
        }
        if let Some(word) = words(phrase)
            .find(|word| word.starts_with(char::is_alphabetic) && !is_known(word, self.metric))
        {
            return Some(word.to_owned());
        }
        // A number in brackets is part of a remark, or negative as in accounts.
        let is_inside = phrase.matches(['(', '[']).count() > phrase.matches([')', ']']).count();
        let fills_brackets = self.text()[self.span.end..].starts_with([')', ']']);
        let is_remark = is_inside && (!fills_brackets || phrase.ends_with('('));
        let marks = phrase.replace("->", "").replace("=>", "");
        let is_plain = |mark: char| {
            mark.is_alphanumeric() || mark.is_whitespace() || ":=()[]'\"|│┃→._-".contains(mark)
        };
        let may_be_sign = marks.trim_end().ends_with('-') && marks.contains([':', '=']);
        (is_remark || may_be_sign || !marks.chars().all(is_plain)).then(|| phrase.trim().to_owned())
    }

    /// The words after `end` up to the end of their clause, and the number that they lead to.
    fn clause_after(&self, end: usize) -> (Vec<&'a Token<'a>>, Option<&'a Token<'a>>) {
        let mut clause: Vec<&Token<'_>> = Vec::new();
        for token in self.line.tokens.iter().filter(|token| token.span.start >= end) {
            let gap =
                clause.last().map_or("", |last| &self.text()[last.span.end..token.span.start]);
            if !matches!(token.class, Class::Word | Class::Suffix) {
                return (clause, (!gap.contains([',', ';'])).then_some(token));
            }
            if is_separator(gap) || gap.contains([':', '=']) {
                break;
            }
            clause.push(token);
        }
        (clause, None)
    }

    /// The number in `of 1000` or `, down to 0.3`.
    fn related_number(&self, end: usize) -> Option<&'a Token<'a>> {
        let (clause, number) = self.clause_after(end);
        let is_related =
            [clause.first()?, clause.last()?].iter().any(|word| word.is_one_of(&RELATING_WORDS));
        let is_integer = number::digits(&self.text()[self.span.clone()]) == self.span.len();
        number.filter(|number| {
            let has_noun = self.text()[number.span.end..]
                .strip_prefix(' ')
                .is_some_and(|rest| rest.starts_with(char::is_alphabetic));
            let is_total = clause.last().is_some_and(|word| word.is_one_of(&["of"]));
            is_related
                && (number.class == Class::Decimal
                    || number.class == Class::Integer && is_integer && (is_total || !has_noun))
        })
    }

    /// Whether another value follows with no name of its own, after a `+` or a remark in brackets.
    fn has_unnamed_sequel(&self, end: usize) -> bool {
        let rest = self.text()[end..].trim_start();
        let after_remark = rest.strip_prefix('(').and_then(|rest| Some(rest.split_once(')')?.1));
        let Some(rest) = after_remark.or(rest.strip_prefix("+ ")) else { return false };
        let start = self.text().len() - rest.len();
        let mut following = self.line.tokens.iter().filter(|token| token.span.start >= start);
        following
            .find(|token| token.class != Class::Word || !is_known(token.text, ""))
            .is_some_and(|token| token.class == Class::Decimal)
    }

    /// The first of several words that follow the value directly.
    fn suffix(&self, name: &Range<usize>) -> Option<String> {
        let end = self.span.end.max(name.end);
        let (clause, _) = self.clause_after(end);
        let (first, last) = (clause.first()?, clause.last()?);
        let is_attached = &self.text()[end..first.span.start] == " ";
        let is_phrase = self.text()[first.span.start..last.span.end].contains(' ');
        let is_known = is_known(first.text, self.metric) || first.is_one_of(&REMARKS);
        (is_attached && is_phrase && !is_known).then(|| first.text.to_owned())
    }

    fn trailer(&self, name: &Range<usize>) -> Option<String> {
        let end = self.span.end.max(name.end);
        if self.has_unnamed_sequel(end) {
            return Some(self.text()[end..].trim().to_owned());
        }
        let (clause, number) = self.clause_after(end);
        let (first, last) = (clause.first()?, clause.last()?);
        if self.related_number(end).is_some() {
            return Some(first.text.to_owned());
        }
        let is_key = self.text()[last.span.end..]
            .trim_start_matches([' ', '"', '\'', ')', ']'])
            .starts_with([':', '=']);
        let names_number = number.is_some_and(|number| {
            !number.is_value() || self.pair_of(number).is_some() || number.class == Class::Integer
        });
        // The integer in `loss 100 steps 0.3` or `ROUGE 1 F 0.4` may describe the name.
        let is_plural = first.text.ends_with('s') && !first.text.ends_with("ss");
        let is_first = self.line.parsed.pairs.iter().all(|pair| pair.span.end > name.start);
        let is_count = self.own_pair().is_some_and(|(pair, _)| !pair.is_explicit)
            && number::digits(&self.text()[self.span.clone()]) == self.span.len()
            && !is_separator(&self.text()[end..first.span.start])
            && (is_plural || is_first && number.is_some_and(|next| next.class == Class::Decimal));
        if is_count {
            return Some(first.text.to_owned());
        }
        if is_separator(&self.text()[end..first.span.start]) || is_key || names_number {
            return None;
        }
        let is_unknown = |word: &&&Token<'_>| {
            word.class == Class::Word
                && !is_known(word.text, self.metric)
                && !word.is_one_of(&REMARKS)
        };
        clause.iter().find(is_unknown).map(|word| word.text.to_owned())
    }
}
