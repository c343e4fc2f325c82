//! Extracts a data file that is alone in a ZIP archive, as is common for downloads. NumPy archives
//! and xlsx workbooks are left as they are.

use crate::error::DataError;
use crate::readers::arrays::array_reader::ArraySource;
use crate::source::archive;
use crate::source::data_file::DataFile;
use crate::source::input;
use rawzip::RangeReader;
use std::fs::File;
use std::io::{self, Read};
use tempfile::NamedTempFile;

const MAGIC: &[u8] = b"PK\x03\x04";

const WORKBOOK: &str = "xl/workbook.xml";

pub(crate) fn is_workbook(file: &DataFile) -> bool {
    let members = input::open(file).ok().and_then(|file| archive::members(file).ok());
    members.is_some_and(|members| members.iter().any(|(name, _)| name == WORKBOOK))
}

/// The file in the archive `file`, copied to a temporary one; `file` itself if it is no archive.
///
/// # Errors
/// Several files in one archive.
pub(crate) fn unzip(file: DataFile) -> Result<DataFile, DataError> {
    let mut start = Vec::new();
    let read = input::open(&file)?.take(MAGIC.len() as u64).read_to_end(&mut start);
    let failed = |source| DataError::Read { path: file.name.to_string(), source };
    read.map_err(failed)?;
    if start != MAGIC {
        return Ok(file);
    }
    let corrupt = |source| {
        let path = file.name.to_string();
        DataError::Packed { path, packing: "ZIP archive", source }
    };
    archive::verify(input::open(&file)?).map_err(corrupt)?;
    let mut members = archive::members(input::open(&file)?).map_err(corrupt)?;
    if members.iter().any(|(name, _)| name.ends_with(".npy") || name == WORKBOOK) {
        return Ok(file);
    }
    let foreign =
        |kind, expected| Err(DataError::Foreign { path: file.name.to_string(), kind, expected });
    if members.iter().any(|(name, _)| name == "xl/workbook.bin" || name == "content.xml") {
        return foreign("an xlsb or OpenDocument file", "it saved as xlsx or CSV");
    }
    // Ignore folder entries and macOS metadata.
    members.retain(|(name, _)| !name.ends_with('/') && !name.starts_with("__MACOSX"));
    let (Some((name, data)), true) = (members.pop(), members.is_empty()) else {
        return foreign("a ZIP archive of several files", "one data file, or the folder unpacked");
    };
    Ok(DataFile { name: format!("{}/{name}", file.name).into(), ..file.clone() }
        .with_content(copy(data).map_err(corrupt)?))
}

fn copy(data: ArraySource) -> io::Result<NamedTempFile> {
    let mut copy = NamedTempFile::new()?;
    let file: &mut File = copy.as_file_mut();
    match data {
        ArraySource::Stream(mut stream) => io::copy(&mut stream, file)?,
        ArraySource::File(bytes, range) => io::copy(&mut RangeReader::new(bytes, range), file)?,
    };
    Ok(copy)
}

#[cfg(test)]
mod tests {
    use crate::testing::{Folder, zip};

    #[test]
    fn a_file_alone_in_an_archive_is_read() {
        let table = b"a,b\n1,2\n".to_vec();
        for compressed in [false, true] {
            let folder =
                Folder::with(&[("t.zip", &zip(&[("d/t.csv", table.clone())], compressed))]);
            assert_eq!(folder.read("t.zip").unwrap().rows, [["1", "2"]]);
        }
    }

    #[test]
    fn other_archives_get_specific_errors() {
        let message = |names: &[&str]| {
            let files: Vec<_> = names.iter().map(|name| (*name, b"a\n1\n".to_vec())).collect();
            Folder::with(&[("t.zip", &zip(&files, true))]).read_error("t.zip")
        };
        assert!(
            message(&["[Content_Types].xml", "xl/workbook.xml"]).starts_with("t.zip: corrupt xlsx")
        );
        assert!(
            message(&["1.csv", "2.csv"]).starts_with("t.zip: is a ZIP archive of several files")
        );
        assert!(message(&[]).starts_with("t.zip: "));
    }
}
