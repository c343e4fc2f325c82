//! Splits one line into named values, and classifies the line. Stateless.

use super::number;
use std::ops::Range;

const NAME_BYTES_MAX: usize = 64;

/// Words in front of a name that do not make it another metric.
pub(super) const NEUTRAL: [&str; 22] = [
    "a",
    "and",
    "at",
    "average",
    "avg",
    "complete",
    "completed",
    "current",
    "done",
    "end",
    "epoch",
    "final",
    "finished",
    "info",
    "is",
    "last",
    "mean",
    "of",
    "result",
    "set",
    "the",
    "with",
];

/// A name followed by a number.
#[derive(Debug, Clone)]
pub(super) struct Pair<'a> {
    /// The line up to the end of the name.
    pub(super) before: &'a str,
    /// The last word of the name.
    pub(super) key: &'a str,
    /// The error holds a token that is only partly a number.
    pub(super) value: Result<f64, String>,
    /// Where the value is in the line, with any wrapper such as `tensor(`.
    pub(super) span: Range<usize>,
    /// The second number of `0.3 (0.25)`, as running-average meters print it.
    pub(super) average: Option<f64>,
    /// Whether `:`, `=` or a table connects them, not just a space.
    pub(super) is_explicit: bool,
    /// The nearest word such as `train` or `val` that applies to it.
    pub(super) split: Option<&'a str>,
}

#[derive(Debug)]
pub(super) struct ParsedLine<'a> {
    pub(super) text: &'a str,
    pub(super) pairs: Vec<Pair<'a>>,
    pub(super) epoch: Option<f64>,
    /// It has a batch counter, or a step counter beside an epoch.
    pub(super) is_batch: bool,
    /// A batch counter in brackets, and its total.
    pub(super) position: Option<(f64, f64)>,
    pub(super) is_bar: bool,
}

fn is_name_part(character: char) -> bool {
    character.is_alphanumeric() || "_-./@".contains(character)
}

pub(super) fn words(text: &str) -> impl DoubleEndedIterator<Item = &str> {
    text.split(|character: char| !character.is_alphanumeric()).filter(|word| !word.is_empty())
}

/// `train`, `val` or `test`, for any of their usual spellings.
pub(super) fn split_of(word: &str) -> Option<&'static str> {
    match word.to_ascii_lowercase().trim_end_matches('.') {
        "train" | "training" => Some("train"),
        "val" | "valid" | "validation" | "validate" | "dev" | "eval" | "evaluation" => Some("val"),
        "test" | "testing" => Some("test"),
        _ => None,
    }
}

impl<'a> ParsedLine<'a> {
    pub(super) fn parse(text: &'a str) -> Self {
        let is_bar = text.contains("%|")
            || text.contains("it/s") && text.contains(['━', '|']) && text.contains(":0")
            || text.contains("/step")
                && fraction(text).is_some_and(|(done, total, _)| done < total);
        let mut line =
            Self { text, pairs: Vec::new(), epoch: None, is_batch: false, position: None, is_bar };
        let mut rest = text;
        let mut split = None;
        let mut stated_split = None;
        let mut has_step = false;
        while let Some(start) = rest.find(is_name_part) {
            let (key, after) = rest[start..].split_at(
                rest[start..]
                    .find(|character| !is_name_part(character))
                    .unwrap_or(rest.len() - start),
            );
            rest = after;
            if key.len() > NAME_BYTES_MAX {
                continue;
            }
            let next = after.trim_start_matches([' ', '"', '\'', ':', '=', '[', '#']);
            let counter = number::float(next);
            match key.to_ascii_lowercase().as_str() {
                "epoch" if line.epoch.is_none() => {
                    line.epoch = counter.map(|(epoch, _)| epoch);
                    has_step |= counter.is_some_and(|(_, after)| is_batch_bracket(after));
                }
                "batch" | "batch_idx" | "minibatch" => line.is_batch |= counter.is_some(),
                "step" | "iter" | "iteration" | "it" => has_step |= counter.is_some(),
                "batches" => has_step = true,
                "split" | "phase" | "stage" | "mode" => {
                    stated_split = words(next).next().filter(|word| split_of(word).is_some())
                }
                _ => {}
            }
            if let Some((pair, after)) = pair_at(text, key, after) {
                line.pairs.push(Pair { split: split_after(after).or(split), ..pair.clone() });
                rest = after;
                // `loss: 0.1 (train) 0.9 (val)`
                while let Some((_, more)) = split_after(rest).and(rest.split_once(')'))
                    && let more = more.trim_start_matches([' ', ',', '/', '|'])
                    && let Some((value, length)) = number::read(more)
                    && let split @ Some(_) = split_after(&more[length..])
                {
                    let start = text.len() - more.len();
                    line.pairs.push(Pair {
                        value,
                        split,
                        span: start..start + length,
                        ..pair.clone()
                    });
                    rest = &more[length..];
                }
            } else if split_of(key).is_some()
                && !is_status(&text[..text.len() - after.len() - key.len()], next)
            {
                split = Some(key);
            }
        }
        for pair in line.pairs.iter_mut() {
            pair.split = pair.split.or(stated_split);
        }
        // `[2,  4000] loss: 1.2`
        let counters =
            text.strip_prefix('[').and_then(|fragment| fragment.split_once(']')?.0.split_once(','));
        if let Some((epoch, _)) = counters.filter(|(_, batch)| batch.trim().parse::<u32>().is_ok())
        {
            (line.epoch, has_step) = (
                epoch.trim().parse().ok().or(line.epoch),
                epoch.trim().parse::<u32>().is_ok() || has_step,
            );
        }
        line.is_batch |= has_step && line.epoch.is_some();
        line.position = text.match_indices('[').find_map(|(at, _)| {
            let (done, total, rest) = fraction(&text[at + 1..])?;
            let label = words(&text[..at]).rfind(|word| word.starts_with(char::is_alphabetic))?;
            let trails = rest == "]" && line.pairs.iter().any(|pair| pair.key.ends_with(label));
            let is_batch = line.is_batch && line.epoch != Some(done)
                || split_of(label).is_some()
                || trails && total >= 100.0 && line.epoch.is_none();
            (is_batch || line.is_batch && text[..at].trim_end().ends_with(']'))
                .then_some((done, total))
        });
        line
    }

    /// `Test: [50/195]` is one batch, whereas `Epoch 1 [50/195] val loss` is a whole evaluation.
    pub(super) fn is_evaluation_batch(&self) -> bool {
        let label = self.text.rsplit_once('[').and_then(|(front, _)| words(front).next_back());
        self.position.is_some() && label.and_then(split_of).is_some()
    }
}

/// `50/195` at the start, and what follows.
fn fraction(text: &str) -> Option<(f64, f64, &str)> {
    let (done, rest) = number::float(text.trim_start())?;
    let (total, rest) = number::float(rest.strip_prefix('/')?.trim_start())?;
    Some((done, total, rest))
}

/// The split in `0.7 (validation)` and `0.7 on the test set`, from the text after the number.
fn split_after(text: &str) -> Option<&str> {
    let text = text.trim_start();
    let enclosed = text
        .strip_prefix('(')
        .and_then(|fragment| fragment.split_once(')'))
        .map(|(fragment, _)| fragment);
    let named =
        text.strip_prefix("on ").and_then(|fragment| words(fragment).find(|word| *word != "the"));
    enclosed.or(named).filter(|word| split_of(word).is_some())
}

/// Where stderr is merged into stdout, a print continues the open line of a tqdm bar.
pub(super) fn split_after_bar(text: &str) -> Option<(&str, &str)> {
    let start = text.find("%|").or_else(|| text.find("it ["))?;
    let mut depth = 0;
    let end = text[start..].find(|character| {
        depth += i32::from(character == '[') - i32::from(character == ']');
        character == ']' && depth == 0
    })?;
    let (bar, rest) = text.split_at(start + end + 1);
    let has_rate = ["/s", "s/"].iter().any(|unit| bar[start..].contains(unit));
    (has_rate && !rest.trim().is_empty() && !rest.starts_with(',')).then_some((bar, rest))
}

/// "End of training" and "training finished" name no split.
fn is_status(before: &str, after: &str) -> bool {
    let is_end = |word: &str| {
        ["of", "after", "done", "finished", "complete", "completed"]
            .contains(&&*word.to_lowercase())
    };
    before.ends_with(' ')
        && before.split_whitespace().next_back().is_some_and(is_end)
        && !after.starts_with(char::is_alphabetic)
        || words(after).next().is_some_and(is_end)
}

/// What follows the epoch in `Epoch: 1 [640/60000]` and `Epoch: [1][ 10/500]`.
fn is_batch_bracket(text: &str) -> bool {
    let text = text.trim_start_matches(|character: char| {
        character.is_ascii_digit() || "/] ".contains(character)
    });
    text.strip_prefix('[')
        .and_then(|fragment| number::float(fragment.trim_start()))
        .is_some_and(|(_, fragment)| fragment.starts_with('/'))
}

fn pair_at<'a>(text: &'a str, key: &'a str, after: &'a str) -> Option<(Pair<'a>, &'a str)> {
    let closed = after.trim_start_matches([')', ']']);
    let gap = closed.trim_start_matches(['"', '\'']).trim_start();
    // A row of two cells, as Lightning prints after `validate` and `test`.
    let is_row = || text.trim_matches(['│', '┃', '|', ' ']).matches(['│', '┃', '|']).count() == 1;
    let separated = gap
        .strip_prefix([':', '='])
        .or_else(|| gap.strip_prefix(['│', '┃', '|']).filter(|_| is_row()));
    let is_name = key.starts_with(char::is_alphabetic);
    let spaced = (is_name && closed.starts_with(char::is_whitespace) && !gap.starts_with('('))
        .then(|| gap.trim_prefix("is "));
    let start = separated.or(spaced)?.trim_start();
    // In `0.5 -> 0.4` the new value counts.
    let arrow = start[number::read(start)?.1..].trim_start();
    let newer = ["-->", "->", "→"]
        .iter()
        .find_map(|symbol| arrow.strip_prefix(symbol))
        .map(str::trim_start);
    let start = newer.filter(|fragment| number::read(fragment).is_some()).unwrap_or(start);
    let (value, length) = number::read(start)?;
    // In `top 1: 0.5` the 1 is part of the name.
    let rest = if separated.is_none() && start[length..].starts_with(':') {
        return None;
    } else {
        &start[length..]
    };
    let is_explicit = separated.is_some() || rest.is_empty() && text.starts_with(key);
    let before = &text[..text.len() - closed.len()];
    let enclosed = rest
        .trim_start()
        .strip_prefix('(')
        .and_then(|fragment| number::float(fragment.trim_start()));
    let average = enclosed.filter(|(_, after)| after.starts_with(')')).map(|(average, _)| average);
    let span = text.len() - start.len()..text.len() - rest.len();
    (is_explicit || value.is_ok())
        .then_some((Pair { before, key, value, span, average, is_explicit, split: None }, rest))
}

impl Pair<'_> {
    /// The words directly in front of the last `length` bytes, nearest first.
    fn qualifiers(&self, length: usize) -> Vec<String> {
        let mut front =
            self.before.get(..self.before.len().saturating_sub(length)).unwrap_or_default();
        let mut found = Vec::new();
        while let Some(rest) = front.strip_suffix(' ')
            && found.len() < 4
        {
            let rest = rest.trim_end();
            front = rest.trim_end_matches(|character| is_name_part(character) || character == '\'');
            let word = rest[front.len()..].trim_matches('\'');
            // `top 5 accuracy` and `class 1 accuracy` are metrics of their own.
            let is_index = words(front).next_back().is_some_and(|noun| {
                ["top", "class", "label", "task"].contains(&&*noun.to_lowercase())
            });
            if !(word.starts_with(char::is_alphabetic) || is_index && word.parse::<u32>().is_ok())
                || front.ends_with('=')
                || word.contains('/')
            {
                break;
            }
            found.push(word.to_lowercase());
        }
        found.retain(|word| !NEUTRAL.contains(&word.trim_end_matches('.')));
        found
    }

    /// The name to record it under, if it is not a metric of the study: `val loss`, `lr`.
    pub(super) fn full_name(&self) -> String {
        let mut parts = self.qualifiers(self.key.len());
        let has_split = parts
            .iter()
            .flat_map(|part| words(part))
            .chain(words(self.key))
            .any(|word| split_of(word).is_some());
        parts.extend(self.split.filter(|_| !has_split).map(str::to_lowercase));
        parts.iter().rev().map(String::as_str).chain([self.key]).collect::<Vec<_>>().join(" ")
    }

    /// If it is the metric `name`: whether it is spelled out, and the words that qualify it further.
    /// `val Acc` also matches the second value of `val Loss: 0.2 Acc: 0.9`.
    pub(super) fn matches(&self, name: &str) -> Option<(bool, Vec<String>)> {
        let ends_with = |name: &str| {
            let Some((front, end)) =
                self.before.split_at_checked(self.before.len().saturating_sub(name.len()))
            else {
                return false;
            };
            end.eq_ignore_ascii_case(name) && !front.ends_with(is_name_part)
        };
        let is_literal = ends_with(name);
        let (front, tail) = if is_literal {
            ("", name)
        } else {
            name.rsplit_once(' ').filter(|(_, tail)| ends_with(tail))?
        };
        let mut label = self.qualifiers(tail.len());
        if !words(tail).any(|word| split_of(word).is_some()) {
            label.extend(self.split.map(str::to_lowercase).filter(|word| !label.contains(word)));
        }
        for word in front
            .split_whitespace()
            .map(str::to_lowercase)
            .filter(|word| !NEUTRAL.contains(&word.as_str()))
        {
            label.remove(label.iter().position(|qualifier| *qualifier == word)?);
        }
        let spelled = self.before.to_lowercase();
        front
            .split_whitespace()
            .all(|word| spelled.contains(&word.to_lowercase()) || split_of(word).is_some())
            .then_some((is_literal, label))
    }
}

/// Without terminal colours, cursor movements and backspaces.
pub fn without_escapes(line: &str) -> String {
    let mut parts = line.split("\x1b[");
    let first = parts.next().unwrap_or_default();
    let rest = parts.map(|part| {
        part.find(|character: char| character.is_ascii_alphabetic())
            .map_or("", |end| &part[end + 1..])
    });
    std::iter::once(first).chain(rest).collect::<String>().replace('\x08', "")
}
