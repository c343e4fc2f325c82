//! Tells a process that only spins in a wait from one that computes silently.
//!
//! A wait either polls, with almost no CPU time between two sleeps, or is a busy loop of an
//! interpreter whose memory only repeats itself. Everything else counts as progress, and so does
//! whatever cannot be read from `/proc`.

mod memory;

use super::procfs;
use super::tree::Stat;
use memory::MemoryHistory;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::FileTypeExt;
use std::time::{Duration, Instant};

/// The unit of CPU times in `/proc`.
const TICK: Duration = Duration::from_millis(10);

/// Fewer ticks may be rounding.
const TICKS_MIN: u64 = 3;

/// A polling loop uses less CPU time than this between two sleeps.
const POLL_CPU_MAX: Duration = Duration::from_micros(500);

/// A longer gap between two calls means that the process was waiting for its next unit.
const GAP_MAX: Duration = Duration::from_secs(5);

const LOOKS_PER_LIMIT: u32 = 20;

/// Open devices on which no work can be pending.
const PLAIN_DEVICES: [&str; 7] =
    ["/dev/null", "/dev/zero", "/dev/random", "/dev/urandom", "/dev/tty", "/dev/pts/", "/dev/ptmx"];

#[derive(Debug, Clone, Copy)]
struct Usage {
    ticks: u64,
    child_ticks: u64,
    page_faults: u64,
    sleeps: u64,
    io_bytes: u64,
}

/// A stretch of time without progress.
#[derive(Debug)]
struct Watch {
    start: Instant,
    looked: Instant,
    /// By process: its usage at the first look and at the last.
    usage: BTreeMap<u32, (Usage, Usage)>,
    /// The processes whose memory has shown no progress.
    busy: BTreeSet<u32>,
}

#[derive(Debug)]
pub(super) struct SpinDetector {
    limit: Option<Duration>,
    last_progress: Instant,
    last_call: Instant,
    watch: Option<Watch>,
    memory: BTreeMap<u32, MemoryHistory>,
    is_spinning: bool,
}

impl SpinDetector {
    pub(super) fn new(limit: Option<Duration>) -> Self {
        let now = Instant::now();
        let memory = BTreeMap::new();
        Self { limit, last_progress: now, last_call: now, watch: None, memory, is_spinning: false }
    }

    pub(super) fn is_spinning(&self) -> bool {
        self.is_spinning
    }

    /// The process has printed or sent a message.
    pub(super) fn reset(&mut self) {
        *self = Self::new(self.limit);
    }

    /// To be called every few seconds or more often. It reads nothing until a quarter of the limit has passed.
    pub(super) fn observe(&mut self, members: &[Stat]) {
        let Some(limit) = self.limit else { return };
        if self.last_call.elapsed() > GAP_MAX {
            self.reset();
        }
        let is_due = match &self.watch {
            Some(watch) => watch.looked.elapsed() >= limit / LOOKS_PER_LIMIT,
            None => self.last_progress.elapsed() >= limit / 4,
        };
        if is_due {
            let verdict = self.look(members, limit);
            self.is_spinning = verdict == Some(true);
            if verdict.is_none() {
                (self.last_progress, self.watch) = (Instant::now(), None);
            }
        }
        self.last_call = Instant::now();
    }

    /// Whether it has spun for `limit`; `None` if it has, or may have, made progress.
    fn look(&mut self, members: &[Stat], limit: Duration) -> Option<bool> {
        if members.is_empty() || may_wait_for_outside_work(members) {
            return None;
        }
        let is_first = self.watch.is_none();
        let now = Instant::now();
        let watch = self.watch.get_or_insert_with(|| Watch {
            start: now,
            looked: now,
            usage: BTreeMap::new(),
            busy: BTreeSet::new(),
        });
        let elapsed = now - std::mem::replace(&mut watch.looked, now);
        let is_member = |id: &u32| members.iter().any(|member| member.id == *id);
        watch.usage.retain(|id, _| is_member(id));
        self.memory.retain(|id, _| is_member(id));
        for member in members {
            let usage = match usage_of(member) {
                Some(usage) => usage,
                None if procfs::has_exited(member.id) => continue,
                None => return None,
            };
            let Some((first, last)) = watch.usage.get_mut(&member.id) else {
                if !is_first && usage.ticks + usage.child_ticks >= TICKS_MIN {
                    return None;
                }
                watch.usage.insert(member.id, (usage, usage));
                continue;
            };
            let last = std::mem::replace(last, usage);
            let child_ticks = usage.child_ticks.saturating_sub(last.child_ticks);
            if usage.io_bytes != last.io_bytes || exceeds_share(child_ticks, elapsed / 20) {
                return None;
            }
            if is_busy(first, &last, &usage, elapsed) {
                if usage.page_faults != last.page_faults
                    || !self.memory.entry(member.id).or_default().repeats(member.id)
                {
                    return None;
                }
                watch.busy.insert(member.id);
            }
        }
        if watch.start.elapsed() < limit {
            return Some(false);
        }
        watch.busy.iter().all(|id| memory::is_in_interpreter(*id)).then_some(true)
    }
}

fn cpu_time(ticks: u64) -> Duration {
    TICK * u32::try_from(ticks).unwrap_or(u32::MAX)
}

fn exceeds_share(ticks: u64, share: Duration) -> bool {
    ticks >= TICKS_MIN && cpu_time(ticks) >= share
}

/// Whether it uses more CPU than a polling loop: a tenth of a core, or much between two sleeps.
fn is_busy(first: &Usage, last: &Usage, now: &Usage, elapsed: Duration) -> bool {
    let ticks = now.ticks.saturating_sub(first.ticks);
    let sleeps = u32::try_from(now.sleeps.saturating_sub(first.sleeps)).unwrap_or(u32::MAX);
    exceeds_share(now.ticks.saturating_sub(last.ticks), elapsed / 10)
        || ticks > 1 && cpu_time(ticks) >= POLL_CPU_MAX * sleeps
}

fn usage_of(member: &Stat) -> Option<Usage> {
    let mut usage = Usage {
        ticks: member.cpu_ticks,
        child_ticks: member.child_ticks,
        page_faults: member.page_faults,
        sleeps: 0,
        io_bytes: 0,
    };
    // The counters of the whole process would include those of its past children.
    for task in procfs::tasks(member.id) {
        let status = fs::read_to_string(task.join("status")).ok()?;
        let io = fs::read_to_string(task.join("io")).ok()?;
        usage.sleeps += procfs::field(&status, "voluntary_ctxt_switches")?;
        usage.io_bytes += procfs::field(&io, "rchar")? + procfs::field(&io, "wchar")?;
    }
    Some(usage)
}

/// Whether a device such as a GPU is open, or a TCP connection to a server outside the trial.
fn may_wait_for_outside_work(members: &[Stat]) -> bool {
    let mut sockets = BTreeSet::new();
    for (link, target) in members.iter().flat_map(|member| procfs::open_files(member.id)) {
        let target = target.to_string_lossy();
        if let Some(inode) = target.strip_prefix("socket:[") {
            sockets.insert(inode.trim_end_matches(']').to_owned());
        } else if target.starts_with("/dev/")
            && !PLAIN_DEVICES.iter().any(|plain| target.starts_with(plain))
            && fs::metadata(link).is_ok_and(|metadata| metadata.file_type().is_char_device())
        {
            return true;
        }
    }
    !sockets.is_empty() && has_outgoing_connection(&sockets)
}

fn has_outgoing_connection(inodes: &BTreeSet<String>) -> bool {
    const ESTABLISHED: &str = "01";
    const LISTENING: &str = "0A";
    let tables = ["tcp", "tcp6"].map(|name| fs::read_to_string(format!("/proc/net/{name}")));
    let mut listening = BTreeSet::new();
    let mut connections = Vec::new();
    for line in tables.iter().flatten().flat_map(|table| table.lines()) {
        let fields: Vec<&str> = line.split_whitespace().collect();
        if !fields.get(9).is_some_and(|inode| inodes.contains(*inode)) {
            continue;
        }
        let ports = [fields[1], fields[2]].map(|address| address.rsplit(':').next());
        if fields[3] == LISTENING {
            listening.insert(ports[0]);
        } else if fields[3] == ESTABLISHED {
            connections.push(ports);
        }
    }
    connections.iter().any(|ports| !ports.iter().any(|port| listening.contains(port)))
}
