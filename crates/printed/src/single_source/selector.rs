//! Applies `objective.pattern`, which may span lines: `\n` divides it into steps, each of which
//! matches a later line than the one before. After the last step it starts over.

use crate::Pattern;
use regex_lite::Regex;
use std::ops::Range;

pub(super) const NEXT_LINE: &str = r"\n";

/// As the first step: the start of the output, so that the steps run once.
pub(super) const START: &str = r"\A";

/// As the last step: the end of the output, so that only the last value counts.
pub(super) const END: &str = r"\z";

/// Which of the matching lines count.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Takes {
    /// They must be one series.
    Series,
    Last,
    /// From [`START`] to [`END`].
    All,
}

#[derive(Debug, Clone)]
pub(super) struct Selector {
    steps: Vec<Regex>,
    /// The step that holds the metric's group.
    value_step: usize,
    pattern: Pattern,
    group: String,
    runs_once: bool,
    pub(super) takes: Takes,
    /// The steps that have matched in this round.
    matched: usize,
}

/// A metric's name as the name of a group, in which only letters, digits and `_` are portable.
pub(super) fn group_name(metric: &str) -> String {
    let name = metric.replace(|character: char| !character.is_ascii_alphanumeric(), "_");
    if name.starts_with(|character: char| character.is_ascii_digit()) {
        format!("_{name}")
    } else {
        name
    }
}

fn group_in(pattern: &Pattern, metric: &str) -> Option<String> {
    [metric.to_owned(), group_name(metric)].into_iter().find(|name| pattern.has_group(name))
}

/// Which pattern is a metric's: the one that names it, or else the one at its place in the list.
pub(super) fn place_of(metric: &str, metrics: &[String], patterns: &[String]) -> Option<usize> {
    let names = |pattern: &String, metric: &str| {
        Pattern::new(pattern).is_ok_and(|pattern| group_in(&pattern, metric).is_some())
    };
    patterns.iter().position(|pattern| names(pattern, metric)).or_else(|| {
        let at = metrics.iter().position(|name| name == metric)?;
        let pattern = patterns.get(at)?;
        metrics.iter().all(|other| !names(pattern, other)).then_some(at)
    })
}

/// Splits at each `\n` that a single line could never match: outside groups and classes, and not
/// optional.
fn split_steps(text: &str) -> Vec<&str> {
    let mut steps = Vec::new();
    let (mut start, mut depth, mut is_in_class) = (0, 0, false);
    let mut characters = text.char_indices();
    while let Some((at, character)) = characters.next() {
        match character {
            '\\' => {
                let is_newline = characters.next().is_some_and(|(_, escaped)| escaped == 'n');
                if is_newline
                    && depth == 0
                    && !is_in_class
                    && !text[at + 2..].starts_with(['?', '*', '+', '{'])
                {
                    steps.push(&text[start..at]);
                    start = at + 2;
                }
            }
            '[' => is_in_class = true,
            ']' => is_in_class = false,
            '(' if !is_in_class => depth += 1,
            ')' if !is_in_class => depth -= 1,
            '|' if !is_in_class && depth == 0 => return vec![text],
            _ => {}
        }
    }
    steps.push(&text[start..]);
    steps.retain(|step| !step.is_empty());
    steps
}

/// `(?i)` at the start, which holds for all steps.
fn leading_flags(text: &str) -> &str {
    let flags = text.strip_prefix("(?").and_then(|rest| rest.split_once(')'));
    let flags = flags.filter(|(flags, _)| flags.chars().all(|flag| flag.is_ascii_alphabetic()));
    flags.map_or("", |(flags, _)| &text[..flags.len() + 3])
}

impl Selector {
    pub(super) fn new(text: &str, metric: &str) -> Result<Self, String> {
        let whole = Pattern::new(text)?;
        let group = group_in(&whole, metric).unwrap_or_else(|| "value".to_owned());
        let flags = leading_flags(text);
        let mut parts = split_steps(&text[flags.len()..]);
        let (runs_once, takes) = match parts.as_slice() {
            [START, _, END] => (false, Takes::All),
            [START, .., END] => (true, Takes::Last),
            [START, ..] => (true, Takes::Series),
            [.., END] => (false, Takes::Last),
            _ => (false, Takes::Series),
        };
        parts.retain(|part| ![START, END].contains(part));
        let mut steps = Vec::new();
        for part in parts {
            steps.push(Regex::new(&format!("{flags}{part}")).map_err(|error| error.to_string())?);
        }
        let is_named = |step: &Regex| step.capture_names().flatten().any(|name| name == group);
        // A group in a heading only holds alternatives, so the last one is the value.
        let has_group = |step: &Regex| step.captures_len() > 1;
        let value_step =
            steps.iter().position(is_named).or_else(|| steps.iter().rposition(has_group));
        let value_step = value_step.ok_or("expected a group around the number")?;
        let pattern = Pattern::new(steps[value_step].as_str())?;
        Ok(Self { steps, value_step, pattern, group, runs_once, takes, matched: 0 })
    }

    /// Whether it chooses lines by the lines around them.
    pub(super) fn has_steps(&self) -> bool {
        self.steps.len() > 1
    }

    /// Takes the next line. Returns the place and the value of the group, if the line counts.
    pub(super) fn select(&mut self, line: &str) -> Option<(Range<usize>, Result<f64, String>)> {
        if self.matched == self.steps.len() && !self.runs_once {
            self.matched = 0;
        }
        if self.steps.get(self.matched)?.is_match(line) {
            self.matched += 1;
        } else if self.matched > 1
            && self.value_step > 0
            && !self.runs_once
            && self.steps[0].is_match(line)
        {
            self.matched = 1;
            return None;
        } else if self.matched != self.value_step + 1 {
            return None;
        }
        // The step with the group goes on matching until the one after it does.
        if self.matched != self.value_step + 1 {
            return None;
        }
        self.pattern.locate(&self.group, line)
    }
}
