//! What may go of a run, and its removal: checkpoints and partitions of a run that has ended, or
//! a whole run. Never touches a run in use, a file that is not Wallaby's, or the best model.

use crate::error::Error;
use crate::run::code::ORIGINALS;
use crate::run::folder::{LABEL, LOGS, Lock, RunFolder, TENSORBOARD, weigh};
use crate::run::orders::{self, is_order};
use crate::run::recorded::Recorded;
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

/// The folders that Wallaby makes in a run folder. Others may have put something into them.
const FOLDERS: [&str; 9] =
    ["blobs", "running", orders::FOLDER, "best", "export", TENSORBOARD, LOGS, ORIGINAL, ORIGINALS];

/// The files that Wallaby writes, but for those of `blobs/` and `running/`. `run.json` goes last
/// but for the lock: as long as it is there, a removal that was interrupted can be done again.
const FILES: [&str; 21] = [
    "best/model.safetensors",
    "best/model.json",
    "best/model.state",
    "best/config.json",
    "best/test.json",
    "export/trials.csv",
    "export/trials.json",
    "export/trials.parquet",
    "export/epochs.csv",
    "export/epochs.json",
    "export/epochs.parquet",
    "journal.redb",
    super::tail::FILE,
    "metrics.csv",
    "trials.csv",
    "report.html",
    LABEL,
    "study.json",
    "process.json",
    "run.json",
    "run.lock",
];

/// How much of a run is to go.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Extent {
    /// The blobs of a run that has ended, but for the state of its best model.
    Blobs,
    /// All of a run that has ended.
    EndedRun,
    /// All of a run.
    AnyRun,
}

/// Why a run stays as it is.
#[derive(Debug, Error)]
pub(crate) enum Stays {
    /// It may go on.
    #[error("it has not ended")]
    Unfinished,
    /// The blobs may be what the best model is made again from.
    #[error("its best model is missing or corrupt; `wallaby resume` retrains it")]
    NoBestModel,
    /// It cannot be read or is in use.
    #[error("{0}")]
    Unusable(Error),
}

impl<E: Into<Error>> From<E> for Stays {
    fn from(error: E) -> Self {
        Stays::Unusable(error.into())
    }
}

/// What is to be removed of one run, and the right to do it.
pub(crate) struct Plan {
    folder: RunFolder,
    unneeded: Unneeded,
    /// How many files.
    pub(crate) files: u64,
    /// Their bytes.
    pub(crate) bytes: u64,
    _lock: Lock,
}

enum Unneeded {
    Blobs(Box<BlobStore>, Vec<Digest>),
    Paths(Vec<PathBuf>),
}

impl Plan {
    /// What goes of a run; nothing is removed yet.
    ///
    /// # Errors
    /// Why the run stays as it is.
    pub(crate) fn new(folder: RunFolder, extent: Extent) -> Result<Self, Stays> {
        let about = folder.require()?;
        let lock = folder.lock()?;
        match extent {
            Extent::Blobs => Self::of_blobs(folder, lock),
            Extent::EndedRun if !about.ended => Err(Stays::Unfinished),
            Extent::EndedRun | Extent::AnyRun => Ok(Self::of_run(folder, lock)),
        }
    }

    fn of_blobs(folder: RunFolder, lock: Lock) -> Result<Self, Stays> {
        let recorded = Recorded::read_locked(folder.clone(), &lock)?;
        if !matches!(recorded.study.phase, Phase::Ended(_)) {
            return Err(Stays::Unfinished);
        }
        let store = BlobStore::open(&folder.blobs())?;
        let mut bytes = store.bytes_used()?;
        let mut digests = store.list()?;
        if let Some((_, best)) = recorded.study.best() {
            // Read, and so verified: only then can the others be spared.
            let read = store.copy_to(&best.state, &mut io::sink(), store.folder());
            bytes = bytes.saturating_sub(read.map_err(|_| Stays::NoBestModel)?);
            digests.retain(|digest| *digest != best.state);
        }
        // Partitions of format 1 cannot be rebuilt from their source.
        let data = recorded.study.creation.manifest.blobs();
        let data = data.filter(|_| recorded.study.began_in_format_1()).map(|blob| blob.digest);
        for kept in data.chain(results::irreplaceable(&recorded.study)) {
            if let Some(at) = digests.iter().position(|digest| *digest == kept) {
                digests.swap_remove(at);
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

    fn of_run(folder: RunFolder, lock: Lock) -> Self {
        let paths = own(&folder);
        let weights = paths.iter().map(|path| weigh(path));
        let (files, bytes) = weights.fold((0, 0), |(files, bytes), (f, b)| (files + f, bytes + b));
        Self { folder, unneeded: Unneeded::Paths(paths), files, bytes, _lock: lock }
    }

    /// Removes it. The folder itself goes if nothing else lies in it.
    ///
    /// # Errors
    /// What the system says of the first file that stays.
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
                // Something of somebody else's may lie in them: then they stay.
                let folders = FOLDERS.iter().flat_map(|name| below(&self.folder.join(name)));
                for folder in folders.chain([self.folder.path().to_owned()]) {
                    let _ = fs::remove_dir(folder);
                }
            }
        }
        Ok(())
    }
}

/// What is Wallaby's in a run folder, in the order in which it goes. A link in place of a folder
/// goes itself, not what it leads to.
fn own(folder: &RunFolder) -> Vec<PathBuf> {
    let links = FOLDERS.map(|name| folder.join(name)).into_iter().filter(|path| path.is_symlink());
    let mut paths: Vec<PathBuf> = links.collect();
    let is_linked = |path: &PathBuf| paths.iter().any(|link| path.starts_with(link));
    let parts = entries(&folder.blobs()).into_iter().filter(|part| !part.is_symlink());
    let blobs = parts.flat_map(|part| match name_of(&part).starts_with(".unfinished-") {
        true => below(&part),
        false => entries(&part).into_iter().filter(|path| is_blob(path)).collect(),
    });
    let slots = entries(&folder.join("running")).into_iter().filter(|path| is_slot(path));
    let orders = entries(&folder.join(orders::FOLDER)).into_iter().filter(|it| is_order(it));
    let journals = entries(folder.path()).into_iter().filter(|path| is_journal_aside(path));
    let files = FILES
        .map(|name| folder.join(name))
        .into_iter()
        .flat_map(|path| [temporary_path(&path), path]);
    let of_best = [results::FILES, results::FINAL, results::CODE, ORIGINALS]
        .into_iter()
        .flat_map(|name| below(&folder.join(name)));
    let events =
        below(&folder.join(TENSORBOARD)).into_iter().filter(|it| name_of(it).ends_with(".wallaby"));
    let logs = entries(&folder.join(LOGS)).into_iter().filter(|path| is_log(path));
    let original = Some(folder.join(ORIGINAL)).filter(|path| path.is_dir() && !path.is_symlink());
    let original = original.into_iter().flat_map(|path| own(&RunFolder::at(&path)));
    let written = of_best.chain(events).chain(logs).chain(original);
    let all = blobs.chain(slots).chain(orders).chain(journals).chain(written).chain(files);
    let own: Vec<PathBuf> = all.filter(|path| !is_linked(path)).collect();
    paths.extend(own);
    // A folder of such a name is not ours.
    paths.retain(|path| path.symlink_metadata().is_ok_and(|about| !about.is_dir()));
    paths
}

/// What lies in a folder; nothing if it is none.
fn entries(folder: &Path) -> Vec<PathBuf> {
    fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path()).collect()
}

/// A path and all below it, a folder after what lies in it. Links are not followed.
fn below(path: &Path) -> Vec<PathBuf> {
    let inside = if path.is_symlink() { Vec::new() } else { entries(path) };
    inside.iter().flat_map(|entry| below(entry)).chain([path.to_owned()]).collect()
}

/// Whether a file of the blob store has the name of a blob or a chunk, or of one that was not finished.
fn is_blob(path: &Path) -> bool {
    let name = name_of(path);
    let digits = name.strip_suffix(".chunks").unwrap_or(&name);
    name.starts_with(".unfinished-")
        || matches!(digits.len(), 62 | 64) && digits.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Whether a file has what the program of a trial has printed.
fn is_log(path: &Path) -> bool {
    let name = name_of(path);
    let trial = name.strip_prefix("trial-").and_then(|rest| rest.strip_suffix(".txt"));
    trial.is_some_and(|trial| trial.parse::<u32>().is_ok())
}

/// Whether a file notes what a slot runs.
fn is_slot(path: &Path) -> bool {
    name_of(path).bytes().all(|byte| byte.is_ascii_digit() || byte == b'-')
}

/// Whether a file was to become the journal when its process died.
fn is_journal_aside(path: &Path) -> bool {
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

/// Folders that hold something refuse to go.
fn remove_empty_folders(root: &Path) {
    for entry in entries(root) {
        let _ = fs::remove_dir(entry);
    }
}
