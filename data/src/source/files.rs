//! The files of one table, which can be read any number of times. Opens the right reader for them,
//! but does not interpret cells.

use crate::diagnostic::counted;
use crate::error::DataError;
use crate::readers::arrays::{idx, numpy};
use crate::readers::delimited::csv_rows::CsvRows;
use crate::readers::delimited::dialect::Dialect;
use crate::readers::images::codec::ImageSpec;
use crate::readers::images::image_column::{self, ImageColumns};
use crate::readers::images::image_folder::ImageFolder;
use crate::readers::images::image_rows::ImageRows;
use crate::readers::images::image_stats::ImageStats;
use crate::readers::json::json_row::JsonKeys;
use crate::readers::json::json_rows::{self, JsonRows};
use crate::readers::parquet::parquet_images;
use crate::readers::parquet::parquet_rows::ParquetRows;
use crate::readers::parquet::parquet_vectors::{self, VectorLengths};
use crate::rows::{ColumnHeader, ImageSize, RowReader, StorageType};
use crate::source::data_file::DataFile;
use crate::source::format::Format;
use crate::source::joined::{self, ConcatReader};
use crate::source::{Source, path_columns};
use crate::transform::rules::Rules;
use std::fmt;
use std::fs::File;
use std::path::Path;
use std::sync::Arc;

/// Files with the same columns, and what was detected about them.
#[derive(Debug, Clone)]
pub struct Files {
    files: Arc<[DataFile]>,
    pub(crate) reader_config: ReaderConfig,
    rules: Rules,
    confined_to: Option<Arc<Path>>,
    /// Columns of image paths, which are replaced with the images.
    image_path_columns: Arc<[(String, ImageStats)]>,
    /// Columns of a Parquet file that hold images.
    embedded_image_columns: Arc<[(String, ImageStats)]>,
    vector_lengths: Arc<VectorLengths>,
    headers: Arc<[ColumnHeader]>,
    excluded: Arc<[String]>,
    /// The paths of holdout files found beside the data, as the user would write them.
    pub(crate) sibling_holdouts: Arc<[String]>,
}

/// The format of the files, with what its reader needs.
#[derive(Debug, Clone)]
pub(crate) enum ReaderConfig {
    /// The dialect of each file.
    Csv(Arc<[Dialect]>),
    /// The dialect of each sheet, after conversion to CSV.
    Xlsx(Arc<[Dialect]>),
    Parquet,
    /// The keys of all objects.
    JsonLines(Arc<JsonKeys>),
    Numpy,
    Idx,
    Images(Arc<ImageFolder>),
}

impl Files {
    /// Rejects files whose columns differ from the first's.
    pub(crate) fn new(
        files: Vec<DataFile>,
        reader_config: ReaderConfig,
        source: &Source,
    ) -> Result<Self, DataError> {
        let first = files.first().expect("a source has a file").clone();
        let mut files = Self {
            files: files.into(),
            reader_config,
            rules: source.rules(),
            confined_to: source.confined_to.as_deref().map(Arc::from),
            image_path_columns: [].into(),
            embedded_image_columns: [].into(),
            vector_lengths: Arc::default(),
            headers: [].into(),
            excluded: [].into(),
            sibling_holdouts: [].into(),
        };
        if source.raw {
            return Ok(files);
        }
        if files.format() == Format::Parquet {
            files.embedded_image_columns = parquet_images::detect(&first, source.size)?.into();
            if source.reads_lists() {
                files.vector_lengths = parquet_vectors::lengths(&files.files)?.into();
            }
        }
        if matches!(
            files.format(),
            Format::Csv | Format::Xlsx | Format::Parquet | Format::JsonLines
        ) {
            let mut rows = files.open_one(0, false)?;
            files.image_path_columns = image_column::detect(
                &mut *rows,
                folder(&first),
                source.confined_to.as_deref(),
                source.size,
            )?
            .into();
        }
        files.headers = files.open_one(0, false)?.headers().into();
        files.excluded = match &files.reader_config {
            ReaderConfig::Parquet => ParquetRows::open(
                &first,
                &files.embedded_image_columns,
                &files.vector_lengths,
                false,
                files.rules,
            )?
            .excluded_columns()
            .into(),
            ReaderConfig::JsonLines(keys) => json_rows::excluded_keys(keys).into(),
            ReaderConfig::Numpy => numpy::excluded_arrays(&first)?.into(),
            ReaderConfig::Images(image_folder) if image_folder.skipped.count > 0 => {
                let files = counted(image_folder.skipped.count, "file", "files");
                [format!("{files} (neither PNG nor JPEG): {}", image_folder.skipped)].into()
            }
            _ => [].into(),
        };
        if !matches!(files.reader_config, ReaderConfig::Images(_)) {
            for (at, other) in files.files.iter().enumerate().skip(1) {
                let rows = files.open_one(at, false)?;
                joined::column_order(&files.headers, rows.headers(), &first.name, &other.name)?;
            }
        }
        Ok(files)
    }

    /// The same files, keeping empty rows and totals.
    pub(crate) fn with_all_rows(mut self) -> Self {
        if let ReaderConfig::Csv(dialects) | ReaderConfig::Xlsx(dialects) = &mut self.reader_config
        {
            *dialects = dialects
                .iter()
                .map(|dialect| Dialect { keeps_all_rows: true, ..*dialect })
                .collect();
        }
        // Reading the first rows may have skipped some of these.
        for file in self.files.iter() {
            file.skipped.lock().unwrap_or_else(std::sync::PoisonError::into_inner).clear();
        }
        self
    }

    pub(crate) fn headers(&self) -> &[ColumnHeader] {
        &self.headers
    }

    /// The rows that were skipped; complete after a pass.
    pub(crate) fn skipped(&self) -> Vec<String> {
        at_most_ten(self.files.iter().flat_map(DataFile::skipped))
    }

    /// Warnings about what was guessed in order to read the files.
    pub(crate) fn warnings(&self) -> impl Iterator<Item = String> {
        let image_warnings = self.image_stats().into_iter().flat_map(|stats| &stats.warnings);
        let row_names = self.dialect().filter(|dialect| dialect.row_names).map(|_| {
            format!(
                "the header of {} is one cell short, so the first cell of each row is read as its name, as R \
                 writes it; if it is the last column that lacks a name, add one",
                self.name()
            )
        });
        let file_warnings = self.files.iter().flat_map(|file| &file.warnings);
        at_most_ten(file_warnings.chain(image_warnings).cloned().chain(row_names)).into_iter()
    }

    pub(crate) fn exclude(&mut self, what: String) {
        self.excluded = self.excluded.iter().cloned().chain([what]).collect();
    }

    /// Whether the format has typed numbers, which our reader writes with a decimal point.
    pub(crate) fn has_typed_numbers(&self) -> bool {
        matches!(self.reader_config, ReaderConfig::JsonLines(_) | ReaderConfig::Xlsx(_))
    }

    /// Records the holdout files found beside these.
    pub(crate) fn with_sibling_holdouts(self, others: Arc<[String]>) -> Self {
        Self { sibling_holdouts: others, ..self }
    }

    /// Opens the rows of all files, one after the other; called once for each pass over the data.
    /// Without `pixels`, images are not decoded: [`crate::rows::Cells::Pixels`] stays empty.
    pub(crate) fn open(&self, pixels: bool) -> Result<Box<dyn RowReader>, DataError> {
        Ok(Box::new(ConcatReader::open(self.clone(), pixels)?))
    }

    /// The rows of one of the files; images are all in the first.
    pub(crate) fn open_one(
        &self,
        at: usize,
        pixels: bool,
    ) -> Result<Box<dyn RowReader>, DataError> {
        let file = &self.files[at];
        let rows: Box<dyn RowReader> = match &self.reader_config {
            ReaderConfig::Csv(dialects) | ReaderConfig::Xlsx(dialects) => {
                Box::new(CsvRows::open(file, dialects[at])?)
            }
            ReaderConfig::Parquet => Box::new(ParquetRows::open(
                file,
                &self.embedded_image_columns,
                &self.vector_lengths,
                pixels,
                self.rules,
            )?),
            ReaderConfig::JsonLines(keys) => Box::new(JsonRows::open(file, keys)?),
            ReaderConfig::Numpy => Box::new(numpy::open(file, pixels)?),
            ReaderConfig::Idx => Box::new(idx::open(file, pixels)?),
            ReaderConfig::Images(image_folder) => {
                Box::new(ImageRows::open(file.name.clone(), image_folder.clone(), pixels))
            }
        };
        let rows = match &self.reader_config {
            ReaderConfig::Csv(_) | ReaderConfig::Parquet | ReaderConfig::JsonLines(_) => {
                path_columns::add_to(&file.path, rows, self.rules)
            }
            _ => rows,
        };
        match self.image_path_columns.is_empty() {
            true => Ok(rows),
            false => Ok(Box::new(ImageColumns::new(
                rows,
                &self.image_path_columns,
                folder(file),
                self.confined_to.as_deref(),
                pixels,
            ))),
        }
    }

    /// All files in the order of their rows.
    pub(crate) fn all(&self) -> &[DataFile] {
        match self.reader_config {
            ReaderConfig::Images(_) => &self.files[..1],
            _ => &self.files,
        }
    }

    /// The file format.
    pub fn format(&self) -> Format {
        match self.reader_config {
            ReaderConfig::Csv(_) => Format::Csv,
            ReaderConfig::Xlsx(_) => Format::Xlsx,
            ReaderConfig::Parquet => Format::Parquet,
            ReaderConfig::JsonLines(_) => Format::JsonLines,
            ReaderConfig::Numpy => Format::Numpy,
            ReaderConfig::Idx => Format::Idx,
            ReaderConfig::Images(_) => Format::Images,
        }
    }

    /// Whether the first line names the columns; `None` where a format has no such line.
    pub fn header(&self) -> Option<bool> {
        self.dialect().map(|dialect| dialect.header)
    }

    /// The delimiter; `None` if the format has none.
    pub fn delimiter(&self) -> Option<char> {
        self.dialect()
            .filter(|_| self.format() == Format::Csv)
            .map(|dialect| dialect.syntax.delimiter.into())
    }

    fn dialect(&self) -> Option<Dialect> {
        match &self.reader_config {
            ReaderConfig::Csv(dialects) | ReaderConfig::Xlsx(dialects) => Some(dialects[0]),
            _ => None,
        }
    }

    /// The name of the data in messages.
    pub fn name(&self) -> &str {
        &self.files[0].name
    }

    /// Whether these files have the same bytes as others.
    pub(crate) fn is_copy_of(&self, others: &Files) -> bool {
        let digest = |files: &Files| {
            let mut hasher = blake3::Hasher::new();
            for file in files.files.iter() {
                hasher.update_reader(File::open(file.content_path()).ok()?).ok()?;
            }
            Some(hasher.finalize())
        };
        // Folders of images are not read for this.
        let is_same_part = self.files[0].part == others.files[0].part;
        is_same_part
            && self.bytes() == others.bytes()
            && digest(self).is_some_and(|hash| Some(hash) == digest(others))
    }

    /// The number of files.
    pub fn count(&self) -> usize {
        match &self.reader_config {
            ReaderConfig::Images(image_folder) => image_folder.images.len(),
            _ => self.files.len(),
        }
    }

    /// The total size on disk.
    pub fn bytes(&self) -> u64 {
        match &self.reader_config {
            ReaderConfig::Images(image_folder) => image_folder.bytes(),
            _ => self.files.iter().map(DataFile::bytes).sum(),
        }
    }

    /// The default target of images and arrays: a column with a name such as `label` or `y`.
    pub(crate) fn natural_target(&self) -> Option<&str> {
        let is_natural = self.format() == Format::Numpy || self.image_size().is_some();
        let target = self.headers.iter().find(|head| numpy::is_target(&head.name));
        target.filter(|_| is_natural).map(|head| head.name.as_str())
    }

    /// The size that images are resized to; `None` if there are none.
    pub fn image_size(&self) -> Option<ImageSize> {
        self.headers.iter().find_map(|head| match head.storage_type {
            StorageType::Image(size) => Some(size),
            _ => None,
        })
    }

    fn image_stats(&self) -> Option<&ImageStats> {
        match &self.reader_config {
            ReaderConfig::Images(image_folder) => Some(&image_folder.image_stats),
            _ => self
                .embedded_image_columns
                .first()
                .or(self.image_path_columns.first())
                .map(|(_, image_stats)| image_stats),
        }
    }

    /// How images are read; `None` if there are none.
    pub(crate) fn image(&self) -> Option<ImageSpec> {
        let of_array =
            || Some(ImageSpec { size: self.image_size()?, tone: Some(Default::default()) });
        self.image_stats().map(|stats| stats.spec).or_else(of_array)
    }

    /// The same files with images read as in training.
    ///
    /// # Errors
    /// Arrays of images cannot be resized.
    pub(crate) fn with_images_of(mut self, spec: Option<ImageSpec>) -> Result<Self, DataError> {
        let (Some(spec), Some(current)) = (spec, self.image_size()) else { return Ok(self) };
        let range = |spec: ImageSpec| spec.tone?.range;
        let unscaled = self.image().and_then(range).filter(|_| range(spec).is_none());
        let warnings = unscaled.into_iter().map(|[low, high]| {
            format!(
                "16-bit pixel values from {low} to {high} keep only their high byte, as training saw no such \
                 range; scale them to 8 bits as the training images are"
            )
        });
        let size = spec.size;
        let image_stats = ImageStats { spec, warnings: warnings.collect() };
        if current != size && matches!(self.reader_config, ReaderConfig::Numpy | ReaderConfig::Idx)
        {
            let path = self.name().to_owned();
            let difference = format!("has images of {current}, not of {size} as in");
            let other = "the training data".to_owned();
            return Err(DataError::Different { path, difference, other });
        }
        if let ReaderConfig::Images(image_folder) = &mut self.reader_config {
            *image_folder = Arc::new(ImageFolder {
                image_stats: image_stats.clone(),
                ..(**image_folder).clone()
            });
        }
        let sized = |images: &[(String, ImageStats)]| {
            images
                .iter()
                .map(|(name, _)| (name.clone(), image_stats.clone()))
                .collect::<Vec<_>>()
                .into()
        };
        (self.image_path_columns, self.embedded_image_columns) =
            (sized(&self.image_path_columns), sized(&self.embedded_image_columns));
        let head = |head: &ColumnHeader| match head.storage_type {
            StorageType::Image(_) => {
                ColumnHeader { storage_type: StorageType::Image(size), ..head.clone() }
            }
            _ => head.clone(),
        };
        self.headers = self.headers.iter().map(head).collect();
        Ok(self)
    }

    /// The excluded columns, each with the reason: `tags (a list)`.
    pub(crate) fn left_out(&self) -> &[String] {
        &self.excluded
    }
}

pub(crate) fn at_most_ten(mut lines: impl Iterator<Item = String>) -> Vec<String> {
    let mut shown: Vec<String> = lines.by_ref().take(10).collect();
    shown.extend(
        Some(lines.count()).filter(|more| *more > 0).map(|more| format!("{more} more like these")),
    );
    shown
}

/// The folder that the paths in a table are relative to.
fn folder(file: &DataFile) -> &Path {
    file.path.parent().unwrap_or(Path::new(""))
}

/// Describes the detected format: `CSV, delimiter ';', no header`.
impl fmt::Display for Files {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.format())?;
        if let Some(delimiter) = self.delimiter() {
            write!(f, ", delimiter {delimiter:?}")?;
        }
        if let Some(header) = self.header() {
            f.write_str(if header { ", with a header" } else { ", no header" })?;
        }
        if let Some(size) = self.image_size() {
            write!(f, ", {size} pixels")?;
        }
        match self.count() {
            1 => Ok(()),
            count => write!(f, ", {count} files"),
        }
    }
}
