//! Builds a journal from the records of a backup, a mirror or another journal. Every restore goes through it, so
//! a journal is installed only if all its records replay.

use crate::history::HistoryError;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use thiserror::Error;
use wallaby_core::cluster::{Catalog, ClusterRecord};
use wallaby_core::ids::{NodeId, Seq, Term, Timestamp};
use wallaby_journal::{Journal, JournalError, raise_term};
use wallaby_util::atomic_file::{self, Durability};

/// Records in one commit.
const BATCH: usize = 1_000;

/// Why a journal cannot be restored.
#[derive(Debug, Error)]
pub enum RestoreError {
    /// The records are corrupt, or of a newer release.
    #[error(transparent)]
    Records(#[from] HistoryError),
    #[error(transparent)]
    Journal(#[from] JournalError),
    #[error("{path}: {source}", path = path.display())]
    File { path: PathBuf, source: io::Error },
}

/// What the records so far amount to.
#[derive(Default)]
pub struct Replay {
    pub catalog: Catalog,
    /// The number of records applied.
    pub records: u64,
    /// The latest timestamp among the records that have one.
    pub newest: Timestamp,
}

impl Replay {
    /// Applies further records.
    ///
    /// # Errors
    /// One cannot be decoded, or contradicts the earlier ones.
    pub fn extend(&mut self, records: &[Vec<u8>]) -> Result<(), HistoryError> {
        for bytes in records {
            let seq = Seq(self.records);
            let record = ClusterRecord::decode(bytes)
                .map_err(|error| HistoryError::Record { seq, error })?;
            self.catalog.apply(&record)?;
            let at = match &record {
                ClusterRecord::Study { entry, .. } => entry.at,
                ClusterRecord::Logged(entry) => entry.at,
                _ => Timestamp(0),
            };
            self.newest = self.newest.max(at);
            self.records += 1;
        }
        Ok(())
    }
}

/// A journal that is written beside its final path, with `node` as its only voter.
pub struct NewJournal {
    journal: Journal,
    path: PathBuf,
    pub replay: Replay,
}

fn temporary(path: &Path) -> PathBuf {
    path.with_extension("redb.new")
}

fn remove_temporary(path: &Path) -> Result<(), RestoreError> {
    match std::fs::remove_file(temporary(path)) {
        Err(source) if source.kind() != ErrorKind::NotFound => {
            Err(RestoreError::File { path: temporary(path), source })
        }
        _ => Ok(()),
    }
}

impl NewJournal {
    /// Discards what an interrupted restore has left.
    ///
    /// # Errors
    /// The file cannot be created.
    pub async fn create(path: PathBuf, node: NodeId) -> Result<Self, RestoreError> {
        remove_temporary(&path)?;
        let (journal, _) = Journal::open(&temporary(&path), node).await?;
        Ok(Self { journal, path, replay: Replay::default() })
    }

    /// Checks and adds further records.
    ///
    /// # Errors
    /// They do not replay, or cannot be written.
    pub async fn append(&mut self, records: &[Vec<u8>]) -> Result<(), RestoreError> {
        self.replay.extend(records)?;
        for batch in records.chunks(BATCH) {
            self.journal.append(batch.to_vec()).await?;
        }
        Ok(())
    }

    /// Replaces the file at its path. Its terms are above `after`, since nodes that have seen the earlier
    /// leaders ignore any lower term.
    ///
    /// # Errors
    /// An earlier journal is then unchanged.
    pub async fn install(self, after: Term) -> Result<Replay, RestoreError> {
        self.journal.close().await?;
        raise_term(&temporary(&self.path), after)?;
        atomic_file::replace(&temporary(&self.path), &self.path, Durability::Synced)
            .map_err(|source| RestoreError::File { path: self.path, source })?;
        Ok(self.replay)
    }

    /// # Errors
    /// The temporary file cannot be removed.
    pub async fn discard(self) -> Result<(), RestoreError> {
        self.journal.close().await?;
        remove_temporary(&self.path)
    }
}
