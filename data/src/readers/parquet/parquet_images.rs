//! Images within Parquet files, as data sets on Hugging Face have them: the column `image.bytes`
//! holds PNG or JPEG files, `image.path` their former names. Both become the column `image`.

use crate::error::DataError;
use crate::readers::images::decode_images::{Encoded, decode_all};
use crate::readers::images::picture::{ImageSpec, starts_as_picture};
use crate::readers::images::survey::{Survey, stride};
use crate::readers::parquet::parquet_column::is_bytes;
use crate::readers::parquet::parquet_rows::{guarded, open_file};
use crate::rows::Cells;
use crate::source::data_file::DataFile;
use parquet::column::reader::get_typed_column_reader;
use parquet::data_type::{ByteArray, ByteArrayType};
use parquet::errors::ParquetError;
use parquet::file::reader::{FileReader, RowGroupReader};
use std::borrow::Cow;
use std::io;

/// The name suffix of an image column.
pub(crate) const BYTES: &str = ".bytes";

/// Detects the columns of `file` that hold images.
pub(crate) fn notice(
    file: &DataFile,
    said: Option<[u32; 2]>,
) -> Result<Vec<(String, Survey)>, DataError> {
    let path = &file.name;
    let file = open_file(file)?;
    let columns = file.metadata().file_metadata().schema_descr().columns();
    let mut images = Vec::new();
    for (number, column) in columns.iter().enumerate().filter(|(_, column)| is_bytes(column)) {
        // Row groups are sampled one at a time. A corrupt one is reported when it is read.
        let step = stride(file.metadata().file_metadata().num_rows().max(0) as usize);
        let of_group = |group| {
            guarded(path, || sample(&*file.get_row_group(group)?, number, step)).unwrap_or_default()
        };
        let groups = (0..file.num_row_groups()).step_by(stride(file.num_row_groups()));
        let sample = groups.flat_map(of_group).map(|bytes| Cell { bytes, row: 0 });
        images.extend(Survey::of(sample, said).map(|survey| (column.path().string(), survey)));
    }
    Ok(images)
}

/// The images in every `step`th row.
fn sample(
    group: &dyn RowGroupReader,
    column: usize,
    step: usize,
) -> Result<Vec<ByteArray>, ParquetError> {
    let mut reader = get_typed_column_reader::<ByteArrayType>(group.get_column_reader(column)?);
    let mut images = Vec::new();
    let mut values = Vec::new();
    while reader.read_records(1, Some(&mut Vec::new()), None, &mut values)?.0 == 1 {
        // A copy does not hold on to its page.
        images.extend(
            values
                .drain(..)
                .filter(|it| starts_as_picture(it.data()))
                .map(|it| ByteArray::from(it.data().to_vec())),
        );
        reader.skip_records(step - 1)?;
    }
    Ok(images)
}

/// Whether a column only holds the original file names of an image column.
pub(crate) fn is_file_name(name: &str, images: &[(String, Survey)]) -> bool {
    let of = name.strip_suffix(".path");
    of.is_some_and(|of| images.iter().any(|(image, _)| image.strip_suffix(BYTES) == Some(of)))
}

/// An image in a cell.
struct Cell {
    bytes: ByteArray,
    row: u64,
}

impl Encoded for Cell {
    fn name(&self) -> String {
        format!("the image in row {}", self.row)
    }

    fn bytes(&self) -> io::Result<Cow<'_, [u8]>> {
        Ok(Cow::Borrowed(self.bytes.data()))
    }
}

/// The pixels of images in the rows `numbers` of the file `path`.
pub(crate) fn decode(
    images: Vec<ByteArray>,
    spec: ImageSpec,
    numbers: &[u64],
    path: &str,
) -> Result<Cells, DataError> {
    let cells = images.into_iter().zip(numbers).map(|(bytes, row)| Cell { bytes, row: *row });
    let pixels = decode_all(&cells.collect::<Vec<Cell>>(), spec);
    let broken = |images| DataError::NoImages { path: path.to_owned(), images };
    pixels.map(Cells::Pixels).map_err(broken)
}
