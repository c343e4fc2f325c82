//! Writes the partitions of a raw table.

use super::Schema;
use super::columns::coerce;
use super::records::{RawCell, RowLocation};
use crate::cell::truncated;
use crate::error::DataError;
use crate::partition::write::PartitionFile;
use serde_json::Value;
use std::fs::File;
use std::io::Write;
use std::path::PathBuf;

/// The total buffer size of all partitions. Buffering means that no file has to stay open.
const BUFFER_BYTES: usize = 32 << 20;

pub(super) fn header(schema: &Schema) -> Vec<u8> {
    let mut line = serde_json::to_vec(schema).expect("names and types are JSON");
    line.push(b'\n');
    line
}

pub(super) fn row(
    out: &mut Vec<u8>,
    target: &Value,
    cells: &[RawCell],
    schema: &Schema,
    place: RowLocation<'_>,
) -> Result<(), DataError> {
    let mut values = vec![std::borrow::Cow::Borrowed(target)];
    for (cell, column) in cells.iter().zip(&schema.columns) {
        values.push(coerce(cell, column.kind).ok_or_else(|| {
            let name = &column.name;
            let found = truncated(&cell.text()).to_string();
            let kind = format!("{:?}", column.kind).to_lowercase();
            DataError::Key {
                key: "path",
                problem: format!(
                    "{place}: {name} = {found:?}, expected the type that it had in training, {kind}"
                ),
            }
        })?);
    }
    serde_json::to_writer(&mut *out, &values).expect("values are JSON");
    out.push(b'\n');
    Ok(())
}

struct BufferedFile {
    file: PartitionFile,
    buffer: Vec<u8>,
    hasher: blake3::Hasher,
}

pub(super) struct Writer {
    parts: Vec<BufferedFile>,
    buffered: usize,
}

impl Writer {
    pub(super) fn new(paths: impl Iterator<Item = PathBuf>, schema: &Schema) -> Self {
        let part = |path| BufferedFile {
            file: PartitionFile { path, digest: [0; 32], rows: 0, bytes: 0 },
            buffer: header(schema),
            hasher: blake3::Hasher::new(),
        };
        Self { parts: paths.map(part).collect(), buffered: 0 }
    }

    pub(super) fn add(&mut self, part: usize, line: &[u8]) -> Result<(), DataError> {
        self.parts[part].buffer.extend(line);
        self.parts[part].file.rows += 1;
        self.buffered += line.len();
        if self.buffered >= BUFFER_BYTES { self.flush() } else { Ok(()) }
    }

    fn flush(&mut self) -> Result<(), DataError> {
        for BufferedFile { file, buffer, hasher } in &mut self.parts {
            let buffer = std::mem::take(buffer);
            let opened = File::options().create(true).append(true).open(&file.path);
            opened.and_then(|mut opened| opened.write_all(&buffer)).map_err(|source| {
                DataError::Write { path: file.path.display().to_string(), source }
            })?;
            file.bytes = hasher.update(&buffer).count();
        }
        self.buffered = 0;
        Ok(())
    }

    pub(super) fn finish(mut self) -> Result<Vec<PartitionFile>, DataError> {
        self.flush()?;
        let done = |part: BufferedFile| PartitionFile {
            digest: *part.hasher.finalize().as_bytes(),
            ..part.file
        };
        Ok(self.parts.into_iter().map(done).collect())
    }
}
