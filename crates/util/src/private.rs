//! Creates files and folders with owner-only permissions, so that other users of the machine cannot
//! read what a node stores. Outside Unix they get the default permissions.

use std::fs::{DirBuilder, File, OpenOptions};
use std::io::{self, Write};
use std::path::Path;

/// Creates a folder and its missing parents with mode 0700. Existing folders keep their
/// permissions, which may be deliberate.
///
/// # Errors
/// An I/O error.
pub fn create_folder(path: &Path) -> io::Result<()> {
    let mut builder = DirBuilder::new();
    #[cfg(unix)]
    std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
    builder.recursive(true).create(path)
}

/// Options for a file to write, which gets mode 0600 if it is created.
pub fn options() -> OpenOptions {
    let mut options = File::options();
    options.write(true).create(true);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options
}

/// Creates or truncates a file.
///
/// # Errors
/// An I/O error.
pub fn create(path: &Path) -> io::Result<File> {
    options().truncate(true).open(path)
}

/// Writes a whole file.
///
/// # Errors
/// An I/O error.
pub fn write(path: &Path, bytes: &[u8]) -> io::Result<()> {
    create(path)?.write_all(bytes)
}

/// Explains a failure to lock a folder. `flag` is the option that selects another folder.
pub fn cannot_lock(error: &io::Error, flag: &str) -> io::Error {
    io::Error::other(format!(
        "its file system does not support file locks ({error}), without which two processes could \
         corrupt it; choose a local folder with {flag}, or mount it with locks (Lustre: `-o flock`)"
    ))
}
