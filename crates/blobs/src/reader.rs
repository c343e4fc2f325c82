//! Reads a blob as a stream, whether it is one file or chunks.

use super::chunks::Pins;
use std::fs::File;
use std::io::{self, ErrorKind, Read, Seek, SeekFrom, Take};

/// The bytes of a blob, unverified. They stay readable if the blob is removed meanwhile.
#[derive(Debug)]
pub struct BlobReader {
    current: Option<Take<File>>,
    pins: Option<Pins>,
    /// The index of the next chunk to open, and the offset in it.
    next: (usize, u64),
}

impl BlobReader {
    pub(super) fn of_file(mut file: File, from: u64) -> io::Result<Self> {
        file.seek(SeekFrom::Start(from))?;
        Ok(Self { current: Some(file.take(u64::MAX)), pins: None, next: (0, 0) })
    }

    pub(super) fn of_chunks(pins: Pins, from: u64) -> Self {
        let mut next = (0, from);
        while let Some(chunk) = pins.chunks.get(next.0).filter(|chunk| chunk.bytes <= next.1) {
            next = (next.0 + 1, next.1 - chunk.bytes);
        }
        Self { current: None, pins: Some(pins), next }
    }
}

impl Read for BlobReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if let Some(file) = self.current.as_mut().filter(|file| file.limit() > 0) {
            let length = file.read(buffer)?;
            let is_truncated = length == 0 && !buffer.is_empty() && self.pins.is_some();
            return if is_truncated { Err(ErrorKind::UnexpectedEof.into()) } else { Ok(length) };
        }
        let (index, skipped) = self.next;
        let Some((pins, chunk)) =
            self.pins.as_ref().and_then(|pins| Some((pins, pins.chunks.get(index)?)))
        else {
            return Ok(0);
        };
        let mut file = File::open(pins.store.path(&chunk.digest))?;
        file.seek(SeekFrom::Start(skipped))?;
        (self.current, self.next) = (Some(file.take(chunk.bytes - skipped)), (index + 1, 0));
        self.read(buffer)
    }
}
