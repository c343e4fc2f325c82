//! The messages for a metric that is ambiguous, in doubt or missing: the candidates, each with a
//! setting that selects it.

use super::history::History;
use super::search::Search;
use super::selector::{group_name, place_of};
use super::series::{Series, Value};
use super::template::Template;
use super::wording::Doubt;
use crate::Options;

/// Of more candidates, the first and the last half of this many are shown.
const SHOWN_MAX: usize = 12;

pub(super) struct Advice<'a> {
    pub(super) metric: &'a str,
    pub(super) history: &'a History,
    pub(super) options: &'a Options,
}

fn toml_string(text: &str) -> String {
    if text.contains(|character: char| character == '\'' || character.is_control()) {
        return serde_json::json!(text).to_string();
    }
    format!("'{text}'")
}

impl Advice<'_> {
    pub(super) fn ambiguity(&self, candidates: &[&Series]) -> String {
        let metric = self.metric;
        let subject = match self.own_pattern() {
            Some(_) => format!("objective.pattern is ambiguous for {metric:?}"),
            None => format!("the metric {metric:?} is ambiguous"),
        };
        let mut lines = vec![format!(
            "{subject}: it could be any of these values; set one objective.pattern, by pasting its line under [objective]"
        )];
        let hidden = SHOWN_MAX / 2..candidates.len().saturating_sub(SHOWN_MAX / 2);
        for (at, series) in candidates.iter().enumerate() {
            if !hidden.contains(&at) {
                lines.extend(self.candidate(series, candidates));
            } else if at == hidden.start {
                lines.push("  (more are left out)".to_owned());
            }
        }
        lines.extend(self.as_one_series(candidates).into_iter().flatten());
        lines.join("\n")
    }

    /// The warning for equal lines of which the last is taken on trust.
    pub(super) fn unnumbered(&self, series: &Series) -> String {
        let group = self.group();
        let pattern =
            self.search(series, series.values.clone(), group.as_deref()).last_of_its_form();
        let confirm =
            pattern.map(|pattern| format!(", or confirm it with {}", self.setting(pattern)));
        format!(
            "{:?} was printed several times without an epoch number, and the last value counts, which is \
             wrong for folds or data sets; print the epoch with it{}",
            self.metric,
            confirm.unwrap_or_default()
        )
    }

    /// The warning for a value whose wording is not known to be safe.
    pub(super) fn doubtful(&self, series: &Series, doubt: &Doubt) -> String {
        let reason = match doubt {
            Doubt::Qualifier(word) | Doubt::Preamble(word) => {
                format!("{word:?} may make it another quantity")
            }
            Doubt::Link(word) => format!("{word:?} stands between the name and the number"),
            Doubt::Trailer(word) | Doubt::Suffix(word) => {
                format!("{word:?} after the number is ignored")
            }
            Doubt::Unit(unit) => format!("the unit {unit:?} is ignored, and must never change"),
        };
        format!(
            "{:?} was read from {:?}, where {reason}; print a plain name and number{}",
            self.metric,
            self.outline(series),
            self.offer(series, ", or confirm it with")
        )
    }

    /// The warning for a number beside the name that was not read.
    pub(super) fn unread(&self, source: &Series, other: &Series) -> String {
        format!(
            "{:?} was read from {:?}, and not from {:?}, which has another value{}{}",
            self.metric,
            self.outline(source),
            self.outline(other),
            self.offer(source, "\n  confirm it with"),
            self.offer(other, "\n  or read the other with")
        )
    }

    /// The warning for a series whose last line has no number.
    pub(super) fn blank(&self, line: &str) -> String {
        format!(
            "{:?} has no number in {:?}, so an earlier value counts; print `nan` to fail the trial",
            self.metric,
            Template::new(line, &self.options.searched_words).outline()
        )
    }

    /// The end of the message for a metric without a value. It is empty if no pattern reads one.
    pub(super) fn suggestions(&self, all: &[&Series]) -> String {
        let mut lines = String::new();
        for series in all {
            if let Some(pattern) = self.pattern(series, all) {
                let (last, setting) = (&series.last, self.setting(pattern));
                lines += &format!("\n  {} in: {}\n    {setting}", last.value.number, last.text);
            }
        }
        if lines.is_empty() {
            return lines;
        }
        format!("\nif it is one of these values, paste its pattern under [objective]{lines}")
    }

    /// A study shows each distinct warning, so a warning's text must be the same in all trials.
    fn outline(&self, series: &Series) -> String {
        Template::new(&series.last.text, &self.options.searched_words).outline()
    }

    fn offer(&self, series: &Series, introduction: &str) -> String {
        let pattern = self.pattern(series, &[]);
        pattern
            .map(|pattern| format!("{introduction} {}", self.setting(pattern)))
            .unwrap_or_default()
    }

    fn pattern(&self, series: &Series, all: &[&Series]) -> Option<String> {
        let group = self.group();
        self.search(series, series.values.clone(), group.as_deref()).pattern(&labels(series, all))
    }

    fn candidate(&self, series: &Series, all: &[&Series]) -> Vec<String> {
        let last = &series.last;
        let group = self.group();
        let search = self.search(series, series.values.clone(), group.as_deref());
        let mut lines = vec![format!("  {} in: {}", last.value.number, last.text)];
        match self.pattern(series, all) {
            Some(pattern) => lines.push(format!("    {}", self.setting(pattern))),
            None => {
                lines.push("    no pattern selects it; print it under a name of its own".to_owned())
            }
        }
        if let Some(name) = &last.name
            && self.options.metrics.len() == 1
            && !name.eq_ignore_ascii_case(self.metric)
            && !self.options.searched_words.iter().any(|word| name.contains(&word.to_lowercase()))
            && all.iter().filter(|other| other.last.name == last.name).count() == 1
            && search.gives_the_values(name, None)
        {
            lines.push(format!("    or metric = {name:?}"));
        }
        lines
    }

    /// For lines that may be a progression whose counter is not recognised.
    fn as_one_series(&self, candidates: &[&Series]) -> Option<[String; 2]> {
        let alike = |series: &&Series| {
            let is_alike = |other: &&Series| {
                (&other.last.form, other.last.split) == (&series.last.form, series.last.split)
            };
            candidates.iter().copied().filter(is_alike).collect::<Vec<_>>()
        };
        let candidates = candidates.iter().map(alike).find(|group| group.len() > 1)?;
        let newest = candidates.iter().max_by_key(|series| series.last.value.line_number)?;
        let mut values: Vec<_> =
            candidates.iter().flat_map(|series| series.values.clone()).collect();
        values.sort_by_key(|value| value.line_number);
        let group = self.group();
        let search = self.search(newest, values, group.as_deref());
        let (meaning, pattern) = if self.options.single_epoch {
            ("the last of all lines like", search.last_of_its_form()?)
        } else {
            ("as an epoch, each line like", search.every_line()?)
        };
        Some([
            format!("  {meaning}: {}", newest.last.text),
            format!("    {}", self.setting(pattern)),
        ])
    }

    fn search<'a>(
        &'a self,
        series: &'a Series,
        mut values: Vec<Value>,
        group: Option<&'a str>,
    ) -> Search<'a> {
        values.retain(|value| self.history.place_of(value.line_number).is_some());
        Search {
            metric: self.metric,
            group,
            history: self.history,
            options: self.options,
            series,
            values,
        }
    }

    fn group(&self) -> Option<String> {
        (self.options.metrics.len() > 1).then(|| group_name(self.metric))
    }

    fn own_pattern(&self) -> Option<usize> {
        place_of(self.metric, &self.options.metrics, &self.options.patterns)
    }

    /// The line for the study file, which keeps the patterns of other metrics.
    fn setting(&self, pattern: String) -> String {
        let Options { metrics, patterns, .. } = self.options;
        let mut all = patterns.clone();
        let is_shared = |at| {
            metrics.iter().filter(|metric| place_of(metric, metrics, patterns) == Some(at)).count()
                > 1
        };
        match self.own_pattern() {
            Some(at) if is_shared(at) => all.insert(at, pattern),
            Some(at) => all[at] = pattern,
            None => all.push(pattern),
        }
        let strings: Vec<_> = all.iter().map(|pattern| toml_string(pattern)).collect();
        match strings.as_slice() {
            [only] => format!("pattern = {only}"),
            _ => format!("pattern = [{}]", strings.join(", ")),
        }
    }
}

/// The integers that number a series' row: another row has the one before or after in their place.
/// Any other integer may be a count that changes with the trial.
fn labels<'a>(series: &'a Series, all: &[&Series]) -> Vec<&'a str> {
    let number = |series: &Series, at: usize| series.last.indices.get(at)?.text.parse::<i64>().ok();
    let mut labels = Vec::new();
    for (at, index) in series.last.indices.iter().enumerate() {
        let is_neighbour = |other: &&Series| {
            let numbers = number(series, at).zip(number(other, at));
            other.last.form == series.last.form
                && numbers.is_some_and(|(own, other)| own.abs_diff(other) == 1)
        };
        if all.iter().any(is_neighbour) {
            labels.push(index.text.as_str());
        }
    }
    labels
}
