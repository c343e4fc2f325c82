//! Images within Parquet files, as data sets on Hugging Face have them: the column `image.bytes`
//! holds PNG or JPEG files, `image.path` their former names. Both become the column `image`.

use crate::error::DataError;
use crate::readers::images::codec::{ImageSpec, has_image_magic};
use crate::readers::images::decode_images::{EncodedImage, decode_all};
use crate::readers::images::image_stats::{ImageStats, stride};
use crate::readers::parquet::parquet_column::is_bytes;
use crate::readers::parquet::parquet_rows::{catch_corrupt, open_file};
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
pub(crate) fn detect(
    file: &DataFile,
    configured_size: Option<[u32; 2]>,
) -> Result<Vec<(String, ImageStats)>, DataError> {
    let path = &file.name;
    let file = open_file(file)?;
    let columns = file.metadata().file_metadata().schema_descr().columns();
    let mut images = Vec::new();
    for (number, column) in columns.iter().enumerate().filter(|(_, column)| is_bytes(column)) {
        // Row groups are sampled one at a time. A corrupt one is reported when it is read.
        let step = stride(file.metadata().file_metadata().num_rows().max(0) as usize);
        let sample_group = |group| {
            catch_corrupt(path, || sample(&*file.get_row_group(group)?, number, step))
                .unwrap_or_default()
        };
        let groups = (0..file.num_row_groups()).step_by(stride(file.num_row_groups()));
        let sample = groups.flat_map(sample_group).map(|bytes| EmbeddedImage { bytes, row: 0 });
        images.extend(
            ImageStats::from_sample(sample, configured_size)
                .map(|image_stats| (column.path().string(), image_stats)),
        );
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
                .filter(|value| has_image_magic(value.data()))
                .map(|value| ByteArray::from(value.data().to_vec())),
        );
        reader.skip_records(step - 1)?;
    }
    Ok(images)
}

/// Whether a column only holds the original file names of an image column.
pub(crate) fn is_file_name(name: &str, images: &[(String, ImageStats)]) -> bool {
    let prefix = name.strip_suffix(".path");
    prefix.is_some_and(|prefix| {
        images.iter().any(|(image, _)| image.strip_suffix(BYTES) == Some(prefix))
    })
}

/// An image in a cell.
struct EmbeddedImage {
    bytes: ByteArray,
    row: u64,
}

impl EncodedImage for EmbeddedImage {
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
    let cells =
        images.into_iter().zip(numbers).map(|(bytes, row)| EmbeddedImage { bytes, row: *row });
    let pixels = decode_all(&cells.collect::<Vec<EmbeddedImage>>(), spec);
    let decode_error = |images| DataError::NoImages { path: path.to_owned(), images };
    pixels.map(Cells::Pixels).map_err(decode_error)
}
