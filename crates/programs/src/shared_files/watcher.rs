//! Watches the working directory with inotify, for the writes of any language or library, however
//! short. A write whose trial is not certain is not recorded.

use super::writers::{self, Counters};
use super::{SharedFiles, is_made_for_sharing, is_tool_folder};
use crate::workspace::open_no_follow;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::CWD;
use rustix::fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags};
use std::collections::{BTreeMap, VecDeque};
use std::ffi::OsStr;
use std::fs::{self, File};
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use wallaby_core::ids::Digest;

/// These bound the search for subfolders, which goes from the top down.
const FOLDERS_MAX: usize = 2000;
const ENTRIES_PER_FOLDER_MAX: usize = 2000;
const SEARCH_TIME_MAX: Duration = Duration::from_secs(1);

const FILES_MAX: usize = 10_000;
const EVENTS_MAX: usize = 10_000;

/// The counters are read this often, so that they are recent when a write comes. With more than
/// four trials the interval grows with their number, which keeps the cost level.
const TICK: Duration = Duration::from_millis(50);

/// The thread works for at most one part in so many, after a burst.
const DUTY: u32 = 20;
const BURST: Duration = Duration::from_millis(500);

/// How often the holders of a file that stays open are looked up.
const HOLDERS_GAP: Duration = Duration::from_secs(1);

const EDGE_BYTES: u64 = 4096;

/// Without inotify, or once its limits are reached, only the journals remain.
pub(super) fn start(files: &Arc<SharedFiles>) {
    let Ok(inotify) = inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK) else { return };
    let mut watcher = Watcher {
        inotify,
        folders: BTreeMap::new(),
        writes: BTreeMap::new(),
        contents: BTreeMap::new(),
        renamed: None,
    };
    watcher.watch(&files.root);
    let files = Arc::downgrade(files);
    std::thread::spawn(move || watcher.run(&files));
}

struct Event {
    path: PathBuf,
    flags: ReadFlags,
    cookie: u32,
}

/// The last write to a file.
struct Write {
    before: Arc<Counters>,
    /// Set once the file is closed.
    after: Option<Arc<Counters>>,
    holders_read: Option<Instant>,
}

struct Watcher {
    inotify: OwnedFd,
    folders: BTreeMap<i32, PathBuf>,
    writes: BTreeMap<PathBuf, Write>,
    /// The length and [`edges`] of each file after its last write.
    contents: BTreeMap<PathBuf, (u64, Digest)>,
    /// The first half of a rename.
    renamed: Option<(u32, Write)>,
}

impl Watcher {
    fn run(mut self, files: &Weak<SharedFiles>) {
        // Read before the last look at the queue, so before every write whose event is still to come.
        let mut before = Arc::new(Counters::default());
        let mut rested = Instant::now();
        while let Some(files) = files.upgrade() {
            let start = Instant::now();
            let counters = Arc::new(Counters::read(&files));
            let events = self.events();
            if !events.is_empty() {
                let after = Arc::new(Counters::read(&files));
                for event in &events {
                    self.handle(&files, event, &before, &after);
                }
            }
            before = counters;
            drop(files);
            rested = rested.max(start) + start.elapsed() * DUTY;
            std::thread::sleep((rested - Instant::now()).saturating_sub(BURST * DUTY).min(BURST));
            if events.is_empty() {
                let ticks = before.running().saturating_sub(3).max(1);
                let timeout = Timespec::try_from(TICK * ticks as u32).ok();
                // A signal only makes it return early.
                let _ = poll(&mut [PollFd::new(&self.inotify, PollFlags::IN)], timeout.as_ref());
            }
        }
    }

    /// Watches a folder and those below it, and returns their files.
    fn watch(&mut self, top: &Path) -> Vec<PathBuf> {
        let flags = WatchFlags::CREATE
            | WatchFlags::MODIFY
            | WatchFlags::CLOSE_WRITE
            | WatchFlags::MOVE
            | WatchFlags::ONLYDIR
            | WatchFlags::DONT_FOLLOW;
        let start = Instant::now();
        let mut files = Vec::new();
        let mut queue = VecDeque::from([top.to_owned()]);
        // Half of the watches are left for the folders that trials create.
        let limit = if self.folders.is_empty() { FOLDERS_MAX / 2 } else { FOLDERS_MAX };
        while self.folders.len() < limit
            && start.elapsed() < SEARCH_TIME_MAX
            && let Some(folder) = queue.pop_front()
        {
            if !self.folders.is_empty() && is_tool_folder(&folder) {
                continue;
            }
            let Ok(watch) = inotify::add_watch(&self.inotify, &folder, flags) else { continue };
            let entries = fs::read_dir(&folder).into_iter().flatten().flatten();
            for entry in entries.take(ENTRIES_PER_FOLDER_MAX) {
                if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                    queue.push_back(entry.path());
                } else if files.len() < FILES_MAX {
                    files.push(entry.path());
                }
            }
            self.folders.insert(watch, folder);
        }
        files
    }

    fn events(&mut self) -> Vec<Event> {
        let mut buffer = [MaybeUninit::uninit(); 16 << 10];
        let mut reader = inotify::Reader::new(&self.inotify, &mut buffer);
        let mut events = Vec::new();
        while (events.len() < EVENTS_MAX || !reader.is_buffer_empty())
            && let Ok(event) = reader.next()
        {
            if event.events().contains(ReadFlags::IGNORED) {
                self.folders.remove(&event.wd());
            } else if let Some((folder, name)) =
                self.folders.get(&event.wd()).zip(event.file_name())
            {
                let path = folder.join(OsStr::from_bytes(name.to_bytes()));
                events.push(Event { path, flags: event.events(), cookie: event.cookie() });
            }
        }
        events
    }

    fn handle(
        &mut self,
        files: &SharedFiles,
        Event { path, flags, cookie }: &Event,
        before: &Arc<Counters>,
        after: &Arc<Counters>,
    ) {
        let begun = || Write { before: Arc::clone(before), after: None, holders_read: None };
        if flags.contains(ReadFlags::ISDIR) {
            if flags.intersects(ReadFlags::CREATE | ReadFlags::MOVED_TO) {
                // These were written before the folder was watched.
                for file in self.watch(path) {
                    self.finish(files, &file, begun(), after);
                }
            }
        } else if flags.contains(ReadFlags::MOVED_FROM) {
            self.renamed = self.writes.remove(path).map(|write| (*cookie, write));
        } else if flags.contains(ReadFlags::MOVED_TO) {
            let source = self.renamed.take().filter(|(other, _)| other == cookie);
            self.finish(files, path, source.map_or_else(begun, |(_, write)| write), after);
        } else {
            let open = self.writes.remove(path).filter(|write| write.after.is_none());
            if flags.contains(ReadFlags::CLOSE_WRITE) {
                // Without an earlier event it was only opened.
                if let Some(write) = open {
                    self.finish(files, path, write, after);
                }
                return;
            }
            let mut write = open.unwrap_or_else(begun);
            if write.holders_read.is_none_or(|read| read.elapsed() > HOLDERS_GAP) {
                write.holders_read = Some(Instant::now());
                for holder in writers::holders(files, path) {
                    files.record(holder, path);
                }
            }
            self.writes.insert(path.clone(), write);
        }
    }

    fn finish(&mut self, files: &SharedFiles, path: &Path, mut write: Write, now: &Arc<Counters>) {
        let after = write.after.get_or_insert_with(|| Arc::clone(now));
        // Half of its length is enough, since formats such as HDF5 leave holes.
        if let Some(bytes) = self.overwritten_bytes(path)
            && !is_made_for_sharing(path.strip_prefix(&files.root).unwrap_or(path))
            && let Some(writer) = after.writer(&write.before, bytes.div_ceil(2))
        {
            files.record(writer, path);
        }
        if self.writes.len() >= FILES_MAX || self.contents.len() >= FILES_MAX {
            self.writes.clear();
            self.contents.clear();
        }
        self.writes.insert(path.to_owned(), write);
    }

    /// The file's length, unless it still starts with its earlier content, or is a database.
    fn overwritten_bytes(&mut self, path: &Path) -> Option<u64> {
        let file = File::from(open_no_follow(CWD, path).ok()?);
        let length = file.metadata().ok().filter(|it| it.is_file() && it.len() > 0)?.len();
        let earlier = self.contents.insert(path.to_owned(), (length, edges(&file, length)?));
        let is_appended = earlier.is_some_and(|(end, digest)| edges(&file, end) == Some(digest));
        (!is_appended && !is_database(&file, path)).then_some(length)
    }
}

/// A digest of both ends of a file's first `length` bytes.
fn edges(file: &File, length: u64) -> Option<Digest> {
    let edge = length.min(EDGE_BYTES);
    let mut bytes = vec![0; 2 * edge as usize];
    let (head, tail) = bytes.split_at_mut(edge as usize);
    file.read_exact_at(head, 0).and_then(|()| file.read_exact_at(tail, length - edge)).ok()?;
    Some(Digest::of(&bytes))
}

/// SQLite locks its files, and MLflow's trials are meant to share them.
fn is_database(file: &File, path: &Path) -> bool {
    let mut magic = [0; 6];
    let name = path.to_string_lossy();
    ["-journal", "-wal", "-shm"].iter().any(|suffix| name.ends_with(suffix))
        || file.read_exact_at(&mut magic, 0).is_ok() && magic == *b"SQLite"
}
