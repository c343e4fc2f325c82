//! The files of one table, which can be read any number of times. Opens the right reader for them,
//! but does not interpret cells.

use crate::error::DataError;
use crate::mistake::counted;
use crate::readers::arrays::{idx, numpy};
use crate::readers::delimited::csv_rows::CsvRows;
use crate::readers::delimited::dialect::Dialect;
use crate::readers::images::album::Album;
use crate::readers::images::image_column::{self, ImageColumns};
use crate::readers::images::image_rows::ImageRows;
use crate::readers::images::picture::ImageSpec;
use crate::readers::images::survey::Survey;
use crate::readers::json::json_row::Keys;
use crate::readers::json::json_rows::{self, JsonRows};
use crate::readers::parquet::parquet_images;
use crate::readers::parquet::parquet_rows::ParquetRows;
use crate::rows::{ColumnHead, Form, ImageSize, Rows};
use crate::source::data_file::DataFile;
use crate::source::format::Format;
use crate::source::joined::{self, Joined};
use crate::source::{Source, path_columns};
use std::fmt;
use std::fs::File;
use std::path::Path;
use std::sync::Arc;

/// Files with the same columns, and what was detected about them.
#[derive(Debug, Clone)]
pub struct Files {
    files: Arc<[DataFile]>,
    pub(crate) reading: Reading,
    legacy: bool,
    confined_to: Option<Arc<Path>>,
    /// Columns of image paths, which are replaced with the images.
    images: Arc<[(String, Survey)]>,
    /// Columns of a Parquet file that hold images.
    encoded: Arc<[(String, Survey)]>,
    heads: Arc<[ColumnHead]>,
    left_out: Arc<[String]>,
    /// The paths of holdout files found beside the data, as the user would write them.
    pub(crate) others: Arc<[String]>,
}

/// The format of the files, with what its reader needs.
#[derive(Debug, Clone)]
pub(crate) enum Reading {
    /// The dialect of each file.
    Csv(Arc<[Dialect]>),
    /// The dialect of each sheet, after conversion to CSV.
    Xlsx(Arc<[Dialect]>),
    Parquet,
    /// The keys of all objects.
    JsonLines(Arc<Keys>),
    Numpy,
    Idx,
    Images(Arc<Album>),
}

impl Files {
    /// Rejects files whose columns differ from the first's.
    pub(crate) fn new(
        files: Vec<DataFile>,
        reading: Reading,
        source: &Source,
    ) -> Result<Self, DataError> {
        let first = files.first().expect("a source has a file").clone();
        let mut files = Self {
            files: files.into(),
            reading,
            legacy: source.legacy,
            confined_to: source.confined_to.as_deref().map(Arc::from),
            images: [].into(),
            encoded: [].into(),
            heads: [].into(),
            left_out: [].into(),
            others: [].into(),
        };
        if source.raw {
            return Ok(files);
        }
        if files.format() == Format::Parquet {
            files.encoded = parquet_images::notice(&first, source.size)?.into();
        }
        if matches!(
            files.format(),
            Format::Csv | Format::Xlsx | Format::Parquet | Format::JsonLines
        ) {
            let mut rows = files.open_one(0, false)?;
            files.images = image_column::notice(
                &mut *rows,
                folder(&first),
                source.confined_to.as_deref(),
                source.size,
            )?
            .into();
        }
        files.heads = files.open_one(0, false)?.heads().into();
        files.left_out = match &files.reading {
            Reading::Parquet => {
                ParquetRows::open(&first, &files.encoded, false, files.legacy)?.left_out().into()
            }
            Reading::JsonLines(keys) => json_rows::left_out(keys).into(),
            Reading::Numpy => numpy::left_out(&first)?.into(),
            Reading::Images(album) if album.skipped.count > 0 => {
                let files = counted(album.skipped.count, "file", "files");
                [format!("{files} (neither PNG nor JPEG): {}", album.skipped)].into()
            }
            _ => [].into(),
        };
        if !matches!(files.reading, Reading::Images(_)) {
            for (at, other) in files.files.iter().enumerate().skip(1) {
                let found = files.open_one(at, false)?;
                joined::order(&files.heads, found.heads(), &first.name, &other.name)?;
            }
        }
        Ok(files)
    }

    /// The same files, keeping empty rows and totals.
    pub(crate) fn with_all_rows(mut self) -> Self {
        if let Reading::Csv(dialects) | Reading::Xlsx(dialects) = &mut self.reading {
            *dialects = dialects.iter().map(|it| Dialect { keeps_all_rows: true, ..*it }).collect();
        }
        // Reading the first rows may have skipped some of these.
        for file in self.files.iter() {
            file.skipped.lock().unwrap_or_else(std::sync::PoisonError::into_inner).clear();
        }
        self
    }

    pub(crate) fn heads(&self) -> &[ColumnHead] {
        &self.heads
    }

    /// The rows that were skipped; complete after a pass.
    pub(crate) fn skipped(&self) -> Vec<String> {
        at_most_ten(self.files.iter().flat_map(DataFile::skipped))
    }

    /// Warnings about what was guessed in order to read the files.
    pub(crate) fn warnings(&self) -> impl Iterator<Item = String> {
        let of_images = self.survey().into_iter().flat_map(|it| &it.warnings);
        let row_names = self.dialect().filter(|it| it.row_names).map(|_| {
            format!(
                "the header of {} is one cell short, so the first cell of each row is read as its name, as R \
                 writes it; if it is the last column that lacks a name, add one",
                self.name()
            )
        });
        let of_files = self.files.iter().flat_map(|file| &file.warnings);
        at_most_ten(of_files.chain(of_images).cloned().chain(row_names)).into_iter()
    }

    pub(crate) fn leave_out(&mut self, what: String) {
        self.left_out = self.left_out.iter().cloned().chain([what]).collect();
    }

    /// Whether the format has typed numbers, which our reader writes with a decimal point.
    pub(crate) fn has_typed_numbers(&self) -> bool {
        matches!(self.reading, Reading::JsonLines(_) | Reading::Xlsx(_))
    }

    /// Records the holdout files found beside these.
    pub(crate) fn beside(self, others: Arc<[String]>) -> Self {
        Self { others, ..self }
    }

    /// Opens the rows of all files, one after the other; called once for each pass over the data.
    /// Without `pixels`, images are not decoded: [`crate::rows::Cells::Pixels`] stays empty.
    pub(crate) fn open(&self, pixels: bool) -> Result<Box<dyn Rows>, DataError> {
        Ok(Box::new(Joined::open(self.clone(), pixels)?))
    }

    /// The rows of one of the files; images are all in the first.
    pub(crate) fn open_one(&self, at: usize, pixels: bool) -> Result<Box<dyn Rows>, DataError> {
        let file = &self.files[at];
        let rows: Box<dyn Rows> = match &self.reading {
            Reading::Csv(dialects) | Reading::Xlsx(dialects) => {
                Box::new(CsvRows::open(file, dialects[at])?)
            }
            Reading::Parquet => {
                Box::new(ParquetRows::open(file, &self.encoded, pixels, self.legacy)?)
            }
            Reading::JsonLines(keys) => Box::new(JsonRows::open(file, keys)?),
            Reading::Numpy => Box::new(numpy::open(file, pixels)?),
            Reading::Idx => Box::new(idx::open(file, pixels)?),
            Reading::Images(album) => {
                Box::new(ImageRows::open(file.name.clone(), album.clone(), pixels))
            }
        };
        let rows = match &self.reading {
            Reading::Csv(_) | Reading::Parquet | Reading::JsonLines(_) => {
                path_columns::with_those_of(&file.path, rows, self.legacy)
            }
            _ => rows,
        };
        match self.images.is_empty() {
            true => Ok(rows),
            false => Ok(Box::new(ImageColumns::new(
                rows,
                &self.images,
                folder(file),
                self.confined_to.as_deref(),
                pixels,
            ))),
        }
    }

    /// All files in the order of their rows.
    pub(crate) fn all(&self) -> &[DataFile] {
        match self.reading {
            Reading::Images(_) => &self.files[..1],
            _ => &self.files,
        }
    }

    /// The file format.
    pub fn format(&self) -> Format {
        match self.reading {
            Reading::Csv(_) => Format::Csv,
            Reading::Xlsx(_) => Format::Xlsx,
            Reading::Parquet => Format::Parquet,
            Reading::JsonLines(_) => Format::JsonLines,
            Reading::Numpy => Format::Numpy,
            Reading::Idx => Format::Idx,
            Reading::Images(_) => Format::Images,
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
        match &self.reading {
            Reading::Csv(dialects) | Reading::Xlsx(dialects) => Some(dialects[0]),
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
            && digest(self).is_some_and(|it| Some(it) == digest(others))
    }

    /// The number of files.
    pub fn count(&self) -> usize {
        match &self.reading {
            Reading::Images(album) => album.images.len(),
            _ => self.files.len(),
        }
    }

    /// The total size on disk.
    pub fn bytes(&self) -> u64 {
        match &self.reading {
            Reading::Images(album) => album.bytes(),
            _ => self.files.iter().map(DataFile::bytes).sum(),
        }
    }

    /// The default target of images and arrays: a column with a name such as `label` or `y`.
    pub fn natural_target(&self) -> Option<&str> {
        let is_natural = self.format() == Format::Numpy || self.image_size().is_some();
        let target = self.heads.iter().find(|head| numpy::is_target(&head.name));
        target.filter(|_| is_natural).map(|head| head.name.as_str())
    }

    /// The size that images are resized to; `None` if there are none.
    pub fn image_size(&self) -> Option<ImageSize> {
        self.heads.iter().find_map(|head| match head.form {
            Form::Image(size) => Some(size),
            _ => None,
        })
    }

    fn survey(&self) -> Option<&Survey> {
        match &self.reading {
            Reading::Images(album) => Some(&album.survey),
            _ => self.encoded.first().or(self.images.first()).map(|(_, survey)| survey),
        }
    }

    /// How images are read; `None` if there are none.
    pub(crate) fn image(&self) -> Option<ImageSpec> {
        let of_array =
            || Some(ImageSpec { size: self.image_size()?, tone: Some(Default::default()) });
        self.survey().map(|it| it.spec).or_else(of_array)
    }

    /// The same files with images read as in training.
    ///
    /// # Errors
    /// Arrays of images cannot be resized.
    pub(crate) fn with_images_of(mut self, spec: Option<ImageSpec>) -> Result<Self, DataError> {
        let (Some(spec), Some(own)) = (spec, self.image_size()) else { return Ok(self) };
        let range = |spec: ImageSpec| spec.tone?.range;
        let unscaled = self.image().and_then(range).filter(|_| range(spec).is_none());
        let warnings = unscaled.into_iter().map(|[low, high]| {
            format!(
                "16-bit pixel values from {low} to {high} keep only their high byte, as training saw no such \
                 range; scale them to 8 bits as the training images are"
            )
        });
        let size = spec.size;
        let survey = Survey { spec, warnings: warnings.collect() };
        if own != size && matches!(self.reading, Reading::Numpy | Reading::Idx) {
            let path = self.name().to_owned();
            let difference = format!("has images of {own}, not of {size} as in");
            let other = "the training data".to_owned();
            return Err(DataError::Different { path, difference, other });
        }
        if let Reading::Images(album) = &mut self.reading {
            *album = Arc::new(Album { survey: survey.clone(), ..(**album).clone() });
        }
        let sized = |images: &[(String, Survey)]| {
            images.iter().map(|(name, _)| (name.clone(), survey.clone())).collect::<Vec<_>>().into()
        };
        (self.images, self.encoded) = (sized(&self.images), sized(&self.encoded));
        let head = |head: &ColumnHead| match head.form {
            Form::Image(_) => ColumnHead { form: Form::Image(size), ..head.clone() },
            _ => head.clone(),
        };
        self.heads = self.heads.iter().map(head).collect();
        Ok(self)
    }

    /// The excluded columns, each with the reason: `tags (a list)`.
    pub fn left_out(&self) -> &[String] {
        &self.left_out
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
