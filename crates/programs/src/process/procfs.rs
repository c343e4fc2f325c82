//! Reads `/proc`. A process may end at any moment, and other systems have no `/proc`, so whatever
//! cannot be read is empty.

use std::fs;
use std::path::PathBuf;

/// The folder of each thread.
pub(crate) fn tasks(process: u32) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(format!("/proc/{process}/task"))
        .into_iter()
        .flatten()
        .flatten()
        .map(|it| it.path())
}

/// The link and the target of each open file.
pub(crate) fn open_files(process: u32) -> impl Iterator<Item = (PathBuf, PathBuf)> {
    let links = fs::read_dir(format!("/proc/{process}/fd")).into_iter().flatten().flatten();
    links.filter_map(|link| Some((link.path(), fs::read_link(link.path()).ok()?)))
}

/// The number in the line `name: number`.
pub(crate) fn field(text: &str, name: &str) -> Option<u64> {
    let value = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))?;
    value.split_whitespace().next()?.parse().ok()
}

/// The most kilobytes that were resident, and the mask of the signals that have a handler.
pub(crate) fn size_and_caught_signals(process: u32) -> Option<(u64, u64)> {
    let status = fs::read_to_string(format!("/proc/{process}/status")).ok()?;
    let caught = status.lines().find_map(|line| line.strip_prefix("SigCgt:"))?;
    Some((field(&status, "VmHWM")?, u64::from_str_radix(caught.trim(), 16).ok()?))
}

/// Also true for a zombie.
pub(crate) fn has_exited(process: u32) -> bool {
    fs::read_link(format!("/proc/{process}/exe"))
        .is_err_and(|error| error.kind() == std::io::ErrorKind::NotFound)
}
