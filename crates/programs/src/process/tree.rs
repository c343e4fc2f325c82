//! Finds all processes that a program has started. Without `/proc`, only its process group is
//! known.

use crate::environment::MARK;
use crate::locked;
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::DirEntryExt;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::{Duration, Instant};

/// Process ids cannot wrap around within this time.
const PID_WRAP_TIME_MIN: Duration = Duration::from_millis(100);

/// A process group, its descendants, and whatever has inherited its [`MARK`] or its output.
#[derive(Debug)]
pub(super) struct Tree {
    pub(super) root: u32,
    mark: Vec<u8>,
    pipes: Vec<PathBuf>,
    /// The root's start time. Older processes cannot be members.
    start_time: u64,
    created: Instant,
    /// Ids with start times, so that members are still found once they are orphans.
    known: BTreeSet<(u32, u64)>,
    /// The number of the last [`Listing`] that was searched.
    listing: u64,
}

/// The machine's processes, listed once for all trees.
struct Listing {
    number: u64,
    taken: Option<Instant>,
    /// Ordered by key.
    processes: Vec<Listed>,
}

static LISTING: Mutex<Listing> =
    Mutex::new(Listing { number: 0, taken: None, processes: Vec::new() });

#[derive(Clone, Copy)]
struct Listed {
    key: (u32, u64),
    start_time: u64,
    /// The number of the first listing that had it.
    since: u64,
}

impl Listing {
    fn refresh(&mut self, lag: Duration) {
        if self.taken.is_some_and(|taken| taken.elapsed() < lag) {
            return;
        }
        self.number += 1;
        let process = |key: (u32, u64)| match self.processes.binary_search_by_key(&key, |it| it.key)
        {
            Ok(index) => Some(self.processes[index]),
            Err(_) => Some(Listed { key, start_time: stat(key.0)?.start_time, since: self.number }),
        };
        self.processes = listed().filter_map(process).collect();
        self.processes.sort_by_key(|process| process.key);
        self.taken = Some(Instant::now());
    }
}

/// The id of each process, with an inode number that changes if the id is used again.
fn listed() -> impl Iterator<Item = (u32, u64)> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| Some((entry.file_name().to_str()?.parse().ok()?, entry.ino())))
}

pub(super) struct Stat {
    pub(super) id: u32,
    pub(super) parent: u32,
    pub(super) is_stopped: bool,
    group: u32,
    start_time: u64,
    pub(super) cpu_ticks: u64,
    /// Of the children that it has reaped.
    pub(super) child_ticks: u64,
    pub(super) page_faults: u64,
}

/// `None` for a process that has exited.
fn stat(id: u32) -> Option<Stat> {
    let text = fs::read_to_string(format!("/proc/{id}/stat")).ok()?;
    // The name in parentheses may contain anything.
    let fields: Vec<&str> = text.rsplit_once(") ")?.1.split(' ').collect();
    let number = |at: usize| fields.get(at)?.parse::<u64>().ok();
    let parent = number(1)? as u32;
    let group = number(2)? as u32;
    let is_alive = fields[0] != "Z" || number(17)? > 1;
    is_alive.then_some(Stat {
        id,
        parent,
        is_stopped: fields[0] == "T",
        group,
        start_time: number(19)?,
        cpu_ticks: number(11)? + number(12)?,
        child_ticks: number(13)? + number(14)?,
        page_faults: number(7)? + number(9)?,
    })
}

pub(super) fn pid(id: u32) -> Option<Pid> {
    i32::try_from(id).ok().and_then(Pid::from_raw)
}

impl Tree {
    pub(super) fn new(root: u32, folder: &Path, pipes: Vec<PathBuf>) -> Self {
        let mark = format!("{MARK}={}", folder.display()).into_bytes();
        let start_time = stat(root).map_or(0, |process| process.start_time);
        Self {
            root,
            mark,
            pipes,
            start_time,
            created: Instant::now(),
            known: BTreeSet::new(),
            listing: 0,
        }
    }

    /// No member has a lower id. It spares a short trial from reading the status of every process.
    fn lowest_id(&self) -> u32 {
        let load = fs::read_to_string("/proc/loadavg").unwrap_or_default();
        let newest = load.split_whitespace().nth(4).and_then(|field| field.parse::<u32>().ok());
        let has_not_wrapped =
            self.created.elapsed() < PID_WRAP_TIME_MIN && newest >= Some(self.root);
        if has_not_wrapped { self.root } else { 0 }
    }

    /// Searches all processes of the machine.
    pub(super) fn members(&mut self) -> Vec<Stat> {
        let ids: Vec<u32> = listed().map(|(id, _)| id).collect();
        let lowest = self.lowest_id();
        self.members_among(ids.into_iter().filter(|id| *id >= lowest))
    }

    /// Searches only the known members and the new processes, since no other can have become a
    /// member. It may miss one that has started within `lag`.
    pub(super) fn recent_members(&mut self, lag: Duration) -> Vec<Stat> {
        let mut ids: BTreeSet<u32> =
            self.known.iter().map(|(id, _)| *id).chain([self.root]).collect();
        let mut listing = locked(&LISTING);
        listing.refresh(lag);
        let is_new = |process: &&Listed| {
            process.since > self.listing && process.start_time >= self.start_time
        };
        ids.extend(listing.processes.iter().filter(is_new).map(|process| process.key.0));
        self.listing = listing.number;
        drop(listing);
        self.members_among(ids.into_iter())
    }

    fn members_among(&mut self, ids: impl Iterator<Item = u32>) -> Vec<Stat> {
        let all = ids.filter_map(stat);
        let (mut members, mut others): (Vec<_>, Vec<_>) =
            all.filter(|process| process.start_time >= self.start_time).partition(|process| {
                process.group == self.root
                    || self.known.contains(&(process.id, process.start_time))
                    || self.is_marked(process.id)
            });
        let mut next = 0;
        while let Some(parent) = members.get(next).map(|process| process.id) {
            members.extend(others.extract_if(.., |process| process.parent == parent));
            next += 1;
        }
        self.known = members.iter().map(|process| (process.id, process.start_time)).collect();
        members
    }

    fn is_marked(&self, id: u32) -> bool {
        let variables = fs::read(format!("/proc/{id}/environ")).unwrap_or_default();
        variables.split(|byte| *byte == 0).any(|variable| variable == self.mark)
            || [1, 2]
                .iter()
                .map(|descriptor| format!("/proc/{id}/fd/{descriptor}"))
                // The watchdog starts with the reading ends.
                .filter(|link| {
                    fs::symlink_metadata(link).is_ok_and(|it| !it.permissions().readonly())
                })
                .flat_map(fs::read_link)
                .any(|target| self.pipes.contains(&target))
    }

    /// The files that members have open for writing.
    pub(super) fn written_files(&mut self) -> impl Iterator<Item = PathBuf> {
        let tables = self
            .members()
            .into_iter()
            .flat_map(|process| fs::read_dir(format!("/proc/{}/fd", process.id)));
        // The link's own permissions show how the file was opened.
        let links = tables.flatten().flatten().filter(|link| {
            link.metadata().is_ok_and(|metadata| !metadata.permissions().readonly())
        });
        links.flat_map(|link| fs::read_link(link.path()))
    }

    /// The files that members can write through a memory map.
    pub(super) fn mapped_files(&mut self) -> Vec<PathBuf> {
        let maps = self
            .members()
            .into_iter()
            .flat_map(|process| fs::read(format!("/proc/{}/maps", process.id)));
        let mut files = Vec::new();
        for map in maps {
            let text = String::from_utf8_lossy(&map);
            let shared = text.lines().filter(|line| line.contains(" rw-s "));
            files.extend(shared.filter_map(|line| Some(PathBuf::from(&line[line.find('/')?..]))));
        }
        files
    }

    fn signal_group(&self, signal: Signal) {
        // It may be empty by now.
        let _ = pid(self.root).map(|group| kill_process_group(group, signal));
    }

    /// Signals the group, and the members outside it that the last search has found, such as the
    /// ranks of `torchrun`.
    pub(super) fn signal_known(&self, signal: Signal) {
        self.signal_group(signal);
        for (id, start_time) in self.known.iter().filter(|(id, _)| *id != self.root) {
            if stat(*id).is_some_and(|it| it.start_time == *start_time && it.group != self.root) {
                let _ = pid(*id).map(|stray| kill_process(stray, signal));
            }
        }
    }

    /// Signals every member once. Returns whether there was any.
    pub(super) fn signal_all(&mut self, signal: Signal) -> bool {
        let members = self.members();
        self.signal_group(signal);
        for stray in members
            .iter()
            .filter(|process| process.group != self.root)
            .filter_map(|process| pid(process.id))
        {
            let _ = kill_process(stray, signal);
        }
        !members.is_empty()
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;
    use std::os::unix::process::CommandExt;
    use std::process::{Command, Stdio};

    #[test]
    fn the_shared_listing_finds_late_members_and_forgets_ended_ones() {
        let start =
            |group| Command::new("cat").stdin(Stdio::piped()).process_group(group).spawn().unwrap();
        let mut root = start(0);
        let mut trees = [(); 2].map(|()| Tree::new(root.id(), Path::new("none"), Vec::new()));
        let mut expect = |ids: &[u32]| {
            for tree in &mut trees {
                let found = tree.recent_members(Duration::ZERO).into_iter().map(|it| it.id);
                assert_eq!(found.collect::<BTreeSet<_>>(), ids.iter().copied().collect());
            }
        };
        expect(&[root.id()]);
        let [mut member, mut outsider] = [root.id() as i32, 0].map(start);
        expect(&[root.id(), member.id()]);
        root.wait().unwrap();
        expect(&[member.id()]);
        member.wait().and(outsider.wait()).unwrap();
        expect(&[]);
    }
}
