//! Turns a printed line into regular expressions that match it in other epochs and trials too. None
//! contains `'`, so each fits a literal string of TOML.

use super::tokens::{Class, Token, has_label_word, tokenize, unit_after};
use std::ops::Range;

const ANYTHING: &str = ".*?";

/// A heading is matched by at most this many words and numbers.
const HEADING_TOKENS_MAX: usize = 16;

/// Which integers stay as they are printed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Keep<'a> {
    Nothing,
    /// Those of folds, classes and the like, and these.
    Labels(&'a [&'a str]),
    /// All but the epoch.
    Integers,
    Everything,
}

/// A line's expression, in the parts around its group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct LinePattern {
    front: String,
    value: String,
    back: String,
}

impl LinePattern {
    /// `name` is the group's, if it needs one.
    pub(super) fn with_group(&self, name: Option<&str>) -> String {
        let name = name.map(|name| format!("?<{name}>")).unwrap_or_default();
        format!("{}({name}{}){}", self.front, self.value, self.back)
    }

    pub(super) fn without_group(&self) -> String {
        format!("{}{}{}", self.front, self.value, self.back)
    }
}

#[derive(Debug)]
pub(super) struct Template<'a> {
    text: &'a str,
    tokens: Vec<Token<'a>>,
    /// Where the line shows a searched value.
    searched: Vec<Range<usize>>,
}

fn push_literal(regex: &mut String, character: char) {
    if character == '\'' || character.is_control() {
        return regex.push('.');
    }
    if r"\.+*?()|[]{}^$".contains(character) {
        regex.push('\\');
    }
    regex.push(character);
}

fn push_once(regex: &mut String, part: &str) {
    if !regex.ends_with(part) && !regex.ends_with(ANYTHING) {
        regex.push_str(part);
    }
}

/// What stands between two tokens. Padding comes and goes, and so do the marks of a bar.
fn push_gap(regex: &mut String, gap: &str, is_between_words: bool) {
    let marks = gap.chars().filter(|character| !character.is_whitespace()).count();
    if gap == " " && is_between_words {
        return regex.push(' ');
    }
    if marks > 5 || gap.contains(['█', '━', '#']) && marks > 1 {
        return push_once(regex, ANYTHING);
    }
    for character in gap.chars() {
        if character.is_whitespace() {
            push_once(regex, if marks == 0 { r"\s+" } else { r"\s*" });
        } else {
            push_literal(regex, character);
        }
    }
    if !is_between_words && gap.ends_with(['[', '(', '/', ':', '=', '|']) {
        push_once(regex, r"\s*");
    }
}

impl<'a> Template<'a> {
    pub(super) fn new(text: &'a str, searched_words: &[String]) -> Self {
        let mut searched = Vec::new();
        let lowercase = text.to_ascii_lowercase();
        for word in searched_words {
            for (start, _) in lowercase.match_indices(&word.to_ascii_lowercase()) {
                let end = start + word.len();
                if !text[..start].ends_with(char::is_alphanumeric)
                    && !text[end..].starts_with(char::is_alphanumeric)
                {
                    searched.push(start..end);
                }
            }
        }
        Self { text, tokens: tokenize(text), searched }
    }

    fn is_searched(&self, token: &Token<'_>) -> bool {
        self.searched.iter().any(|range| range.contains(&token.span.start))
    }

    fn is_kept(&self, at: usize, keep: Keep<'_>) -> bool {
        let token = &self.tokens[at];
        match (token.class, keep) {
            // Four digits after a letter are a date or an id.
            (Class::Suffix, _) => token.text.len() < 4,
            (Class::Word, _) | (Class::Integer | Class::Step, Keep::Integers) => true,
            (Class::Integer | Class::Step | Class::Epoch, Keep::Everything) => true,
            (Class::Integer, Keep::Labels(more)) => {
                has_label_word(&self.tokens, at) || more.contains(&token.text)
            }
            _ => false,
        }
    }

    fn regex(&self, range: Range<usize>, keep: Keep<'_>) -> String {
        let mut regex = String::new();
        let (mut end, mut follows_word) = (range.start, false);
        for (at, token) in self.tokens.iter().enumerate() {
            if token.span.start < range.start || token.span.end > range.end {
                continue;
            }
            let is_word = token.class == Class::Word;
            let gap = &self.text[end..token.span.start];
            if !self.is_searched(token) || !regex.ends_with(ANYTHING) {
                push_gap(&mut regex, gap, is_word && (follows_word || gap != " "));
            }
            if self.is_searched(token) || token.class == Class::Measure {
                push_once(&mut regex, ANYTHING);
            } else if self.is_kept(at, keep) {
                token.text.chars().for_each(|character| push_literal(&mut regex, character));
            } else if at == 0 && token.class == Class::Integer {
                regex.push_str(r"\d+");
            } else {
                regex.push_str(r"\S+");
            }
            (end, follows_word) = (token.span.end, is_word);
        }
        push_gap(&mut regex, &self.text[end..range.end], false);
        regex
    }

    /// The line with `#` for all that differs between trials.
    pub(super) fn outline(&self) -> String {
        let mut outline = String::new();
        let mut end = 0;
        for (at, token) in self.tokens.iter().enumerate() {
            let is_fixed = self.is_kept(at, Keep::Nothing) && !self.is_searched(token);
            outline += &self.text[end..token.span.start];
            outline += if is_fixed { token.text } else { "#" };
            end = token.span.end;
        }
        outline += &self.text[end..];
        outline.split_whitespace().collect::<Vec<_>>().join(" ")
    }

    /// An expression for the start of the line, up to its first result.
    pub(super) fn heading(&self, keep: Keep<'_>) -> Option<String> {
        let tokens = self
            .tokens
            .iter()
            .take(HEADING_TOKENS_MAX)
            .take_while(|token| token.class != Class::Decimal);
        tokens.clone().find(|token| token.class == Class::Word && !self.is_searched(token))?;
        let last = tokens.filter(|token| token.class != Class::Measure).last()?;
        let boundary = if last.text.ends_with(|character: char| character.is_ascii_alphanumeric()) {
            r"\b"
        } else {
            ""
        };
        Some(format!("^{}{boundary}", self.regex(0..last.span.end, keep)))
    }

    /// Expressions with a group around `span`, from short to long. If `prefers_anchor`, those that
    /// match from the start of the line come first.
    pub(super) fn around(
        &self,
        span: &Range<usize>,
        keep: Keep<'_>,
        prefers_anchor: bool,
    ) -> Vec<LinePattern> {
        let mut fronts = self.clauses(span.start, keep);
        let has_words = !fronts.is_empty()
            || self.tokens.first().is_some_and(|token| token.class == Class::Word);
        let anchored = format!("^{}", self.regex(0..span.start, keep));
        fronts.insert(
            if prefers_anchor && anchored.len() <= 100 { 0 } else { fronts.len() },
            anchored,
        );
        // A value in another unit must not match.
        let unit = unit_after(self.text, span.end).filter(|unit| unit.is_ascii());
        let mut backs = vec![unit.map(|unit| format!(r"\s*{unit}\b")).unwrap_or_default()];
        let next_word = self
            .tokens
            .iter()
            .find(|token| token.class == Class::Word && token.span.start >= span.end);
        backs.extend(next_word.map(|word| self.regex(span.end..word.span.end, keep)));
        // Without words, only the number of cells tells a row from other lines.
        backs.insert(
            if has_words { backs.len() } else { 0 },
            self.regex(span.end..self.text.len(), keep) + "$",
        );
        let value = vec![r"\S+"; self.text[span.clone()].split_whitespace().count()].join(r"\s+");
        let next = self.text[span.end..]
            .chars()
            .next()
            .filter(|next| next.is_ascii_punctuation() && !"'.".contains(*next));
        let mut patterns = Vec::new();
        for back in &backs {
            for front in &fronts {
                patterns.push(LinePattern {
                    front: front.clone(),
                    value: value.clone(),
                    back: back.clone(),
                });
                if let Some(next) = next {
                    let mut mark = String::new();
                    push_literal(&mut mark, next);
                    let value = format!(r"[^\s{mark}]+");
                    patterns.push(LinePattern {
                        front: front.clone(),
                        value,
                        back: if back.is_empty() { mark } else { back.clone() },
                    });
                }
            }
        }
        patterns
    }

    /// The text in front of `end`, from each of the last words that follow a number.
    fn clauses(&self, end: usize, keep: Keep<'_>) -> Vec<String> {
        let is_fixed = |token: &Token<'_>| {
            matches!(token.class, Class::Word | Class::Suffix) && !self.is_searched(token)
        };
        let mut clauses = Vec::new();
        for pair in self.tokens.windows(2).rev() {
            let start = pair[1].span.start;
            if start < end
                && pair[1].class == Class::Word
                && is_fixed(&pair[1])
                && !is_fixed(&pair[0])
                && clauses.len() < 3
            {
                let boundary = if pair[1].text.is_ascii() { r"\b" } else { "" };
                clauses.push(format!("{boundary}{}", self.regex(start..end, keep)));
            }
        }
        clauses
    }
}
