//! The last pass: writes the training partitions, the validation set and the test set, each to its
//! own file. Memory use is bounded by the buffers, not by the data.

use crate::error::DataError;
use crate::inference::labels::NO_LABEL;
use crate::inference::scan::Scan;
use crate::partition::Width;
use crate::partition::file_format::{FileLayout, PartitionWriter};
use crate::partition::split::{Split, TEST, VALIDATION};
use crate::problem::{Problem, Task};
use crate::transform::Transform;
use crate::transform::encoder::{EncodedRows, Encoder};
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

/// The total size of all write buffers.
const BUFFER_BYTES: usize = 32 << 20;

/// The most files written in one pass; systems limit open files to a few hundred.
const OPEN_FILES_MAX: usize = 500;

/// A written partition, validation set or test set.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionFile {
    pub path: PathBuf,
    /// BLAKE3 of its bytes.
    pub digest: [u8; 32],
    /// Number of examples.
    pub rows: u64,
    pub bytes: u64,
}

/// All partition files of a data set.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionFiles {
    /// The training partitions in order.
    pub partitions: Vec<PartitionFile>,
    /// The validation set, which ranks the trials.
    pub validation: PartitionFile,
    /// The test set, if any, which scores the best model.
    pub test: Option<PartitionFile>,
}

/// Everything needed to write the partitions.
pub(crate) struct Partitioner<'a> {
    pub(crate) scan: &'a Scan,
    pub(crate) split: &'a Split,
    pub(crate) transform: &'a Transform,
    pub(crate) problem: &'a Problem,
    /// The class of each row, if there are classes.
    pub(crate) classes: Option<&'a [u32]>,
}

/// The encoded target of a row.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum EncodedTarget {
    Class(i32),
    Value(f32),
    Missing,
}

impl Partitioner<'_> {
    /// Writes all parts into a folder.
    pub(crate) fn write(&self, folder: &Path) -> Result<PartitionFiles, DataError> {
        let partitions = (0..self.split.sizes.len() as u32).zip(self.split.sizes.iter().copied());
        let holdout = [(VALIDATION, self.split.validation), (TEST, self.split.test)];
        let parts: Vec<(u32, usize)> =
            partitions.chain(holdout.into_iter().filter(|(_, rows)| *rows > 0)).collect();
        let mut written = Vec::new();
        for batch in parts.chunks(OPEN_FILES_MAX) {
            written.extend(self.write_in_one_pass(batch, folder)?);
        }
        let test = (self.split.test > 0).then(|| written.pop()).flatten();
        let validation = written.pop().expect("there are validation rows");
        Ok(PartitionFiles { partitions: written, validation, test })
    }

    fn write_in_one_pass(
        &self,
        parts: &[(u32, usize)],
        folder: &Path,
    ) -> Result<Vec<PartitionFile>, DataError> {
        let buffer = (BUFFER_BYTES / parts.len() / 4).clamp(1 << 12, 1 << 18);
        let mut writers = Vec::new();
        for (part, rows) in parts {
            let path = folder.join(file_name(*part));
            let layout = FileLayout::for_table(self.problem, *rows);
            let file =
                File::options().create(true).truncate(true).read(true).write(true).open(&path);
            let writer = file.and_then(|file| PartitionWriter::new(file, &layout, buffer));
            writers.push((path.clone(), writer.map_err(|error| write_error(&path, error))?));
        }
        let encoder = self.encoder();
        let width = self.problem.inputs.width();
        let pixels = width.pixels > 0;
        self.scan.rows.for_each_chunk(pixels, |first, _, chunk| {
            let encoded = encoder.encode(chunk);
            for row in 0..chunk.locations.len() {
                let part = self.split.parts[first + row];
                let Ok(at) =
                    parts.binary_search_by_key(&write_order(part), |(part, _)| write_order(*part))
                else {
                    continue;
                };
                let (path, writer) = &mut writers[at];
                let target = self.target(first + row, chunk, row);
                let written = write_row(writer, &encoded, row, width, target);
                written.map_err(|error| write_error(path, error))?;
            }
            Ok(())
        })?;
        let files = writers.into_iter().zip(parts);
        files
            .map(|((path, writer), (_, rows))| {
                let file = writer.finish().and_then(|file| hash_file(file, &path, *rows));
                file.map_err(|error| write_error(&path, error))
            })
            .collect()
    }

    /// An encoder for the training files, whose columns are at the indices that the transform
    /// records.
    pub(crate) fn encoder(&self) -> Encoder<'_> {
        Encoder::new(self.transform, |column| {
            (column.place, self.scan.parsers[column.place].clone())
        })
    }

    /// The encoded target of a row. `global_row` is the row's index across all files.
    pub(crate) fn target(
        &self,
        global_row: usize,
        chunk: &crate::rows::Chunk,
        row: usize,
    ) -> EncodedTarget {
        if let (Some(classes), Task::Classification { .. }) = (self.classes, &self.problem.task) {
            return match classes[global_row] {
                NO_LABEL => EncodedTarget::Missing,
                class => EncodedTarget::Class(class as i32),
            };
        }
        let target = self.scan.roles.target;
        let parser = &self.scan.parsers[target];
        match parser.value(parser.cell(&chunk.columns[target], row)) {
            Some(value) => EncodedTarget::Value(self.problem.scale(value)),
            _ => EncodedTarget::Missing,
        }
    }
}

/// The order in which parts are written: partitions, validation, test.
fn write_order(part: u32) -> u64 {
    match part {
        VALIDATION => u64::from(u32::MAX),
        TEST => u64::from(u32::MAX) + 1,
        partition => u64::from(partition),
    }
}

/// What the file of a part is called.
pub(crate) fn file_name(part: u32) -> String {
    match part {
        VALIDATION => "validation.safetensors".to_owned(),
        TEST => "test.safetensors".to_owned(),
        partition => format!("partition-{partition}.safetensors"),
    }
}

fn write_row(
    writer: &mut PartitionWriter<File>,
    encoded: &EncodedRows,
    row: usize,
    width: Width,
    target: EncodedTarget,
) -> io::Result<()> {
    let Width { numbers, categories, pixels } = width;
    writer.numbers(&encoded.numbers[row * numbers..][..numbers])?;
    writer.categories(&encoded.categories[row * categories..][..categories])?;
    writer.pixels(&encoded.pixels[row * pixels..][..pixels])?;
    match target {
        EncodedTarget::Class(class) => writer.class(class),
        EncodedTarget::Value(value) => writer.value(value),
        // Rows without a target are in no part.
        EncodedTarget::Missing => Ok(()),
    }
}

/// Reads a written file back to compute its digest and size.
pub(crate) fn hash_file(mut file: File, path: &Path, rows: usize) -> io::Result<PartitionFile> {
    file.seek(SeekFrom::Start(0))?;
    let mut hasher = blake3::Hasher::new();
    let mut chunk = vec![0; 1 << 16];
    let mut bytes = 0;
    loop {
        let read = file.read(&mut chunk)?;
        if read == 0 {
            break;
        }
        hasher.update(&chunk[..read]);
        bytes += read as u64;
    }
    let digest = *hasher.finalize().as_bytes();
    Ok(PartitionFile { path: path.to_owned(), digest, rows: rows as u64, bytes })
}

pub(crate) fn write_error(path: &Path, source: io::Error) -> DataError {
    DataError::Write { path: path.display().to_string(), source }
}
