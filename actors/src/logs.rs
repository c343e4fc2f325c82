//! The output of users' programs on this node: one folder per study, with one file per trial.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use wallaby_blobs::BlobStore;
use wallaby_core::cluster::StudyId;
use wallaby_core::ids::TrialId;

/// Logs are kept for this many studies.
const STUDIES_MAX: usize = 32;

/// The maximum size of one read.
const READ_BYTES: u64 = 1 << 20;

/// The log folder of a cluster study, beside the blobs. Also removes the logs of the oldest
/// studies.
pub(crate) fn folder_of(blobs: &BlobStore, study: StudyId) -> PathBuf {
    let logs = logs(blobs);
    let names = fs::read_dir(&logs).into_iter().flatten().flatten();
    let numbers = names.filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok());
    let mut numbers: Vec<u32> = numbers.filter(|number| *number < study.0).collect();
    numbers.sort_unstable();
    let kept = numbers.len().min(STUDIES_MAX - 1);
    for old in &numbers[..numbers.len() - kept] {
        // A failed removal is retried with the next study.
        let _ = fs::remove_dir_all(logs.join(old.to_string()));
    }
    logs.join(study.0.to_string())
}

fn logs(blobs: &BlobStore) -> PathBuf {
    blobs.folder().with_file_name("logs")
}

/// The path of a trial's log in its study's folder.
pub(crate) fn file_of(folder: &Path, trial: TrialId) -> PathBuf {
    folder.join(format!("trial-{}.txt", trial.0))
}

/// A trial's output on this node from the byte offset `after`, up to [`READ_BYTES`].
///
/// # Errors
/// The trial has no log on this node.
pub(crate) fn read(
    blobs: &BlobStore,
    study: StudyId,
    trial: TrialId,
    after: u64,
) -> io::Result<Vec<u8>> {
    let mut file = File::open(file_of(&logs(blobs).join(study.0.to_string()), trial))?;
    file.seek(SeekFrom::Start(after))?;
    let mut bytes = Vec::new();
    file.take(READ_BYTES).read_to_end(&mut bytes)?;
    Ok(bytes)
}
