//! The rows of a delimited text table in a known [`Dialect`]. Counts every record that it skips.

use crate::cell::truncated;
use crate::diagnostic::counted;
use crate::error::DataError;
use crate::examples::Examples;
use crate::inference::suspect_rows::summary_label;
use crate::readers::chunk_rows::{CHUNK_BYTES, chunk_rows};
use crate::readers::column_names;
use crate::readers::delimited::dialect::Dialect;
use crate::readers::delimited::formula;
use crate::readers::delimited::header::{filled_cells, has_values};
use crate::readers::delimited::record::CsvRecord;
use crate::readers::delimited::records::RecordReader;
use crate::rows::{
    Cells, Chunk, ColumnHeader, LocationUnit, RowLocations, RowReader, StorageType, Texts,
};
use crate::source::data_file::DataFile;
use crate::transform::rules::Rule;
use std::collections::BTreeMap;
use std::iter::repeat;

/// A longer run of summary and note rows than this is data, not a footer.
const FOOTER_MAX: usize = 30;

pub(crate) struct CsvRows {
    file: DataFile,
    dialect: Dialect,
    records: RecordReader,
    heads: Vec<ColumnHeader>,
    header: Option<CsvRecord>,
    /// The next record, unless the file has ended.
    record: Option<CsvRecord>,
    /// The line on which the previous record ended.
    previous_line: u64,
    /// Records that are a footer if no row follows them, with their lines.
    footer: Vec<(CsvRecord, u64)>,
    /// How often each summary label occurred. One that recurs is a category.
    labels: BTreeMap<&'static str, u64>,
    /// The skipped records, keyed by their description in singular and plural.
    skipped: BTreeMap<[&'static str; 2], Examples>,
}

/// A chunk under construction.
#[derive(Default)]
struct ChunkBuilder {
    columns: Vec<Texts>,
    lines: Vec<u64>,
    bytes: usize,
    ragged: Examples,
    has_short_rows: bool,
}

impl CsvRows {
    /// # Errors
    /// The file is empty, or its column names are not unique.
    pub(crate) fn open(file: &DataFile, dialect: Dialect) -> Result<Self, DataError> {
        let mut records = RecordReader::open(file, dialect.syntax)?;
        let mut record = CsvRecord::default();
        for _ in 0..=dialect.title_rows {
            if !records.read(&mut record)? {
                return Err(DataError::NoRows {
                    path: file.name.to_string(),
                    found: "is empty",
                    expected: "rows",
                });
            }
        }
        if let above @ 1.. = dialect.title_rows as u64 + records.comments {
            let table = if dialect.header { "header" } else { "table" };
            file.record_skipped(format!(
                "{} above the {table} of {}",
                counted(above, "row", "rows"),
                file.name
            ));
        }
        let names =
            record.iter().map(|cell| if dialect.header { unescaped(cell, dialect) } else { "" });
        let names = names.take(record.len().saturating_sub(dialect.header_excess));
        let names = dialect.row_names.then_some("").into_iter().chain(names);
        let heads =
            column_names::unique_headers(&file.name, names.map(|name| (name, StorageType::Text)))?;
        let header = dialect.header.then(|| record.clone());
        let previous_line = records.last_line();
        let has_rows = !dialect.header || records.read(&mut record)?;
        let file = file.clone();
        let record = has_rows.then_some(record);
        let (footer, labels, skipped) = Default::default();
        Ok(Self {
            file,
            dialect,
            records,
            heads,
            header,
            record,
            previous_line,
            footer,
            labels,
            skipped,
        })
    }

    /// Whether a record has a cell for each column. Extra blank cells at its end are allowed.
    fn is_complete(&self, record: &CsvRecord) -> bool {
        let width = self.heads.len();
        record.len() == width || record.len() > width && record.iter().skip(width).all(is_blank)
    }

    /// If the record is not a data row, its description in singular and plural.
    fn skip_reason(&self, record: &CsvRecord) -> Option<[&'static str; 2]> {
        if record.iter().all(is_blank) {
            return (!self.dialect.keeps_all_rows || !self.is_complete(record))
                .then_some(["empty row", "empty rows"]);
        }
        if record[0].starts_with("# ") && !self.is_complete(record) || record.text() == "\x1a" {
            return Some(["comment", "comments"]);
        }
        let repeats = |header: &CsvRecord| {
            header.text() == record.text().trim_start_matches('\u{feff}')
                && header.len() > 1
                && !has_values(header)
        };
        (self.dialect.syntax.rules.has(Rule::FooterRows)
            && self.header.as_ref().is_some_and(repeats))
        .then_some(["repeated header", "repeated headers"])
    }

    fn may_be_footer(&mut self, record: &CsvRecord) -> bool {
        if self.is_complete(record)
            && (self.dialect.keeps_all_rows
                || !self.dialect.syntax.rules.has(Rule::FooterRows)
                || self.heads.len() == 1)
        {
            return false;
        }
        if let Some(label) = label_of(record) {
            *self.labels.entry(label).or_default() += 1;
            return true;
        }
        let first = record[0].trim();
        let is_complete = self.is_complete(record);
        let is_sparse = !is_complete || record.iter().skip(1).all(is_blank);
        is_sparse && first.contains([' ', ':']) && !has_values(record)
            || self.dialect.syntax.rules.has(Rule::FooterRows)
                && starts_note(first)
                && (!is_complete || 2 * filled_cells(record) <= self.heads.len())
    }

    fn handle_record(&mut self, record: &CsvRecord, batch: &mut ChunkBuilder) {
        let line = self.records.first_line;
        let after = std::mem::replace(&mut self.previous_line, self.records.last_line()) + 1;
        if self.dialect.keeps_all_rows && self.heads.len() == 1 {
            // With one column, a missing value is a blank line.
            for blank in after..line {
                self.push(&CsvRecord::blank(), blank, batch);
            }
        }
        if let Some(what) = self.skip_reason(record) {
            self.skipped.entry(what).or_default().add(|| format!("{}:{line}", self.file.name));
        } else if self.may_be_footer(record) && self.footer.len() < FOOTER_MAX {
            self.footer.push((record.clone(), line));
        } else {
            for (record, line) in std::mem::take(&mut self.footer).iter() {
                self.push(record, *line, batch);
            }
            self.push(record, line, batch);
        }
    }

    fn push(&self, record: &CsvRecord, line: u64, batch: &mut ChunkBuilder) {
        let is_padded = self.dialect.pad_rows && record.len() < self.heads.len();
        if !self.is_complete(record) && !is_padded {
            batch.has_short_rows |= record.len() < self.heads.len();
            batch.ragged.add(|| format!("line {line} has {}", record.len()));
        } else if batch.ragged.count == 0 {
            batch.lines.push(line);
            batch.bytes += record.text().len();
            for (column, cell) in batch.columns.iter_mut().zip(record.iter().chain(repeat(""))) {
                column.push(unescaped(cell, self.dialect));
            }
        }
    }

    fn finish(&mut self, batch: &mut ChunkBuilder) {
        for (record, line) in std::mem::take(&mut self.footer) {
            if label_of(&record).is_some_and(|label| self.labels[label] > 1) {
                self.push(&record, line, batch);
                continue;
            }
            let first = truncated(record.iter().find(|cell| !is_blank(cell)).unwrap_or_default());
            self.skipped
                .entry(["footer row", "footer rows"])
                .or_default()
                .add(|| format!("{}:{line} ({first:?})", self.file.name));
        }
        for ([one, many], rows) in &self.skipped {
            self.file.record_skipped(format!("{}: {rows}", counted(rows.count, one, many)));
        }
    }
}

fn is_blank(cell: &str) -> bool {
    cell.trim_start().is_empty()
}

/// `Source: …`, `Notes`, `© …`, `* …` or a rule such as `-----`.
fn starts_note(cell: &str) -> bool {
    const WORDS: [&str; 7] =
        ["note", "notes", "footnotes", "source", "sources", "quelle", "fuente"];
    let word = || cell.split([' ', ':']).next().unwrap_or_default();
    match cell.chars().next() {
        Some('©' | '*') => true,
        Some('A'..='z') if WORDS.iter().any(|keyword| keyword.eq_ignore_ascii_case(word())) => true,
        _ => cell.len() > 2 && !cell.contains(char::is_alphanumeric),
    }
}

/// The first filled cell, if it is a label such as `Total`.
fn label_of(record: &CsvRecord) -> Option<&'static str> {
    summary_label(record.iter().find(|cell| !is_blank(cell))?)
}

/// Removes the escapes that keep a spreadsheet from evaluating a cell: `'=1+1`, `="007"`.
#[inline]
fn unescaped(cell: &str, dialect: Dialect) -> &str {
    match cell.as_bytes() {
        _ if !dialect.syntax.rules.has(Rule::Escapes) => cell,
        [b'\'', ..] => formula::unescape(cell),
        [b'=', b'"', inner @ .., b'"'] if inner.iter().all(u8::is_ascii_digit) => {
            &cell[2..cell.len() - 1]
        }
        _ => cell,
    }
}

impl RowReader for CsvRows {
    fn headers(&self) -> &[ColumnHeader] {
        &self.heads
    }

    fn next(&mut self) -> Result<Option<Chunk>, DataError> {
        let Some(mut record) = self.record.take() else { return Ok(None) };
        let rows = chunk_rows(&self.heads);
        let columns = self.heads.iter().map(|_| Texts::with_capacity(rows)).collect();
        let mut batch = ChunkBuilder { columns, ..ChunkBuilder::default() };
        loop {
            self.handle_record(&record, &mut batch);
            if !self.records.read(&mut record)? {
                self.finish(&mut batch);
                break;
            }
            // After a ragged row, the rest of the file is searched for more.
            if batch.ragged.count == 0 && (batch.lines.len() >= rows || batch.bytes >= CHUNK_BYTES)
            {
                self.record = Some(record);
                break;
            }
        }
        if let Some(rows) = batch.ragged.non_empty() {
            let hint = match batch.has_short_rows {
                _ if self.records.has_stray_quotes() => {
                    "; if quotes are part of the values, set data.quoting = false (predict: --quoting false)"
                }
                false => {
                    "; row names need a header cell, and a value that contains the delimiter must be quoted"
                }
                true => {
                    "; if rows leave out their last cells when those are empty, set data.pad_rows = true"
                }
            };
            return Err(DataError::Ragged {
                path: self.file.name.to_string(),
                expected: self.heads.len(),
                rows,
                hint,
            });
        }
        let places = RowLocations {
            path: self.file.name.clone(),
            unit: LocationUnit::Line,
            numbers: batch.lines,
        };
        Ok((places.len() > 0).then(|| Chunk {
            locations: places,
            columns: batch.columns.into_iter().map(Cells::Texts).collect(),
        }))
    }
}

#[cfg(test)]
#[path = "csv_rows_tests.rs"]
mod tests;
