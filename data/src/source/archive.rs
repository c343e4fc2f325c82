//! The files in a ZIP archive, such as an `.npz` file with its arrays. Opens them; reads none.

use crate::readers::arrays::array_reader::ArraySource;
use flate2::read::DeflateDecoder;
use rawzip::{
    CompressionMethod, FileReader, RECOMMENDED_BUFFER_SIZE, RangeReader, ZipArchive,
    ZipArchiveEntryWayfinder,
};
use std::fs::File;
use std::io::{self, BufReader, ErrorKind};
use std::sync::Arc;

/// Far more than a data archive has.
const MEMBERS_MAX: usize = 10_000;

/// A file in an archive: its name, position and compression method.
type ArchiveEntry = (String, ZipArchiveEntryWayfinder, CompressionMethod);

fn open(file: File) -> io::Result<(ZipArchive<FileReader>, Vec<ArchiveEntry>)> {
    let mut buffer = vec![0; RECOMMENDED_BUFFER_SIZE];
    let archive = ZipArchive::from_file(file, &mut buffer).map_err(invalid_data)?;
    let mut members = Vec::new();
    let mut entries = archive.entries(&mut buffer);
    while let Some(entry) = entries.next_entry().map_err(invalid_data)? {
        let name = String::from_utf8_lossy(entry.file_path().as_bytes()).into_owned();
        members.push((name, entry.wayfinder(), entry.compression_method()));
        if members.len() > MEMBERS_MAX {
            return Err(invalid_data(format!("more than {MEMBERS_MAX} files in it")));
        }
    }
    Ok((archive, members))
}

/// Reads everything once, to compare it with the checksums in the archive.
pub(crate) fn verify(file: File) -> io::Result<()> {
    let (archive, entries) = open(file)?;
    for (name, entry, method) in entries {
        let entry = archive.get_entry(entry).map_err(invalid_data)?;
        let compressed = BufReader::new(entry.reader());
        let read = match method {
            CompressionMethod::STORE => {
                io::copy(&mut entry.verifying_reader(compressed), &mut io::sink())
            }
            CompressionMethod::DEFLATE => {
                let decompressed = DeflateDecoder::new(compressed);
                io::copy(&mut entry.verifying_reader(decompressed), &mut io::sink())
            }
            _ => continue,
        };
        read.map_err(|error| invalid_data(format!("{name}: {error}")))?;
    }
    Ok(())
}

/// The name of each file in the archive, and its bytes.
pub(crate) fn members(file: File) -> io::Result<Vec<(String, ArraySource)>> {
    let (archive, entries) = open(file)?;
    let mut members = Vec::new();
    for (name, entry, method) in entries {
        let (start, end) = archive.get_entry(entry).map_err(invalid_data)?.compressed_data_range();
        members.push((name, start..end, method));
    }
    let file: Arc<FileReader> = Arc::new(archive.into_inner());
    let open = |(name, range, method): (String, std::ops::Range<u64>, CompressionMethod)| {
        let data = match method {
            CompressionMethod::STORE => ArraySource::File(file.clone(), range),
            CompressionMethod::DEFLATE => {
                let compressed = BufReader::new(RangeReader::new(file.clone(), range));
                ArraySource::Stream(Box::new(BufReader::new(DeflateDecoder::new(compressed))))
            }
            _ => return Err(invalid_data(format!("{name} uses an unsupported compression"))),
        };
        Ok((name, data))
    };
    members.into_iter().map(open).collect()
}

fn invalid_data(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, error)
}
