//! Reads `/proc`. A process may end at any moment, and other systems have no `/proc`, so whatever
//! cannot be read is empty.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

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

/// Its resident memory, with a part of each page that it shares.
pub(crate) fn proportional_bytes(process: u32) -> u64 {
    let text = fs::read_to_string(format!("/proc/{process}/smaps_rollup")).unwrap_or_default();
    field(&text, "Pss").unwrap_or(0) * 1024
}

pub(crate) fn has_gpu_open(process: u32) -> bool {
    let devices = ["/dev/nvidia", "/dev/kfd", "/dev/dri/", "/dev/dxg"];
    open_files(process)
        .any(|(_, target)| devices.iter().any(|it| target.to_string_lossy().starts_with(it)))
}

pub(crate) fn is_python(process: u32) -> bool {
    let program = fs::read_link(format!("/proc/{process}/exe")).unwrap_or_default();
    program.file_name().is_some_and(|name| name.to_string_lossy().starts_with("python"))
}

/// Whether it holds a lock of this kind, `READ` or `WRITE`, on a file outside `own`.
pub(crate) fn holds_lock(process: u32, kind: &str, own: &[&Path]) -> bool {
    let mut shared = open_files(process).filter(|it| !own.iter().any(|own| it.1.starts_with(own)));
    shared.any(|(link, _)| {
        let info = Path::new(&format!("/proc/{process}/fdinfo"))
            .join(link.file_name().unwrap_or_default());
        let info = fs::read_to_string(info).unwrap_or_default();
        info.lines().any(|line| line.starts_with("lock:") && line.contains(kind))
    })
}

/// The TCP ports on which these processes listen.
pub(crate) fn listening_ports(processes: &[u32]) -> impl Iterator<Item = u16> + use<> {
    const LISTEN: &str = "0A";
    let inode = |(_, target): (PathBuf, PathBuf)| {
        Some(target.to_str()?.strip_circumfix("socket:[", "]")?.to_owned())
    };
    let sockets: BTreeSet<String> =
        processes.iter().flat_map(|it| open_files(*it)).filter_map(inode).collect();
    let tables = ["/proc/net/tcp", "/proc/net/tcp6"].into_iter().filter(|_| !sockets.is_empty());
    let table: String = tables.flat_map(fs::read_to_string).collect();
    let port = |row: &str| {
        let fields: Vec<&str> = row.split_whitespace().collect();
        let is_own = *fields.get(3)? == LISTEN && sockets.contains(*fields.get(9)?);
        u16::from_str_radix(fields[1].rsplit(':').next()?, 16).ok().filter(|_| is_own)
    };
    table.lines().filter_map(port).collect::<Vec<_>>().into_iter()
}

/// Whether the kernel hands out this port to a program that asks for any.
pub(crate) fn is_ephemeral(port: u16) -> bool {
    let range = fs::read_to_string("/proc/sys/net/ipv4/ip_local_port_range").unwrap_or_default();
    let bounds: Vec<u16> = range.split_whitespace().flat_map(str::parse).collect();
    matches!(bounds[..], [low, high] if (low..=high).contains(&port))
}
