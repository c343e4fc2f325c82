//! Opens a data file, decompressing it if necessary, and turns I/O errors into [`DataError`]s.

use crate::error::DataError;
use crate::source::data_file::DataFile;
use crate::source::format::Format;
use flate2::bufread::MultiGzDecoder;
use std::fs::File;
use std::io::{self, BufRead, BufReader, ErrorKind, Seek};

const BUFFER_BYTES: usize = 1 << 16;

/// A file's compression, detected by its magic bytes regardless of its name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Compression {
    Plain,
    Gzip,
    Zstd,
}

impl Compression {
    /// RFC 1952, section 2.3.1; RFC 8878, section 3.1.1.
    fn detect(start: &[u8]) -> Self {
        match start {
            [0x1f, 0x8b, ..] => Compression::Gzip,
            [0x28, 0xb5, 0x2f, 0xfd, ..] => Compression::Zstd,
            _ => Compression::Plain,
        }
    }
}

/// An open file, decompressed on the fly.
pub(crate) struct Input {
    /// Needed to attribute errors to the decoder.
    pub(crate) compression: Compression,
    pub(crate) bytes: Box<dyn BufRead>,
}

impl Input {
    /// Opens `file`.
    ///
    /// # Errors
    /// The path is missing, is not a regular file, or cannot be opened.
    pub(crate) fn open(file: &DataFile) -> Result<Self, DataError> {
        let mut plain = BufReader::with_capacity(BUFFER_BYTES, open(file)?);
        let start = plain.fill_buf().map_err(|error| open_error(&file.name, error))?;
        let compression = Compression::detect(start);
        let bytes: Box<dyn BufRead> = match compression {
            Compression::Plain => Box::new(plain),
            Compression::Gzip => {
                Box::new(BufReader::with_capacity(BUFFER_BYTES, MultiGzDecoder::new(plain)))
            }
            Compression::Zstd => {
                let decoder = zstd::Decoder::with_buffer(plain);
                let decoder = decoder.map_err(|error| open_error(&file.name, error))?;
                Box::new(BufReader::with_capacity(BUFFER_BYTES, decoder))
            }
        };
        Ok(Self { compression, bytes })
    }
}

/// Opens `file` without decompressing it.
pub(crate) fn open(file: &DataFile) -> Result<File, DataError> {
    // Check the type first: opening a pipe blocks until it has a writer.
    let kind = file.path.metadata().map_err(|error| open_error(&file.name, error))?.file_type();
    if !kind.is_file() {
        let kind = if kind.is_dir() { "a folder" } else { "a pipe or a device" };
        return Err(DataError::NotAFile { path: file.name.to_string(), kind });
    }
    File::open(file.content_path()).map_err(|error| open_error(&file.name, error))
}

/// Opens `file` for random access. A compressed file is decompressed to a temporary one.
pub(crate) fn open_seekable(file: &DataFile) -> Result<File, DataError> {
    let Input { compression, mut bytes } = Input::open(file)?;
    if compression == Compression::Plain {
        return open(file);
    }
    let mut decompress = || {
        let mut decompressed = tempfile::tempfile()?;
        io::copy(&mut bytes, &mut decompressed)?;
        decompressed.rewind()?;
        Ok(decompressed)
    };
    decompress().map_err(|error| read_error(&file.name, compression, error))
}

/// The error for a truncated or corrupt file, unless `source` comes from the operating system.
pub(crate) fn corrupt_error(path: &str, format: Format, source: io::Error) -> DataError {
    let path = path.to_owned();
    if source.raw_os_error().is_some() {
        return DataError::Read { path, source };
    }
    let reason = match source.kind() {
        ErrorKind::UnexpectedEof => "it is truncated".to_owned(),
        _ => source.to_string(),
    };
    DataError::Corrupt { path, format, reason }
}

/// Distinguishes disk errors, which carry an OS error code, from decompression errors.
pub(crate) fn read_error(path: &str, compression: Compression, source: io::Error) -> DataError {
    let path = path.to_owned();
    match compression {
        _ if source.raw_os_error().is_some() => DataError::Read { path, source },
        Compression::Plain => DataError::Read { path, source },
        Compression::Gzip => DataError::Packed { path, packing: "gzip", source },
        Compression::Zstd => DataError::Packed { path, packing: "zstd", source },
    }
}

/// The error for a path that the operating system cannot open.
pub(crate) fn open_error(path: &str, source: io::Error) -> DataError {
    let path = path.to_owned();
    match source.kind() {
        ErrorKind::NotFound => DataError::Missing { path },
        ErrorKind::PermissionDenied => DataError::Denied { path },
        _ => DataError::Read { path, source },
    }
}
