//! Writes the partitions of a raw table.

use super::Schema;
use super::columns::typed;
use super::records::{Cell, Place};
use crate::cell::shortened;
use crate::error::DataError;
use crate::partition::cut::PartFile;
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
    cells: &[Cell],
    schema: &Schema,
    place: Place<'_>,
) -> Result<(), DataError> {
    let mut values = vec![std::borrow::Cow::Borrowed(target)];
    for (cell, column) in cells.iter().zip(&schema.columns) {
        values.push(typed(cell, column.kind).ok_or_else(|| {
            let name = &column.name;
            let found = shortened(&cell.text()).to_string();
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

struct Part {
    file: PartFile,
    buffer: Vec<u8>,
    hasher: blake3::Hasher,
}

pub(super) struct Writer {
    parts: Vec<Part>,
    buffered: usize,
}

impl Writer {
    pub(super) fn new(paths: impl Iterator<Item = PathBuf>, schema: &Schema) -> Self {
        let part = |path| Part {
            file: PartFile { path, digest: [0; 32], rows: 0, bytes: 0 },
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
        for Part { file, buffer, hasher } in &mut self.parts {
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

    pub(super) fn finish(mut self) -> Result<Vec<PartFile>, DataError> {
        self.flush()?;
        let done =
            |part: Part| PartFile { digest: *part.hasher.finalize().as_bytes(), ..part.file };
        Ok(self.parts.into_iter().map(done).collect())
    }
}
