//! Resolves the user's data path to files, and chooses a reader for them.

pub(crate) mod archive;
pub(crate) mod data_file;
pub(crate) mod download;
pub(crate) mod encoding;
pub(crate) mod files;
pub(crate) mod format;
pub(crate) mod input;
pub(crate) mod joined;
pub(crate) mod locate;
pub(crate) mod path_columns;
pub(crate) mod standard_input;
pub(crate) mod unzip;

use crate::cell::case_folded;
use crate::column_ref::ColumnRef;
use crate::diagnostic::counted;
use crate::error::DataError;
use crate::examples::Examples;
use crate::readers::arrays::{idx, numpy};
use crate::readers::delimited::dialect::Dialect;
use crate::readers::delimited::workbook;
use crate::readers::images::image_folder::{ImageFolder, common_folder};
use crate::readers::json::json_rows;
use crate::source::data_file::DataFile;
use crate::source::download::is_url;
use crate::source::files::{Files, ReaderConfig};
use crate::source::format::Format;
use crate::source::unzip::unzip;
use crate::transform::rules::Rules;
use serde::{Deserialize, Serialize};
use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Where data is and how to read it. Unset options are detected.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Source {
    /// A file, a pattern such as `data/*.parquet`, a folder, a URL such as
    /// `https://example.org/data.csv`, or `-` for standard input. A subset of a NumPy file may
    /// follow: `mnist.npz#test`.
    pub path: String,
    /// The base of a relative path.
    pub folder: PathBuf,
    pub format: Option<Format>,
    /// Whether the first line of a text table names the columns.
    pub header: Option<bool>,
    /// The delimiter of a text table: one ASCII character.
    pub delimiter: Option<char>,
    /// The height and width that images are resized to.
    pub size: Option<[u32; 2]>,
    /// The encoding of text that is not UTF-8 and has no byte order mark.
    pub encoding: Option<String>,
    /// The sheet of a workbook.
    pub sheet: Option<String>,
    /// Whether `"` encloses cells, as it does by default.
    pub quoting: Option<bool>,
    /// Whether the cells that a short row of a text table lacks are missing values.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub pad_rows: bool,
    /// Reads as transform version 1 did: no escapes, no footer rows, and durations in their stored unit.
    #[serde(skip)]
    pub reads_as_version_1: bool,
    /// Excludes all lists and vectors, for a stored study that was fitted without them.
    #[serde(skip)]
    pub skips_lists: bool,
    /// The cells will be read as they are, so nothing is inferred about the columns.
    #[serde(skip)]
    pub raw: bool,
    /// For untrusted rows: the images that they name are read only from this folder.
    #[serde(skip)]
    pub confined_to: Option<PathBuf>,
}

/// What a file probably holds. It helps to find the header, the sheet and the encoding.
#[derive(Default)]
pub(crate) struct Hints<'a> {
    pub(crate) names: Vec<&'a str>,
    pub(crate) categories: Vec<&'a str>,
}

impl Source {
    /// The data at `path`, relative to the current folder.
    pub fn at(path: &str) -> Self {
        Self { path: path.to_owned(), ..Self::default() }
    }

    /// The same source, to be read by these rules. Only the first version's affect the readers.
    pub(crate) fn with_rules(&self, rules: Rules) -> Self {
        Self { reads_as_version_1: rules == Rules::FIRST, ..self.clone() }
    }

    pub(crate) fn rules(&self) -> Rules {
        if self.reads_as_version_1 { Rules::FIRST } else { Rules::CURRENT }
    }

    pub(crate) fn reads_lists(&self) -> bool {
        !self.skips_lists && !self.reads_as_version_1
    }

    /// The absolute path; `None` for a URL or standard input.
    pub fn absolute(&self) -> Option<String> {
        if self.path == "-" || is_url(&self.path) {
            return None;
        }
        let path = std::path::absolute(self.folder.join(&self.path)).ok()?;
        path.to_str().map(str::to_owned)
    }

    /// Resolves the files and detects their format. A `target` name helps to detect the header.
    ///
    /// # Errors
    /// There are no files, their format is unsupported, or they do not form one table.
    pub fn find(&self, target: Option<&ColumnRef>) -> Result<Files, DataError> {
        let names = match target {
            Some(ColumnRef::Name(name)) => vec![&**name],
            _ => Vec::new(),
        };
        self.find_with(&Hints { names, ..Hints::default() })
    }

    /// Lets standard input be read again for as long as the result lives.
    ///
    /// # Errors
    /// Standard input is a terminal, or cannot be copied.
    pub fn retain_input(&self) -> Result<impl Sized + use<>, DataError> {
        (self.path == "-").then(standard_input::copy).transpose()
    }

    pub(crate) fn find_with(&self, hints: &Hints<'_>) -> Result<Files, DataError> {
        if self.path == "-" {
            return self.detect_reader(vec![standard_input::copy()?], hints);
        }
        if is_url(&self.path) {
            let labels = idx::labels_url(&self.path).map(|labels| download::fetch(&labels));
            let beside = labels.into_iter().collect::<Result<_, _>>()?;
            let file = DataFile { companions: beside, ..download::fetch(&self.path)? };
            return self.detect_reader(vec![file], hints);
        }
        let path = self.folder.join(&self.path);
        if wallaby_util::local_path::is_url(self.path.as_ref()) && !path.exists() {
            let problem =
                "expected a local path, or a URL that starts with https://, http:// or s3://";
            let source = std::io::Error::other(problem);
            return Err(DataError::Read { path: wallaby_http::redacted(&self.path), source });
        }
        let may_be_image_folder = match self.format {
            Some(format) => format == Format::Images,
            None => path.is_dir() && !locate::has_tables(&path)?,
        };
        let image_folder = match may_be_image_folder && path.is_dir() {
            true => ImageFolder::in_folder(&path, self.size)?,
            false => None,
        };
        let Some(image_folder) = image_folder else { return self.find_tables(&path, hints) };
        let folder = DataFile::new(image_folder.root.clone());
        let others = self.child_paths(&image_folder.others);
        Ok(Files::new(vec![folder], ReaderConfig::Images(image_folder.into()), self)?
            .with_sibling_holdouts(others))
    }

    fn find_tables(&self, path: &Path, hints: &Hints<'_>) -> Result<Files, DataError> {
        let mut files = locate::files(path)?;
        locate::reject_versioned_tables(path, &files)?;
        // Spark writes an empty file for an empty partition.
        let mut unread =
            if path.is_dir() { locate::unread(path, &files) } else { Examples::default() };
        if files.iter().any(|file| file.bytes() > 0) {
            for file in files.extract_if(.., |file| file.bytes() == 0) {
                unread.add(|| format!("{} (empty)", file.name));
            }
        }
        let mut training = files.clone();
        let mut held_out = locate::take_holdout_files(&mut training);
        if path.is_dir() {
            files = training;
        } else if !held_out.is_empty() {
            let names = std::mem::take(&mut held_out).join(", ");
            files[0].warnings.push(format!("{} merges {names} with the training files; name their folder instead to keep them apart", self.path));
        }
        let mut files = self.detect_reader(files, hints)?;
        if let Some(unread) = unread.non_empty() {
            files.exclude(format!(
                "{}: {unread}",
                counted(unread.count, "file or folder", "files or folders")
            ));
        }
        Ok(if held_out.is_empty() {
            files
        } else {
            files.with_sibling_holdouts(self.child_paths(&held_out))
        })
    }

    /// Extracts and decodes a file, and detects its format.
    fn open(
        &self,
        file: DataFile,
        names: &HashSet<String>,
        texts: &[&str],
    ) -> Result<(DataFile, Format), DataError> {
        let file = unzip(file)?;
        let format = |file: &DataFile| self.format.map_or_else(|| Format::detect(file), Ok);
        match format(&file)? {
            Format::Xlsx => {
                Ok((workbook::to_csv(file, self.sheet.as_deref(), names)?, Format::Xlsx))
            }
            Format::Csv | Format::JsonLines => {
                let file = encoding::to_utf8(file, self.encoding.as_deref(), texts)?;
                // JSON in UTF-16 is only recognisable after transcoding.
                format(&file).map(|format| (file, format))
            }
            other => Ok((file, other)),
        }
    }

    /// The first file sets syntax and header; each has its own title rows.
    fn dialects(
        &self,
        files: &[DataFile],
        names: &HashSet<String>,
    ) -> Result<Arc<[Dialect]>, DataError> {
        let first = Dialect::sniff(&files[0], self, names)?;
        let same = Source {
            delimiter: Some(first.syntax.delimiter.into()),
            header: Some(first.header),
            ..self.clone()
        };
        std::iter::once(Ok(first))
            .chain(files[1..].iter().map(|file| Dialect::sniff(file, &same, names)))
            .collect()
    }

    /// The paths of `names` within the data's folder.
    fn child_paths(&self, names: &[String]) -> Arc<[String]> {
        let folder = self.path.trim_end_matches('/');
        names.iter().map(|name| format!("{folder}/{name}")).collect()
    }

    /// Detects the format of `files`, of which there is at least one.
    fn detect_reader(&self, files: Vec<DataFile>, hints: &Hints<'_>) -> Result<Files, DataError> {
        let names = hints.names.iter().map(|name| case_folded(name)).collect();
        let texts = [&*hints.names, &hints.categories].concat();
        let opened = files.into_iter().map(|file| self.open(file, &names, &texts));
        let (files, formats): (Vec<DataFile>, Vec<Format>) = opened.collect::<Result<_, _>>()?;
        let first = &files[0];
        let format = formats[0];
        for (other, other_format) in files.iter().zip(formats) {
            if other_format != format {
                let difference = format!("is {other_format} rather than {format}, unlike");
                let path = other.name.to_string();
                let other = first.name.to_string();
                return Err(DataError::Different { path, difference, other });
            }
        }
        if first.part.is_some() && format != Format::Numpy {
            return Err(DataError::Missing { path: first.name.to_string() });
        }
        let mut others = Vec::new();
        let (files, reader_config) = match format {
            Format::Csv => {
                let dialects = self.dialects(&files, &names)?;
                (files, ReaderConfig::Csv(dialects))
            }
            Format::Xlsx => {
                let dialects = Source { delimiter: Some(','), quoting: None, ..self.clone() }
                    .dialects(&files, &names)?;
                (files, ReaderConfig::Xlsx(dialects))
            }
            Format::Parquet => (files, ReaderConfig::Parquet),
            Format::JsonLines if self.raw => (files, ReaderConfig::JsonLines(Arc::default())),
            Format::JsonLines => {
                let keys = json_rows::keys(&files, self.reads_lists())?;
                (files, ReaderConfig::JsonLines(Arc::new(keys)))
            }
            Format::Numpy => (numpy::group_column_files(files), ReaderConfig::Numpy),
            Format::Idx => {
                let folder = Path::new(&self.folder).join(&self.path);
                let (files, beside) = idx::pairs(files, folder.is_dir().then_some(&self.path))?;
                others = beside;
                (files, ReaderConfig::Idx)
            }
            Format::Images => {
                let paths = files.iter().map(|file| file.path.clone()).collect();
                let image_folder =
                    ImageFolder::from_paths(&common_folder(&files), paths, self.size)?;
                (files, ReaderConfig::Images(Arc::new(image_folder)))
            }
        };
        Ok(Files::new(files, reader_config, self)?.with_sibling_holdouts(self.child_paths(&others)))
    }
}

/// Parses a column given as text: an integer is an index, anything else is a name.
impl From<&str> for ColumnRef {
    fn from(column: &str) -> Self {
        match column.parse() {
            Ok(number) => ColumnRef::Number(number),
            Err(_) => ColumnRef::Name(column.to_owned()),
        }
    }
}
