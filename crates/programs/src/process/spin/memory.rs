//! Finds out whether the state of a busy process changes. An interpreter keeps all its state in
//! memory, so one whose memory holds only values that it held before is not getting anywhere.

use crate::process::procfs;
use crate::process::tree::pid;
use rustix::process::{Signal, kill_process};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::LazyLock;
use std::thread::sleep;
use std::time::{Duration, Instant};
use wallaby_core::ids::Digest;

/// A process whose memory takes longer to read is not judged.
const SCAN_TIME_MAX: Duration = Duration::from_secs(2);

/// A wait changes no more pages than this, with no more values.
const CHANGING_PAGES_MAX: usize = 64;
const VALUES_MAX: usize = 1 << 16;

/// Reference counts and free lists flicker, so a changing page is read often to see all its values.
const SAMPLES: usize = 50;
const SAMPLE_GAP: Duration = Duration::from_millis(1);

/// A counter keeps its new value for so many samples, or else takes so many new values.
const LASTING_SAMPLES: usize = 10;
const NEW_VALUES_MIN: usize = 4;

const PAGEMAP_CHUNK: usize = 4096;
const PRESENT_OR_SWAPPED: u64 = 0b11 << 62;

static PAGE_BYTES: LazyLock<usize> = LazyLock::new(|| {
    let smaps = fs::read_to_string("/proc/self/smaps").unwrap_or_default();
    procfs::field(&smaps, "KernelPageSize").map_or(4096, |kilobytes| 1024 * kilobytes as usize)
});

/// The starts of the names of programs and libraries that keep no results in registers.
const INTERPRETERS: [&str; 9] =
    ["python", "libpython", "dash", "bash", "libc.", "libc-", "ld-", "libpthread", "[vdso]"];

/// What the writable memory of one process has held.
#[derive(Debug, Default)]
pub(super) struct MemoryHistory {
    pages: BTreeMap<u64, Digest>,
    /// The last content of the pages that have changed.
    changing: BTreeMap<u64, Vec<u8>>,
    /// The words that those have held, by address.
    values: BTreeSet<(u64, u64)>,
}

impl MemoryHistory {
    /// Whether the memory holds nothing new since the last call. False if that is not known.
    pub(super) fn repeats(&mut self, process: u32) -> bool {
        let repeats = self.compare(process);
        if repeats.is_none() || self.values.len() > VALUES_MAX {
            *self = Self::default();
        }
        repeats == Some(true)
    }

    fn compare(&mut self, process: u32) -> Option<bool> {
        let memory = File::open(format!("/proc/{process}/mem")).ok()?;
        if self.sample(&memory)? {
            return Some(false);
        }
        let before = std::mem::replace(&mut self.pages, digests(process, &memory)?);
        if before.is_empty() {
            return Some(false);
        }
        for (address, digest) in &self.pages {
            if before.get(address) != Some(digest) {
                self.changing.entry(*address).or_default();
            }
            if self.changing.len() > CHANGING_PAGES_MAX {
                return None;
            }
        }
        Some(!self.sample(&memory)?)
    }

    /// Whether a word of the changing pages behaves like a counter.
    fn sample(&mut self, memory: &File) -> Option<bool> {
        // By address: the sample at which its current value came, if that is new, and how many did.
        let mut new_values: BTreeMap<u64, (Option<usize>, usize)> = BTreeMap::new();
        let mut has_counter = false;
        for sample in 0..if self.changing.is_empty() { 0 } else { SAMPLES } {
            for (address, old, new) in self.changed_words(memory)? {
                self.values.insert((address, old));
                let is_new = self.values.insert((address, new));
                let (since, count) = new_values.entry(address).or_default();
                *since = is_new.then_some(sample);
                *count += usize::from(is_new);
            }
            let is_counter = |(since, count): &(Option<usize>, usize)| {
                *count >= NEW_VALUES_MIN || since.is_some_and(|it| sample - it >= LASTING_SAMPLES)
            };
            has_counter |= new_values.values().any(is_counter);
            sleep(SAMPLE_GAP);
        }
        Some(has_counter)
    }

    /// The address, old value and new value of each.
    fn changed_words(&mut self, memory: &File) -> Option<Vec<(u64, u64, u64)>> {
        let word = |bytes: &[u8]| bytes.try_into().map_or(0, u64::from_ne_bytes);
        let mut words = Vec::new();
        for (start, last) in &mut self.changing {
            let mut page = vec![0; *PAGE_BYTES];
            memory.read_exact_at(&mut page, *start).ok()?;
            if page != *last {
                let pairs = (*start..).step_by(8).zip(last.chunks(8).zip(page.chunks(8)));
                let changed = pairs.filter(|(_, (old, new))| old != new);
                words.extend(changed.map(|(address, (old, new))| (address, word(old), word(new))));
                *last = page;
            }
        }
        Some(words)
    }
}

struct Mapping {
    addresses: Range<u64>,
    is_writable: bool,
    path: String,
}

fn mappings(process: u32) -> Option<Vec<Mapping>> {
    let parse = |line: &str| {
        let mut fields = line.splitn(6, ' ');
        let (start, end) = fields.next()?.split_once('-')?;
        let addresses = u64::from_str_radix(start, 16).ok()?..u64::from_str_radix(end, 16).ok()?;
        let is_writable = fields.next()?.contains('w');
        let path = fields.nth(3).unwrap_or_default().trim().to_owned();
        Some(Mapping { addresses, is_writable, path })
    };
    fs::read_to_string(format!("/proc/{process}/maps")).ok()?.lines().map(parse).collect()
}

/// Of the writable pages that are in use. An interpreter keeps no results on its stack, which
/// flickers the most.
fn digests(process: u32, memory: &File) -> Option<BTreeMap<u64, Digest>> {
    let start = Instant::now();
    let pagemap = File::open(format!("/proc/{process}/pagemap")).ok()?;
    let mut page = vec![0; *PAGE_BYTES];
    let size = page.len() as u64;
    let mut digests = BTreeMap::new();
    for mapping in
        mappings(process)?.into_iter().filter(|it| it.is_writable && it.path != "[stack]")
    {
        let numbers = mapping.addresses.start / size..mapping.addresses.end / size;
        for first in numbers.clone().step_by(PAGEMAP_CHUNK) {
            let mut entries = vec![0; 8 * PAGEMAP_CHUNK.min((numbers.end - first) as usize)];
            pagemap.read_exact_at(&mut entries, 8 * first).ok()?;
            for (number, entry) in (first..).zip(entries.chunks(8)) {
                if u64::from_ne_bytes(entry.try_into().ok()?) & PRESENT_OR_SWAPPED != 0 {
                    memory.read_exact_at(&mut page, number * size).ok()?;
                    digests.insert(number * size, Digest::of(&page));
                }
            }
            if start.elapsed() > SCAN_TIME_MAX {
                return None;
            }
        }
    }
    Some(digests)
}

/// Whether its running threads are always found in an interpreter. Compiled code can compute in
/// registers alone. The kernel shows where a thread is only while it is stopped.
pub(super) fn is_in_interpreter(process: u32) -> bool {
    let (Some(id), Some(mappings)) = (pid(process), mappings(process)) else { return false };
    let is_interpreter = |address: u64| {
        let mapping = mappings.iter().find(|mapping| mapping.addresses.contains(&address));
        mapping.is_some_and(|Mapping { path, .. }| {
            let name = path.rsplit('/').next().unwrap_or_default();
            path.contains("/lib-dynload/") || INTERPRETERS.iter().any(|it| name.starts_with(it))
        })
    };
    (0..10).all(|_| {
        sleep(5 * SAMPLE_GAP);
        let _ = kill_process(id, Signal::STOP);
        let counters = (0..200).find_map(|_| {
            sleep(SAMPLE_GAP);
            program_counters(process)
        });
        let _ = kill_process(id, Signal::CONT);
        counters.is_some_and(|counters| counters.into_iter().all(is_interpreter))
    })
}

/// Of the threads that are in no system call; `None` while one still runs.
fn program_counters(process: u32) -> Option<Vec<u64>> {
    let mut counters = Vec::new();
    for task in procfs::tasks(process) {
        let call = fs::read_to_string(task.join("syscall")).ok()?;
        let counter = u64::from_str_radix(call.trim().rsplit_once(" 0x")?.1, 16).ok()?;
        if call.starts_with('-') {
            counters.push(counter);
        }
    }
    Some(counters)
}
