//! Finds the trial behind a write, which inotify does not name: the one that has the file open, or
//! else the only one whose processes have written that many bytes meanwhile.

use super::SharedFiles;
use crate::locked;
use crate::process::procfs;
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

/// A child may exit while its counters are being read.
const READ_ATTEMPTS: usize = 3;

/// The totals of a process and its descendants, living or not.
#[derive(Debug, Clone, Copy, Default)]
struct Written {
    /// To any file, pipes included.
    bytes: u64,
    /// To files on a disk, in whole pages.
    disk_bytes: u64,
}

#[derive(Debug, Clone, Copy)]
enum Counter {
    Known(Written),
    Unknown,
    Ended,
}

/// What each run of the ledger had written at one moment.
#[derive(Debug, Clone, Default)]
pub(super) struct Counters(BTreeMap<u64, Counter>);

impl Counters {
    pub(super) fn read(files: &SharedFiles) -> Self {
        let read = |process| (0..READ_ATTEMPTS).find_map(|_| written_by(process));
        let counter = |(id, process, has_ended): (u64, Option<u32>, bool)| match has_ended {
            true => (id, Counter::Ended),
            false => (id, process.and_then(read).map_or(Counter::Unknown, Counter::Known)),
        };
        Self(runs(files).into_iter().map(counter).collect())
    }

    pub(super) fn running(&self) -> usize {
        self.0.values().filter(|counter| !matches!(counter, Counter::Ended)).count()
    }

    /// The run that has written at least `bytes` since `before`; `None` unless it is the only one.
    pub(super) fn writer(&self, before: &Self, bytes: u64) -> Option<u64> {
        let mut candidates = Vec::new();
        for (id, counter) in &self.0 {
            let start = before.0.get(id).copied().unwrap_or(Counter::Known(Written::default()));
            match (start, counter) {
                (Counter::Ended, _) => {}
                (Counter::Known(start), Counter::Known(end)) => {
                    if end.bytes.saturating_sub(start.bytes) >= bytes {
                        candidates.push((Some(*id), end.disk_bytes > start.disk_bytes));
                    }
                }
                // It has started meanwhile, so its totals are an upper bound.
                (Counter::Unknown, Counter::Known(end)) if end.bytes < bytes => {}
                (Counter::Unknown, Counter::Known(end)) => {
                    candidates.push((Some(*id), end.disk_bytes > 0));
                }
                _ => candidates.push((None, true)),
            }
        }
        // The others have only printed.
        if candidates.iter().any(|(id, used_disk)| id.is_some() && *used_disk) {
            candidates.retain(|(_, used_disk)| *used_disk);
        }
        if let [(only, _)] = candidates[..] { only } else { None }
    }
}

fn runs(files: &SharedFiles) -> Vec<(u64, Option<u32>, bool)> {
    let ledger = locked(&files.ledger);
    ledger.runs.iter().map(|(id, run)| (*id, run.process, run.end.is_some())).collect()
}

fn children(process: u32) -> Vec<u32> {
    let lists = procfs::tasks(process).flat_map(|task| fs::read_to_string(task.join("children")));
    lists.collect::<String>().split_whitespace().flat_map(str::parse).collect()
}

fn written_by(process: u32) -> Option<Written> {
    // A child's counters move to its parent when it is reaped. In this order none is missed.
    let children = children(process);
    let io = fs::read_to_string(format!("/proc/{process}/io")).ok()?;
    let mut total = Written {
        bytes: procfs::field(&io, "wchar")?,
        disk_bytes: procfs::field(&io, "write_bytes")?,
    };
    for child in children {
        let written = written_by(child)?;
        total.bytes += written.bytes;
        total.disk_bytes += written.disk_bytes;
    }
    Some(total)
}

/// The runs that have opened `path` to overwrite it, and have not closed it yet.
pub(super) fn holders(files: &SharedFiles, path: &Path) -> Vec<u64> {
    let holds = |root: u32| {
        let status = fs::read_to_string(format!("/proc/{root}/status")).unwrap_or_default();
        let parent = procfs::field(&status, "PPid").and_then(|id| u32::try_from(id).ok());
        // Forks that have inherited a file share its offset, so they append.
        is_open_below(root, path) && !parent.is_some_and(|parent| is_open(parent, path))
    };
    let running = runs(files).into_iter().filter(|(.., has_ended)| !has_ended);
    running.filter(|(_, process, _)| process.is_some_and(holds)).map(|(id, ..)| id).collect()
}

fn is_open_below(process: u32, path: &Path) -> bool {
    is_open(process, path) || children(process).into_iter().any(|child| is_open_below(child, path))
}

/// For writing only, and not for appending. Databases, which lock their files, also read them.
fn is_open(process: u32, path: &Path) -> bool {
    use rustix::fs::OFlags;
    procfs::open_files(process).filter(|(_, target)| target == path).any(|(link, _)| {
        let info = link.to_string_lossy().replace("/fd/", "/fdinfo/");
        let info = fs::read_to_string(info).unwrap_or_default();
        let flags = info.lines().find_map(|line| line.strip_prefix("flags:"));
        let flags = flags.and_then(|octal| u32::from_str_radix(octal.trim(), 8).ok());
        let flags = OFlags::from_bits_retain(flags.unwrap_or_default());
        flags.contains(OFlags::WRONLY) && !flags.contains(OFlags::APPEND)
    })
}
