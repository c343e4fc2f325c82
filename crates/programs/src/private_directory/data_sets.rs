//! Copies a data set that a trial has set up into the project, where the node's later trials find it.
//!
//! Sharing a model, or a cache that depends on a hyperparameter, would change their results. So a new file or
//! folder is shared only if it was there at the first report, and one of these shows that it is the same for all:
//!
//! - Python has written all of it while downloading or unpacking, or it is the body of an HTTP response.
//! - Trials have written the same bytes and read them. Among these trials, each discrete hyperparameter has had all
//!   its values, and each continuous one has had two. Two of each suffice after `curl` or `wget`.

use super::{OwnFiles, PREFIX, SharedProject};
use crate::listing::prefixes;
use crate::process::{POLL, account};
use crate::workspace::open_no_follow;
use crate::{Error, Hosting, Job, locked};
use rustix::fs::CWD;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
use std::sync::{Arc, Mutex, Weak, mpsc};
use std::time::{Duration, Instant};
use wallaby_contract::folder::{CLOCK_TICK, LARGE_BYTES_MIN, Listing, is_log, is_model};
use wallaby_core::value::Config;
use wallaby_core::workload::ProgramKind;
use wallaby_util::scratch::{Naming, ScratchFolder};

/// Copies the entries to the project `$0`, and then gives them all their names at once.
const COPY: &str = r#"for entry; do
  [ -e "$0/$entry" ] || cp -RPp "./$entry" "$0/$entry.wallaby-$$" || failed=1
done
for entry; do
  [ -n "$failed" ] || [ -e "$0/$entry" ] || mv "$0/$entry.wallaby-$$" "$0/$entry" || failed=1
  rm -rf "$0/$entry.wallaby-$$"
done
[ -z "$failed" ]"#;

#[derive(Debug, Default)]
pub(super) struct DataSets {
    evidence: Mutex<Evidence>,
    /// How many trials have started, and not yet reported.
    setting_up: AtomicU32,
    /// Where those trials keep the responses that they share.
    downloads: Mutex<Weak<ScratchFolder>>,
}

#[derive(Debug, Default)]
struct Evidence {
    /// `None` for an entry that has differed between two trials.
    entries: BTreeMap<String, Option<Agreement>>,
    /// When each shared entry was last copied to the project.
    shared: BTreeMap<String, Instant>,
    /// Until then, new trials wait for the running ones to confirm the first trial's entries.
    awaited: Option<Instant>,
}

#[derive(Debug)]
struct Agreement {
    digest: blake3::Hash,
    /// The values that each hyperparameter has had, as text.
    values: BTreeMap<String, BTreeSet<String>>,
}

impl DataSets {
    /// Keeps a new trial from fetching what is about to be shared.
    pub(super) fn await_verdict(&self, job: &Job<'_>) -> Result<(), Error> {
        let is_due = |it: &Evidence| {
            self.setting_up.load(SeqCst) > 0 && it.awaited.is_some_and(|end| Instant::now() < end)
        };
        while !self.evidence.is_poisoned()
            && self.evidence.try_lock().map_or(true, |it| is_due(&it))
        {
            job.send_heartbeat(true)?;
            std::thread::sleep(POLL / 20);
        }
        Ok(())
    }

    /// `None` if trials do not run side by side, or there is no such folder. Each then makes its own requests.
    fn downloads(&self, hosting: &Hosting) -> Option<Arc<ScratchFolder>> {
        let mut current = locked(&self.downloads);
        let new = || {
            // Another user cannot enter the blob store.
            let parent = hosting.scratch.clone().filter(|_| hosting.user.is_none());
            let parent = std::path::absolute(parent.unwrap_or_else(std::env::temp_dir)).ok()?;
            let folder = ScratchFolder::new(&parent, Naming::Unfinished).ok()?;
            std::os::unix::fs::lchown(folder.path(), hosting.user, hosting.user).ok()?;
            Some(Arc::new(folder))
        };
        let folder = current.upgrade().or_else(|| (hosting.slots > 1).then(new)?)?;
        *current = Arc::downgrade(&folder);
        Some(folder)
    }
}

/// A topmost file or folder that the project lacks.
#[derive(Debug, Default)]
struct NewEntry {
    files: Listing,
    is_fetched: bool,
    /// When one of its files was last read for the first time, and when one was last changed.
    read: Option<Duration>,
    changed: Duration,
}

/// A trial before its first report.
#[derive(Debug)]
pub(super) struct Setup {
    project: Arc<SharedProject>,
    /// What `wallaby/_hooks/downloads.py` has recorded.
    pub(super) journal: PathBuf,
    pub(super) downloads: Option<Arc<ScratchFolder>>,
    began: Instant,
}

impl Setup {
    pub(super) fn begin(project: &Arc<SharedProject>, hosting: &Hosting, journal: PathBuf) -> Self {
        project.data_sets.setting_up.fetch_add(1, SeqCst);
        let downloads = project.data_sets.downloads(hosting);
        Self { project: Arc::clone(project), journal, downloads, began: Instant::now() }
    }

    /// Shares the data sets among `files`, which are then no longer the trial's own.
    pub(super) fn share(self, job: &Job<'_>, files: &mut OwnFiles, open: &BTreeSet<String>) {
        let journal = open_no_follow(CWD, &self.journal).map(File::from);
        let journal = journal.and_then(io::read_to_string).unwrap_or_default();
        let mut words = job.code(ProgramKind::Command).split_whitespace();
        let has_downloader = journal.split('\0').any(|it| it == "c")
            || words.any(|it| it.ends_with("curl") || it.ends_with("wget"));
        let entries = self.new_entries(job, files, open, (&journal, has_downloader));
        if !entries.values().any(|it| it.is_fetched || it.read.is_some()) {
            return;
        }
        let (hosting, config) = (job.hosting, job.config);
        // Hashing and copying may take longer than `budget.stall`.
        std::thread::scope(|scope| {
            let (done, is_done) = mpsc::channel::<()>();
            scope.spawn(move || {
                self.judge(Witness { hosting, config, has_downloader }, files, entries);
                drop(done);
            });
            while is_done.recv_timeout(POLL) == Err(mpsc::RecvTimeoutError::Timeout) {
                job.show_activity();
            }
        });
    }

    fn new_entries(
        &self,
        job: &Job<'_>,
        files: &OwnFiles,
        open: &BTreeSet<String>,
        (journal, has_downloader): (&str, bool),
    ) -> BTreeMap<String, NewEntry> {
        let lines = || journal.split('\0').filter_map(|it| it.split_at_checked(1));
        let opened: BTreeSet<&str> = lines().filter(|it| it.0 == "r").map(|it| it.1).collect();
        let written = lines().filter(|it| "dm-".contains(it.0));
        let fetched: BTreeMap<&str, bool> =
            written.map(|(sign, path)| (path, sign != "-")).collect();
        // The program has chosen its download, or has selected among the members, perhaps by a hyperparameter.
        let written: BTreeSet<&str> =
            fetched.keys().filter_map(|it| it.rsplit('/').next()).collect();
        // A name that the code has computed, and that no file has, may stand for one of several downloads.
        let is_stated = |name: &str| !name.is_empty() && job.mentions(|text| text.contains(name));
        let is_chosen = lines().any(|(sign, path)| {
            sign == "p"
                || sign == "u" && !written.contains(path) && !is_stated(path)
                || sign == "m" && files.root.join(path).symlink_metadata().is_err()
        });
        let has_requested = has_downloader || lines().any(|it| it.0 == "h");
        let bodies = lines().filter(|it| it.0 == "b").filter_map(|it| it.1.split_once('/'));
        let bodies: BTreeMap<&str, &str> = bodies.collect();
        let is_body = |path: &str, bytes: u64| {
            let start = format!("{bytes} ");
            let has_length =
                bodies.range(&*start..).next().is_some_and(|it| it.0.starts_with(&start));
            let sum = has_length.then(|| checksum(&files.root.join(path)).ok()).flatten();
            let name = sum.and_then(|it| bodies.get(&*format!("{start}{it}")));
            name.is_some_and(|name| path.rsplit('/').next() == Some(name) || is_stated(name))
        };
        let evidence = locked(&self.project.data_sets.evidence);
        // Another trial may have shared the same entry since this one started.
        let is_new = |path: &&str| {
            evidence.shared.get(*path).is_some_and(|time| *time > self.began)
                || files.project.join(path).symlink_metadata().is_err()
        };
        let (mut all, mut unfinished) = (BTreeMap::<String, NewEntry>::new(), Vec::new());
        for (path, entry) in files.list().0 {
            let Some(top) = prefixes(&path).find(is_new).map(str::to_owned) else { continue };
            let Ok(about) = files.root.join(&path).symlink_metadata() else { continue };
            unfinished.extend(open.contains(&format!("{PREFIX}/{path}")).then(|| top.clone()));
            let new = all
                .entry(top)
                .or_insert(NewEntry { is_fetched: !is_chosen, ..NewEntry::default() });
            let accessed = Duration::new(about.atime().max(0) as u64, about.atime_nsec() as u32);
            let changed = Duration::new(about.ctime().max(0) as u64, about.ctime_nsec() as u32);
            // The times miss a read within the tick of the write.
            let at_once = opened.contains(path.as_str()).then_some(changed + CLOCK_TICK);
            new.read = new.read.max((accessed > changed).then_some(accessed).or(at_once));
            new.changed = new.changed.max(changed);
            let by_hook = prefixes(&path).filter_map(|it| fetched.get(it)).last();
            new.is_fetched &= by_hook.copied().unwrap_or_else(|| is_body(&path, entry.bytes));
            new.files.0.insert(path, entry);
        }
        all.retain(|top, it| !unfinished.contains(top) && (it.is_fetched || !is_model(top)));
        // Equal bytes prove little, so they count only where repeating the work would cost something.
        let used = all.values().filter(|it| it.read.is_some()).flat_map(|it| it.files.0.values());
        if !has_requested
            && used.map(|it| it.bytes).sum::<u64>() < LARGE_BYTES_MIN
            && !all.values().any(|it| it.is_fetched)
        {
            all.clear();
        }
        all
    }

    fn judge(
        &self,
        witness: Witness<'_>,
        files: &mut OwnFiles,
        mut entries: BTreeMap<String, NewEntry>,
    ) {
        let evidence = &mut *locked(&self.project.data_sets.evidence);
        let last_read = entries.values().filter_map(|it| it.read).max();
        // A script may check for one file and then write several, such as a test set that it has not read yet.
        entries.retain(|top, it| {
            let is_beside =
                it.files.0.contains_key(top) && !is_log(top) && Some(it.changed) <= last_read;
            it.is_fetched || it.read.is_some() || is_beside
        });
        let is_first = evidence.entries.is_empty();
        let is_fetched = entries.values().all(|it| it.is_fetched || it.read.is_none());
        entries.retain(|top, entry| {
            let is_known = evidence.agrees(top, witness, || digest(&files.root, &entry.files));
            let has_differed = evidence.entries[top].is_none();
            if has_differed
                && contradicts_project(files, entry)
                && evidence.shared.remove(top).is_some()
            {
                withdraw(witness.hosting, &files.project.join(top));
            }
            is_known || is_fetched && entry.is_fetched && !has_differed
        });
        let has_data = entries.values().any(|it| it.is_fetched || it.read.is_some());
        if is_first {
            evidence.awaited = Some(Instant::now() + self.began.elapsed() / 2);
        }
        let mut copy = Command::new("sh");
        copy.args(["-c", COPY]).arg(&files.project).args(entries.keys()).current_dir(&files.root);
        account::run_as(copy.stdin(Stdio::null()).stderr(Stdio::null()), witness.hosting);
        // If it fails, each trial keeps fetching its own.
        if has_data && copy.status().is_ok_and(|it| it.success()) {
            evidence.shared.extend(entries.keys().map(|top| (top.clone(), Instant::now())));
            files.inherited.0.extend(entries.into_values().flat_map(|it| it.files.0));
            let _ = files.write();
        }
    }
}

impl Drop for Setup {
    fn drop(&mut self) {
        self.project.data_sets.setting_up.fetch_sub(1, SeqCst);
        // The hook records nothing more.
        let _ = fs::remove_file(&self.journal);
    }
}

/// A trial that has written an entry.
#[derive(Clone, Copy)]
struct Witness<'a> {
    hosting: &'a Hosting,
    config: &'a Config,
    has_downloader: bool,
}

impl Evidence {
    /// Adds a trial's version of an entry. Returns whether the entry is now known to depend on no hyperparameter.
    fn agrees(
        &mut self,
        top: &str,
        Witness { hosting, config, has_downloader }: Witness<'_>,
        digest: impl FnOnce() -> Option<blake3::Hash>,
    ) -> bool {
        let is_first = !self.entries.contains_key(top);
        let known = self.entries.entry(top.to_owned()).or_default();
        match is_first {
            true => *known = digest().map(|digest| Agreement { digest, values: BTreeMap::new() }),
            false => drop(known.take_if(|it| digest() != Some(it.digest))),
        }
        let Some(Agreement { values, .. }) = known else { return false };
        let mut is_covered = true;
        for name in &hosting.parameters {
            let seen = values.entry(name.clone()).or_default();
            seen.extend(config.get(name).map(ToString::to_string));
            let all = hosting.value_counts.get(name).copied().unwrap_or(2);
            is_covered &= seen.len() as u64 >= if has_downloader { all.min(2) } else { all };
        }
        // The hyperparameters of a define-by-run function are not known here.
        is_covered && !is_first && !hosting.is_dynamic()
    }
}

/// Trials that started together have downloaded different things under this name. It is renamed and not deleted,
/// since others may have added files to it.
fn withdraw(hosting: &Hosting, path: &Path) {
    let mut rename = Command::new("sh");
    rename.args(["-c", r#"mv "$0" "$0.withdrawn-$$""#]).arg(path);
    account::run_as(rename.stdin(Stdio::null()).stderr(Stdio::null()), hosting);
    let _ = rename.status();
}

/// Whether the project has one of the entry's files with other bytes.
fn contradicts_project(files: &OwnFiles, entry: &NewEntry) -> bool {
    let mut common = entry.files.clone();
    common.0.retain(|path, _| files.project.join(path).exists());
    digest(&files.root, &common) != digest(&files.project, &common)
}

fn checksum(path: &Path) -> io::Result<u32> {
    let mut reader = flate2::CrcReader::new(File::from(open_no_follow(CWD, path)?));
    io::copy(&mut reader, &mut io::sink()).map(|_| reader.crc().sum())
}

fn digest(root: &Path, files: &Listing) -> Option<blake3::Hash> {
    let mut hasher = blake3::Hasher::new();
    for (name, entry) in &files.0 {
        let path = root.join(name);
        hasher.update(format!("{name}\0{}\0", entry.bytes).as_bytes());
        match fs::read_link(&path) {
            Ok(target) => hasher.update(target.as_os_str().as_encoded_bytes()),
            Err(_) => hasher.update_reader(File::from(open_no_follow(CWD, &path).ok()?)).ok()?,
        };
    }
    Some(hasher.finalize())
}
