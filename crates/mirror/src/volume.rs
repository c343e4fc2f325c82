//! Tells a folder on a volume that is not mounted from an empty mirror.

use crate::Location;
use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

/// The mirrors that this process has written, with the devices that they were on.
static WRITTEN: Mutex<BTreeMap<PathBuf, u64>> = Mutex::new(BTreeMap::new());

/// Remembers which volume a mirror's folder is on.
pub(crate) fn note_volume(folder: &Path) {
    let mut written = WRITTEN.lock().unwrap_or_else(PoisonError::into_inner);
    written.extend(device(folder).map(|device| (folder.to_owned(), device)));
}

/// Fails if `path` is in a mirror that has vanished with its volume. The disk below must not get a new one.
pub(crate) fn require_same_volume(path: &Path) -> io::Result<()> {
    let written = WRITTEN.lock().unwrap_or_else(PoisonError::into_inner).clone();
    let is_empty = |folder: &Path| fs::read_dir(folder).map_or(true, |mut it| it.next().is_none());
    let has_vanished = |(folder, before): &(&PathBuf, &u64)| {
        path.starts_with(folder) && device(folder) != Some(**before) && is_empty(folder)
    };
    written.iter().find(has_vanished).map_or(Ok(()), |(folder, _)| {
        Err(io::Error::other(format!(
            "the volume of {} is no longer mounted: mount it, or restart Wallaby to start a new mirror there",
            folder.display()
        )))
    })
}

/// The device of its nearest existing ancestor.
fn device(path: &Path) -> Option<u64> {
    path.ancestors().find_map(|it| Some(it.metadata().ok()?.dev()))
}

impl Location {
    /// Fails for a folder whose parent is missing, or whose volume is in `/etc/fstab` and not mounted.
    ///
    /// # Errors
    /// Says which. Either may pass, since volumes are mounted while a machine boots.
    pub fn require_volume(&self) -> io::Result<()> {
        let Self::Folder(path) = self else { return Ok(()) };
        // This also triggers an automount.
        let missing = path.parent().filter(|it| matches!(it.try_exists(), Ok(false)));
        let problem =
            match (fs::read_to_string("/etc/fstab"), fs::read_to_string("/proc/self/mounts")) {
                (Ok(listed), Ok(mounted)) => unmounted(&resolved(path), &listed, &mounted),
                _ => None,
            };
        let problem = problem.map(|point| format!("{} is not mounted", point.display()));
        let missing = missing.map(|parent| {
            format!("{} does not exist: mount its volume, or create it", parent.display())
        });
        problem.or(missing).map_or(Ok(()), |problem| Err(io::Error::other(problem)))
    }

    /// Whether it is a folder on the file system of `path`, and would be lost with it.
    pub fn shares_disk_with(&self, path: &Path) -> bool {
        matches!(self, Self::Folder(own) if device(own).is_some() && device(own) == device(path))
    }
}

/// Its nearest existing ancestor, without links.
fn resolved(path: &Path) -> PathBuf {
    path.ancestors().find_map(|it| it.canonicalize().ok()).unwrap_or_default()
}

/// A mount point above `path` that is in the first table, and not in the second.
fn unmounted(path: &Path, listed: &str, mounted: &str) -> Option<PathBuf> {
    let points = |table: &str| -> Vec<PathBuf> {
        let lines = table.lines().filter(|line| !line.trim_start().starts_with('#'));
        let point = |line: &str| Some(line.split_whitespace().nth(1)?.replace("\\040", " ").into());
        lines.filter_map(point).collect()
    };
    let mounted = points(mounted);
    let is_above = |point: &PathBuf| point.parent().is_some() && path.starts_with(point);
    points(listed).into_iter().find(|point| is_above(point) && !mounted.contains(point))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mirror_that_has_vanished_with_its_volume_is_not_begun_again() {
        let point = tempfile::tempdir().unwrap();
        let (folder, location) = (point.path().join("m"), Location::Folder(point.path().join("m")));
        location.create().unwrap();
        fs::remove_dir(&folder).unwrap();
        location.create().unwrap();
        *WRITTEN.lock().unwrap().get_mut(&folder).unwrap() += 1;
        assert!(location.create().unwrap_err().to_string().contains("no longer mounted"));
        assert!(location.join("heads").put("a", b"").is_err());
        // A volume that is mounted again may have another number.
        fs::create_dir(folder.join("heads")).unwrap();
        location.join("heads").put("a", b"").unwrap();
    }

    #[test]
    fn a_listed_volume_must_be_mounted() {
        let listed =
            "# old /mnt nfs\nroot / ext4\nswap none swap\nhost:/a /mnt/my\\040share/ nfs nofail";
        let path = Path::new("/mnt/my share/runs");
        assert_eq!(unmounted(path, listed, "root / ext4"), Some("/mnt/my share".into()));
        assert_eq!(unmounted(path, listed, "host:/a /mnt/my\\040share nfs"), None);
        assert_eq!(unmounted("/mnt/other".as_ref(), listed, ""), None);
    }
}
