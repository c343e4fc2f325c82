//! The recent output, on which suggested patterns are tried before they are shown.

use super::context::Line;
use super::tokens::Class;
use std::collections::VecDeque;

const LINES_MAX: usize = 10_000;
const BYTES_MAX: usize = 2 << 20;

#[derive(Debug)]
pub(super) struct Entry {
    pub(super) number: usize,
    pub(super) raw: String,
    pub(super) is_bar: bool,
    /// For a bar or per-batch line: its words, its epoch and its batch.
    pub(super) batch: Option<(String, Option<f64>, Option<f64>)>,
}

#[derive(Debug, Default)]
pub(super) struct History {
    pub(super) entries: VecDeque<Entry>,
    bytes: usize,
    /// It has lost the start of the output.
    pub(super) is_cut: bool,
    /// The program has exited. An earlier error stops it, so its later lines are never seen.
    pub(super) is_complete: bool,
}

impl Entry {
    pub(super) fn text(&self) -> &str {
        self.raw.trim()
    }

    /// Whether both are drawings of one bar, or batches of one epoch.
    fn continues(&self, earlier: &Self) -> bool {
        let (Some(new), Some(old)) = (&self.batch, &earlier.batch) else { return false };
        (&new.0, new.1) == (&old.0, old.1) && new.2 >= old.2
    }
}

impl History {
    /// Of a run of bars or per-batch lines, it keeps the first and the last.
    pub(super) fn push(&mut self, raw: &str, line: &Line<'_>) {
        let batch = (line.parsed.is_bar || line.parsed.is_batch).then(|| {
            let words = line.tokens.iter().filter(|token| token.class == Class::Word);
            let batch = line.parsed.position.map(|(batch, _)| batch);
            (words.map(|token| token.text).collect(), line.progress.own_epoch, batch)
        });
        let entry =
            Entry { number: line.number, raw: raw.to_owned(), is_bar: line.parsed.is_bar, batch };
        if self.entries.iter().rev().take(2).filter(|earlier| entry.continues(earlier)).count() == 2
        {
            self.bytes -= self.entries.pop_back().map_or(0, |dropped| dropped.raw.len());
        }
        self.bytes += raw.len();
        self.entries.push_back(entry);
        while self.entries.len() > LINES_MAX || self.bytes > BYTES_MAX {
            self.bytes -= self.entries.pop_front().map_or(0, |dropped| dropped.raw.len());
            self.is_cut = true;
        }
    }

    pub(super) fn place_of(&self, line_number: usize) -> Option<usize> {
        self.entries.binary_search_by_key(&line_number, |entry| entry.number).ok()
    }
}
