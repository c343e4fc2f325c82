//! The records of a CSV file one after the other, each with the line where it starts.
//! Knows quoting and delimiters, never what a cell means.

use crate::data_file::DataFile;
use crate::dialect::Syntax;
use crate::error::DataError;
use crate::input::{Input, Packing, read_error};
use crate::lines::{LINE_BYTES_MAX, LineError, Lines};
use csv::StringRecord;
use std::io::{self, BufRead};
use std::sync::Arc;

/// An open CSV file.
pub(crate) struct Records {
    path: Arc<str>,
    packing: Packing,
    reader: csv::Reader<Lines<Box<dyn BufRead>>>,
    has_begun: bool,
    /// Lines of the form `# text` above the first record.
    pub(crate) comments: u64,
    splits_at_blanks: bool,
}

impl Records {
    pub(crate) fn open(file: &DataFile, syntax: Syntax) -> Result<Self, DataError> {
        let Input { packing, bytes } = Input::open(file)?;
        let reader = csv::ReaderBuilder::new()
            .has_headers(false)
            .flexible(true)
            .delimiter(syntax.delimiter)
            .quoting(syntax.quoting)
            .from_reader(Lines::new(bytes, syntax));
        Ok(Self {
            path: file.name.clone(),
            packing,
            reader,
            has_begun: false,
            comments: 0,
            splits_at_blanks: syntax.delimiter == b' ',
        })
    }

    /// Reads the next record; `false` at the end. Skips blank lines and, at the start, comments and
    /// Excel's `sep=;`.
    pub(crate) fn read(&mut self, record: &mut StringRecord) -> Result<bool, DataError> {
        while self.reader.read_record(record).map_err(|error| self.explain(error))? {
            if self.has_begun {
                return Ok(true);
            }
            if record[0].starts_with('#') && record.len() == 1 {
                self.comments += 1;
            } else if !record[0].to_ascii_lowercase().starts_with("sep=")
                || record.iter().skip(1).any(|it| !it.is_empty())
            {
                // NumPy writes its header as `# a b c`.
                if self.splits_at_blanks && &record[0] == "#" {
                    *record = record.iter().skip(1).collect();
                }
                self.has_begun = true;
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The line on which the last record ended, from 1.
    pub(crate) fn last_line(&self) -> u64 {
        self.reader.position().line().saturating_sub(1).max(1)
    }

    /// The line on which it started. The reader's own start of a record lies before any blank lines.
    pub(crate) fn line_of(&self, record: &StringRecord) -> u64 {
        let breaks = memchr::memchr_iter(b'\n', record.as_slice().as_bytes()).count();
        self.last_line().saturating_sub(breaks as u64).max(1)
    }

    pub(crate) fn has_stray_quotes(&self) -> bool {
        self.reader.get_ref().quotes.may_be_stray
    }

    fn explain(&self, error: csv::Error) -> DataError {
        let path = self.path.to_string();
        let source = match error.into_kind() {
            csv::ErrorKind::Io(source) => source,
            other => io::Error::other(format!("{other:?}")),
        };
        match source.get_ref().and_then(|inner| inner.downcast_ref::<LineError>()) {
            Some(LineError::OpenQuote(line)) => DataError::OpenQuote { path, line: *line },
            Some(LineError::TooLong(line)) => {
                DataError::LongLine { path, line: *line, limit: LINE_BYTES_MAX }
            }
            None => read_error(&path, self.packing, source),
        }
    }
}
