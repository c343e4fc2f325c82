//! Splits a JSON file into its row objects, whether one per line or all in one array. Only finds
//! their boundaries, and does not parse them.

use crate::error::DataError;
use crate::source::data_file::DataFile;
use crate::source::input::{Compression, Input, read_error};
use std::io::BufRead;
use std::sync::Arc;

/// The longest object accepted.
const OBJECT_BYTES_MAX: usize = 64 << 20;

/// An open file and its current object.
pub(crate) struct Objects {
    path: Arc<str>,
    packing: Compression,
    bytes: Box<dyn BufRead>,
    line: u64,
    object: Vec<u8>,
}

/// The next item in the file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum JsonItem {
    /// An object that starts on this line.
    Object(u64),
    /// Something else on this line.
    Other(u64),
    End,
}

/// The lexical state within an object.
#[derive(Default)]
struct ObjectScanner {
    depth: usize,
    in_string: bool,
    escaped: bool,
    /// The last non-whitespace byte.
    last: u8,
}

impl ObjectScanner {
    /// Whether the object is cut off before `byte`: another object starts, or a line ends inside a
    /// string.
    fn is_truncated_at(&self, byte: u8) -> bool {
        let starts_other =
            byte == b'{' && !self.in_string && !matches!(self.last, b':' | b',' | b'[');
        self.depth > 0 && (starts_other || byte == b'\n' && self.in_string)
    }

    /// Consumes the next byte, and returns whether it ends the object.
    fn push(&mut self, byte: u8) -> bool {
        if self.in_string {
            self.in_string = self.escaped || byte != b'"';
            self.escaped = byte == b'\\' && !self.escaped;
            self.last = byte;
            return false;
        }
        match byte {
            b'"' => self.in_string = true,
            b'{' | b'[' => self.depth += 1,
            b'}' | b']' => self.depth = self.depth.saturating_sub(1),
            _ => {}
        }
        if !byte.is_ascii_whitespace() {
            self.last = byte;
        }
        self.depth == 0
    }
}

impl Objects {
    /// Opens `file`; there is no object until [`Objects::advance`].
    pub(crate) fn open(file: &DataFile) -> Result<Self, DataError> {
        let Input { compression, bytes } = Input::open(file)?;
        Ok(Self {
            path: file.name.clone(),
            packing: compression,
            bytes,
            line: 1,
            object: Vec::new(),
        })
    }

    /// The bytes of the current object.
    pub(crate) fn object(&self) -> &[u8] {
        &self.object
    }

    /// The path, for messages.
    pub(crate) fn path(&self) -> &Arc<str> {
        &self.path
    }

    /// Moves to the next object.
    pub(crate) fn advance(&mut self) -> Result<JsonItem, DataError> {
        self.object.clear();
        let Some(first) = self.skip_between()? else { return Ok(JsonItem::End) };
        let line = self.line;
        if first != b'{' {
            self.skip_line()?;
            return Ok(JsonItem::Other(line));
        }
        let mut scanner = ObjectScanner::default();
        while !self.consume_buffer(&mut scanner)? {
            if self.object.len() > OBJECT_BYTES_MAX {
                let path = self.path.to_string();
                let limit = OBJECT_BYTES_MAX;
                return Err(DataError::LongLine { path, line, limit });
            }
        }
        Ok(JsonItem::Object(line))
    }

    /// Consumes the buffered bytes of the current object, and returns whether it has ended.
    fn consume_buffer(&mut self, scanner: &mut ObjectScanner) -> Result<bool, DataError> {
        let buffer = self.bytes.fill_buf();
        let buffer = buffer.map_err(|error| read_error(&self.path, self.packing, error))?;
        let mut length = 0;
        let mut ended = buffer.is_empty();
        for byte in buffer {
            ended = scanner.is_truncated_at(*byte);
            if ended {
                break;
            }
            length += 1;
            self.line += u64::from(*byte == b'\n');
            ended = scanner.push(*byte);
            if ended {
                break;
            }
        }
        self.object.extend_from_slice(&buffer[..length]);
        self.bytes.consume(length);
        Ok(ended)
    }

    /// Skips the separators between objects, and returns the next byte.
    fn skip_between(&mut self) -> Result<Option<u8>, DataError> {
        loop {
            let buffer = self.bytes.fill_buf();
            let buffer = buffer.map_err(|error| read_error(&self.path, self.packing, error))?;
            let Some(byte) = buffer.first().copied() else { return Ok(None) };
            // A byte order mark has three bytes.
            let between = byte.is_ascii_whitespace()
                || matches!(byte, b',' | b'[' | b']' | 0xef | 0xbb | 0xbf);
            if !between {
                return Ok(Some(byte));
            }
            self.line += u64::from(byte == b'\n');
            self.bytes.consume(1);
        }
    }

    fn skip_line(&mut self) -> Result<(), DataError> {
        let skipped = self.bytes.skip_until(b'\n');
        skipped.map_err(|error| read_error(&self.path, self.packing, error))?;
        self.line += 1;
        Ok(())
    }
}
