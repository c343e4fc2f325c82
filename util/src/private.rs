//! Files and folders for their owner only: what a node stores is nobody else's affair on a machine
//! that others use too. Elsewhere than on Unix they are as the system makes them.

use std::fs::{DirBuilder, File, OpenOptions};
use std::io::{self, Write};
use std::path::Path;

/// Creates what is missing of a folder and of those that it is in, with mode 0700. What is there
/// stays as it is: whoever made it may have had reasons.
///
/// # Errors
/// What the system says.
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

/// Creates a file, or empties it.
///
/// # Errors
/// What the system says.
pub fn create(path: &Path) -> io::Result<File> {
    options().truncate(true).open(path)
}

/// Writes a whole file.
///
/// # Errors
/// What the system says.
pub fn write(path: &Path, bytes: &[u8]) -> io::Result<()> {
    create(path)?.write_all(bytes)
}

/// Explains a failure to lock a folder. `flag` chooses another one.
pub fn cannot_lock(error: &io::Error, flag: &str) -> io::Error {
    io::Error::other(format!(
        "its file system does not support file locks ({error}), without which two processes could \
         corrupt it; choose a local folder with {flag}, or mount it with locks (Lustre: `-o flock`)"
    ))
}
