//! Where data lies, as people say it. Knows which reader takes what, never how one reads.

use crate::album::{Album, common_folder};
use crate::column_ref::ColumnRef;
use crate::data_file::DataFile;
use crate::dialect::Dialect;
use crate::error::DataError;
use crate::files::{Files, Reading};
use crate::format::Format;
use crate::unzip::unzip;
use crate::web_file::{self, is_address};
use crate::{idx, json_rows, locate, numpy, standard_input};
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Where data lies and how it is read. What is not said is noticed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Source {
    /// A file, a pattern such as `data/*.parquet`, a folder, an address such as
    /// `https://example.org/data.csv`, or `-` for standard input. The part of a NumPy file may
    /// follow: `mnist.npz#test`.
    pub path: String,
    /// What a relative path is relative to.
    pub folder: PathBuf,
    /// How the rows are written.
    pub format: Option<Format>,
    /// Whether the first line of a text table names the columns.
    pub header: Option<bool>,
    /// What stands between the cells of a text table: one ASCII character.
    pub delimiter: Option<char>,
    /// Height and width that images are given.
    pub size: Option<[u32; 2]>,
}

impl Source {
    /// The data at `path`, relative to the current folder.
    pub fn at(path: &str) -> Self {
        Self { path: path.to_owned(), ..Self::default() }
    }

    /// The path as it is valid from every folder of this machine; `None` if the data has no path:
    /// an address in the web, or standard input.
    pub fn absolute(&self) -> Option<String> {
        if self.path == "-" || is_address(&self.path) {
            return None;
        }
        let path = std::path::absolute(self.folder.join(&self.path)).ok()?;
        path.to_str().map(str::to_owned)
    }

    /// Finds the files and notices how they are written. A `target` helps to notice a header: a
    /// name that stands in the first line.
    ///
    /// # Errors
    /// Nothing there, files of a format that is not read, or files that do not make one table.
    pub fn find(&self, target: Option<&ColumnRef>) -> Result<Files, DataError> {
        if self.path == "-" {
            return self.read_as(vec![standard_input::copy()?], target);
        }
        if is_address(&self.path) {
            let labels = idx::labels_of(&self.path).map(|labels| web_file::fetch(&labels));
            let beside = labels.into_iter().collect::<Result<_, _>>()?;
            let file = DataFile { beside, ..web_file::fetch(&self.path)? };
            return self.read_as(vec![file], target);
        }
        let path = self.folder.join(&self.path);
        let may_be_album = match self.format {
            Some(format) => format == Format::Images,
            None => path.is_dir() && !locate::has_tables(&path)?,
        };
        let album = match may_be_album && path.is_dir() {
            true => Album::in_folder(&path, self.size)?,
            false => None,
        };
        let Some(album) = album else {
            let mut files = locate::files(&path)?;
            let others = if path.is_dir() { locate::take_held_out(&mut files) } else { Vec::new() };
            let files = self.read_as(files, target)?;
            return Ok(if others.is_empty() { files } else { files.beside(self.within(&others)) });
        };
        let folder = DataFile::new(album.root.clone());
        let others = self.within(&album.others);
        Ok(Files::new(vec![folder], Reading::Images(album.into()), None)?.beside(others))
    }

    /// Paths of files in the folder of the data.
    fn within(&self, names: &[String]) -> Arc<[String]> {
        let folder = self.path.trim_end_matches('/');
        names.iter().map(|name| format!("{folder}/{name}")).collect()
    }

    /// Notices how `files`, at least one, are written.
    fn read_as(
        &self,
        files: Vec<DataFile>,
        target: Option<&ColumnRef>,
    ) -> Result<Files, DataError> {
        let files: Vec<DataFile> = files.into_iter().map(unzip).collect::<Result<_, _>>()?;
        let first = &files[0];
        let format = match self.format {
            Some(format) => format,
            None => Format::notice(first)?,
        };
        for other in files.iter().skip(1).filter(|_| self.format.is_none()) {
            let found = Format::notice(other)?;
            if found != format {
                let difference = format!("is written as {found} and not as {format}, unlike");
                let (path, other) = (other.name.to_string(), first.name.to_string());
                return Err(DataError::Different { path, difference, other });
            }
        }
        if first.part.is_some() && format != Format::Numpy {
            return Err(DataError::Missing { path: first.name.to_string() });
        }
        let mut others = Vec::new();
        let (files, reading) = match format {
            Format::Csv => {
                let dialect = Dialect::notice(first, self.delimiter, self.header, target)?;
                (files, Reading::Csv(dialect))
            }
            Format::Parquet => (files, Reading::Parquet),
            Format::JsonLines => {
                let keys = json_rows::keys(&files)?;
                (files, Reading::JsonLines(Arc::new(keys)))
            }
            Format::Numpy => (numpy::beside_each_other(files), Reading::Numpy),
            Format::Idx => {
                let folder = Path::new(&self.folder).join(&self.path);
                let (files, beside) = idx::pairs(files, folder.is_dir().then_some(&self.path))?;
                others = beside;
                (files, Reading::Idx)
            }
            Format::Images => {
                let paths = files.iter().map(|file| file.path.clone()).collect();
                let album = Album::of(&common_folder(&files), paths, self.size)?;
                (files, Reading::Images(Arc::new(album)))
            }
        };
        Ok(Files::new(files, reading, self.size)?.beside(self.within(&others)))
    }
}

/// As people write a column where there are only texts: a number counts, anything else is a name.
impl From<&str> for ColumnRef {
    fn from(column: &str) -> Self {
        match column.parse() {
            Ok(number) => ColumnRef::Number(number),
            Err(_) => ColumnRef::Name(column.to_owned()),
        }
    }
}
