//! A small tmpfs for full-disk tests. Available only where mounting is allowed.

use std::io::Write;
use std::path::Path;
use std::process::Command;
use tempfile::TempDir;

/// A disk of four megabytes; unmounted when dropped.
pub struct SmallDisk(TempDir);

impl SmallDisk {
    /// Mounts the disk, or prints a skip notice and returns `None`.
    pub fn mount() -> Option<Self> {
        let folder = TempDir::new().expect("a temporary folder");
        let mount = ["-t", "tmpfs", "-o", "size=4m", "none"];
        let mounted = Command::new("mount").args(mount).arg(folder.path()).status();
        if mounted.is_ok_and(|status| status.success()) {
            return Some(Self(folder));
        }
        writeln!(std::io::stderr(), "SKIPPED: a full disk, as mounting one is not allowed")
            .expect("stderr is writable");
        None
    }

    /// The mount point.
    pub fn path(&self) -> &Path {
        self.0.path()
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let unmounted = Command::new("umount").arg("-l").arg(self.0.path()).status();
        assert!(unmounted.is_ok_and(|status| status.success()), "the test disk stays mounted");
    }
}
