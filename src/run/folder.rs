//! The run folder: its layout, its metadata and its write lock.
//!
//! ```text
//! runs/digits-1/
//!   run.json          format, study, fingerprint, whether it has ended
//!   run.lock          held by the process that runs the study
//!   study.json        the effective study, in canonical form
//!   journal.redb      every decision and every result
//!   journal.tail      the newest records, while the study runs
//!   blobs/            partitions and checkpoints by digest
//!   running/          the units in flight
//!   metrics.csv       a line for each validated epoch
//!   trials.csv        the ranking
//!   report.html       the HTML report
//!   label.json        the user's tags and notes
//!   mirror.json       where it is mirrored, if anywhere
//!   best/             model.safetensors, config.json
//! ```

pub(crate) use crate::error::folder::{FORMAT, FolderError};
pub(crate) use crate::error::folder::{command_on, resume_command};

use serde::{Deserialize, Serialize};
use std::ffi::OsStr;
use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;
use wallaby_core::cluster::label::{Label, LabelChange};
use wallaby_core::ids::Digest;
use wallaby_util::atomic_file::{self, Access};
use wallaby_util::backoff::Backoff;

/// The default parent folder of runs.
pub(crate) const RUNS: &str = "runs";

/// How long a writer waits for readers to release the lock.
const READERS_WAIT: Duration = Duration::from_secs(10);

/// The folder for the trials' captured output.
pub(crate) const LOGS: &str = "logs";
/// The checkpoint folders of running programs that resume.
pub(crate) const TRIAL_FOLDERS: &str = "folders";

/// The folder of TensorBoard's files in a run folder.
pub(crate) const TENSORBOARD: &str = "tensorboard";

/// The user's tags and notes.
pub(crate) const LABEL: &str = "label.json";

const LOCK: &str = "run.lock";

/// Whether this file is written before `run.json`, and so may be left by an early crash.
fn precedes_run_json(name: &OsStr) -> bool {
    [LOCK, "study.json", "study.json.new", "run.json.new"].iter().any(|early| name == *early)
}

/// The content of `run.json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RunMetadata {
    /// The version of the layout.
    pub(crate) format: u32,
    /// The Wallaby version that created the folder.
    pub(crate) wallaby: String,
    /// The study's name.
    pub(crate) study: String,
    /// Digest of everything that determines the result: study file and data.
    pub(crate) fingerprint: String,
    /// Whether the study has ended.
    pub(crate) ended: bool,
}

/// The path of a run folder, with accessors for its files.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RunFolder(PathBuf);

/// A lock on a run folder, released on drop.
#[derive(Debug)]
pub(crate) struct Lock(#[allow(dead_code, reason = "held, not used")] File);

/// Takes the exclusive lock once short-lived readers release it. Returns false if a writer holds
/// it, or on timeout.
fn wait_for_readers(lock: &File) -> bool {
    let mut backoff = Backoff::constant(Duration::from_millis(5)).with_timeout(READERS_WAIT);
    while lock.try_lock_shared().is_ok() && lock.unlock().is_ok() {
        if lock.try_lock().is_ok() {
            return true;
        }
        let Some(delay) = backoff.try_next_delay() else { break };
        std::thread::sleep(delay);
    }
    false
}

impl RunFolder {
    /// The run folder at `path`, which need not exist.
    pub(crate) fn at(path: &Path) -> Self {
        Self(path.to_owned())
    }

    /// The folder's path.
    pub(crate) fn path(&self) -> &Path {
        &self.0
    }

    /// A path in the folder.
    pub(crate) fn join(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }

    /// The journal's file.
    pub(crate) fn journal(&self) -> PathBuf {
        self.join("journal.redb")
    }

    /// The folder of partitions and checkpoints.
    pub(crate) fn blobs(&self) -> PathBuf {
        self.join("blobs")
    }

    /// Reads `run.json`. Returns `None` if the folder is missing or empty, or its process died
    /// before writing the file.
    ///
    /// # Errors
    /// The format is newer, the file is corrupt, or the folder holds something else.
    pub(crate) fn metadata(&self) -> Result<Option<RunMetadata>, FolderError> {
        let path = self.join("run.json");
        let text = match fs::read_to_string(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == ErrorKind::NotFound => {
                return if self.is_vacant()? { Ok(None) } else { Err(self.occupied()) };
            }
            Err(_) if self.0.is_file() => {
                return Err(FolderError::NotAFolder { path: self.0.clone() });
            }
            Err(error) if error.kind() == ErrorKind::InvalidData => {
                return Err(FolderError::Corrupt { path, why: "it is not UTF-8".to_owned() });
            }
            Err(source) => return Err(FolderError::File { path, source }),
        };
        let corrupt = |why: String| FolderError::Corrupt { path: path.clone(), why };
        let json: serde_json::Value =
            serde_json::from_str(&text).map_err(|error| corrupt(error.to_string()))?;
        let found = json.get("format").and_then(serde_json::Value::as_u64);
        let found = found.ok_or_else(|| corrupt("it has no format".to_owned()))?;
        if found > u64::from(FORMAT) {
            return Err(FolderError::Newer { path: self.0.clone(), found });
        }
        let metadata = serde_json::from_value(json).map_err(|error| corrupt(error.to_string()))?;
        Ok(Some(metadata))
    }

    /// Like [`RunFolder::metadata`], for commands that need an existing run.
    ///
    /// # Errors
    /// Also if the folder holds no run.
    pub(crate) fn require(&self) -> Result<RunMetadata, FolderError> {
        let none = || FolderError::NotARun { path: self.0.clone() };
        match self.metadata() {
            Ok(metadata) => metadata.ok_or_else(none),
            Err(FolderError::Occupied { .. } | FolderError::NotAFolder { .. }) => Err(none()),
            Err(error) => Err(error),
        }
    }

    /// Whether the folder is empty, or holds only what an early crash leaves: the lock and the
    /// files written before `run.json`. Without the lock file, those belong to the user.
    fn is_vacant(&self) -> Result<bool, FolderError> {
        let entries = match fs::read_dir(&self.0) {
            Ok(entries) => entries,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(true),
            Err(source) => return Err(FolderError::File { path: self.0.clone(), source }),
        };
        let names: Vec<_> = entries.flatten().map(|entry| entry.file_name()).collect();
        let locked = names.iter().any(|name| name == LOCK);
        Ok(names.is_empty() || locked && names.iter().all(|name| precedes_run_json(name)))
    }

    fn occupied(&self) -> FolderError {
        FolderError::Occupied { path: self.0.clone() }
    }

    /// Creates the folder if needed and takes its exclusive lock.
    ///
    /// # Errors
    /// [`FolderError::InUse`] while another process holds it.
    pub(crate) fn lock(&self) -> Result<Lock, FolderError> {
        atomic_file::create_folder(&self.0).map_err(|source| self.io_error(source))?;
        let path = self.join(LOCK);
        let open = File::options().create(true).truncate(false).read(true).write(true).open(&path);
        let mut file = open.map_err(|source| self.io_error(source))?;
        match file.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) if wait_for_readers(&file) => {}
            Err(TryLockError::WouldBlock) => return Err(self.in_use(file)),
            Err(TryLockError::Error(source)) => {
                return Err(self.io_error(wallaby_util::private::cannot_lock(&source, "--run")));
            }
        }
        // The pid is only for error messages; the lock provides the exclusion.
        let note = file.set_len(0).and_then(|()| writeln!(file, "{}", std::process::id()));
        note.map_err(|source| self.io_error(source))?;
        Ok(Lock(file))
    }

    /// Takes a shared lock, which keeps writers out, on a folder that may be read-only. `None` if
    /// there is no lock file, in which case no process holds it.
    ///
    /// # Errors
    /// [`FolderError::InUse`] while another process holds the lock.
    pub(crate) fn lock_shared(&self) -> Result<Option<Lock>, FolderError> {
        let Ok(file) = File::open(self.join(LOCK)) else { return Ok(None) };
        match file.try_lock_shared() {
            Ok(()) => Ok(Some(Lock(file))),
            Err(TryLockError::WouldBlock) => Err(self.in_use(file)),
            // The file system does not support locks.
            Err(TryLockError::Error(_)) => Ok(None),
        }
    }

    /// The error for a held lock. The lock file contains its holder's pid.
    fn in_use(&self, mut lock: File) -> FolderError {
        let mut process = String::new();
        // The message is still correct without the pid.
        let _ = lock.read_to_string(&mut process);
        FolderError::InUse { path: self.0.clone(), process: process.trim().to_owned() }
    }

    /// Writes `run.json`.
    ///
    /// # Errors
    /// An I/O error.
    pub(crate) fn set_metadata(&self, metadata: &RunMetadata) -> Result<(), FolderError> {
        let text = serde_json::to_string_pretty(metadata).expect("texts and numbers are JSON");
        self.write("run.json", (text + "\n").as_bytes())
    }

    /// Writes a file atomically, through a temporary file and a rename. It is durable once this
    /// returns.
    ///
    /// # Errors
    /// An I/O error. No temporary file is left behind.
    pub(crate) fn write(&self, name: &str, mut bytes: &[u8]) -> Result<(), FolderError> {
        self.write_from(name, &mut bytes)
    }

    /// Like [`RunFolder::write`], but streams the content.
    pub(crate) fn write_from(
        &self,
        name: &str,
        content: &mut impl std::io::Read,
    ) -> Result<(), FolderError> {
        let path = self.join(name);
        let folder = path.parent().map_or(Ok(()), atomic_file::create_folder);
        let written = folder.and_then(|()| atomic_file::write(&path, content, Access::Umask));
        written.map_err(|source| FolderError::File { path, source })
    }

    /// The user's tags and notes.
    pub(crate) fn label(&self) -> Label {
        let text = fs::read_to_string(self.join(LABEL)).unwrap_or_default();
        serde_json::from_str(&text).unwrap_or_default()
    }

    /// Applies a change to the tags and notes, and returns the result.
    ///
    /// # Errors
    /// An I/O error.
    pub(crate) fn change_label(&self, change: LabelChange) -> Result<Label, FolderError> {
        // Locking the folder, where supported, prevents lost updates from concurrent writers.
        let folder = fs::File::open(&self.0).map_err(|source| self.io_error(source))?;
        let _ = folder.lock();
        let mut label = self.label();
        label.change(change);
        let text = serde_json::to_string_pretty(&label).expect("texts are JSON");
        self.write(LABEL, text.as_bytes())?;
        Ok(label)
    }

    fn io_error(&self, source: io::Error) -> FolderError {
        FolderError::File { path: self.0.clone(), source }
    }

    /// A study's runs in `root`, named `<study>-<n>`, sorted by number.
    ///
    /// # Errors
    /// If the folder exists and cannot be read.
    pub(crate) fn runs_of(root: &Path, study: &str) -> Result<Vec<(u64, RunFolder)>, FolderError> {
        let entries = match fs::read_dir(root) {
            Ok(entries) => entries,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            Err(source) => return Err(FolderError::File { path: root.to_owned(), source }),
        };
        let number = |name: &str| parse_run_number(name.strip_prefix(study)?.strip_prefix('-')?);
        let mut runs: Vec<(u64, RunFolder)> = entries
            .flatten()
            .filter_map(|entry| {
                Some((number(entry.file_name().to_str()?)?, RunFolder(entry.path())))
            })
            .collect();
        runs.sort_by_key(|(number, _)| *number);
        Ok(runs)
    }

    /// The folder for run `number` of a study.
    pub(crate) fn numbered(root: &Path, study: &str, number: u64) -> Self {
        Self(root.join(format!("{study}-{number}")))
    }
}

/// Parses a run number only in the exact form that [`RunFolder::numbered`] writes.
fn parse_run_number(text: &str) -> Option<u64> {
    text.parse().ok().filter(|number: &u64| number.to_string() == text)
}

impl RunMetadata {
    /// The metadata of a new run.
    pub(crate) fn new(study: &str, fingerprint: Digest) -> Self {
        Self {
            format: FORMAT,
            wallaby: env!("CARGO_PKG_VERSION").to_owned(),
            study: study.to_owned(),
            fingerprint: fingerprint.to_string(),
            ended: false,
        }
    }
}

/// The number of files under `path` and their total bytes. Skips files that vanish meanwhile, and
/// does not follow symlinks.
pub(crate) fn disk_usage(path: &Path) -> (u64, u64) {
    let Ok(metadata) = std::fs::symlink_metadata(path) else { return (0, 0) };
    if !metadata.is_dir() {
        return (1, metadata.len());
    }
    let entries = std::fs::read_dir(path).into_iter().flatten().flatten();
    entries.fold((0, 0), |(files, bytes), entry| {
        let (more_files, more_bytes) = disk_usage(&entry.path());
        (files + more_files, bytes + more_bytes)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_canonical_numbers_are_run_numbers() {
        assert_eq!(parse_run_number("7"), Some(7));
        assert_eq!(parse_run_number("18446744073709551615"), Some(u64::MAX));
        for other in ["", "+1", "-1", "07", " 1", "1 ", "18446744073709551616", "best"] {
            assert_eq!(parse_run_number(other), None, "{other:?}");
        }
    }

    #[test]
    fn failed_write_leaves_no_temporary_file() {
        let root = tempfile::tempdir().unwrap();
        let folder = RunFolder::at(&root.path().join("deep/down"));
        let _lock = folder.lock().unwrap();
        fs::create_dir(folder.join("trials.csv")).unwrap();
        let error = folder.write("trials.csv", b"rank").unwrap_err().to_string();
        assert!(error.contains("trials.csv: "), "{error}");
        assert!(!folder.join("trials.csv.new").exists());
        folder.write("best/config.json", b"{}").unwrap();
        assert_eq!(fs::read(folder.join("best/config.json")).unwrap(), b"{}");
    }
}
