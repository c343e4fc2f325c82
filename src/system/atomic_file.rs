//! Writes the file that a user names with `--out`.

use crate::error::Error;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read};
use std::path::Path;
use wallaby_util::atomic_file::{self, Access};

/// Writes to a path that the user chose. Follows symlinks, and writes directly to special files
/// such as `/dev/stdout`.
///
/// # Errors
/// An I/O error, with a message that refers to `--out`.
pub(crate) fn write_out(path: &Path, bytes: &[u8]) -> Result<(), Error> {
    stream_out(path, bytes)
}

/// [`write_out`] for content of any size.
pub(crate) fn stream_out(path: &Path, content: impl Read) -> Result<(), Error> {
    write_to(path, content).map_err(|source| Error::out(path, "a file to write", source))
}

pub(crate) fn write_to(path: &Path, mut content: impl Read) -> io::Result<()> {
    let mut write = |path: &Path| atomic_file::write(path, &mut content, Access::Umask);
    match fs::metadata(path) {
        Ok(metadata) if metadata.is_dir() => Err(ErrorKind::IsADirectory.into()),
        Ok(metadata) if metadata.is_file() => fs::canonicalize(path).and_then(|path| write(&path)),
        Ok(_) => io::copy(&mut content, &mut File::options().write(true).open(path)?).map(drop),
        Err(error) if error.kind() == ErrorKind::NotFound => write(path),
        Err(error) => Err(error),
    }
}

/// Beyond this many files, syncing their whole file system is faster.
const SINGLE_SYNCS_MAX: usize = 1_000;

/// Makes a folder and everything in it survive a power loss, except its blob store and the folders of
/// running trials, which have rules of their own.
pub(crate) fn sync_tree(root: &Path) -> Result<(), Error> {
    let (mut all, mut listed) = (vec![root.to_owned()], 0);
    while let Some(path) = all.get(listed) {
        let entries = fs::read_dir(path).into_iter().flatten().flatten();
        let entries =
            entries.filter(|it| it.file_type().is_ok_and(|kind| kind.is_dir() || kind.is_file()));
        all.extend(
            entries
                .filter(|it| listed > 0 || it.file_name() != "blobs" && it.file_name() != "folders")
                .map(|it| it.path()),
        );
        listed += 1;
        // One call for the file system makes the rest of the listing unnecessary.
        #[cfg(target_os = "linux")]
        if all.len() > SINGLE_SYNCS_MAX
            && File::open(root).is_ok_and(|it| rustix::fs::syncfs(it).is_ok())
        {
            return Ok(());
        }
    }
    all.push(root.join(".."));
    for path in all {
        // Some file systems cannot sync a folder.
        if let Ok(Err(source)) = File::open(&path).map(|file| file.sync_all())
            && path.is_file()
        {
            return Err(Error::file(&path, source));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[cfg(unix)]
    #[test]
    fn symlinks_and_devices_are_not_replaced() {
        let root = tempfile::tempdir().unwrap();
        let file = root.path().join("file");
        let link = root.path().join("link");
        fs::write(&file, "old").unwrap();
        std::os::unix::fs::symlink("file", &link).unwrap();
        write_out(&link, b"new").unwrap();
        assert_eq!(fs::read(&file).unwrap(), b"new");
        assert!(fs::symlink_metadata(&link).unwrap().is_symlink());
        write_out(Path::new("/dev/null"), b"new").unwrap();
        assert!(!fs::metadata("/dev/null").unwrap().is_file());
    }
}
