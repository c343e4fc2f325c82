//! The rows of a text table whose cells are parted by a delimiter. Never guesses how it is written.

use crate::data_file::DataFile;
use crate::dialect::Dialect;
use crate::error::DataError;
use crate::examples::Examples;
use crate::heads;
use crate::records::Records;
use crate::rows::{CHUNK_CELLS, Cells, Chunk, ColumnHead, Form, PlaceUnit, Places, Rows, Texts};
use csv::StringRecord;

/// An open file; the current record is the next row.
pub(crate) struct CsvRows {
    records: Records,
    heads: Vec<ColumnHead>,
    ended: bool,
    keeps_empty_rows: bool,
}

impl CsvRows {
    /// Opens `file`.
    ///
    /// # Errors
    /// Nothing in it, or names that do not tell the columns apart.
    pub(crate) fn open(file: &DataFile, dialect: Dialect) -> Result<Self, DataError> {
        let mut records = Records::open(file, dialect.delimiter)?;
        for _ in 0..dialect.title_rows {
            records.advance()?;
        }
        if !records.advance()? {
            let path = file.name.to_string();
            return Err(DataError::NoRows { path, found: "is empty", expected: "rows" });
        }
        let names = records.record().iter().map(|cell| if dialect.header { cell } else { "" });
        let heads = heads::of(&file.name, names.map(|name| (name, Form::Text)))?;
        let mut rows =
            Self { records, heads, ended: false, keeps_empty_rows: dialect.keeps_empty_rows };
        if dialect.header {
            rows.advance()?;
        }
        Ok(rows)
    }

    /// Moves to the next row; spreadsheets write empty ones as `;;;`.
    fn advance(&mut self) -> Result<bool, DataError> {
        loop {
            if !self.records.advance()? {
                self.ended = true;
                return Ok(false);
            }
            if self.keeps_empty_rows && self.is_whole()
                || !self.records.record().iter().all(is_blank)
            {
                return Ok(true);
            }
        }
    }

    /// Whether the row has a cell for each column; blank cells at its end are no harm.
    fn is_whole(&self) -> bool {
        let (record, width) = (self.records.record(), self.heads.len());
        record.len() == width || record.len() > width && record.iter().skip(width).all(is_blank)
    }

    /// All rows that are not whole, from the current one to the end.
    fn ragged(&mut self) -> DataError {
        let (mut rows, mut longer) = (Examples::default(), true);
        loop {
            if !self.is_whole() {
                let (line, cells) = (self.records.line(), self.records.record().len());
                longer &= cells > self.heads.len();
                rows.add(|| format!("line {line} has {cells}"));
            }
            match self.advance() {
                Ok(true) => {}
                Ok(false) => break,
                Err(error) => return error,
            }
        }
        let hint = match longer {
            true if self.heads.len() == 1 => "; no title may stand before the table",
            true => "; a text with a delimiter in it must stand in quotes",
            false => "",
        };
        let (path, expected) = (self.records.path().to_string(), self.heads.len());
        DataError::Ragged { path, expected, rows, hint }
    }
}

fn is_blank(cell: &str) -> bool {
    cell.trim().is_empty()
}

fn push(columns: &mut [Texts], record: &StringRecord) {
    columns.iter_mut().zip(record).for_each(|(column, cell)| column.push(cell));
}

impl Rows for CsvRows {
    fn heads(&self) -> &[ColumnHead] {
        &self.heads
    }

    fn next(&mut self) -> Result<Option<Chunk>, DataError> {
        if self.ended {
            return Ok(None);
        }
        let rows = (CHUNK_CELLS / self.heads.len()).max(1);
        let mut columns = vec![Texts::default(); self.heads.len()];
        let mut numbers = Vec::with_capacity(rows);
        while numbers.len() < rows && !self.ended {
            if !self.is_whole() {
                return Err(self.ragged());
            }
            numbers.push(self.records.line());
            push(&mut columns, self.records.record());
            self.advance()?;
        }
        let places = Places { path: self.records.path().clone(), unit: PlaceUnit::Line, numbers };
        Ok(Some(Chunk { places, columns: columns.into_iter().map(Cells::Texts).collect() }))
    }
}

#[cfg(test)]
#[path = "csv_rows_tests.rs"]
mod tests;
