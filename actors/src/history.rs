//! The cluster's state, replayed from this node's journal, whichever node is the leader. A voter
//! serves queries from it, and a new leader starts from it.

mod unloading;

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError, RwLock};
use thiserror::Error;
use tokio::sync::watch;
use wallaby_core::cluster::{Catalog, CatalogError, ClusterRecord, StudyId, Superseded};
use wallaby_core::ids::{Seq, Term, Timestamp};
use wallaby_core::record::{DecodeError, JournalEntry};
use wallaby_journal::{Changes, Journal, JournalError, Obsolete, Record};

/// Records applied per lock acquisition, so that readers are not starved.
const BATCH: usize = 4096;

/// Why a journal cannot be replayed.
#[derive(Debug, Clone, Error)]
pub enum HistoryError {
    /// The journal cannot be read.
    #[error(transparent)]
    Journal(#[from] JournalError),
    /// A record cannot be decoded.
    #[error("{seq} of the journal: {error}")]
    Record { seq: Seq, error: DecodeError },
    /// A record contradicts those before it.
    #[error("the journal is inconsistent: {0}")]
    Contradiction(#[from] CatalogError),
}

/// Extracts one study's entries from a journal's records.
///
/// # Errors
/// The first record that cannot be decoded.
pub fn entries_of(study: StudyId, records: &[Record]) -> Result<Vec<JournalEntry>, HistoryError> {
    let decoded = records.iter().map(decode);
    let of_study = decoded.filter_map(|record| match record {
        Ok(ClusterRecord::Study { study: id, entry }) => (id == study).then_some(Ok(entry)),
        Ok(_) => None,
        Err(error) => Some(Err(error)),
    });
    of_study.collect()
}

fn decode((seq, bytes): &Record) -> Result<ClusterRecord, HistoryError> {
    ClusterRecord::decode(bytes).map_err(|error| HistoryError::Record { seq: *seq, error })
}

/// The state replayed so far.
#[derive(Default)]
struct Contents {
    catalog: Catalog,
    superseded: Superseded,
    /// The sequence number after the last applied record.
    next: u64,
    newest: Timestamp,
    /// The records of each study, encoded. An unloaded study has only its first.
    entries: BTreeMap<StudyId, Vec<Arc<[u8]>>>,
    uses: BTreeMap<StudyId, unloading::Use>,
}

/// A shared handle to the replayed state.
#[derive(Clone)]
pub struct History {
    contents: Arc<RwLock<Contents>>,
    /// The number of journal records applied so far.
    applied: watch::Receiver<u64>,
}

impl History {
    /// Starts a task that follows the journal until it is closed or cannot be replayed. An error is
    /// passed to `on_error`.
    pub fn follow(journal: Journal, on_error: impl FnOnce(HistoryError) + Send + 'static) -> Self {
        Self::start(journal, false, on_error)
    }

    /// If it `unloads` ended studies, their details must be [loaded](Self::load) before they are read.
    pub(crate) fn start(
        journal: Journal,
        unloads: bool,
        on_error: impl FnOnce(HistoryError) + Send + 'static,
    ) -> Self {
        let (progress, applied) = watch::channel(0);
        let contents = Arc::new(RwLock::new(Contents::default()));
        let history = Self { contents: Arc::clone(&contents), applied };
        tokio::spawn(async move {
            if let Err(error) = follow_journal(&journal, &contents, &progress, unloads).await {
                tracing::error!(%error, "cannot replay the journal");
                on_error(error);
            }
        });
        history
    }

    /// Waits until `records` records are applied. Returns `false` if the history has stopped.
    pub async fn wait_for(&self, records: u64) -> bool {
        let mut folded = self.applied.clone();
        folded.wait_for(|folded| *folded >= records).await.is_ok()
    }

    /// Watches the number of applied records, which changes with every batch.
    pub fn applied(&self) -> watch::Receiver<u64> {
        self.applied.clone()
    }

    /// Reads the catalog.
    pub fn read<T>(&self, query: impl FnOnce(&Catalog) -> T) -> T {
        query(&self.contents.read().unwrap_or_else(PoisonError::into_inner).catalog)
    }

    /// Reads the catalog, the sequence number after its last record, and the time of a study's last one.
    pub(crate) fn read_at<T>(&self, query: impl FnOnce(&Catalog, Seq, Timestamp) -> T) -> T {
        let contents = self.contents.read().unwrap_or_else(PoisonError::into_inner);
        query(&contents.catalog, Seq(contents.next), contents.newest)
    }

    /// Compacts the journal: removes obsolete records, if there are enough of them and this node is
    /// the leader in `term`.
    pub async fn compact(&self, journal: &Journal, term: Term) {
        let Some(obsolete) = self.change(Contents::take_obsolete) else { return };
        if let Err(error) = journal.compact(term, obsolete.clone()).await {
            tracing::debug!(%error, "cannot remove obsolete records from the journal");
            self.change(|contents| contents.superseded.give_back(obsolete.ranges));
        }
    }

    fn change<T>(&self, change: impl FnOnce(&mut Contents) -> T) -> T {
        change(&mut self.contents.write().unwrap_or_else(PoisonError::into_inner))
    }

    /// The records of a study from `from` on, encoded, at most about `bytes_max` bytes of them.
    pub fn entries(&self, study: StudyId, from: u64, bytes_max: usize) -> Vec<Arc<[u8]>> {
        let contents = self.contents.read().unwrap_or_else(PoisonError::into_inner);
        let mut bytes = 0;
        let entries = contents.entries.get(&study).into_iter().flatten().skip(from as usize);
        let fits = entries.take_while(|entry| {
            let first = bytes == 0;
            bytes += entry.len() + 4;
            first || bytes <= bytes_max
        });
        fits.cloned().collect()
    }
}

impl Contents {
    /// Takes the obsolete ranges, if there are enough of them to compact.
    fn take_obsolete(&mut self) -> Option<Obsolete> {
        let ranges = self.superseded.take_due()?;
        Some(Obsolete { ranges, known_at: self.next })
    }

    fn apply(&mut self, seq: Seq, record: ClusterRecord) -> Result<(), HistoryError> {
        self.catalog.apply(&record)?;
        self.superseded.observe(seq, &record);
        self.next = seq.0 + 1;
        match record {
            ClusterRecord::Study { study, entry } => {
                self.newest = entry.at;
                self.note_record(study, seq);
                self.entries.entry(study).or_default().push(entry.encode().into());
            }
            ClusterRecord::Removed { study } => {
                drop((self.entries.remove(&study), self.uses.remove(&study)))
            }
            _ => {}
        }
        Ok(())
    }
}

/// Decodes and applies a batch of records.
fn fold(records: &[Record], contents: &RwLock<Contents>) -> Result<(), HistoryError> {
    let decode = |record: &Record| Ok((record.0, decode(record)?));
    let decoded = records.iter().map(decode).collect::<Result<Vec<_>, HistoryError>>()?;
    let mut contents = contents.write().unwrap_or_else(PoisonError::into_inner);
    for (seq, record) in decoded {
        contents.apply(seq, record)?;
    }
    Ok(())
}

/// Applies the journal's changes. A full replay is built separately and swapped in, so that readers
/// never see it partially.
fn apply_changes(changes: &Changes, contents: &RwLock<Contents>) -> Result<(), HistoryError> {
    let fold_all = |contents: &RwLock<Contents>| {
        changes.records.chunks(BATCH).try_for_each(|records| fold(records, contents))
    };
    if !changes.restart {
        return fold_all(contents);
    }
    let fresh = RwLock::new(Contents::default());
    fold_all(&fresh)?;
    let fresh = fresh.into_inner().unwrap_or_else(PoisonError::into_inner);
    *contents.write().unwrap_or_else(PoisonError::into_inner) = fresh;
    Ok(())
}

async fn follow_journal(
    journal: &Journal,
    contents: &RwLock<Contents>,
    progress: &watch::Sender<u64>,
    unloads: bool,
) -> Result<(), HistoryError> {
    let mut applied = journal.applied();
    let mut next = Seq(0);
    let mut reviews = tokio::time::interval(unloading::UNUSED_FOR / 4);
    loop {
        let changes = journal.changes_since(next).await?;
        if let Err(error) = unloading::load_changed(&changes, journal, contents).await {
            // The study may have been deleted and compacted away meanwhile.
            if journal.changes_since(next).await?.restart {
                continue;
            }
            return Err(error);
        }
        next = changes.next;
        // Replaying a whole journal is slow, and must not delay other tasks' heartbeats.
        tokio::task::block_in_place(|| apply_changes(&changes, contents))?;
        progress.send_replace(next.0);
        if *applied.borrow_and_update() > next.0 {
            continue;
        }
        loop {
            tokio::select! {
                changed = applied.changed() => if changed.is_ok() { break } else { return Ok(()) },
                _ = reviews.tick(), if unloads => unloading::unload_unused(contents),
            }
        }
    }
}
