//! Finds out from access times whether a program has read a file.

use crate::workspace::{open_no_follow, times};
use rustix::fs::CWD;
use std::fs::{self, File, FileTimes};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Of a folder with more saves, it is not checked that one is read.
const WATCHED_MAX: usize = 256;

/// The saves that a process starts with, and their access times. Open files keep those although they are
/// replaced.
#[derive(Debug)]
pub(crate) struct WatchedSaves(Vec<(String, File, SystemTime)>);

impl WatchedSaves {
    /// `None` without saves, and if a read of one of them might go unnoticed.
    pub(crate) fn new(folder: &Path, paths: &[&String]) -> Option<Self> {
        if !(1..=WATCHED_MAX).contains(&paths.len())
            || !notes_reads(&folder.with_extension("probe"))
        {
            return None;
        }
        if !paths.iter().all(|path| notes_next_read(&folder.join(path))) {
            times::clear_access(paths.iter().map(|path| folder.join(path)).collect()).ok()?;
        }
        let open = |path: &&String| {
            let file = File::from(open_no_follow(CWD, &folder.join(path)).ok()?);
            let time = file.metadata().and_then(|it| it.accessed()).ok()?;
            Some(((*path).clone(), file, time))
        };
        paths.iter().map(open).collect::<Option<_>>().map(Self)
    }

    /// The first of the saves, if none of them has been read.
    pub(crate) fn unread(&self) -> Option<&str> {
        let is_unread = |(_, file, time): &(_, File, SystemTime)| {
            file.metadata().and_then(|it| it.accessed()).is_ok_and(|it| it == *time)
        };
        self.0.first().filter(|_| self.0.iter().all(is_unread)).map(|(path, ..)| path.as_str())
    }
}

/// Linux notes only the first read after a write, and with a coarse clock.
fn notes_next_read(path: &Path) -> bool {
    let times = fs::symlink_metadata(path).and_then(|it| Ok((it.accessed()?, it.modified()?)));
    times.is_ok_and(|(accessed, modified)| {
        accessed <= modified && accessed.elapsed().is_ok_and(|age| age >= Duration::from_secs(1))
    })
}

/// Writes a file whose first read changes its access time.
pub(crate) fn write_unread(path: &Path, text: &str) -> io::Result<()> {
    fs::write(path, text)?;
    File::open(path)?.set_times(FileTimes::new().set_accessed(UNIX_EPOCH))
}

/// For a file of [`write_unread`].
pub(crate) fn was_read(path: &Path) -> bool {
    fs::metadata(path).map_or(true, |about| about.atime() != 0)
}

/// Whether the file system of this unused path keeps access times.
pub(crate) fn notes_reads(path: &Path) -> bool {
    let read = write_unread(path, "?").and_then(|()| fs::read(path));
    let is_noted = read.is_ok() && was_read(path);
    let _ = fs::remove_file(path);
    is_noted
}
