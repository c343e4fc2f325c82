//! Copies a data set that a trial has set up into the project, where the node's later trials find it.
//!
//! Sharing a model, or a cache that depends on a hyperparameter, would change their results. So a new file or
//! folder is shared only if it was there at the first report, and one of these shows that it is the same for all:
//!
//! - Python has written all of it while downloading or unpacking.
//! - Trials have written the same bytes and read them, and every hyperparameter has differed among these trials.

use super::{OwnFiles, PREFIX, SharedProject};
use crate::listing::prefixes;
use crate::process::{POLL, account};
use crate::workspace::open_no_follow;
use crate::{Error, Hosting, Job, locked};
use rustix::fs::CWD;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
use std::sync::{Arc, Mutex, mpsc};
use std::time::{Duration, Instant};
use wallaby_contract::folder::{CLOCK_TICK, LARGE_BYTES_MIN, Listing, is_log, is_model};
use wallaby_core::value::Config;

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
}

#[derive(Debug, Default)]
struct Evidence {
    /// `None` for an entry that has differed between two trials.
    entries: BTreeMap<String, Option<Agreement>>,
    /// When each shared entry was last copied to the project.
    shared: BTreeMap<String, Instant>,
    /// Until then, new trials wait for a running one to confirm the first trial's entries.
    awaited: Option<Instant>,
}

#[derive(Debug)]
struct Agreement {
    digest: blake3::Hash,
    first: Config,
    /// The hyperparameters that have had only one value.
    unvaried: Vec<String>,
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
    /// What `wallaby/_hooks/view.py` has recorded.
    pub(super) journal: PathBuf,
    began: Instant,
}

impl Setup {
    pub(super) fn begin(project: &Arc<SharedProject>, journal: PathBuf) -> Self {
        project.data_sets.setting_up.fetch_add(1, SeqCst);
        Self { project: Arc::clone(project), journal, began: Instant::now() }
    }

    /// Shares the data sets among `files`, which are then no longer the trial's own.
    pub(super) fn share(self, job: &Job<'_>, files: &mut OwnFiles, open: &BTreeSet<String>) {
        let entries = self.new_entries(files, open);
        if !entries.values().any(|it| it.is_fetched || it.read.is_some()) {
            return;
        }
        let (hosting, config) = (job.hosting, job.config);
        // Hashing and copying may take longer than `budget.stall`.
        std::thread::scope(|scope| {
            let (done, is_done) = mpsc::channel::<()>();
            scope.spawn(move || {
                self.judge(hosting, config, files, entries);
                drop(done);
            });
            while is_done.recv_timeout(POLL) == Err(mpsc::RecvTimeoutError::Timeout) {
                job.show_activity();
            }
        });
    }

    fn new_entries(&self, files: &OwnFiles, open: &BTreeSet<String>) -> BTreeMap<String, NewEntry> {
        let journal = open_no_follow(CWD, &self.journal).map(File::from);
        let journal = journal.and_then(std::io::read_to_string).unwrap_or_default();
        let lines = || journal.split('\0').filter_map(|it| it.split_at_checked(1));
        let opened: BTreeSet<&str> = lines().filter(|it| it.0 == "r").map(|it| it.1).collect();
        let written = lines().filter(|it| "dm-".contains(it.0));
        let fetched: BTreeMap<&str, bool> =
            written.map(|(sign, path)| (path, sign != "-")).collect();
        // The program has chosen its download, or has selected among the members, perhaps by a hyperparameter.
        let is_chosen = lines().any(|(sign, path)| {
            sign == "p" || sign == "m" && files.root.join(path).symlink_metadata().is_err()
        });
        let has_requested = lines().any(|it| it.0 == "h");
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
            new.is_fetched &=
                prefixes(&path).filter_map(|it| fetched.get(it)).last() == Some(&true);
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
        hosting: &Hosting,
        config: &Config,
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
            let is_known =
                evidence.agrees(top, (hosting, config), || digest(&files.root, &entry.files));
            is_known || is_fetched && entry.is_fetched
        });
        let has_data = entries.values().any(|it| it.is_fetched || it.read.is_some());
        evidence.awaited =
            (is_first && !has_data).then(|| Instant::now() + self.began.elapsed() / 2);
        let mut copy = Command::new("sh");
        copy.args(["-c", COPY]).arg(&files.project).args(entries.keys()).current_dir(&files.root);
        account::run_as(copy.stdin(Stdio::null()).stderr(Stdio::null()), hosting);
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
    }
}

impl Evidence {
    /// Adds a trial's version of an entry. Returns whether the entry is now known to depend on no hyperparameter.
    fn agrees(
        &mut self,
        top: &str,
        (hosting, config): (&Hosting, &Config),
        digest: impl FnOnce() -> Option<blake3::Hash>,
    ) -> bool {
        let Some(known) = self.entries.get_mut(top) else {
            let searched = hosting.parameters.iter().filter(|it| !hosting.constants.contains(it));
            let (first, unvaried) = (config.clone(), searched.cloned().collect());
            let agreement = digest().map(|digest| Agreement { digest, first, unvaried });
            self.entries.insert(top.to_owned(), agreement);
            return false;
        };
        known.take_if(|it| digest() != Some(it.digest));
        let Some(Agreement { first, unvaried, .. }) = known else { return false };
        unvaried.retain(|name| first.get(name) == config.get(name));
        // The hyperparameters of a define-by-run function are not known here.
        unvaried.is_empty() && !hosting.is_dynamic()
    }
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
