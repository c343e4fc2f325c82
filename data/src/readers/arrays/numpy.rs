//! The arrays of NumPy files as one table with a row for each example.
//!
//! An array `x` with a number a row is the column `x`; one with several is `x_0`, `x_1` …; bytes
//! (`uint8`) of three or four dimensions are images. `x_train` and `y_train` are the columns `x`
//! and `y`; `mnist.npz#test` stands for `x_test` and `y_test`. A file with a single array names no
//! columns. Several `.npy` files are one table if one of them is named as a target, such as `y.npy`.

use crate::error::DataError;
use crate::readers::arrays::array::ArrayLayout;
use crate::readers::arrays::array_reader::ArraySource;
use crate::readers::arrays::array_rows::{ArrayRows, NamedArray};
use crate::readers::arrays::npy::{self, read_header};
use crate::source::archive;
use crate::source::data_file::DataFile;
use crate::source::format::Format;
use crate::source::input::{self, Compression, Input};
use rawzip::RangeReader;
use std::io::{self, Read};
use std::ops::Range;
use std::sync::Arc;

/// Common names of a target array.
const TARGETS: [&str; 6] = ["y", "label", "labels", "target", "targets", "class"];

/// Names of the data subsets. Messages use the first of each group.
const SUBSET_NAMES: [[&str; 3]; 3] =
    [["train", "training", "tr"], ["test", "testing", "te"], ["val", "valid", "validation"]];

/// An array in a file. Its `layout` is an error if the array is unsupported.
struct StoredArray {
    name: String,
    layout: Result<ArrayLayout, String>,
    data: ArraySource,
}

/// Opens the table of `file`.
pub(crate) fn open(file: &DataFile, pixels: bool) -> Result<ArrayRows, DataError> {
    ArrayRows::open(&file.name, Format::Numpy, table(file)?.0, pixels)
}

/// The arrays of `file` that are not part of its table, each with the reason.
pub(crate) fn excluded_arrays(file: &DataFile) -> Result<Vec<String>, DataError> {
    Ok(table(file)?.1)
}

/// Whether a column is the default target of a table of arrays.
pub(crate) fn is_target(name: &str) -> bool {
    TARGETS.iter().any(|target| target.eq_ignore_ascii_case(name))
}

/// Groups `.npy` files into one table if one of them is named like a target. Otherwise returns them
/// unchanged.
pub(crate) fn group_column_files(mut files: Vec<DataFile>) -> Vec<DataFile> {
    let arrays = files.iter().all(|file| file.file_name().ends_with(".npy"));
    let has_target = files.iter().any(|file| is_target(&split_subset_name(&stem(file)).0));
    if files.len() > 1 && arrays && has_target {
        let others = files.split_off(1);
        files[0].companions = others;
    }
    files
}

fn stem(file: &DataFile) -> String {
    let stem = file.path.file_stem().unwrap_or_default();
    stem.to_string_lossy().into_owned()
}

/// Splits `x_train` into `x` and the subset `train`.
fn split_subset_name(name: &str) -> (String, Option<&'static str>) {
    let mut part = None;
    let words = name.split(['_', '-', '.', ' ']).filter(|word| {
        let found = subset_named(word);
        part = part.or(found);
        found.is_none()
    });
    let rest = words.collect::<Vec<&str>>().join("_");
    (rest, part)
}

fn subset_named(word: &str) -> Option<&'static str> {
    let same = |other: &&str| other.eq_ignore_ascii_case(word);
    SUBSET_NAMES.iter().find(|words| words.iter().any(same)).map(|words| words[0])
}

/// The arrays that make the table, and those that do not.
fn table(file: &DataFile) -> Result<(Vec<NamedArray>, Vec<String>), DataError> {
    let all = arrays(file)?;
    if let [StoredArray { layout, .. }] = &all[..]
        && let Err(reason) = layout.as_ref().map_err(String::clone).and_then(ArrayLayout::role)
    {
        let found = format!("is an array of {reason}");
        let path = file.name.to_string();
        return Err(DataError::NoFiles { path, found, expected: "an array of numbers" });
    }
    let part = requested_subset(file, &all)?;
    let mut table = Vec::new();
    let mut excluded = Vec::new();
    for StoredArray { name, layout, data } in all {
        let (short, other) = split_subset_name(&name);
        if let (Some(part), Some(other)) = (part, other)
            && part != other
        {
            excluded.push(format!("{name} (read by the path {}#{other})", file.path.display()));
            continue;
        }
        let name = if part.is_some() && !short.is_empty() { short } else { name };
        match layout.and_then(|layout| layout.role().map(|_| layout)) {
            Ok(layout) => table.push(NamedArray { name, layout, data }),
            Err(reason) => excluded.push(format!("{name} ({reason})")),
        }
    }
    let rows =
        table.iter().max_by_key(|array| array.layout.rows().saturating_mul(array.layout.width()));
    let rows = rows.map_or(0, |largest| largest.layout.rows());
    table.retain(|NamedArray { name, layout, .. }| {
        let fits = layout.rows() == rows || is_target(name);
        if !fits {
            excluded.push(format!("{name} ({} rows instead of {rows})", layout.rows()));
        }
        fits
    });
    Ok((table, excluded))
}

/// The subset that the path names. By default the training data, if the arrays name subsets.
fn requested_subset(
    file: &DataFile,
    all: &[StoredArray],
) -> Result<Option<&'static str>, DataError> {
    let has = |part| all.iter().any(|stored| split_subset_name(&stored.name).1 == Some(part));
    let Some(word) = &file.part else { return Ok(Some("train").filter(|part| has(part))) };
    match subset_named(word).filter(|part| has(part)) {
        Some(part) => Ok(Some(part)),
        None => {
            let names: Vec<&str> = all.iter().map(|stored| stored.name.as_str()).collect();
            let found = format!("has only the arrays {}", names.join(", "));
            let path = file.name.to_string();
            Err(DataError::NoFiles { path, found, expected: "#train, #val or #test of those" })
        }
    }
}

/// All arrays of `file` and its companion files. The array of a lone `.npy` file has no name.
fn arrays(file: &DataFile) -> Result<Vec<StoredArray>, DataError> {
    if file.companions.is_empty() {
        let mut input = Input::open(file)?;
        let start = input.bytes.fill_buf();
        let start =
            start.map_err(|error| input::corrupt_error(&file.name, Format::Numpy, error))?;
        return match start.starts_with(npy::MAGIC) {
            true => Ok(vec![array(file, String::new())?]),
            false => archive(file),
        };
    }
    let files = std::iter::once(file).chain(&file.companions);
    files.map(|file| array(file, stem(file))).collect()
}

/// The array of an `.npy` file.
fn array(file: &DataFile, name: String) -> Result<StoredArray, DataError> {
    let Input { compression: packing, bytes } = Input::open(file)?;
    let data = match packing {
        Compression::Plain => ArraySource::File(Arc::new(input::open(file)?.into()), 0..u64::MAX),
        _ => ArraySource::Stream(Box::new(bytes)),
    };
    open_array(name, data).map_err(|error| input::corrupt_error(&file.name, Format::Numpy, error))
}

/// The arrays of an `.npz` file.
fn archive(file: &DataFile) -> Result<Vec<StoredArray>, DataError> {
    let corrupt_error = |error| input::corrupt_error(&file.name, Format::Numpy, error);
    let members = archive::members(input::open_seekable(file)?).map_err(corrupt_error)?;
    let arrays = members.into_iter().filter_map(|(name, data)| {
        let name = name.strip_suffix(".npy")?.to_owned();
        Some(open_array(name, data))
    });
    arrays.collect::<io::Result<_>>().map_err(corrupt_error)
}

fn open_array(name: String, data: ArraySource) -> io::Result<StoredArray> {
    let (header, data) = match data {
        ArraySource::File(file, Range { start, end }) => {
            let header = read_header(&mut RangeReader::new(file.clone(), start..end))?;
            let start = start.saturating_add(header.bytes);
            (header, ArraySource::File(file, start..end))
        }
        ArraySource::Stream(mut stream) => {
            (read_header(&mut stream as &mut dyn Read)?, ArraySource::Stream(stream))
        }
    };
    Ok(StoredArray { name, layout: header.layout, data })
}
