//! The files in a ZIP archive, such as an `.npz` file with its arrays. Opens them; reads none.

use crate::readers::arrays::array_reader::Data;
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
type Entry = (String, ZipArchiveEntryWayfinder, CompressionMethod);

fn open(file: File) -> io::Result<(ZipArchive<FileReader>, Vec<Entry>)> {
    let mut buffer = vec![0; RECOMMENDED_BUFFER_SIZE];
    let archive = ZipArchive::from_file(file, &mut buffer).map_err(broken)?;
    let mut found = Vec::new();
    let mut entries = archive.entries(&mut buffer);
    while let Some(entry) = entries.next_entry().map_err(broken)? {
        let name = String::from_utf8_lossy(entry.file_path().as_bytes()).into_owned();
        found.push((name, entry.wayfinder(), entry.compression_method()));
        if found.len() > MEMBERS_MAX {
            return Err(broken(format!("more than {MEMBERS_MAX} files in it")));
        }
    }
    Ok((archive, found))
}

/// Reads everything once, to compare it with the checksums in the archive.
pub(crate) fn verify(file: File) -> io::Result<()> {
    let (archive, entries) = open(file)?;
    for (name, entry, method) in entries {
        let entry = archive.get_entry(entry).map_err(broken)?;
        let packed = BufReader::new(entry.reader());
        let read = match method {
            CompressionMethod::STORE => {
                io::copy(&mut entry.verifying_reader(packed), &mut io::sink())
            }
            CompressionMethod::DEFLATE => {
                let unpacked = DeflateDecoder::new(packed);
                io::copy(&mut entry.verifying_reader(unpacked), &mut io::sink())
            }
            _ => continue,
        };
        read.map_err(|error| broken(format!("{name}: {error}")))?;
    }
    Ok(())
}

/// The name of each file in the archive, and its bytes.
pub(crate) fn members(file: File) -> io::Result<Vec<(String, Data)>> {
    let (archive, found) = open(file)?;
    let mut members = Vec::new();
    for (name, entry, method) in found {
        let (start, end) = archive.get_entry(entry).map_err(broken)?.compressed_data_range();
        members.push((name, start..end, method));
    }
    let file: Arc<FileReader> = Arc::new(archive.into_inner());
    let open = |(name, range, method): (String, std::ops::Range<u64>, CompressionMethod)| {
        let data = match method {
            CompressionMethod::STORE => Data::File(file.clone(), range),
            CompressionMethod::DEFLATE => {
                let packed = BufReader::new(RangeReader::new(file.clone(), range));
                Data::Stream(Box::new(BufReader::new(DeflateDecoder::new(packed))))
            }
            _ => return Err(broken(format!("{name} uses an unsupported compression"))),
        };
        Ok((name, data))
    };
    members.into_iter().map(open).collect()
}

fn broken(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, error)
}
