//! Tells a folder on a volume that is not mounted from an empty mirror.

use crate::Location;
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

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
        let device = |path: &Path| path.ancestors().find_map(|it| Some(it.metadata().ok()?.dev()));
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
    fn a_listed_volume_must_be_mounted() {
        let listed =
            "# old /mnt nfs\nroot / ext4\nswap none swap\nhost:/a /mnt/my\\040share/ nfs nofail";
        let path = Path::new("/mnt/my share/runs");
        assert_eq!(unmounted(path, listed, "root / ext4"), Some("/mnt/my share".into()));
        assert_eq!(unmounted(path, listed, "host:/a /mnt/my\\040share nfs"), None);
        assert_eq!(unmounted("/mnt/other".as_ref(), listed, ""), None);
    }
}
