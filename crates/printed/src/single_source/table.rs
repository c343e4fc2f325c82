//! Tables with a header: which title each number of a row stands under.

use crate::number;
use std::ops::Range;

const SEPARATORS: [&str; 6] = ["│", "┃", "|", "\t", ",", "  "];

#[derive(Debug)]
struct Column {
    title: String,
    /// In characters from the start of the line.
    extent: Range<usize>,
}

#[derive(Debug, Default)]
pub(super) struct Table {
    columns: Vec<Column>,
    /// Only single spaces separate the titles, so the header may be a sentence.
    is_doubtful: bool,
}

/// A number in a row.
#[derive(Debug)]
pub(super) struct Cell {
    pub(super) title: String,
    pub(super) span: Range<usize>,
}

/// The text in front of a progress bar, where Ultralytics prints headers and rows.
fn before_bar(text: &str) -> &str {
    let is_percentage =
        |rest: &str| rest[number::digits(rest)..].starts_with('%') && rest.contains('/');
    let colon = text.match_indices(':').find(|(at, _)| is_percentage(text[at + 1..].trim_start()));
    colon.map_or(text, |(at, _)| &text[..at])
}

fn split(text: &str, separator: &str) -> Vec<Range<usize>> {
    let mut spans = Vec::new();
    let mut start = 0;
    for part in text.split(separator) {
        let indent = part.len() - part.trim_start().len();
        if !part.trim().is_empty() {
            spans.push(start + indent..start + part.trim_end().len());
        }
        start += part.len() + separator.len();
    }
    spans
}

fn extent(text: &str, indent: usize, span: &Range<usize>) -> Range<usize> {
    let column = |at: usize| indent + text[..at].chars().count();
    column(span.start)..column(span.end)
}

impl Table {
    /// Takes a header, or returns the numbers of a row. `text` was trimmed of `indent` spaces.
    pub(super) fn read(&mut self, text: &str, indent: usize, metrics: &[String]) -> Vec<Cell> {
        let text = before_bar(text);
        let separator = SEPARATORS.into_iter().find(|separator| text.contains(separator));
        let spans = split(text, separator.unwrap_or(" "));
        let is_number = |span: &Range<usize>| number::float(&text[span.clone()]).is_some();
        let numbers = spans.iter().filter(|span| is_number(span)).count();
        if numbers == 0 {
            self.take_header(text, indent, &spans, separator, metrics);
            return Vec::new();
        }
        let is_row = if self.is_doubtful || separator.is_none() {
            numbers + 1 >= spans.len() && spans.len() == self.columns.len()
        } else {
            2 * numbers + 1 >= spans.len() && spans.len() > 1
        };
        if !is_row || text.contains(": ") || text.contains('=') {
            return Vec::new();
        }
        let mut cells = Vec::new();
        for (at, span) in spans.iter().enumerate().filter(|(_, span)| is_number(span)) {
            // With an empty cell or an untitled label, only the alignment tells the column.
            let column = if spans.len() == self.columns.len() {
                self.columns.get(at)
            } else {
                self.column_over(&extent(text, indent, span))
            };
            cells.extend(
                column.map(|column| Cell { title: column.title.clone(), span: span.clone() }),
            );
        }
        if 2 * cells.len() <= numbers {
            cells.clear();
        }
        cells
    }

    fn column_over(&self, cell: &Range<usize>) -> Option<&Column> {
        let overlaps =
            |column: &&Column| column.extent.start < cell.end && cell.start < column.extent.end;
        let mut columns = self.columns.iter().filter(overlaps);
        columns.next().filter(|_| columns.next().is_none())
    }

    fn take_header(
        &mut self,
        text: &str,
        indent: usize,
        spans: &[Range<usize>],
        separator: Option<&str>,
        metrics: &[String],
    ) {
        let title = |span: &Range<usize>| {
            let title = &text[span.clone()];
            if title.contains('(') { title } else { title.trim_end_matches(')') }
        };
        let has_metric = spans
            .iter()
            .any(|span| metrics.iter().any(|name| name.eq_ignore_ascii_case(title(span))));
        let is_other_header = spans.len() > 2
            && separator.is_some_and(|separator| separator != ",")
            && text.contains(char::is_alphabetic);
        let has_values = text.contains(": ") || text.contains('=');
        if (has_metric && spans.len() > 1 || is_other_header) && !has_values {
            let column =
                |span| Column { title: title(span).to_owned(), extent: extent(text, indent, span) };
            self.columns = spans.iter().map(column).collect();
            self.is_doubtful = separator.is_none();
        }
    }
}
