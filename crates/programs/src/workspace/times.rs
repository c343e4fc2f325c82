//! Scripts find their newest checkpoint by its modification or change time, so a restored folder
//! keeps the order of those. The times themselves are new, since the nodes' clocks may differ.

use rustix::fs::{AtFlags, CWD, Timespec, Timestamps, UTIME_OMIT, utimensat};
use std::cmp::Reverse;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};
use std::{fs, io};

/// The order goes to the journal with each report. Entries near the top come first, then new ones.
const ORDERED_MAX: usize = 256;

/// A tick of the kernel's clock for files is at most 10 ms.
const TICK_MILLIS_MAX: u32 = 12;

/// The indices of `paths`, oldest first. Among equals `step-9` precedes `step-10`.
pub(super) fn order(locate: impl Fn(&str) -> PathBuf, paths: &[String]) -> Vec<u32> {
    let age = |(index, path): (usize, &String)| {
        let modified = fs::symlink_metadata(locate(path)).and_then(|it| it.modified()).ok();
        (modified, path.len(), index)
    };
    let mut ages: Vec<_> = paths.iter().enumerate().map(age).collect();
    ages.sort_by_cached_key(|age| (paths[age.2].matches('/').count(), Reverse(*age)));
    ages.truncate(ORDERED_MAX);
    ages.sort();
    ages.into_iter().map(|(.., index)| index as u32).collect()
}

/// The entries of a restored folder, oldest first, with times that are one second apart.
#[derive(Debug, Default)]
pub(super) struct Times(Vec<(PathBuf, i64)>);

impl Times {
    /// What `order` lacks counts as older, and is ordered by name.
    pub(super) fn new(locate: impl Fn(&str) -> PathBuf, paths: &[String], order: &[u32]) -> Self {
        let mut all: Vec<(u32, &String)> = (0..).zip(paths).collect();
        all.sort_by_cached_key(|(index, path)| {
            (order.iter().position(|it| it == index), path.len())
        });
        let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs() as i64;
        let seconds = now - 1 - all.len() as i64..;
        Self(all.into_iter().map(|(_, path)| locate(path)).zip(seconds).collect())
    }

    pub(super) fn apply(&self) -> io::Result<()> {
        let times = self.0.iter().map(|(path, seconds)| {
            let time = Timespec { tv_sec: *seconds, tv_nsec: 0 };
            (path.as_path(), Timestamps { last_access: time, last_modification: time })
        });
        set_in_order(times)
    }
}

/// Makes these files look unread, and keeps the order of their change times.
pub(crate) fn clear_access(mut paths: Vec<PathBuf>) -> io::Result<()> {
    let change =
        |path: &PathBuf| fs::symlink_metadata(path).map(|it| (it.ctime(), it.ctime_nsec()));
    paths.sort_by_cached_key(|path| change(path).ok());
    let times = Timestamps {
        last_access: Timespec { tv_sec: 0, tv_nsec: 0 },
        last_modification: Timespec { tv_sec: 0, tv_nsec: UTIME_OMIT },
    };
    set_in_order(paths.iter().map(|path| (path.as_path(), times.clone())))
}

fn set_in_order<'a>(
    entries: impl ExactSizeIterator<Item = (&'a Path, Timestamps)>,
) -> io::Result<()> {
    let (count, mut last_change) = (entries.len(), None);
    for (index, (path, times)) in entries.enumerate() {
        // The change time cannot be set, only awaited.
        for _ in 0..TICK_MILLIS_MAX {
            utimensat(CWD, path, &times, AtFlags::SYMLINK_NOFOLLOW)?;
            let metadata = fs::symlink_metadata(path)?;
            let change = (metadata.ctime(), metadata.ctime_nsec());
            if last_change.replace(change) != Some(change) || index + ORDERED_MAX < count {
                break;
            }
            std::thread::sleep(Duration::from_millis(1));
        }
    }
    Ok(())
}
