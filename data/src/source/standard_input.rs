//! Copies standard input to a temporary file, since the data is read several times.

use crate::error::DataError;
use crate::source::data_file::DataFile;
use std::io::{self, IsTerminal};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use tempfile::{NamedTempFile, TempPath};

const NAME: &str = "standard input";

/// The copy, while it is in use.
static COPY: Mutex<Weak<TempPath>> = Mutex::new(Weak::new());

/// A copy of standard input. It can be read only once, so a second call returns the same file while
/// the first is in use.
pub(crate) fn copy() -> Result<DataFile, DataError> {
    let mut copy = COPY.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(path) = copy.upgrade() {
        return Ok(DataFile::temporary(NAME, path));
    }
    if io::stdin().is_terminal() {
        return Err(DataError::NotAFile { path: NAME.to_owned(), kind: "a terminal" });
    }
    let fill = || {
        let mut file = NamedTempFile::new()?;
        io::copy(&mut io::stdin().lock(), &mut file)?;
        Ok(file.into_temp_path())
    };
    let path = fill().map_err(|source| DataError::Read { path: NAME.to_owned(), source })?;
    let path = Arc::new(path);
    *copy = Arc::downgrade(&path);
    Ok(DataFile::temporary(NAME, path))
}
