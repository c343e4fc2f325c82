//! Rows of a CSV file that parse, but are probably not examples. They are reported, never dropped.

use crate::rows::{Cells, Chunk};

const TOTALS: [&str; 8] =
    ["total", "totals", "grand total", "sum", "average", "mean", "summe", "gesamt"];

#[derive(Debug, Default)]
pub(crate) struct SuspectRows {
    /// The first quoted cell that seems to have swallowed rows.
    swallowed: Option<String>,
    /// How many cells are labels such as `Total`, and the one in the last row so far.
    totals: u64,
    last_total: Option<String>,
}

impl SuspectRows {
    pub(crate) fn add(&mut self, chunk: &Chunk, delimiter: char) {
        let width = chunk.columns.len();
        self.last_total = None;
        for (column, cells) in chunk.columns.iter().enumerate() {
            let Cells::Texts(texts) = cells else { continue };
            if self.swallowed.is_none() && width > 1 && texts.contains('\n') {
                self.swallowed = texts.iter().enumerate().find_map(|(row, text)| {
                    let rows = swallowed_rows(text, delimiter, column, width)?;
                    Some(format!(
                        "{}: a quoted cell spans {} lines that look like rows; if its opening quote is \
                         part of the value, remove it, or quote the cell and double it",
                        chunk.places.name(row), rows + 1
                    ))
                });
            }
            for (row, text) in texts.iter().enumerate().take_while(|_| column < 2) {
                if TOTALS.iter().any(|total| total.eq_ignore_ascii_case(text.trim_end_matches(':')))
                {
                    self.totals += 1;
                    self.last_total = (row + 1 == texts.len()).then(|| format!(
                        "{}: the last row is labelled {text:?} and is used as an example; delete it if it is a summary",
                        chunk.places.name(row)
                    ));
                }
            }
        }
    }

    pub(crate) fn warnings(&self) -> impl Iterator<Item = String> {
        // A label that recurs is a category.
        self.swallowed.iter().chain(self.last_total.iter().filter(|_| self.totals <= 2)).cloned()
    }
}

/// How many rows a cell hides, if each of its lines has exactly the delimiters of a row.
fn swallowed_rows(text: &str, delimiter: char, column: usize, width: usize) -> Option<usize> {
    let counts: Vec<usize> = text.split('\n').map(|line| line.matches(delimiter).count()).collect();
    let [first, middle @ .., last] = &counts[..] else { return None };
    let fits =
        *first == width - 1 - column && *last == column && middle.iter().all(|it| *it == width - 1);
    fits.then_some(counts.len() - 1)
}
