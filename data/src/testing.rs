//! Helpers for reader tests: temporary files, and their rows as strings.

use crate::error::DataError;
use crate::rows::{Cells, RowReader};
use crate::source::Source;
use flate2::{Compression, write::DeflateEncoder};
use png::{BitDepth, ColorType, Encoder};
use rawzip::{CompressionMethod, ZipArchiveWriter};
use std::io::Write;
use std::path::PathBuf;
use tempfile::TempDir;

/// A temporary folder, deleted after the test.
pub(crate) struct Folder(TempDir);

impl Folder {
    /// A folder with `files`, by name.
    pub(crate) fn with(files: &[(&str, &[u8])]) -> Self {
        let folder = Self(tempfile::tempdir().unwrap());
        for (name, bytes) in files.iter() {
            folder.write(name, bytes);
        }
        folder
    }

    /// Writes a file, and creates its parent folders.
    pub(crate) fn write(&self, name: &str, bytes: &[u8]) {
        let path = self.path(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        // Some file systems flush to disk when a file is overwritten, but not for a new one.
        let _ = std::fs::remove_file(&path);
        std::fs::write(path, bytes).unwrap();
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    pub(crate) fn source(&self, path: &str) -> Source {
        Source { path: path.into(), folder: self.0.path().into(), ..Source::default() }
    }

    /// All rows of `path`.
    pub(crate) fn read(&self, path: &str) -> Result<ReadTable, DataError> {
        read(&self.source(path))
    }

    /// The error message for reading `path`, without the folder's prefix.
    pub(crate) fn read_error(&self, path: &str) -> String {
        self.source_error(&self.source(path))
    }

    /// The same for a source with options.
    pub(crate) fn source_error(&self, source: &Source) -> String {
        let message = read(source).unwrap_err().to_string();
        message.replace(&format!("{}/", self.0.path().display()), "")
    }
}

/// The rows of a file, as strings.
#[derive(Debug, PartialEq)]
pub(crate) struct ReadTable {
    pub(crate) names: Vec<String>,
    pub(crate) rows: Vec<Vec<String>>,
    pub(crate) numbers: Vec<u64>,
}

/// Reads everything twice: nothing may be consumed.
pub(crate) fn read(source: &Source) -> Result<ReadTable, DataError> {
    let files = source.find(None)?;
    let first = read_all(&mut *files.open(true)?)?;
    assert_eq!(first, read_all(&mut *files.open(true)?)?);
    Ok(first)
}

fn read_all(rows: &mut dyn RowReader) -> Result<ReadTable, DataError> {
    let names = rows.headers().iter().map(|head| head.name.clone()).collect();
    let mut read = ReadTable { names, rows: Vec::new(), numbers: Vec::new() };
    while let Some(chunk) = rows.next()? {
        assert!(chunk.locations.len() > 0);
        assert_eq!(chunk.columns.len(), read.names.len());
        let length = chunk.locations.len();
        let cells = |row| chunk.columns.iter().map(|column| text(column, row, length)).collect();
        read.rows.extend((0..length).map(cells).collect::<Vec<_>>());
        read.numbers.extend(chunk.locations.numbers);
    }
    Ok(read)
}

fn text(cells: &Cells, row: usize, rows: usize) -> String {
    match cells {
        Cells::Texts(texts) => texts.get(row).to_owned(),
        Cells::Numbers(numbers) => numbers[row].to_string(),
        Cells::Pixels(pixels) => {
            assert_eq!(pixels.len() % rows, 0);
            let size = pixels.len() / rows;
            format!("{:?}", &pixels[row * size..][..size])
        }
    }
}

/// A PNG file of one colour.
pub(crate) fn png(width: u32, height: u32, pixel: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut encoder = Encoder::new(&mut bytes, width, height);
    encoder.set_depth(BitDepth::Eight);
    encoder.set_color(match pixel.len() {
        1 => ColorType::Grayscale,
        2 => ColorType::GrayscaleAlpha,
        3 => ColorType::Rgb,
        _ => ColorType::Rgba,
    });
    let mut writer = encoder.write_header().unwrap();
    writer.write_image_data(&pixel.repeat((width * height) as usize)).unwrap();
    writer.finish().unwrap();
    bytes
}

/// A ZIP archive of `files`.
pub(crate) fn zip(files: &[(&str, Vec<u8>)], compressed: bool) -> Vec<u8> {
    let mut all = Vec::new();
    let mut archive = ZipArchiveWriter::new(&mut all);
    for (name, bytes) in files {
        let method = if compressed { CompressionMethod::DEFLATE } else { CompressionMethod::STORE };
        let (mut entry, config) =
            archive.new_file(*name).compression_method(method).start().unwrap();
        let descriptor = if compressed {
            let mut writer = config.wrap(DeflateEncoder::new(&mut entry, Compression::fast()));
            writer.write_all(bytes).unwrap();
            let (encoder, descriptor) = writer.finish().unwrap();
            encoder.finish().unwrap();
            descriptor
        } else {
            let mut writer = config.wrap(&mut entry);
            writer.write_all(bytes).unwrap();
            writer.finish().unwrap().1
        };
        entry.finish(descriptor).unwrap();
    }
    archive.finish().unwrap();
    all
}

/// Reads truncated and bit-flipped copies of a file. Each may give rows or an error, but must not
/// panic.
pub(crate) fn read_corrupted(name: &str, original: &[u8]) {
    let folder = Folder::with(&[]);
    let read = |bytes: &[u8]| {
        folder.write(name, bytes);
        let Ok(files) = folder.source(name).find(None) else { return };
        for pixels in [false, true] {
            let Ok(mut rows) = files.open(pixels) else { continue };
            while let Ok(Some(_)) = rows.next() {}
        }
    };
    let step = (original.len() / 1000).max(1);
    for offset in (0..original.len()).step_by(step) {
        read(&original[..offset]);
        for change in [1, 0x80, 0xff] {
            let mut changed = original.to_vec();
            changed[offset] ^= change;
            read(&changed);
        }
    }
}
