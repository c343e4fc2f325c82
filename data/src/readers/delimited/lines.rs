//! Normalises line endings, and checks that lines have a bounded length and that quotes are closed.
//! Line numbers then match an editor's, whatever wrote the file.

use crate::readers::delimited::dialect::Syntax;
use crate::readers::delimited::quotes::QuoteTracker;
use std::io::{self, BufRead, ErrorKind, Read};
use thiserror::Error;

/// The longest line accepted: a million cells of 64 bytes.
pub(crate) const LINE_BYTES_MAX: usize = 64 << 20;

/// An invalid line. It is wrapped in an [`io::Error`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub(crate) enum LineError {
    /// Over [`LINE_BYTES_MAX`].
    #[error("line {0} is too long")]
    TooLong(u64),
    /// The quote that opens on this line is never closed.
    #[error("the quote of line {0} is not closed")]
    OpenQuote(u64),
}

/// Reads `inner`; every line comes out ended by a single `\n`, the last one too.
pub(crate) struct Lines<R> {
    inner: R,
    line: Vec<u8>,
    /// The current line number, from 1.
    pub(crate) number: u64,
    pub(crate) quotes: QuoteTracker,
    /// `\r` in classic Mac OS files.
    terminator: u8,
    /// Bytes since the start of the record, which may span lines inside quotes.
    record_bytes: usize,
}

impl<R: BufRead> Lines<R> {
    pub(crate) fn new(inner: R, syntax: Syntax) -> Self {
        Self {
            inner,
            line: Vec::new(),
            number: 0,
            quotes: QuoteTracker::new(syntax),
            terminator: b'\n',
            record_bytes: 0,
        }
    }

    fn start(&mut self) -> io::Result<()> {
        let start = self.inner.fill_buf()?;
        if !start.contains(&b'\n') && start.trim_ascii_end().contains(&b'\r') {
            self.terminator = b'\r';
        }
        if start.starts_with("\u{feff}".as_bytes()) {
            self.inner.consume(3);
        }
        Ok(())
    }

    pub(crate) fn line(&self) -> &[u8] {
        &self.line
    }

    /// Fetches the next line; `false` at the end.
    pub(crate) fn advance(&mut self) -> io::Result<bool> {
        if self.number == 0 {
            self.start()?;
        }
        self.line.clear();
        self.number += 1;
        let limit = LINE_BYTES_MAX as u64 + 1;
        let length = self.inner.by_ref().take(limit).read_until(self.terminator, &mut self.line)?;
        self.check(length).map_err(|error| io::Error::new(ErrorKind::InvalidData, error))?;
        if length > 0 {
            self.line.pop_if(|end| *end == b'\n');
            while self.line.pop_if(|end| *end == b'\r').is_some() {}
            self.quotes.process_line(&mut self.line, self.number);
            self.line.push(b'\n');
        }
        Ok(length > 0)
    }

    fn check(&mut self, length: usize) -> Result<(), LineError> {
        self.record_bytes = length + self.quotes.open_since.map_or(0, |_| self.record_bytes);
        match self.quotes.open_since {
            _ if length > LINE_BYTES_MAX => Err(LineError::TooLong(self.number)),
            Some(line) if length == 0 || self.record_bytes > LINE_BYTES_MAX => {
                Err(LineError::OpenQuote(line))
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(bytes: &[u8]) -> io::Result<String> {
        let mut lines = Lines::new(bytes, Syntax::CSV);
        let mut text = String::new();
        while lines.advance()? {
            text += str::from_utf8(lines.line()).unwrap();
        }
        Ok(text)
    }

    #[test]
    fn every_line_ends_in_one_newline() {
        assert_eq!(read(b"a\r\nb\n\nc").unwrap(), "a\nb\n\nc\n");
        assert_eq!(read(b"").unwrap(), "");
        assert_eq!(read(b"\r\n").unwrap(), "\n");
    }

    #[test]
    fn endless_line_is_rejected_not_buffered() {
        let endless = io::BufReader::new(io::repeat(b'1'));
        let error = Lines::new(endless, Syntax::CSV).advance().unwrap_err();
        let inner = error.get_ref().and_then(|inner| inner.downcast_ref::<LineError>());
        assert_eq!(inner, Some(&LineError::TooLong(1)));
    }
}
