//! The IDX format of MNIST and similar data sets: images in one file, labels in another beside it.
//! Source: LeCun, Cortes, Burges, "The MNIST database", section "File formats".
//!
//! In a folder with `train-…` and `t10k-…`, the first is read. The other is selected by the path of
//! its images: `mnist/t10k-images-idx3-ubyte.gz`.

use crate::error::DataError;
use crate::readers::arrays::array::{ArrayLayout, Element};
use crate::readers::arrays::array_reader::ArraySource;
use crate::readers::arrays::array_rows::{ArrayRows, NamedArray};
use crate::source::data_file::DataFile;
use crate::source::format::Format;
use crate::source::input::{self, Input};
use std::collections::HashSet;
use std::io::{self, ErrorKind, Read};
use std::path::PathBuf;

/// The parts in which the names of the two files differ.
const IMAGES: [&str; 2] = ["images", "idx3"];
const LABELS: [&str; 2] = ["labels", "idx1"];

/// Opens the images of `file` and the labels beside it.
pub(crate) fn open(file: &DataFile, pixels: bool) -> Result<ArrayRows, DataError> {
    let files = std::iter::once(file).chain(&file.companions);
    let arrays = files.map(array).collect::<Result<_, _>>()?;
    ArrayRows::open(&file.name, Format::Idx, arrays, pixels)
}

fn array(file: &DataFile) -> Result<NamedArray, DataError> {
    let mut stream = Input::open(file)?.bytes;
    let layout = read_header(&mut stream);
    let layout = layout.map_err(|error| input::corrupt_error(&file.name, Format::Idx, error))?;
    let name = match layout.shape.len() {
        1 => "label",
        2 => "",
        _ => "image",
    };
    Ok(NamedArray { name: name.to_owned(), layout, data: ArraySource::Stream(Box::new(stream)) })
}

fn read_header(bytes: &mut dyn Read) -> io::Result<ArrayLayout> {
    let mut start = [0; 4];
    bytes.read_exact(&mut start)?;
    let element = match start[2] {
        0x08 => Element::Unsigned(1),
        0x09 => Element::Signed(1),
        0x0b => Element::Signed(2),
        0x0c => Element::Signed(4),
        0x0d => Element::Float(4),
        0x0e => Element::Float(8),
        _ => return Err(io::Error::new(ErrorKind::InvalidData, "its data type is unknown")),
    };
    let mut shape = Vec::new();
    for _ in 0..start[3] {
        let mut length = [0; 4];
        bytes.read_exact(&mut length)?;
        shape.push(u32::from_be_bytes(length) as usize);
    }
    Ok(ArrayLayout { element, big_endian: true, fortran: false, shape })
}

/// Pairs image files with their label files. Of a folder with several sets, keeps the training set
/// and returns the names of the others.
///
/// # Errors
/// A folder with several sets of which none is the training data.
pub(crate) fn pairs(
    files: Vec<DataFile>,
    folder: Option<&str>,
) -> Result<(Vec<DataFile>, Vec<String>), DataError> {
    let mut distinct = HashSet::new();
    let mut pairs: Vec<DataFile> = files.into_iter().map(pair).collect();
    // A file may exist both plain and compressed.
    pairs.retain(|file| distinct.insert(file.file_name().trim_end_matches(".gz").to_owned()));
    let Some(folder) = folder else { return Ok((pairs, Vec::new())) };
    let is_training = |file: &DataFile| file.file_name().contains("train");
    let mut others = Vec::new();
    if pairs.iter().any(is_training) {
        others.extend(pairs.extract_if(.., |file| !is_training(file)));
    }
    let name = |file: &DataFile| file.path.file_name()?.to_str().map(str::to_owned);
    let others = others.iter().filter_map(name).collect();
    match pairs.len() {
        1 => Ok((pairs, others)),
        count => Err(DataError::NoFiles {
            path: folder.to_owned(),
            found: format!("a folder with {count} sets of images"),
            expected: "the path of one of its files",
        }),
    }
}

/// The URL of the labels for the images at `address`.
pub(crate) fn labels_url(address: &str) -> Option<String> {
    let (folder, name) = address.rsplit_once('/')?;
    let labels = name.replace(IMAGES[0], LABELS[0]).replace(IMAGES[1], LABELS[1]);
    let is_images = IMAGES.iter().all(|word| name.contains(word));
    is_images.then(|| format!("{folder}/{labels}"))
}

/// The images with their labels, whichever of both files was named.
fn pair(file: DataFile) -> DataFile {
    if !file.companions.is_empty() {
        return file;
    }
    let other = |from: [&str; 2], to: [&str; 2]| {
        let name = file.path.file_name()?.to_str()?;
        let name = name.contains(from[0]).then(|| name.replace(from[0], to[0]))?;
        let name = name.replace(from[1], to[1]);
        let plain = name.trim_end_matches(".gz");
        let names = [name.clone(), plain.to_owned(), format!("{plain}.gz")];
        let paths = names.iter().map(|name| file.path.with_file_name(name));
        paths.into_iter().find(|path: &PathBuf| path.is_file()).map(DataFile::new)
    };
    if let Some(images) = other(LABELS, IMAGES) {
        return DataFile { companions: vec![file], ..images };
    }
    let labels = other(IMAGES, LABELS);
    DataFile { companions: labels.into_iter().collect(), ..file }
}
