//! Deletes a run, or just the checkpoints and partitions of a run that has ended. Never touches a
//! run in use or a file that is not Wallaby's, and deleting blobs keeps the best model.

use crate::error::Error;
use crate::run::code::{ORIGINALS, REVISIONS};
use crate::run::folder::TRIAL_FOLDERS;
use crate::run::folder::{LABEL, LOGS, Lock, RunFolder, TENSORBOARD, disk_usage};
use crate::run::inbox::{self, is_request_file};
use crate::run::program_files::COMMAND_FILES;
use crate::run::recorded::{RecordedStudy, has_rebuildable_partitions};
use crate::run::results;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use thiserror::Error;
use wallaby_blobs::BlobStore;
use wallaby_core::ids::Digest;
use wallaby_core::study::Phase;
use wallaby_journal::format1::ORIGINAL;
use wallaby_util::atomic_file::temporary_path;

/// The subfolders that Wallaby creates in a run folder. They may also hold the user's files.
const FOLDERS: [&str; 11] = [
    "blobs",
    "running",
    inbox::FOLDER,
    "best",
    "export",
    TRIAL_FOLDERS,
    TENSORBOARD,
    LOGS,
    ORIGINAL,
    ORIGINALS,
    REVISIONS,
];

/// The files that Wallaby writes, apart from `blobs/` and `running/`. `run.json` is deleted last,
/// just before the lock, so that an interrupted removal can be repeated.
pub(super) const FILES: [&str; 27] = [
    "best/model.safetensors",
    "best/model.json",
    "best/model.state",
    "best/config.json",
    "best/test.json",
    "best/model.tar",
    "best/standard-error.json",
    "best/validation.json",
    "best/reloaded.json",
    "export/trials.csv",
    "export/trials.json",
    "export/trials.parquet",
    "export/epochs.csv",
    "export/epochs.json",
    "export/epochs.parquet",
    "journal.redb",
    super::tail::FILE,
    "metrics.csv",
    "curves.csv",
    "trials.csv",
    "report.html",
    LABEL,
    super::mirror::FILE,
    "study.json",
    "process.json",
    "run.json",
    "run.lock",
];

/// How much of a run to delete.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CleanScope {
    /// The blobs of an ended run, except its best model's checkpoint.
    Blobs,
    /// The whole run, if it has ended.
    EndedRun,
    /// The whole run, even if it is unfinished.
    AnyRun,
}

/// Why a run is not cleaned.
#[derive(Debug, Error)]
pub(crate) enum SkipReason {
    /// It can still be resumed.
    #[error("it has not ended")]
    Unfinished,
    /// The blobs may be needed to retrain the best model.
    #[error("its best model is missing or corrupt; `wallaby resume` retrains it")]
    NoBestModel,
    /// It cannot be read or is in use.
    #[error("{0}")]
    Unusable(Error),
}

impl<E: Into<Error>> From<E> for SkipReason {
    fn from(error: E) -> Self {
        SkipReason::Unusable(error.into())
    }
}

/// The files to delete from one run. Holds the run's lock.
pub(crate) struct CleanPlan {
    folder: RunFolder,
    unneeded: Unneeded,
    /// The number of files to delete.
    pub(crate) files: u64,
    /// Their total size.
    pub(crate) bytes: u64,
    _lock: Lock,
}

enum Unneeded {
    Blobs(Box<BlobStore>, Vec<Digest>),
    Paths(Vec<PathBuf>),
}

impl CleanPlan {
    /// Finds what to delete, without deleting anything.
    ///
    /// # Errors
    /// The reason to skip this run.
    pub(crate) fn new(folder: RunFolder, scope: CleanScope) -> Result<Self, SkipReason> {
        let metadata = folder.require()?;
        let lock = folder.lock()?;
        match scope {
            CleanScope::Blobs => Self::for_blobs(folder, lock),
            CleanScope::EndedRun if !metadata.ended => Err(SkipReason::Unfinished),
            CleanScope::EndedRun | CleanScope::AnyRun => Ok(Self::for_whole_run(folder, lock)),
        }
    }

    fn for_blobs(folder: RunFolder, lock: Lock) -> Result<Self, SkipReason> {
        let recorded = RecordedStudy::read_locked(folder.clone(), &lock)?;
        if !matches!(recorded.study.phase, Phase::Ended(_)) {
            return Err(SkipReason::Unfinished);
        }
        let store = BlobStore::open(&folder.blobs())?;
        let mut bytes = store.bytes_used()?;
        let mut digests = store.list()?;
        if let Some((_, best)) = recorded.study.best() {
            // Reading verifies the best checkpoint. Only then are the other blobs safe to delete.
            let read = store.copy_to(&best.state, &mut io::sink(), store.folder());
            bytes = bytes.saturating_sub(read.map_err(|_| SkipReason::NoBestModel)?);
            digests.retain(|digest| *digest != best.state);
        }
        let data = recorded.study.creation.manifest.blobs();
        let data =
            data.filter(|_| !has_rebuildable_partitions(&recorded.study)).map(|blob| blob.digest);
        for kept in data.chain(results::irreplaceable(&recorded.study)) {
            if let Some(index) = digests.iter().position(|digest| *digest == kept) {
                digests.swap_remove(index);
                bytes = bytes.saturating_sub(store.len(&kept).unwrap_or_default());
            }
        }
        let files = digests.len() as u64;
        Ok(Self {
            folder,
            unneeded: Unneeded::Blobs(Box::new(store), digests),
            files,
            bytes,
            _lock: lock,
        })
    }

    fn for_whole_run(folder: RunFolder, lock: Lock) -> Self {
        let paths = wallaby_files(&folder);
        let sizes = paths.iter().map(|path| disk_usage(path));
        let (files, bytes) = sizes.fold((0, 0), |(files, bytes), (f, b)| (files + f, bytes + b));
        Self { folder, unneeded: Unneeded::Paths(paths), files, bytes, _lock: lock }
    }

    /// Deletes the files, and the run folder if it is then empty.
    ///
    /// # Errors
    /// The I/O error of the first file that cannot be deleted.
    pub(crate) fn remove(self) -> Result<(), Error> {
        match self.unneeded {
            Unneeded::Blobs(store, digests) => {
                for digest in &digests {
                    store.remove(digest)?;
                }
                remove_empty_folders(&self.folder.blobs());
            }
            Unneeded::Paths(paths) => {
                for path in &paths {
                    remove_file(path).map_err(|source| Error::file(path, source))?;
                }
                // Folders that still hold the user's files fail to delete, and stay.
                let folders = FOLDERS.iter().flat_map(|name| walk(&self.folder.join(name)));
                for folder in folders.chain([self.folder.path().to_owned()]) {
                    let _ = fs::remove_dir(folder);
                }
            }
        }
        Ok(())
    }
}

/// Wallaby's files in a run folder, in deletion order. If a subfolder is a symlink, the link is
/// deleted, not its target.
fn wallaby_files(folder: &RunFolder) -> Vec<PathBuf> {
    let links = FOLDERS.map(|name| folder.join(name)).into_iter().filter(|path| path.is_symlink());
    let mut paths: Vec<PathBuf> = links.collect();
    let is_linked = |path: &PathBuf| paths.iter().any(|link| path.starts_with(link));
    let parts = entries(&folder.blobs()).into_iter().filter(|part| !part.is_symlink());
    let blobs = parts.flat_map(|part| match name_of(&part).starts_with(".unfinished-") {
        true => walk(&part),
        false => entries(&part).into_iter().filter(|path| is_blob(path)).collect(),
    });
    let slots = entries(&folder.join("running")).into_iter().filter(|path| is_slot(path));
    let orders =
        entries(&folder.join(inbox::FOLDER)).into_iter().filter(|path| is_request_file(path));
    let journals = entries(folder.path()).into_iter().filter(|path| is_temporary_journal(path));
    let files = FILES
        .map(|name| folder.join(name))
        .into_iter()
        .flat_map(|path| [temporary_path(&path), path]);
    let model_files = [
        results::FILES,
        results::FINAL,
        results::CODE,
        COMMAND_FILES,
        TRIAL_FOLDERS,
        ORIGINALS,
        REVISIONS,
    ]
    .into_iter()
    .flat_map(|name| walk(&folder.join(name)));
    let events = walk(&folder.join(TENSORBOARD))
        .into_iter()
        .filter(|path| name_of(path).ends_with(".wallaby"));
    let logs = entries(&folder.join(LOGS)).into_iter().filter(|path| is_log(path));
    let original = Some(folder.join(ORIGINAL)).filter(|path| path.is_dir() && !path.is_symlink());
    let original = original.into_iter().flat_map(|path| wallaby_files(&RunFolder::at(&path)));
    let written = model_files.chain(events).chain(logs).chain(original);
    let all = blobs.chain(slots).chain(orders).chain(journals).chain(written).chain(files);
    let unlinked: Vec<PathBuf> = all.filter(|path| !is_linked(path)).collect();
    paths.extend(unlinked);
    // A folder with one of these file names is not Wallaby's.
    paths.retain(|path| path.symlink_metadata().is_ok_and(|metadata| !metadata.is_dir()));
    paths
}

/// A folder's entries; empty if it cannot be read.
fn entries(folder: &Path) -> Vec<PathBuf> {
    fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path()).collect()
}

/// `path` and everything below it, in post-order. Does not follow symlinks.
fn walk(path: &Path) -> Vec<PathBuf> {
    let inside = if path.is_symlink() { Vec::new() } else { entries(path) };
    inside.iter().flat_map(|entry| walk(entry)).chain([path.to_owned()]).collect()
}

/// Whether the file is named like a blob, a chunk or an unfinished write.
fn is_blob(path: &Path) -> bool {
    let name = name_of(path);
    let digits = name.trim_suffix(".chunks");
    name.starts_with(".unfinished-")
        || matches!(digits.len(), 62 | 64) && digits.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Whether the file is a trial's captured output.
fn is_log(path: &Path) -> bool {
    let name = name_of(path);
    let trial = name.strip_circumfix("trial-", ".txt");
    trial.is_some_and(|trial| trial.parse::<u32>().is_ok())
}

/// Whether the file records which unit a slot runs.
fn is_slot(path: &Path) -> bool {
    name_of(path).bytes().all(|byte| byte.is_ascii_digit() || byte == b'-')
}

/// Whether the file is a temporary journal left by a crash.
fn is_temporary_journal(path: &Path) -> bool {
    name_of(path).starts_with("journal.redb.new-")
}

fn name_of(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

fn remove_file(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

/// `remove_dir` fails on non-empty folders, which therefore stay.
fn remove_empty_folders(root: &Path) {
    for entry in entries(root) {
        let _ = fs::remove_dir(entry);
    }
}
