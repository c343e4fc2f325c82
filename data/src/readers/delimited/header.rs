//! Finds the header among the first records of a text table, below any title rows.

use crate::cell::{case_folded, number};
use crate::readers::delimited::record::CsvRecord;
use std::collections::{BTreeMap, HashSet};

/// The most common number of cells. A tie goes to the earliest record with several cells.
pub(crate) fn modal_width(sample: &[CsvRecord]) -> usize {
    let mut counts = BTreeMap::new();
    for record in sample.iter() {
        *counts.entry(record.len()).or_insert(0) += 1;
    }
    sample
        .iter()
        .rev()
        .map(CsvRecord::len)
        .max_by_key(|width| (counts[width], *width > 1))
        .unwrap_or(0)
}

pub(crate) fn filled_cells(record: &CsvRecord) -> usize {
    record.iter().filter(|cell| !cell.trim().is_empty()).count()
}

pub(crate) fn has_values(record: &CsvRecord) -> bool {
    record.iter().any(is_value)
}

/// Whether a cell is a number or a date rather than a name.
pub(crate) fn is_value(cell: &str) -> bool {
    let cell = cell.trim();
    cell.trim_start_matches(['+', '-', '.', ','])
        .starts_with(|character: char| character.is_ascii_digit())
        && cell
            .chars()
            .all(|character| character.is_ascii_digit() || "+-.,:/ eETZ".contains(character))
        || number::parse(cell, '.').is_some()
}

/// The index of the record with one of the case-folded `names`, if nothing above it is data.
pub(crate) fn find_by_name(sample: &[CsvRecord], names: &HashSet<String>) -> Option<usize> {
    let has_name =
        |at: &usize| sample[*at].iter().any(|cell| names.contains(&case_folded(cell.trim())));
    let first = (0..sample.len()).find(has_name)?;
    // A title or a preamble may mention the name too.
    let is_fuller = |at: &usize| {
        filled_cells(&sample[*at]) >= 2 * filled_cells(&sample[first]) && !has_values(&sample[*at])
    };
    let at = (first + 1..sample.len()).filter(is_fuller).find(has_name).unwrap_or(first);
    let header = &sample[at];
    let values_follow = sample[at + 1..].iter().any(has_values);
    let is_title = |record: &CsvRecord| {
        filled_cells(record) < filled_cells(header)
            || record[0].starts_with('#')
            || values_follow && !(has_values(record) && has_values(header))
    };
    sample[..at].iter().all(is_title).then_some(at)
}

/// How many records precede the table: comments, and those that are at most half filled.
pub(crate) fn title_rows(sample: &[CsvRecord]) -> usize {
    let width = modal_width(sample);
    let most =
        sample.iter().filter(|record| record.len() == width).map(filled_cells).max().unwrap_or(0);
    let is_title = |record: &&CsvRecord| {
        2 * filled_cells(record) <= most && !is_value(&record[0])
            || record[0].starts_with('#') && record.len() != width
    };
    let (titles, table) = sample.split_at(sample.iter().take_while(is_title).count());
    let Some((first, below)) = table.split_first() else { return 0 };
    let header_follows = !has_values(first) && below.iter().any(has_values);
    // In a table of two columns, a lone cell may be the header of numbers with decimal commas.
    let cannot_be_rows =
        titles.iter().all(|record| record.len() == 1 && width > 2 || record[0].starts_with('#'));
    if header_follows || cannot_be_rows { titles.len() } else { 0 }
}

/// Whether each row starts with a name that the header has no cell for, as R writes tables.
pub(crate) fn has_row_names(table: &[CsvRecord], are_quoted: impl FnOnce() -> bool) -> bool {
    let [header, rows @ ..] = table else { return false };
    let is_longer = |row: &CsvRecord| row.len() == header.len() + 1;
    if !rows.iter().all(is_longer) || rows.iter().all(|row| row[header.len()].trim().is_empty()) {
        return false;
    }
    let names: HashSet<&str> = rows.iter().map(|row| &row[0]).collect();
    let counts_from =
        |first| rows.iter().zip(first..).all(|(row, number)| row[0].parse() == Ok(number));
    let count_up = counts_from(0_usize) || counts_from(1);
    names.len() == rows.len()
        && (rows.len() > 2
            && header.len() > 1
            && (count_up || !names.iter().any(|name| is_value(name)))
            || are_quoted())
}

/// The number of trailing empty header cells that no row has.
pub(crate) fn excess(table: &[CsvRecord]) -> usize {
    let [header, rows @ ..] = table else { return 0 };
    let width = rows.iter().map(CsvRecord::len).max().unwrap_or(header.len());
    let are_empty = header.iter().skip(width).all(|cell| cell.trim().is_empty());
    if are_empty { header.len().saturating_sub(width) } else { 0 }
}

/// Whether the first record names the columns.
pub(crate) fn has_header(sample: &[CsvRecord]) -> bool {
    let Some((first, below)) = sample.split_first() else { return true };
    let counts = counts_up(first);
    let mut name_votes = 0;
    let mut value_votes = 0;
    for (number, cell) in first.iter().enumerate() {
        let column = || below.iter().filter_map(|record| record.get(number)).map(str::trim);
        match cell.trim() {
            "" => {}
            cell if is_value(cell) => value_votes += usize::from(!counts),
            // A class label recurs in its column; a column name does not.
            cell if column().any(|other| other == cell) => value_votes += 1,
            _ => {
                let mut filled = column().filter(|cell| !cell.is_empty()).peekable();
                name_votes += usize::from(filled.peek().is_some() && filled.all(is_value));
            }
        }
    }
    value_votes == 0 || name_votes > value_votes
}

/// Whether a record's numbers go up by one, as years or default column names do.
fn counts_up(record: &CsvRecord) -> bool {
    let numbers: Vec<i64> = record.iter().filter_map(|cell| cell.trim().parse().ok()).collect();
    numbers.len() > 2 && numbers.windows(2).all(|pair| pair[0].checked_add(1) == Some(pair[1]))
}
