//! Reads the records of a CSV file in order, each with its starting line. Handles quoting and
//! delimiters, but does not interpret cells.

use crate::error::DataError;
use crate::readers::delimited::dialect::Syntax;
use crate::readers::delimited::lines::{LINE_BYTES_MAX, LineError, Lines};
use crate::readers::delimited::record::CsvRecord;
use crate::source::data_file::DataFile;
use crate::source::input::{Compression, Input, read_error};
use csv_core::ReadRecordResult;
use std::io::{self, BufRead};
use std::sync::Arc;

/// An open CSV file.
pub(crate) struct RecordReader {
    path: Arc<str>,
    packing: Compression,
    compression: Syntax,
    lines: Lines<Box<dyn BufRead>>,
    /// Bytes of the current line that belong to no record yet.
    unread: usize,
    /// For records with quotes: the parser, the bytes of their cells, and where each ends.
    parser: csv_core::Reader,
    bytes: Vec<u8>,
    ends: Vec<usize>,
    /// The line on which the last record started, from 1.
    pub(crate) first_line: u64,
    has_started: bool,
    /// Lines of the form `# text` above the first record.
    pub(crate) comments: u64,
}

impl RecordReader {
    pub(crate) fn open(file: &DataFile, syntax: Syntax) -> Result<Self, DataError> {
        let Input { compression, bytes } = Input::open(file)?;
        Ok(Self {
            path: file.name.clone(),
            packing: compression,
            compression: syntax,
            lines: Lines::new(bytes, syntax),
            unread: 0,
            parser: csv_core::ReaderBuilder::new()
                .delimiter(syntax.delimiter)
                .quoting(syntax.quoting)
                .build(),
            bytes: vec![0; 1024],
            ends: vec![0; 64],
            first_line: 1,
            has_started: false,
            comments: 0,
        })
    }

    /// Reads the next record; `false` at the end. Skips blank lines and, at the start, comments and
    /// Excel's `sep=;`.
    pub(crate) fn read(&mut self, record: &mut CsvRecord) -> Result<bool, DataError> {
        while self.next(record).map_err(|error| self.to_data_error(error))? {
            if self.has_started {
                return Ok(true);
            }
            if record[0].starts_with('#') && record.len() == 1 {
                self.comments += 1;
            } else if !record[0].to_ascii_lowercase().starts_with("sep=")
                || record.iter().skip(1).any(|cell| !cell.is_empty())
            {
                // NumPy writes its header as `# a b c`.
                if self.compression.delimiter == b' ' && &record[0] == "#" {
                    record.fill(record.clone().iter().skip(1), b' ');
                }
                self.has_started = true;
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn next(&mut self, record: &mut CsvRecord) -> io::Result<bool> {
        while self.unread <= 1 {
            if !self.lines.advance()? {
                return Ok(false);
            }
            self.unread = self.lines.line().len();
        }
        self.first_line = self.lines.number;
        let line = self.lines.line();
        if self.unread < line.len() || memchr::memchr2(b'"', b'\r', line).is_some() {
            return self.parse(record);
        }
        self.unread = 0;
        record.split(text(&line[..line.len() - 1])?, self.compression.delimiter);
        Ok(true)
    }

    /// A record with quotes, which may span lines, or one that a lone carriage return ends.
    fn parse(&mut self, record: &mut CsvRecord) -> io::Result<bool> {
        let mut length = 0;
        let mut cells = 0;
        loop {
            if self.unread == 0 {
                if !self.lines.advance()? {
                    return Ok(false);
                }
                self.unread = self.lines.line().len();
            }
            let input = &self.lines.line()[self.lines.line().len() - self.unread..];
            let (result, read, written, ended) =
                self.parser.read_record(input, &mut self.bytes[length..], &mut self.ends[cells..]);
            (self.unread, length, cells) = (self.unread - read, length + written, cells + ended);
            match result {
                ReadRecordResult::InputEmpty => {}
                ReadRecordResult::OutputFull => self.bytes.resize(2 * self.bytes.len(), 0),
                ReadRecordResult::OutputEndsFull => self.ends.resize(2 * self.ends.len(), 0),
                ReadRecordResult::Record | ReadRecordResult::End => break,
            }
        }
        let all = text(&self.bytes[..length])?;
        let mut start = 0;
        let cell =
            |end: &usize| all.get(std::mem::replace(&mut start, *end)..*end).unwrap_or_default();
        record.fill(self.ends[..cells].iter().map(cell), self.compression.delimiter);
        Ok(true)
    }

    /// The line on which the last record ended.
    pub(crate) fn last_line(&self) -> u64 {
        self.lines.number
    }

    pub(crate) fn has_stray_quotes(&self) -> bool {
        self.lines.quotes.may_be_stray
    }

    fn to_data_error(&self, source: io::Error) -> DataError {
        let path = self.path.to_string();
        match source.get_ref().and_then(|inner| inner.downcast_ref::<LineError>()) {
            Some(LineError::OpenQuote(line)) => DataError::OpenQuote { path, line: *line },
            Some(LineError::TooLong(line)) => {
                DataError::LongLine { path, line: *line, limit: LINE_BYTES_MAX }
            }
            None => read_error(&path, self.packing, source),
        }
    }
}

/// The encoding was checked when the file was opened, but the file may have changed.
fn text(bytes: &[u8]) -> io::Result<&str> {
    str::from_utf8(bytes).map_err(io::Error::other)
}
