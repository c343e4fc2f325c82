//! A size-limited tmpfs, to fill up or make read-only. Tests are skipped where mounting is not
//! allowed, except for root with `CI` set.

use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};

/// A mounted tmpfs, unmounted on drop.
pub(crate) struct SmallDisk<'a>(&'a Path);

impl<'a> SmallDisk<'a> {
    /// Mounts a tmpfs on `folder`. Returns `None` after a skip notice, or panics if skipping is not
    /// allowed.
    pub(crate) fn mount(folder: &'a Path, kilobytes: u32) -> Option<Self> {
        let options = format!("size={kilobytes}k");
        let mut mount = Command::new("mount");
        mount.args(["-t", "tmpfs", "-o", &options, "none"]).arg(folder);
        Self::mounted(mount, folder)
    }

    /// Bind-mounts a file onto itself, so that it cannot be deleted. Skips like
    /// [`SmallDisk::mount`].
    pub(crate) fn pin_file(file: &'a Path) -> Option<Self> {
        let mut mount = Command::new("mount");
        mount.arg("--bind").args([file, file]);
        Self::mounted(mount, file)
    }

    fn mounted(mut mount: Command, path: &'a Path) -> Option<Self> {
        if mount.stderr(Stdio::null()).status().is_ok_and(|status| status.success()) {
            return Some(Self(path));
        }
        let is_required = std::env::var_os("CI").is_some() && is_root();
        assert!(
            !is_required,
            "a disk cannot be mounted, and with CI set no test is skipped for it"
        );
        // Bypass the test's output capture, so that the skip is visible.
        let message = b"SKIPPED: a small disk, as mounting one is not allowed\n";
        std::io::stderr().write_all(message).unwrap();
        None
    }

    /// Gives it another size.
    pub(crate) fn resize(&self, kilobytes: u32) {
        self.remount(&format!("size={kilobytes}k"));
    }

    /// Remounts it read-only.
    pub(crate) fn make_read_only(&self) {
        self.remount("ro");
    }

    fn remount(&self, option: &str) {
        let options = format!("remount,{option}");
        let status = Command::new("mount").args(["-o", &options]).arg(self.0).status().unwrap();
        assert!(status.success(), "the disk cannot be mounted with {option}");
    }
}

fn is_root() -> bool {
    Command::new("id").arg("-u").output().is_ok_and(|id| id.stdout == b"0\n")
}

impl Drop for SmallDisk<'_> {
    fn drop(&mut self) {
        let unmounted = Command::new("umount").arg("-l").arg(self.0).status();
        assert!(unmounted.is_ok_and(|status| status.success()), "the test disk stays mounted");
    }
}
