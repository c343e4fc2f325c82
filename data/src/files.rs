//! The files of one table, as often as they are read. Knows which reader opens them, never what
//! a cell means.

use crate::album::Album;
use crate::csv_rows::CsvRows;
use crate::data_file::DataFile;
use crate::dialect::Dialect;
use crate::error::DataError;
use crate::format::Format;
use crate::image_column::{self, ImageColumns};
use crate::image_rows::ImageRows;
use crate::joined::{self, Joined};
use crate::json_row::Keys;
use crate::json_rows::{self, JsonRows};
use crate::mistake::counted;
use crate::parquet_rows::ParquetRows;
use crate::rows::{ColumnHead, Form, ImageSize, Rows};
use crate::{idx, numpy, parquet_images, path_columns};
use std::fmt;
use std::fs::File;
use std::path::Path;
use std::sync::Arc;

/// Files with the same columns, and all that was noticed about them.
#[derive(Debug, Clone)]
pub struct Files {
    files: Arc<[DataFile]>,
    reading: Reading,
    /// Columns of paths to images, which are read in their place.
    images: Arc<[(String, ImageSize)]>,
    /// Columns of a Parquet file that hold images.
    encoded: Arc<[(String, ImageSize)]>,
    heads: Arc<[ColumnHead]>,
    left_out: Arc<[String]>,
    /// Paths of other parts of the data that lie beside it, as people would name them.
    pub(crate) others: Arc<[String]>,
}

/// How the files are read.
#[derive(Debug, Clone)]
pub(crate) enum Reading {
    /// With a delimiter.
    Csv(Dialect),
    /// By its own schema.
    Parquet,
    /// With these keys.
    JsonLines(Arc<Keys>),
    /// By the headers of the arrays.
    Numpy,
    /// With the labels beside the images.
    Idx,
    /// With each image in a file of its own.
    Images(Arc<Album>),
}

impl Files {
    /// Refuses files that have other columns than the first. Images in tables are given `size`.
    pub(crate) fn new(
        files: Vec<DataFile>,
        reading: Reading,
        size: Option<[u32; 2]>,
    ) -> Result<Self, DataError> {
        let first = files.first().expect("a source has a file").clone();
        let mut files = Self {
            files: files.into(),
            reading,
            images: [].into(),
            encoded: [].into(),
            heads: [].into(),
            left_out: [].into(),
            others: [].into(),
        };
        if files.format() == Format::Parquet {
            files.encoded = parquet_images::notice(&first, size)?.into();
        }
        if matches!(files.format(), Format::Csv | Format::Parquet | Format::JsonLines) {
            let mut rows = files.open_one(&first, false)?;
            files.images = image_column::notice(&mut *rows, folder(&first), size)?.into();
        }
        files.heads = files.open_one(&first, false)?.heads().into();
        files.left_out = match &files.reading {
            Reading::Parquet => ParquetRows::open(&first, &files.encoded, false)?.left_out().into(),
            Reading::JsonLines(keys) => json_rows::left_out(keys).into(),
            Reading::Csv(Dialect { title_rows: rows @ 1.., .. }) => {
                [format!("{} above the header", counted(*rows as u64, "row", "rows"))].into()
            }
            Reading::Numpy => numpy::left_out(&first)?.into(),
            Reading::Images(album) if album.foreign > 0 => {
                let images = counted(album.foreign as u64, "image", "images");
                [format!("{images} (neither PNG nor JPEG)")].into()
            }
            _ => [].into(),
        };
        if !matches!(files.reading, Reading::Images(_)) {
            for other in &files.files[1..] {
                let found = files.open_one(other, false)?;
                joined::order(&files.heads, found.heads(), &first.name, &other.name)?;
            }
        }
        Ok(files)
    }

    /// The same files, with rows that have only empty cells.
    pub(crate) fn with_empty_rows(mut self) -> Self {
        if let Reading::Csv(dialect) = &mut self.reading {
            dialect.keeps_empty_rows = true;
        }
        self
    }

    /// The same files, of which `others` are other parts.
    pub(crate) fn beside(self, others: Arc<[String]>) -> Self {
        Self { others, ..self }
    }

    /// Opens the rows of all files, one after the other; called once for each pass over the data.
    /// Without `pixels`, images are not decoded: [`crate::rows::Cells::Pixels`] stays empty.
    pub(crate) fn open(&self, pixels: bool) -> Result<Box<dyn Rows>, DataError> {
        Ok(Box::new(Joined::open(self.clone(), pixels)?))
    }

    /// The rows of one of the files; images are all in the first.
    pub(crate) fn open_one(
        &self,
        file: &DataFile,
        pixels: bool,
    ) -> Result<Box<dyn Rows>, DataError> {
        let rows: Box<dyn Rows> = match &self.reading {
            Reading::Csv(dialect) => Box::new(CsvRows::open(file, *dialect)?),
            Reading::Parquet => Box::new(ParquetRows::open(file, &self.encoded, pixels)?),
            Reading::JsonLines(keys) => Box::new(JsonRows::open(file, keys)?),
            Reading::Numpy => Box::new(numpy::open(file, pixels)?),
            Reading::Idx => Box::new(idx::open(file, pixels)?),
            Reading::Images(album) => {
                Box::new(ImageRows::open(file.name.clone(), album.clone(), pixels))
            }
        };
        let rows = match &self.reading {
            Reading::Csv(_) | Reading::Parquet | Reading::JsonLines(_) => {
                path_columns::with_those_of(&file.path, rows)
            }
            _ => rows,
        };
        match self.images.is_empty() {
            true => Ok(rows),
            false => Ok(Box::new(ImageColumns::new(rows, &self.images, folder(file), pixels))),
        }
    }

    /// All files in the order of their rows.
    pub(crate) fn all(&self) -> &[DataFile] {
        match self.reading {
            Reading::Images(_) => &self.files[..1],
            _ => &self.files,
        }
    }

    /// How the rows are written.
    pub fn format(&self) -> Format {
        match self.reading {
            Reading::Csv(_) => Format::Csv,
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

    /// What stands between cells; `None` where a format has no delimiter.
    pub fn delimiter(&self) -> Option<char> {
        self.dialect().map(|dialect| dialect.delimiter.into())
    }

    fn dialect(&self) -> Option<Dialect> {
        match self.reading {
            Reading::Csv(dialect) => Some(dialect),
            _ => None,
        }
    }

    /// What people call the data.
    pub fn name(&self) -> &str {
        &self.files[0].name
    }

    /// Whether these files have the same bytes as others.
    pub(crate) fn is_copy_of(&self, others: &Files) -> bool {
        let digest = |files: &Files| {
            let mut hasher = blake3::Hasher::new();
            let mut add = |file: &DataFile| hasher.update_reader(File::open(&file.path)?).map(drop);
            files.files.iter().try_for_each(&mut add).ok()?;
            Some(hasher.finalize())
        };
        // Folders of images are not read for this.
        let is_same_part = self.files[0].part == others.files[0].part;
        is_same_part
            && self.bytes() == others.bytes()
            && digest(self).is_some_and(|it| Some(it) == digest(others))
    }

    /// How many files there are.
    pub fn count(&self) -> usize {
        match &self.reading {
            Reading::Images(album) => album.images.len(),
            _ => self.files.len(),
        }
    }

    /// What all files take on the disk.
    pub fn bytes(&self) -> u64 {
        match &self.reading {
            Reading::Images(album) => album.bytes(),
            _ => self.files.iter().map(DataFile::bytes).sum(),
        }
    }

    /// The column that is to be predicted by the nature of the data, if there is one: of images and
    /// arrays that with the name of a target, such as `label` or `y`.
    pub fn natural_target(&self) -> Option<&str> {
        let is_natural = self.format() == Format::Numpy || self.image_size().is_some();
        let target = self.heads.iter().find(|head| numpy::is_target(&head.name));
        target.filter(|_| is_natural).map(|head| head.name.as_str())
    }

    /// The size that images are given; `None` if there are none.
    pub fn image_size(&self) -> Option<ImageSize> {
        self.heads.iter().find_map(|head| match head.form {
            Form::Image(size) => Some(size),
            _ => None,
        })
    }

    /// The same files with images of the size that `others` have.
    ///
    /// # Errors
    /// Arrays of images have the size that they have.
    pub(crate) fn with_images_as(self, others: &Files) -> Result<Self, DataError> {
        match others.image_size() {
            Some(size) => self.with_images_of(size),
            None => Ok(self),
        }
    }

    /// As [`Files::with_images_as`], for a size.
    pub(crate) fn with_images_of(mut self, size: ImageSize) -> Result<Self, DataError> {
        if self.image_size().is_none_or(|own| own == size) {
            return Ok(self);
        }
        if matches!(self.reading, Reading::Numpy | Reading::Idx) {
            let (path, own) =
                (self.name().to_owned(), self.image_size().map(|own| own.to_string()));
            let difference = format!("has images of {}, not of {size} as", own.unwrap_or_default());
            let other = "the data that was learnt from".to_owned();
            return Err(DataError::Different { path, difference, other });
        }
        if let Reading::Images(album) = &mut self.reading {
            *album = Arc::new(Album { size, ..(**album).clone() });
        }
        let sized = |images: &[(String, ImageSize)]| {
            images.iter().map(|(name, _)| (name.clone(), size)).collect::<Vec<_>>().into()
        };
        (self.images, self.encoded) = (sized(&self.images), sized(&self.encoded));
        let head = |head: &ColumnHead| match head.form {
            Form::Image(_) => ColumnHead { form: Form::Image(size), ..head.clone() },
            _ => head.clone(),
        };
        self.heads = self.heads.iter().map(head).collect();
        Ok(self)
    }

    /// Columns that cannot stand in a table, each with the reason: `tags (a list)`.
    pub fn left_out(&self) -> &[String] {
        &self.left_out
    }
}

/// What the paths in a table are relative to.
fn folder(file: &DataFile) -> &Path {
    file.path.parent().unwrap_or(Path::new(""))
}

/// What was noticed: `CSV, ';' between cells, no header`.
impl fmt::Display for Files {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.format())?;
        if let Some(dialect) = self.dialect() {
            let header = if dialect.header { "with a header" } else { "no header" };
            write!(f, ", {:?} between cells, {header}", char::from(dialect.delimiter))?;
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
