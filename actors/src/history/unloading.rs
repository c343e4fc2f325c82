//! Keeps ended studies out of memory while no request reads or changes them.

use super::{BATCH, Contents, History, HistoryError, decode, entries_of};
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::{PoisonError, RwLock, RwLockWriteGuard};
use std::time::{Duration, Instant};
use tokio::task::block_in_place;
use wallaby_core::cluster::{CatalogError, ClusterRecord, StudyId};
use wallaby_core::ids::Seq;
use wallaby_core::study::Study;
use wallaby_journal::{Changes, Journal};

/// Longer than any request takes.
pub(super) const UNUSED_FOR: Duration = Duration::from_secs(40);

/// Where a study's records are in the journal, and when it was last used.
pub(super) struct Use(Range<u64>, Instant);

fn write(contents: &RwLock<Contents>) -> RwLockWriteGuard<'_, Contents> {
    contents.write().unwrap_or_else(PoisonError::into_inner)
}

impl Contents {
    pub(super) fn note_record(&mut self, study: StudyId, seq: Seq) {
        let first = self.uses.get(&study).map_or(seq.0, |it| it.0.start);
        self.uses.insert(study, Use(first..seq.0 + 1, Instant::now()));
    }

    /// Marks a study as used. If it is unloaded, returns where its records are, and their number.
    fn touch(&mut self, study: StudyId) -> Option<(Range<u64>, u64)> {
        let (Use(range, at), listed) = (self.uses.get_mut(&study)?, self.catalog.study(study)?);
        *at = Instant::now();
        listed.study.is_unloaded().then(|| (range.clone(), listed.records))
    }
}

impl History {
    /// Makes a study's records and trials available, for at least [`UNUSED_FOR`].
    pub(crate) async fn load(&self, study: StudyId, journal: &Journal) -> Result<(), HistoryError> {
        load(study, journal, &self.contents).await
    }
}

async fn load(
    id: StudyId,
    journal: &Journal,
    contents: &RwLock<Contents>,
) -> Result<(), HistoryError> {
    let Some((range, count)) = write(contents).touch(id) else { return Ok(()) };
    let mut entries = Vec::new();
    for start in range.clone().step_by(BATCH) {
        entries.extend(entries_of(
            id,
            &journal.read_range(start..range.end.min(start + BATCH as u64)).await?,
        )?);
    }
    block_in_place(|| {
        let study = Study::replay(&entries)
            .ok()
            .filter(|_| entries.len() as u64 == count)
            .ok_or(CatalogError::Unknown(id))?;
        let encoded = entries.iter().map(|entry| entry.encode().into()).collect();
        let mut contents = write(contents);
        if contents.touch(id) == Some((range, count)) {
            contents.catalog.reload(id, study);
            contents.entries.insert(id, encoded);
        }
        Ok(())
    })
}

/// Loads the studies that these changes reopen.
pub(super) async fn load_changed(
    changes: &Changes,
    journal: &Journal,
    contents: &RwLock<Contents>,
) -> Result<(), HistoryError> {
    let mut studies = BTreeSet::new();
    if !changes.restart && write(contents).catalog.studies().any(|(_, it)| it.study.is_unloaded()) {
        for record in &changes.records {
            if let ClusterRecord::Study { study, .. } = decode(record)? {
                studies.insert(study);
            }
        }
    }
    for study in studies {
        load(study, journal, contents).await?;
    }
    Ok(())
}

pub(super) fn unload_unused(contents: &RwLock<Contents>) {
    let Contents { catalog, entries, uses, .. } = &mut *write(contents);
    for (id, _) in uses.iter().filter(|(_, it)| it.1.elapsed() >= UNUSED_FOR) {
        catalog.unload(*id);
        if let Some(all) = entries
            .get_mut(id)
            .filter(|_| catalog.study(*id).is_some_and(|it| it.study.is_unloaded()))
        {
            all.truncate(1);
            all.shrink_to_fit();
        }
    }
}
