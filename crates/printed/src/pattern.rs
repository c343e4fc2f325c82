//! `objective.pattern`: a regular expression whose group is a metric's value.

use super::number;
use regex_lite::Regex;
use std::ops::Range;

/// A validated pattern.
#[derive(Debug, Clone)]
pub struct Pattern(Regex);

impl Pattern {
    /// The error says what was expected.
    pub fn new(text: &str) -> Result<Self, String> {
        let regex =
            Regex::new(text).map_err(|error| format!("expected a regular expression: {error}"))?;
        if regex.captures_len() < 2 {
            return Err(r"expected a group around the number, as in 'score is (\S+)'".to_owned());
        }
        Ok(Self(regex))
    }

    pub(super) fn has_group(&self, name: &str) -> bool {
        self.0.capture_names().flatten().any(|group| group == name)
    }

    /// The place and value of the group named like the metric, or `value`, or else the first. The error
    /// is the token, if the group is not a number or only part of one.
    pub(super) fn locate(
        &self,
        metric: &str,
        line: &str,
    ) -> Option<(Range<usize>, Result<f64, String>)> {
        let groups = self.0.captures(line)?;
        let group = match [metric, "value"].into_iter().find(|name| self.has_group(name)) {
            Some(name) => groups.name(name)?,
            None => groups.iter().skip(1).flatten().next()?,
        };
        let all = groups.get(0)?;
        let text = group.as_str().trim();
        let front = &line[..group.start()];
        let back = &line[group.end()..];
        let continues = number::float(&line[group.start()..])
            .is_some_and(|(_, rest)| rest.len() < back.trim_start_matches('.').len())
            || group.end() == all.end()
                && !text.contains('.')
                && back.strip_prefix(',').is_some_and(|fragment| number::digits(fragment) > 0);
        let is_signed = front.strip_suffix(['-', '−']).is_some_and(|fragment| {
            fragment.is_empty() || fragment.ends_with([' ', ':', '=', 'e', 'E'])
        });
        let starts_late = is_signed
            || front.trim_end_matches('.').ends_with(|character: char| character.is_ascii_digit());
        let token = || {
            [front.rsplit(' ').next(), Some(text), back.split(' ').next()]
                .into_iter()
                .flatten()
                .collect()
        };
        let value = number::read(text).filter(|_| !continues && !starts_late);
        Some((group.range(), value.and_then(|(value, _)| value.ok()).ok_or_else(token)))
    }
}
