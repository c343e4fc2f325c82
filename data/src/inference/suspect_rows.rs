//! Rows of a CSV file that parse, but are probably not examples. They are reported, never dropped.

use crate::examples::Examples;
use crate::rows::{Cells, Chunk};
use crate::source::files::Files;

const TOTALS: [&str; 13] = [
    "total",
    "totals",
    "grand total",
    "subtotal",
    "sum",
    "summe",
    "gesamt",
    "gesamtergebnis",
    "totale",
    "totaal",
    "total général",
    "Итого",
    "合计",
];
/// These are also common categories.
const STATISTICS: [&str; 3] = ["average", "mean", "median"];

/// The summary-row label, such as "total", that a cell matches.
pub(crate) fn summary_label(cell: &str) -> Option<&'static str> {
    if cell.len() < 3 || cell.as_bytes()[1] < b'A' {
        return None;
    }
    let cell = cell.trim().trim_end_matches(':');
    TOTALS.into_iter().chain(STATISTICS).find(|label| label.eq_ignore_ascii_case(cell))
}

#[derive(Debug, Default)]
pub(crate) struct SuspectRows {
    rows: u64,
    /// Quoted cells that seem to have swallowed rows.
    swallowed: Examples,
    totals: Examples,
}

impl SuspectRows {
    pub(crate) fn add(&mut self, chunk: &Chunk, files: &Files) {
        let width = chunk.columns.len();
        self.rows += chunk.locations.len() as u64;
        for (column, cells) in
            chunk.columns.iter().enumerate().take_while(|_| files.header().is_some())
        {
            let Cells::Texts(texts) = cells else { continue };
            if let Some(delimiter) = files.delimiter()
                && width > 1
                && texts.has_line_breaks()
            {
                for (row, text) in texts.iter().enumerate() {
                    if let Some(rows) = swallowed_rows(text, delimiter, column, width) {
                        self.swallowed
                            .add(|| format!("{} ({} lines)", chunk.locations.name(row), rows + 1));
                    }
                }
            }
            for (row, text) in texts.iter().enumerate().take_while(|_| column < 2) {
                if matches!(text.as_bytes(), [.., b' ', b'T', b'o', b't', b'a', b'l'])
                    || summary_label(text).is_some_and(|label| TOTALS.contains(&label))
                {
                    self.totals.add(|| format!("{} ({text:?})", chunk.locations.name(row)));
                }
            }
        }
    }

    /// Warns of quoted cells that span rows. `fix` is how the user turns quoting off.
    pub(crate) fn swallowed(&self, fix: &str) -> Option<String> {
        let cells = self.swallowed.clone().non_empty()?;
        Some(format!(
            "a quoted cell spans lines that look like rows: {cells}; if quotes are part of the values, {fix}"
        ))
    }

    pub(crate) fn warnings(&self, fix: &str) -> impl Iterator<Item = String> {
        // A frequent label is a category.
        let totals = self
            .totals
            .clone()
            .non_empty()
            .filter(|totals| totals.count == 1 || 5 * totals.count < self.rows);
        let totals = totals.map(|rows| {
            format!(
                "rows that look like totals are read as examples: {rows}; delete them if they are"
            )
        });
        self.swallowed(fix).into_iter().chain(totals)
    }
}

/// How many rows a cell hides, if each of its lines has exactly the delimiters of a row.
fn swallowed_rows(text: &str, delimiter: char, column: usize, width: usize) -> Option<usize> {
    let counts: Vec<usize> = text.split('\n').map(|line| line.matches(delimiter).count()).collect();
    let [first, middle @ .., last] = &counts[..] else { return None };
    let fits = *first == width - 1 - column
        && *last == column
        && middle.iter().all(|count| *count == width - 1);
    fits.then_some(counts.len() - 1)
}
