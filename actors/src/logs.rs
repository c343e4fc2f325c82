//! What programs of users have printed on this node: a folder for each study, in it a file for each trial.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use wallaby_blobs::BlobStore;
use wallaby_core::cluster::StudyId;
use wallaby_core::ids::TrialId;

/// Of so many studies they are kept.
const STUDIES_MAX: usize = 32;

/// So much is read at a time.
const READ_BYTES: u64 = 1 << 20;

/// The folder of a study of a cluster, beside the blobs. Those of the oldest studies are removed.
pub(crate) fn folder_of(blobs: &BlobStore, study: StudyId) -> PathBuf {
    let logs = logs(blobs);
    let names = fs::read_dir(&logs).into_iter().flatten().flatten();
    let numbers = names.filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok());
    let mut numbers: Vec<u32> = numbers.filter(|number| *number < study.0).collect();
    numbers.sort_unstable();
    let kept = numbers.len().min(STUDIES_MAX - 1);
    for old in &numbers[..numbers.len() - kept] {
        // What cannot be removed is tried again with the next study.
        let _ = fs::remove_dir_all(logs.join(old.to_string()));
    }
    logs.join(study.0.to_string())
}

fn logs(blobs: &BlobStore) -> PathBuf {
    blobs.folder().with_file_name("logs")
}

/// The file of a trial in the folder of its study.
pub(crate) fn file_of(folder: &Path, trial: TrialId) -> PathBuf {
    folder.join(format!("trial-{}.txt", trial.0))
}

/// What a trial has printed here from this byte on, or as much of it as is read at a time.
///
/// # Errors
/// It has printed nothing here.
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
