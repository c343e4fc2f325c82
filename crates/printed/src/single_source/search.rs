//! Searches for a pattern that selects one series. It tries expressions from plain to intricate, and
//! accepts the first under which the recorded output gives exactly the values of that series.

use super::history::History;
use super::replay;
use super::selector::{END, NEXT_LINE, START, Selector, Takes};
use super::series::{Series, Value};
use super::template::{Keep, LinePattern, Template};
use crate::Options;
use regex_lite::Regex;

/// How many lines above a series are tried as its heading.
const HEADINGS_MAX: usize = 12;

/// A pattern skips at most this many equal lines.
const SKIPS_MAX: usize = 12;

pub(super) struct Search<'a> {
    pub(super) metric: &'a str,
    /// The name that the group needs, in a study with several metrics.
    pub(super) group: Option<&'a str>,
    pub(super) history: &'a History,
    pub(super) options: &'a Options,
    pub(super) series: &'a Series,
    /// The values to select, of those in `history`.
    pub(super) values: Vec<Value>,
}

impl Search<'_> {
    /// `labels` are integers that tell the series from others.
    pub(super) fn pattern(&self, labels: &[&str]) -> Option<String> {
        let on_line = |keep| {
            self.first_that_works(self.lines(keep).iter().map(|line| line.with_group(self.group)))
        };
        if let Some(pattern) = on_line(Keep::Nothing).or_else(|| on_line(Keep::Labels(labels))) {
            return Some(pattern);
        }
        if self.series.last.is_provisional() {
            return on_line(Keep::Integers);
        }
        let line = self.narrowest_line()?;
        let others = self.places_of(&line.without_group());
        let first = self.history.place_of(self.values.first()?.line_number)?;
        self.first_that_works(self.after_heading(&line, &others, first))
            .or_else(|| self.first_that_works(self.in_section(&line, &others, first)))
            .or_else(|| self.first_that_works(self.by_position(&line, &others, first)))
            .or_else(|| on_line(Keep::Integers))
    }

    /// A pattern for the last of all lines like the series'.
    pub(super) fn last_of_its_form(&self) -> Option<String> {
        let lines = self.lines(Keep::Nothing);
        self.first_that_works(
            lines.iter().map(|line| [&line.with_group(self.group), END].join(NEXT_LINE)),
        )
    }

    /// A pattern under which each line like the series' is an epoch.
    pub(super) fn every_line(&self) -> Option<String> {
        let lines = self.lines(Keep::Nothing);
        self.first_that_works(
            lines.iter().map(|line| [START, &line.with_group(self.group), END].join(NEXT_LINE)),
        )
    }

    pub(super) fn gives_the_values(&self, metric: &str, pattern: Option<&str>) -> bool {
        let Some(found) = replay(self.history, metric, pattern, self.options) else { return false };
        let skipped =
            if self.options.single_epoch { self.values.len().saturating_sub(1) } else { 0 };
        let expected = self.values[skipped..].iter().map(|value| value.number.to_bits());
        !found.is_empty() && found.iter().map(|value| value.to_bits()).eq(expected)
    }

    fn first_that_works(&self, patterns: impl IntoIterator<Item = String>) -> Option<String> {
        patterns.into_iter().find(|pattern| {
            self.selects_its_lines(pattern) && self.gives_the_values(self.metric, Some(pattern))
        })
    }

    /// Equal values do not show that the right lines were read.
    fn selects_its_lines(&self, pattern: &str) -> bool {
        let Ok(mut selector) = Selector::new(pattern, self.metric) else { return false };
        let last = &self.series.last;
        let mut count = 0;
        let mut is_at_last = false;
        for entry in &self.history.entries {
            let Some((span, _)) = selector.select(entry.text()) else { continue };
            let is_own =
                self.values.binary_search_by_key(&entry.number, |value| value.line_number).is_ok();
            if !is_own
                && selector.takes != Takes::Last
                && !(last.is_provisional() && entry.batch.is_some())
            {
                return false;
            }
            count += 1;
            is_at_last = entry.number == last.value.line_number && span.start == last.span.start;
        }
        is_at_last && count >= self.values.len()
    }

    fn template(&self, place: usize) -> Template<'_> {
        Template::new(self.history.entries[place].text(), &self.options.searched_words)
    }

    fn lines(&self, keep: Keep<'_>) -> Vec<LinePattern> {
        let last = &self.series.last;
        let Some(place) = self.history.place_of(last.value.line_number) else { return Vec::new() };
        // A short pattern may also match lines that have not been seen.
        let is_all_seen = self.options.single_epoch && self.history.is_complete;
        self.template(place).around(&last.span, keep, !is_all_seen)
    }

    /// The places in the history of the lines that match.
    fn places_of(&self, regex: &str) -> Vec<usize> {
        let Ok(regex) = Regex::new(regex) else { return Vec::new() };
        (0..self.history.entries.len())
            .filter(|place| regex.is_match(self.history.entries[*place].text()))
            .collect()
    }

    /// The expression that reads all values of the series, and matches the fewest other lines.
    fn narrowest_line(&self) -> Option<LinePattern> {
        let reads_all = |line: &LinePattern| {
            let Ok(mut selector) = Selector::new(&line.with_group(None), self.metric) else {
                return false;
            };
            self.values.iter().all(|value| {
                let place = self.history.place_of(value.line_number);
                let found =
                    place.and_then(|place| selector.select(self.history.entries[place].text()));
                found
                    .is_some_and(|(_, found)| found.map(f64::to_bits) == Ok(value.number.to_bits()))
            })
        };
        self.lines(Keep::Nothing)
            .into_iter()
            .filter(reads_all)
            .min_by_key(|line| self.places_of(&line.without_group()).len())
    }

    /// The nearest lines above `place` that could be headings, as places and expressions.
    fn headings(&self, place: usize, others: &[usize], keeps: &[Keep<'_>]) -> Vec<(usize, String)> {
        let is_heading = |above: &usize| {
            !self.history.entries[*above].is_bar && others.binary_search(above).is_err()
        };
        let mut headings = Vec::new();
        for keep in keeps {
            let above = (0..place).rev().filter(is_heading);
            let found =
                above.filter_map(|above| Some((above, self.template(above).heading(*keep)?)));
            let limit = headings.len() + HEADINGS_MAX;
            for (above, heading) in found {
                if headings.len() == limit {
                    break;
                }
                if headings.iter().all(|(_, known)| *known != heading) {
                    headings.push((above, heading));
                }
            }
        }
        headings
    }

    /// The first, second, … such line after each heading.
    fn after_heading(&self, line: &LinePattern, others: &[usize], first: usize) -> Vec<String> {
        let mut patterns = Vec::new();
        for (above, heading) in self.headings(first, others, &[Keep::Nothing, Keep::Labels(&[])]) {
            let skips = others.iter().filter(|other| (above..first).contains(other)).count();
            if skips <= SKIPS_MAX {
                let steps = [
                    vec![heading],
                    vec![line.without_group(); skips],
                    vec![line.with_group(self.group)],
                ];
                patterns.push((skips, steps.concat().join(NEXT_LINE)));
            }
        }
        patterns.sort_by_key(|(skips, _)| *skips);
        patterns.into_iter().map(|(_, pattern)| pattern).collect()
    }

    /// All such lines between two others.
    fn in_section(&self, line: &LinePattern, others: &[usize], first: usize) -> Vec<String> {
        if self.values.len() < 2 {
            return Vec::new();
        }
        let last = self.history.place_of(self.series.last.value.line_number).unwrap_or(first);
        let previous = others.iter().rev().find(|other| **other < first);
        let next = others.iter().find(|other| **other > last);
        let keeps = [Keep::Labels(&[]), Keep::Everything];
        let mut openings = Vec::new();
        for (above, heading) in self.headings(first, others, &keeps) {
            let count = self.places_of(&heading).iter().filter(|place| **place <= above).count();
            if count == 1 && previous.is_none_or(|previous| above > *previous) {
                openings.push(heading);
            } else if count <= SKIPS_MAX
                && previous.is_some_and(|previous| above > *previous)
                && !self.history.is_cut
            {
                openings
                    .push([vec![START.to_owned()], vec![heading; count]].concat().join(NEXT_LINE));
            }
        }
        openings.truncate(3);
        match previous {
            None if !self.history.is_cut => openings.push(START.to_owned()),
            None => {}
            Some(previous) => openings.extend(
                self.template(*previous)
                    .heading(Keep::Everything)
                    .map(|end| [START, &end].join(NEXT_LINE)),
            ),
        }
        // The last section is closed by what opened it, in case another one follows.
        let (closed_at, closed_after) =
            next.map_or((first, previous.copied()), |next| (*next, Some(last)));
        let mut closings = self.headings(closed_at, others, &[Keep::Nothing, Keep::Everything]);
        closings.retain(|(above, _)| Some(*above) > closed_after);
        let mut closings: Vec<_> = closings.into_iter().map(|(_, heading)| heading).collect();
        closings.extend(self.template(closed_at).heading(Keep::Everything));
        let mut patterns = Vec::new();
        for opening in &openings {
            for closing in &closings {
                patterns.push(
                    [opening.as_str(), &line.with_group(self.group), closing].join(NEXT_LINE),
                );
            }
        }
        patterns
    }

    /// Counted from the start of the output: once, or in turns with the other series.
    fn by_position(&self, line: &LinePattern, others: &[usize], first: usize) -> Vec<String> {
        let skips = others.iter().filter(|other| **other < first).count();
        let mut patterns = Vec::new();
        if skips <= SKIPS_MAX && !self.history.is_cut {
            let mut steps = vec![line.without_group(); skips];
            steps.push(line.with_group(self.group));
            let once = [START, &steps.join(NEXT_LINE)].join(NEXT_LINE);
            if self.options.single_epoch {
                patterns.push(once.clone());
            }
            while steps.len() <= SKIPS_MAX {
                patterns.push(steps.join(NEXT_LINE));
                steps.push(line.without_group());
            }
            patterns.push(once);
        }
        patterns.push([&line.with_group(self.group), END].join(NEXT_LINE));
        patterns
    }
}
