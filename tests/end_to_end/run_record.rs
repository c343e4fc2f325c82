//! Reads a run folder's journal, study and blobs through the library.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use wallaby::wallaby_core::cluster::StudyId;
use wallaby::wallaby_core::ids::Digest;
use wallaby::wallaby_core::record::{JournalEntry, Record};
use wallaby::wallaby_core::study::Study;
use wallaby::wallaby_core::unit::{Unit, UnitStep};
use wallaby_actors::history::entries_of;
use wallaby_journal::read_journal;

/// The contents of a run that no process has open.
pub(crate) struct RunRecord {
    folder: PathBuf,
    /// All records of the study.
    pub(crate) records: Vec<Record>,
    /// The state after replaying them.
    pub(crate) study: Study,
}

impl RunRecord {
    /// Reads a run folder.
    pub(crate) fn read(folder: &Path) -> Self {
        let (journal, _) = read_journal(&folder.join("journal.redb")).unwrap();
        let entries: Vec<JournalEntry> = entries_of(StudyId(0), &journal).unwrap();
        let study = Study::replay(&entries).unwrap();
        let records = entries.into_iter().map(|entry| entry.record).collect();
        Self { folder: folder.to_owned(), records, study }
    }

    /// How often each training unit was committed.
    pub(crate) fn training_commits(&self) -> BTreeMap<Unit, usize> {
        let mut commits = BTreeMap::new();
        for record in &self.records {
            if let Record::UnitCommitted(commit) = record
                && matches!(commit.unit.step, UnitStep::Train(_))
            {
                *commits.entry(commit.unit).or_default() += 1;
            }
        }
        commits
    }

    /// Whether any record matches the predicate.
    pub(crate) fn has(&self, predicate: impl Fn(&Record) -> bool) -> bool {
        self.records.iter().any(predicate)
    }

    /// The path of a blob.
    pub(crate) fn blob(&self, digest: Digest) -> PathBuf {
        let digits = digest.to_string();
        self.folder.join("blobs").join(&digits[..2]).join(&digits[2..])
    }

    /// The path of a trial's latest checkpoint.
    pub(crate) fn newest_checkpoint(&self, trial: usize) -> PathBuf {
        self.blob(self.study.trials[trial].newest().unwrap().state)
    }

    /// The path of a partition.
    pub(crate) fn partition(&self, number: usize) -> PathBuf {
        self.blob(self.study.creation.manifest.partitions[number].digest)
    }
}

/// Flips every bit of one byte of a file.
pub(crate) fn flip_byte(path: &Path, at: usize) {
    let mut bytes = fs::read(path).unwrap();
    bytes[at] ^= 0xff;
    fs::write(path, bytes).unwrap();
}
