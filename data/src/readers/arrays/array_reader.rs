//! Reads the rows of one array, in row-major or column-major order, a few rows at a time.

use crate::readers::arrays::array::ArrayLayout;
use rawzip::{FileReader, RangeReader, ReaderAt};
use std::io::{self, BufReader, ErrorKind, Read};
use std::ops::Range;
use std::sync::Arc;

const BUFFER_BYTES: usize = 1 << 16;

/// Where the elements of an array are read from.
pub(crate) enum ArraySource {
    /// A sequential stream.
    Stream(Box<dyn Read>),
    /// An uncompressed byte range of a file.
    File(Arc<FileReader>, Range<u64>),
}

/// Reads the rows of an array in order.
pub(crate) struct ArrayReader {
    layout: ArrayLayout,
    data: ArraySource,
    /// The index of the next row.
    next: usize,
}

impl ArrayReader {
    /// A column-major stream is first copied to a temporary file, since it needs random access.
    pub(crate) fn new(layout: ArrayLayout, data: ArraySource) -> io::Result<Self> {
        let row = layout.width() * layout.element.size();
        let bytes = layout.rows().saturating_mul(row) as u64;
        let data = match (layout.fortran, data) {
            (false, ArraySource::File(file, range)) => {
                let rest = RangeReader::new(file, range);
                ArraySource::Stream(Box::new(BufReader::with_capacity(BUFFER_BYTES, rest)))
            }
            (true, ArraySource::Stream(compressed)) => {
                let mut unpacked = tempfile::tempfile()?;
                io::copy(&mut compressed.take(bytes), &mut unpacked)?;
                ArraySource::File(Arc::new(unpacked.into()), 0..bytes)
            }
            (_, data) => data,
        };
        if let (ArraySource::File(file, range), 1..) = (&data, bytes) {
            let last = range.start.saturating_add(bytes - 1);
            if last >= range.end {
                return Err(ErrorKind::UnexpectedEof.into());
            }
            read_exact_at(file, &mut [0], last)?;
        }
        Ok(Self { layout, data, next: 0 })
    }

    /// Skips the next `rows` rows. Fails if they do not exist.
    pub(crate) fn skip(&mut self, rows: usize) -> io::Result<()> {
        self.next += rows;
        let bytes = (rows * self.layout.width() * self.layout.element.size()) as u64;
        if let ArraySource::Stream(stream) = &mut self.data
            && io::copy(&mut stream.take(bytes), &mut io::sink())? < bytes
        {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        Ok(())
    }

    /// The bytes of the next `rows` rows, in row-major order.
    pub(crate) fn read(&mut self, rows: usize) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; rows * self.layout.width() * self.layout.element.size()];
        match &mut self.data {
            ArraySource::Stream(stream) => stream.read_exact(&mut bytes)?,
            ArraySource::File(file, range) => {
                gather(&self.layout, file, range.start, self.next, &mut bytes)?
            }
        }
        self.next += rows;
        Ok(bytes)
    }
}

/// Assembles rows from a column-major array, with one read per column.
fn gather(
    layout: &ArrayLayout,
    file: &FileReader,
    start: u64,
    first_row: usize,
    bytes: &mut [u8],
) -> io::Result<()> {
    let size = layout.element.size();
    let width = layout.width();
    let mut items = vec![0; bytes.len() / width];
    for column in 0..width {
        let item = column as u64 * layout.rows() as u64 + first_row as u64;
        read_exact_at(file, &mut items, start.saturating_add(item.saturating_mul(size as u64)))?;
        let at = row_major_index(column, &layout.shape[1..]) * size;
        for (row, item) in bytes.chunks_exact_mut(width * size).zip(items.chunks_exact(size)) {
            row[at..at + size].copy_from_slice(item);
        }
    }
    Ok(())
}

/// Converts a column-major index within a row to the row-major one.
fn row_major_index(mut column_major: usize, shape: &[usize]) -> usize {
    shape.iter().fold(0, |at, length| {
        let index = column_major % length;
        column_major /= length;
        at * length + index
    })
}

fn read_exact_at(file: &FileReader, mut bytes: &mut [u8], mut at: u64) -> io::Result<()> {
    while !bytes.is_empty() {
        match file.read_at(bytes, at)? {
            0 => return Err(ErrorKind::UnexpectedEof.into()),
            read => {
                bytes = &mut bytes[read..];
                at += read as u64;
            }
        }
    }
    Ok(())
}
