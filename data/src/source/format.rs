//! The formats of data files, and their detection by magic bytes.

use crate::error::DataError;
use crate::readers::images::codec::has_image_extension;
use crate::source::data_file::DataFile;
use crate::source::input::{Input, read_error};
use serde::{Deserialize, Serialize};
use std::fmt;

/// The format of a data file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Format {
    /// Text with a delimiter between cells (RFC 4180).
    Csv,
    /// Apache Parquet.
    Parquet,
    /// One JSON object per line.
    #[serde(rename = "jsonl")]
    JsonLines,
    /// NumPy arrays, one (`.npy`) or several (`.npz`).
    Numpy,
    /// The IDX files of MNIST.
    Idx,
    /// PNG and JPEG files, in a folder for each class.
    Images,
    /// A sheet of an Excel workbook.
    Xlsx,
}

impl Format {
    /// All formats, each with its name in study files.
    pub const WORDS: [(&str, Format); 7] = [
        ("csv", Format::Csv),
        ("parquet", Format::Parquet),
        ("jsonl", Format::JsonLines),
        ("numpy", Format::Numpy),
        ("idx", Format::Idx),
        ("images", Format::Images),
        ("xlsx", Format::Xlsx),
    ];

    /// Detects the format by the file's first bytes. Images are also detected by name, since they
    /// may be corrupt.
    ///
    /// # Errors
    /// The format is recognised but unsupported.
    pub(crate) fn detect(file: &DataFile) -> Result<Self, DataError> {
        if has_image_extension(&file.name) {
            return Ok(Format::Images);
        }
        let Input { compression, mut bytes } = Input::open(file)?;
        let start = bytes.fill_buf().map_err(|error| read_error(&file.name, compression, error))?;
        if let Some((_, format)) = MAGIC_BYTES.iter().find(|(mark, _)| start.starts_with(mark)) {
            let is_workbook = start.starts_with(b"PK") && crate::source::unzip::is_workbook(file);
            return Ok(if is_workbook { Format::Xlsx } else { *format });
        }
        // Trading software writes headers such as `<DATE>,<OPEN>`.
        let after_tag =
            start.splitn(2, |byte| *byte == b'>').nth(1).filter(|_| start.starts_with(b"<"));
        if matches!(after_tag, Some([b',' | b';' | b'\t', b'<', ..])) {
            return Ok(Format::Csv);
        }
        if let Some((_, kind, expected)) =
            UNSUPPORTED.iter().find(|(mark, ..)| start.starts_with(mark))
        {
            return Err(DataError::Foreign { path: file.name.to_string(), kind, expected });
        }
        let text = start.strip_prefix("\u{feff}".as_bytes()).unwrap_or(start).trim_ascii_start();
        match text {
            [0, 0, 8..=14, 1..=8, ..] => Ok(Format::Idx),
            [b'{', ..] => Ok(Format::JsonLines),
            [b'[', rest @ ..] if rest.trim_ascii_start().starts_with(b"{") => Ok(Format::JsonLines),
            _ => Ok(Format::Csv),
        }
    }

    /// Whether a name has the extension of a data file, compressed or not.
    pub(crate) fn has_data_extension(name: &str) -> bool {
        let name = name.to_ascii_lowercase();
        let compressed = [".gz", ".zst", ".zstd"].iter().find_map(|end| name.strip_suffix(end));
        let name = compressed.unwrap_or(&name);
        name.ends_with("-ubyte") || EXTENSIONS.iter().any(|end| name.ends_with(end))
    }
}

impl fmt::Display for Format {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Format::Csv => "CSV",
            Format::Parquet => "Parquet",
            Format::JsonLines => "JSON lines",
            Format::Numpy => "NumPy",
            Format::Idx => "IDX",
            Format::Xlsx => "xlsx",
            Format::Images => "images",
        })
    }
}

const EXTENSIONS: [&str; 10] =
    [".csv", ".tsv", ".tab", ".txt", ".parquet", ".jsonl", ".ndjson", ".json", ".npy", ".npz"];

/// The magic bytes of the supported formats.
const MAGIC_BYTES: [(&[u8], Format); 5] = [
    (b"PAR1", Format::Parquet),
    (b"\x93NUMPY", Format::Numpy),
    (b"PK\x03\x04", Format::Numpy),
    (b"\x89PNG", Format::Images),
    (b"\xff\xd8\xff", Format::Images),
];

/// The magic bytes of common unsupported formats, each with its description and what to use
/// instead.
const UNSUPPORTED: [(&[u8], &str, &str); 15] = [
    (
        b"\xd0\xcf\x11\xe0",
        "an xls or encrypted Excel workbook",
        "it saved as xlsx or CSV, without a password",
    ),
    (b"\xff\xfe\0\0", "UTF-32 text", "UTF-8 or UTF-16"),
    (b"\0\0\xfe\xff", "UTF-32 text", "UTF-8 or UTF-16"),
    (b"ARROW1", "an Arrow file", "it saved as Parquet"),
    (b"FEA1", "a Feather file", "it saved as Parquet"),
    (b"\x89HDF", "an HDF5 file", "its table saved as Parquet or CSV"),
    (b"SQLite format 3", "an SQLite database", "its table saved as CSV"),
    (
        b"\x80\x04\x95",
        "a Python pickle",
        "its table saved as Parquet or CSV, or data.format = \"files\" with a class that reads it",
    ),
    (b"BZh", "compressed with bzip2", "a plain file, or one compressed with gzip or zstd"),
    (b"\xfd7zXZ", "compressed with xz", "a plain file, or one compressed with gzip or zstd"),
    (b"7z\xbc\xaf", "a 7z archive", "the files in it"),
    (b"%PDF", "a PDF document", "a data file"),
    (b"GIF8", "a GIF image", "PNG or JPEG"),
    (b"RIFF", "a WebP image or an audio file", "PNG or JPEG"),
    (b"<", "a web page or XML", "a data file"),
];
