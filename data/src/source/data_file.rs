//! A local data file, whether it was there, downloaded or extracted. Does not open it.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use tempfile::{NamedTempFile, TempPath};

/// A file that may be opened as often as needed.
#[derive(Debug, Clone)]
pub(crate) struct DataFile {
    /// Its name in messages.
    pub(crate) name: Arc<str>,
    pub(crate) path: PathBuf,
    /// Files with other columns of the same rows, such as the labels of images.
    pub(crate) companions: Vec<DataFile>,
    /// The selected arrays of the file: `test` in `mnist.npz#test`.
    pub(crate) part: Option<Arc<str>>,
    /// A converted copy that is read instead: its text in UTF-8, or its sheet as CSV.
    pub(crate) content: Option<Arc<TempPath>>,
    /// Guesses that were made to open it.
    pub(crate) warnings: Vec<String>,
    /// What readers have skipped, the same in every pass.
    pub(crate) skipped: Arc<Mutex<BTreeSet<String>>>,
    /// Deletes a temporary file when the last clone is dropped.
    pub(crate) _temporary: Option<Arc<TempPath>>,
}

impl DataFile {
    /// The file at `path`, under its own name.
    pub(crate) fn new(path: PathBuf) -> Self {
        Self::named(&path.display().to_string(), path)
    }

    /// A file that is known by another name than its path.
    pub(crate) fn named(name: &str, path: PathBuf) -> Self {
        Self {
            name: name.into(),
            path,
            companions: Vec::new(),
            part: None,
            content: None,
            warnings: Vec::new(),
            skipped: Arc::default(),
            _temporary: None,
        }
    }

    /// A file that is deleted when its last clone is dropped.
    pub(crate) fn temporary(name: &str, path: Arc<TempPath>) -> Self {
        Self { _temporary: Some(path.clone()), ..Self::named(name, path.to_path_buf()) }
    }

    pub(crate) fn with_content(self, content: NamedTempFile) -> Self {
        Self { content: Some(Arc::new(content.into_temp_path())), ..self }
    }

    /// Where the bytes to read are.
    pub(crate) fn content_path(&self) -> &std::path::Path {
        self.content.as_ref().map_or(&self.path, |path| path)
    }

    pub(crate) fn record_skipped(&self, what: String) {
        self.skipped.lock().unwrap_or_else(PoisonError::into_inner).insert(what);
    }

    pub(crate) fn skipped(&self) -> BTreeSet<String> {
        self.skipped.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Its file name in lower case: `x_train.npy`.
    pub(crate) fn file_name(&self) -> String {
        let name = self.path.file_name().unwrap_or_default();
        name.to_string_lossy().to_ascii_lowercase()
    }

    /// Its size on disk, including its companion files; 0 if unknown.
    pub(crate) fn bytes(&self) -> u64 {
        let size = self.path.metadata().map_or(0, |metadata| metadata.len());
        size + self.companions.iter().map(DataFile::bytes).sum::<u64>()
    }
}
